"""Sources that are stopped, crashed or damaged; targets that are full or taken; damaged backups; the format number."""

import hashlib
import os
import shutil
import signal
import tempfile
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path

from confluent_kafka import KafkaException
from harness import wait_for
from load import send, write_numbered
from secure_node import POLL_S, TIMEOUT, Node, highwater

ORDERS = [f"order {number}" for number in range(100)]
FEW_DESCRIPTORS = ["prlimit", "--nofile=16"]

# A write beyond this file size kills the command. If the signal is ignored, the write fails as on a full disk.
KILLED_MIDWAY = ["prlimit", "--fsize=4096", "--core=0"]
WRITES_FAIL = ["env", "--ignore-signal=XFSZ", *KILLED_MIDWAY]


def back_up(node: Node, backup: Path, **options: object) -> str:
    return highwater("backup", backup, "--data", node.data, "--keys-file", node.key, **options)


def segment_of(data: Path) -> Path:
    return next(data.glob("partitions/orders-0.*/*.log"))


def files_of(data: Path) -> dict[Path, bytes]:
    return {path: path.read_bytes() for path in data.rglob("*") if path.is_file()}


def flipped(path: Path) -> bytes:
    contents = bytearray(path.read_bytes())
    contents[100] ^= 1
    return bytes(contents)


@contextmanager
def replaced(path: Path, contents: bytes | None) -> Iterator[None]:
    """Gives a file other contents inside a `with` block, or removes it."""
    original = path.read_bytes()
    if contents is None:
        path.unlink()
    else:
        path.write_bytes(contents)
    yield
    path.write_bytes(original)


def check_crashed_source(node: Node, backup: Path) -> None:
    """The node is restored in place, and a producer with an open transaction outlives that."""
    with node:
        node.cli("topic create orders")
        node.cli("topic create wide --partitions 30")
        survivor = node.transactional("survivor")
        survivor.begin_transaction()
        send(survivor, "orders", value="part of a transaction")
        producer = node.producer()
        for order in ORDERS:
            send(producer, "orders", value=order)

    # This is what a power loss leaves of a segment whose last records are durable only in the WAL.
    with replaced(segment_of(node.data), segment_of(node.data).read_bytes()[:-50]):
        assert "until the WAL is replayed" in back_up(node, backup, code=1)
    assert "--keys-file" in highwater("backup", backup, "--data", node.data, code=2)

    before = files_of(node.data)
    assert "aborts 1 open transaction" in back_up(node, backup, under=FEW_DESCRIPTORS)
    assert files_of(node.data) == before
    assert all(path.stat().st_mode & 0o077 == 0 for path in [backup, *backup.rglob("*")])
    assert not any(b"order 7" in contents or b"survivor" in contents for contents in files_of(backup).values())

    secured = [node.data, node.admin_file, node.data / "protections", node.data / "tls", *node.data.glob("tls/*")]
    modes = [path.stat().st_mode for path in secured]
    shutil.rmtree(node.data)
    highwater("restore", backup, "--data", node.data, under=FEW_DESCRIPTORS)
    assert [path.stat().st_mode for path in secured] == modes

    with node:
        try:
            survivor.commit_transaction(TIMEOUT)
            raise AssertionError("a transaction that was open in the backup has committed")
        except KafkaException as failure:
            assert failure.args[0].fatal(), failure
        await_orders(node)
        assert node.stop() == 0


def await_orders(node: Node) -> None:
    consume = "consume orders --from earliest --exit-at-end --read-committed"
    wait_for("exactly the orders are visible", lambda: node.cli(consume).splitlines() == ORDERS, TIMEOUT, POLL_S)


def check_stopped_source(node: Node, work: Path) -> None:
    backup = work / "of-stopped"
    for contents in [flipped(segment_of(node.data)), None]:
        with replaced(segment_of(node.data), contents):
            assert "is damaged" in back_up(node, backup, code=3)
    assert "not a data directory" in highwater("backup", backup, "--data", work, code=4)
    assert not backup.exists()

    mounted = work / "mounted"
    (mounted / "lost+found").mkdir(parents=True)
    back_up(node, backup)
    highwater("restore", backup, "--data", mounted)
    with Node(mounted) as restored:
        await_orders(restored)


def check_targets(node: Node, backup: Path, work: Path) -> None:
    before = files_of(work)
    assert "is not empty" in back_up(node, backup, code=1)
    assert "is not empty" in highwater("restore", backup, "--data", node.data, code=1)
    assert "lies inside" in back_up(node, node.data / "backup", code=2)
    assert "is a backup" in highwater(*Node(backup).arguments(), code=1)
    assert "cannot write" in back_up(node, work / "full", code=1, under=WRITES_FAIL)
    assert "cannot write" in highwater("restore", backup, "--data", work / "full", code=1, under=WRITES_FAIL)
    assert files_of(work) == before

    back_up(node, work / "half-backup", code=-signal.SIGXFSZ, under=KILLED_MIDWAY)
    assert "interrupted" in highwater("restore", work / "half-backup", "--check", code=4)
    highwater("restore", backup, "--data", work / "half-restore", code=-signal.SIGXFSZ, under=KILLED_MIDWAY)
    assert "has not finished" in highwater(*Node(work / "half-restore").arguments(), code=1)


def check_damaged_backups(backup: Path, data: Path) -> None:
    manifest = backup / "manifest"
    segment = segment_of(backup)
    outside = manifest.read_bytes().splitlines()[0].replace(b'"protections"', b'"../protections"')
    for path, contents in [
        (segment, flipped(segment)),
        (segment, segment.read_bytes()[:-1]),
        (segment, None),
        (manifest, flipped(manifest)),
        (manifest, b""),
        (manifest, outside + b"\n" + hashlib.sha256(outside).hexdigest().encode()),
    ]:
        with replaced(path, contents):
            assert f"{path} is damaged" in highwater("restore", backup, "--check", code=3)
            assert f"{path} is damaged" in highwater("restore", backup, "--data", data, code=3)
            assert not data.exists()
    highwater("restore", backup, "--check")
    highwater("log", "verify", backup)


def check_cluster_is_refused(node: Node, work: Path) -> None:
    with node:
        second = Node(work / "second")
        second.flags += ["--join", node.cli("cluster invite").split()[-1]]
        with closing(second):
            second.launch()
            wait_for("the second node has joined", lambda: second.bootstrap in node.cli("cluster describe"), TIMEOUT)
            assert "cluster of several nodes" in back_up(node, work / "of-cluster", code=1)


def format_of(data: Path) -> str:
    return (data / "highwater.meta").read_text().splitlines()[0]


def check_recycled_source(node: Node, backup: Path) -> None:
    with node:
        if "direct I/O is unavailable" in node.log_since_start():
            print("SKIPPED recycled segments, since this file system has no direct I/O")
            return
        node.cli("topic create bulk -c retention.bytes=2097152")

        # A recycled segment has the file of a spare.
        spares = set()
        [log] = node.data.glob("partitions/bulk-0.*")
        for count in write_numbered(node, "bulk"):
            files = {entry.name: entry.inode() for entry in os.scandir(log)}
            spares |= {inode for name, inode in files.items() if name.endswith(".spare")}
            if files[max(name for name in files if name.endswith(".log"))] in spares:
                break
            assert count < 10_000, "no segment is recycled"

    highwater("log", "verify", node.data)
    back_up(node, backup)
    assert format_of(backup) == "format=4"

    with node:
        assert node.stop() == 0
    assert "torn tail" not in node.log_since_start()


def main(work: Path) -> None:
    node = Node(work / "source", "encryption.new.topics=true")
    backup = work / "backup"
    check_crashed_source(node, backup)
    check_stopped_source(node, work)
    check_targets(node, backup, work)
    check_damaged_backups(backup, work / "of-damaged")
    check_cluster_is_refused(node, work)
    check_recycled_source(Node(work / "recycling"), work / "of-recycling")
    print("ok: failures and recycled segments")


if __name__ == "__main__":
    with tempfile.TemporaryDirectory(prefix="highwater-backup-") as folder:
        main(Path(folder))
