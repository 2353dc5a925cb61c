"""The parts of the suite. See `run`."""

import argparse
import os
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager

import series
from harness import Cluster
from nodes import BUCKET, EVICTED, Node, SeaweedFs, store_settings
from servers import Minio

PARALLEL_SERIES = 3


@contextmanager
def bucket_in(store_type):
    with store_type() as store:
        store.s3().create_bucket(Bucket=BUCKET)
        yield store


def run_series(store_type, seeds):
    with bucket_in(store_type) as store, ThreadPoolExecutor(PARALLEL_SERIES) as pool:
        client = store.s3()
        list(pool.map(lambda seed: series.run(store, client, seed), seeds))


def continue_interrupted_restore():
    """A piece that is a directory fails its read, as a store does. What came before it is then no longer needed."""
    with ExitStack() as stack:
        new = stack.push(Node())
        folder = new.dir / "bucket"
        url = f"remote.storage.url=file://{folder}"
        new.configure(url)
        with Node(url) as old:
            old.cli("topic create accounts -p 600 -c cleanup.policy=compact")
            old.write("accounts", range(6000))
            old.await_point()

        first = list(folder.glob("*/points/data/*-0-0"))
        [last] = folder.glob("*/points/data/*-599-0")
        last.rename(new.dir / "aside")
        last.symlink_to(folder)
        failed = new.run("cluster", "restore", *new.configuration(), check=False)
        assert failed.returncode == 1 and "again to continue" in failed.stderr, failed
        assert "has not finished" in new.run(*new.arguments(), check=False).stderr

        (new.dir / "aside").replace(last)
        assert first
        for piece in first:
            piece.write_bytes(b"")
        new.restore()
        new.start()
        new.assert_has("accounts", range(6000))


def restore_old_backup(store, stack):
    settings = store_settings(store, "single")
    new = stack.push(Node(*settings))
    with Node(*settings, binary=os.environ["OLD_HIGHWATER"]) as old:
        old.cli("topic create accounts -c cleanup.policy=compact")
        old.write("accounts", range(100))
        old.await_point()
        old.run("backup", new.dir / "backup", "--data", old.data)

    new.run("restore", new.dir / "backup", "--data", new.data)
    new.start()
    new.assert_has("accounts", range(100))
    new.await_role(is_production=True)
    new.stop()


def upgrade_while_tiering(store, stack):
    settings = [*store_settings(store, "cluster"), f"encryption.master.keys={os.urandom(32).hex()}"]
    cluster = stack.enter_context(Cluster(*settings, binary=os.environ["OLD_HIGHWATER"], broker_type=Node))
    topics = {"events": EVICTED, "connect-configs": "-c cleanup.policy=compact"}
    written = []

    def write(node):
        added = range(len(written), len(written) + 300)
        written.extend(added)
        for topic in topics:
            node.write(topic, added)
        node.await_point()

    def check_restore(*flags):
        node = stack.push(Node(*settings))
        node.restore(*flags)
        node.start()
        for topic in topics:
            node.assert_has(topic, written)
        node.stop()

    for topic, keys in topics.items():
        cluster.cli(f"topic create {topic} -p 3 -r 3 {keys}")
    for node in cluster:
        write(node)
    check_restore("--drill")

    for number, node in cluster.brokers.items():
        cluster.stop(number)
        write(cluster[number % 3 + 1])
        node.binary = os.environ["HIGHWATER"]
        cluster.start(number)
        cluster.wait_until_in_sync()
        write(node)

    cluster[1].await_role(is_production=True)
    assert "in clear text" in str(cluster[1].health()["warnings"])
    cluster.kill()
    check_restore()


def upgrade():
    with bucket_in(Minio) as store, ExitStack() as stack:
        restore_old_backup(store, stack)
        upgrade_while_tiering(store, stack)


def main():
    parser = argparse.ArgumentParser(prog="tests/run bucket-chores")
    parser.add_argument("parts", nargs="*")
    parser.add_argument("--series", type=int, default=10)
    parser.add_argument("--seed", type=int, default=1)
    options = parser.parse_intermixed_args()

    seeds = range(options.seed, options.seed + 2 * options.series)
    parts = {
        "interrupted": continue_interrupted_restore,
        "upgrade": upgrade,
        "minio": lambda: run_series(Minio, seeds[:options.series]),
        "seaweedfs": lambda: run_series(SeaweedFs, seeds[options.series:]),
    }
    for name in options.parts or parts:
        parts[name]()
        print(f"bucket-chores: {name} has passed", flush=True)


if __name__ == "__main__":
    main()
