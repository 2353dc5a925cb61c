"""Measures produce latency on slow devices. `bench/slow-device` runs it."""

import argparse
import contextlib
import importlib
import json
import tempfile
import time
from collections.abc import Iterator
from dataclasses import dataclass, replace
from pathlib import Path
from statistics import median
from typing import Any

from harness import Cluster

# It has no types.
slow_disk: Any = importlib.import_module("slow_disk")

# So many that none has a request in flight when its next record is due: each record is a batch, and waits only for
# the brokers.
PRODUCERS = 101


@dataclass(frozen=True)
class Load:
    label: str
    batch_bytes: int
    acks: str = "all"


SMALL = Load("Batches of 200 B", 200)
LARGE = Load("Batches of 16 kB", 16_000)
# By the number of brokers. The loads of a comparison are divided by its first.
COMPARISONS = {
    1: [[SMALL, LARGE, Load("Batches of 64 kB", 64_000), Load("Batches of 160 kB", 160_000)]],
    3: [[replace(SMALL, acks="1"), SMALL], [replace(LARGE, acks="1"), LARGE]],
}


def ask(cluster: Cluster, *words: object) -> Any:
    return json.loads(cluster.run(*words, "--json").stdout)


@contextlib.contextmanager
def slow_cluster(brokers: int, options: argparse.Namespace) -> Iterator[Cluster]:
    with tempfile.TemporaryDirectory() as mounts, contextlib.ExitStack() as cleanup:
        cluster = Cluster(*options.set, size=brokers)
        # A round lasts as long as --seconds says.
        cluster.command_seconds = None
        disks = []
        for broker in range(1, brokers + 1):
            folder = Path(mounts, str(broker))
            disks.append(cleanup.enter_context(slow_disk.mount(folder, options.file_system, options.write_cache)))
            cluster[broker].data = folder / "data"

        cleanup.enter_context(cluster)
        for disk in disks:
            disk.set_latency(options.latency_ms / 1000)

        # After a start, the first seconds of load create the WAL.
        measure(cluster, "warm-up", SMALL, options)
        yield cluster


def measure(cluster: Cluster, topic: str, load: Load, options: argparse.Namespace) -> Any:
    """One round on a new topic, which must have all records afterwards."""
    replicas = len(cluster.brokers)
    ask(cluster, "topic", "create", topic, "--partitions", options.partitions, "--replication-factor", replicas)
    written = ask(cluster, "bench", "write", topic, "--producers", PRODUCERS, "--rate", options.rate,
                  "--record-bytes", load.batch_bytes, "--acks", load.acks, "--seconds", options.seconds)

    # With acks=1, the last records become visible only when the followers have them.
    time.sleep(20 * options.latency_ms / 1000)
    read = ask(cluster, "bench", "read", topic)
    assert read["bytes_in_all"] == written["bytes_in_all"], (written, read)
    return written


def compare(cluster: Cluster, loads: list[Load], options: argparse.Namespace) -> None:
    results: dict[Load, list[Any]] = {load: [] for load in loads}
    for number in range(options.rounds):
        for load in loads:
            results[load].append(measure(cluster, f"{load.batch_bytes}-{load.acks}-{number}", load, options))

    for load, rounds in results.items():
        p50 = median(result["p50_ms"] for result in rounds)
        p99 = median(result["p99_ms"] for result in rounds)
        ratio = median(own["p50_ms"] / first["p50_ms"] for own, first in zip(rounds, results[loads[0]], strict=True))
        print(f"| {len(cluster.brokers)} | {load.label}, `acks={load.acks}` | {p50:.0f} | {p99:.0f} | {ratio:.2f} |",
              flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(prog="bench/slow-device", description=__doc__)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--seconds", type=int, default=4)
    parser.add_argument("--rate", type=int, default=400, help="batches per second")
    parser.add_argument("--partitions", type=int, default=6)
    parser.add_argument("--set", action="append", default=[], metavar="KEY=VALUE", help="a key of the brokers")
    parser.add_argument("--latency-ms", type=float, default=25)
    parser.add_argument("--file-system", choices=slow_disk.MKFS_FLAGS, default="ext4")
    parser.add_argument("--write-cache", action="store_true", help="delay flushes instead of writes")
    parser.add_argument("--brokers", type=int, choices=COMPARISONS)
    options = parser.parse_args()

    print("| Brokers | Load | p50, ms | p99, ms | Ratio of p50 |\n|---|---|---|---|---|")
    for brokers in [options.brokers] if options.brokers else COMPARISONS:
        with slow_cluster(brokers, options) as cluster:
            for loads in COMPARISONS[brokers]:
                compare(cluster, loads, options)


if __name__ == "__main__":
    main()
