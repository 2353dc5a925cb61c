"""The parts of the suite. See `run`."""

import argparse
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager

import series
from nodes import BUCKET, Node, SeaweedFs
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


def main():
    parser = argparse.ArgumentParser(prog="tests/run bucket-chores")
    parser.add_argument("parts", nargs="*")
    parser.add_argument("--series", type=int, default=10)
    parser.add_argument("--seed", type=int, default=1)
    options = parser.parse_intermixed_args()

    seeds = range(options.seed, options.seed + 2 * options.series)
    parts = {
        "interrupted": continue_interrupted_restore,
        "minio": lambda: run_series(Minio, seeds[:options.series]),
        "seaweedfs": lambda: run_series(SeaweedFs, seeds[options.series:]),
    }
    for name in options.parts or parts:
        parts[name]()
        print(f"bucket-chores: {name} has passed", flush=True)


if __name__ == "__main__":
    main()
