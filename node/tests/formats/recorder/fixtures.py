"""The fixtures of a release: `fixtures.py FOLDER`. See `../record`.

Each is an archive of the directories that the release has left, and of `written.json`, which says what they must hold.
"""

import itertools
import json
import os
import shutil
import sys
import tarfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory

import access
import queues
import schemas
from harness import AUTHORIZER, Broker, Cluster, TlsBroker, wait_for
from workload import CENTURY_MS, Workload

FOLDER = Path(sys.argv[1])
# The features that a release is the last to lack.
LAST_WITHOUT = {
    "f4ed7a7": {"encryption", "metrics", "security", "transactions", "wal"},
    "4bc98ba": {"cluster-config", "registry", "reuse"},
    "5b36dbc": {"audit", "backups", "queues", "tiering"},
}
MASTER_KEY = "encryption.master.keys=AQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQE="
ENCRYPTED = {"encryption": "on"}
# A start creates the first four again, and the last has paths of this machine.
OMITTED = {".audit", ".lock", ".scratch", "page-cache", "reserve", "admin.properties"}


def has(feature: str) -> bool:
    later = itertools.dropwhile(lambda release: release != FOLDER.name, LAST_WITHOUT)
    return not any(feature in LAST_WITHOUT[release] for release in later)


def record_stopped(root: Path) -> Workload:
    """A node without a master key, after a clean shutdown."""
    with single_node(root) as broker:
        workload = fill(broker)
        assert broker.stop() == 0
    return workload


def record_killed(root: Path) -> Workload:
    """A node with a master key after `kill -9`. As after a power loss, its last records are only in the WAL."""
    config = ENCRYPTED if has("encryption") else {}
    with single_node(root, *([MASTER_KEY] if config else [])) as broker:
        workload = fill(broker, config)
        topics = {"journal": {}, "secret-journal": config}
        for topic, topic_config in topics.items():
            workload.create_topic(topic, topic_config)
            # A new log's first appends are synced in its segment.
            workload.write_singly(topic, ["synced"] * 5)

        sizes = {segment: segment.stat().st_size for topic in topics for segment in segments(broker, topic)}
        producer = workload.producer()
        for topic in topics:
            workload.write(producer, topic, [(None, "written ahead")])
        broker.crash()

        if has("wal"):
            for segment, size in sizes.items():
                os.truncate(segment, size)
            check_recovery(broker, workload, list(topics))
    return workload


def record_reused(root: Path) -> Workload:
    """A node after `kill -9`, whose newest segment has deleted records after its end."""
    with single_node(root, "log.direct.io.min.bytes=1") as broker:
        workload = Workload(broker)
        workload.create_topic("orders", {"internal.segment.bytes": 32768})

        def has_stale_records() -> bool:
            end = workload.write_singly("orders", [f"{number:.>1000}" for number in range(5)])
            *older, newest = segments(broker, "orders")
            if len(older) > 1:
                workload.delete_records("orders", int(older[-1].stem))
            return newest.read_bytes().count(b"." * 999) > end - int(newest.stem) + 5

        wait_for("a reused segment", has_stale_records)

        # The kill comes before the next sync, so `log-end` has the digest of this batch.
        producer = workload.producer()
        workload.write(producer, "orders", [(None, "last")])
        broker.crash()
    return workload


def record_secure(root: Path) -> Workload:
    """A node with `--secure`: its CA, its node key and its administrator."""
    broker = TlsBroker()
    adapt(broker, root)
    with broker:
        broker.cli("topic create orders -c retention.ms=-1")
        broker.cli("produce orders", stdin="order\n")
        workload = Workload(broker)
        workload.written["administrator"] = access.administrator(broker)
        assert broker.stop() == 0
    return workload


def record_backup(root: Path) -> Workload:
    """The backup of a running node, and that node's bucket."""
    with TemporaryDirectory() as elsewhere, single_node(Path(elsewhere), *bucket_settings(root)) as broker:
        workload = fill(broker, ENCRYPTED)
        await_restore_point(broker)
        broker.run("backup", root / "backup", "--data", broker.data)
    return workload


def record_tiered(root: Path) -> Workload:
    """A stopped node whose older segments are only in its bucket, which also has a restore point of everything."""
    tiered = {"remote.storage.enable": "true", "local.retention.ms": 1}
    with single_node(root, *bucket_settings(root), "log.retention.check.interval.ms=100") as broker:
        # An open transaction would hold back the uploads.
        workload = fill(broker, ENCRYPTED, tiered, leaves_transaction_open=False)

        def are_evicted() -> bool:
            return all(int(segments(broker, topic)[0].stem) > 5 for topic in ("orders", "payments"))

        wait_for("evicted segments", are_evicted)
        await_restore_point(broker)
        assert broker.stop() == 0
    return workload


def record_cluster(root: Path) -> Workload:
    """Three nodes that were stopped one after the other."""
    cluster = Cluster("cluster.id=highwaterStoredFormatw", lists_voters=False)
    for node, broker in cluster.brokers.items():
        adapt(broker, root / str(node))
        if not has("security"):
            broker.settings.pop("controller.quorum.founding.delay.ms", None)

    with cluster:
        workload = Workload(cluster, replicas=3)
        workload.write_topics({}, {})
        cluster.restart(1)
        cluster.wait_until_in_sync()
        write_state(workload, cluster[1], {})
        if has("transactions"):
            workload.leave_transaction_open()
        cluster.stop()
    return workload


@contextmanager
def single_node(root: Path, *settings: str) -> Iterator[Broker]:
    """It enforces ACLs, but its first listener admits everybody as a super user."""
    broker = Broker(*settings)
    adapt(broker, root)
    if has("security"):
        broker.add_listener("SASL_PLAINTEXT")
        broker.configure(AUTHORIZER, "super.users=User:ANONYMOUS", "delegation.token.secret.key=k",
                         f"delegation.token.expiry.time.ms={CENTURY_MS}",
                         f"delegation.token.max.lifetime.ms={CENTURY_MS}")
    if has("registry"):
        broker.configure("http.security.listener.name=PLAINTEXT")
    if has("audit"):
        broker.configure(f"audit.topic.retention.ms={CENTURY_MS}")
    with broker:
        yield broker


def adapt(broker: Broker, root: Path) -> None:
    """Keeps its files few and small, and gives it only keys that the release knows."""
    root.mkdir(exist_ok=True)
    broker.data = root / "data"
    broker.configure("num.shards=2", "offsets.topic.num.partitions=1", "log.cleaner.backoff.ms=50")
    if has("transactions"):
        broker.configure("transaction.state.log.num.partitions=1")
    if has("wal"):
        broker.configure("log.write.ahead.bytes=131072")
    if not has("metrics"):
        del broker.settings["metrics.listener"]
    if not has("registry"):
        del broker.settings["http.listeners"]


def bucket_settings(root: Path) -> list[str]:
    return [MASTER_KEY, f"remote.storage.url=file://{root}/bucket", "remote.storage.upload.interval.ms=500",
            "remote.storage.restore.point.interval.ms=2000"]


def fill(
    broker: Broker, encryption: dict | None = None, tiering: dict | None = None, leaves_transaction_open: bool = True
) -> Workload:
    """Writes all that the release can store, in two leader epochs."""
    workload = Workload(broker)
    workload.write_topics(encryption or {}, tiering or {})
    assert broker.stop() == 0
    broker.start()

    write_state(workload, broker, tiering or {})
    if has("security"):
        access.write(workload, broker)
    if has("audit"):
        access.await_audit(workload)

    # Erasing an encrypted topic's key makes the controller write a snapshot.
    workload.write_deleted_topic(encryption or {})
    if has("transactions") and leaves_transaction_open:
        workload.leave_transaction_open()
    return workload


def write_state(workload: Workload, broker: Broker, tiering: dict) -> None:
    workload.write_singly("orders", ["after a restart"])
    workload.write_groups()
    if has("cluster-config"):
        workload.write_cluster_config()
    if has("transactions"):
        workload.write_transactions(tiering)
    if has("registry"):
        schemas.write(workload, broker.registry)
    if has("queues"):
        queues.write(workload, tiering)


def segments(broker: Broker, topic: str) -> list[Path]:
    return sorted(broker.data.glob(f"partitions/{topic}-0.*/*.log"))


def check_recovery(broker: Broker, workload: Workload, topics: list[str]) -> None:
    """The release gets the truncated records back in a copy, unless it had synced them in their segments."""
    broker.data = shutil.copytree(broker.data, broker.dir / "copy")
    broker.start()
    for topic in topics:
        assert workload.rows(f"consume {topic} --from earliest --exit-at-end")[-1]["value"] == "written ahead"


def await_restore_point(broker: Broker) -> None:
    """Waits until the newest point has all that was acknowledged."""
    began = time.monotonic()

    def is_current() -> bool:
        waited_ms = (time.monotonic() - began) * 1000
        health = json.loads(broker.run("cluster", "health", "--json", check=False).stdout)
        age_ms = health["tiered_storage"].get("restore_point_age_ms")
        return age_ms is not None and age_ms < waited_ms

    wait_for("a current restore point", is_current, 120, interval=1)


def archive(root: Path, destination: Path) -> None:
    def portable(member: tarfile.TarInfo) -> tarfile.TarInfo | None:
        # A backup's manifest lists all its files.
        if Path(member.name).name in OMITTED and not member.name.startswith("backup/"):
            return None
        return member.replace(uid=0, gid=0, uname="", gname="", mtime=0, deep=False)

    for file in root.rglob("*"):
        if file.is_file() and file.name not in OMITTED:
            assert bytes(root) not in file.read_bytes(), f"{file} has a path of this machine"
    with tarfile.open(destination, "w:gz") as tar:
        for entry in sorted(root.iterdir()):
            tar.add(entry, entry.name, filter=portable)


def main() -> None:
    fixtures = {
        "stopped": (record_stopped, True),
        "killed": (record_killed, True),
        "reused": (record_reused, has("reuse")),
        "secure": (record_secure, has("security")),
        "backup": (record_backup, has("backups")),
        "tiered": (record_tiered, has("tiering")),
        "cluster": (record_cluster, True),
    }
    FOLDER.mkdir(exist_ok=True)
    for name, (record, is_supported) in fixtures.items():
        destination = FOLDER / f"{name}.tar.gz"
        if not is_supported or destination.exists():
            continue

        with TemporaryDirectory() as folder:
            root = Path(folder)
            workload = record(root)
            (root / "written.json").write_text(json.dumps(workload.written, indent=1))
            archive(root, destination)
        print(f"{FOLDER.name}/{destination.name}: {destination.stat().st_size} bytes", flush=True)


if __name__ == "__main__":
    main()
