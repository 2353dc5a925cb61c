"""Measures stream processing. `bench/streams` runs it."""

import argparse
import collections
import functools
import importlib
import os
import re
import subprocess
import sys
import time
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Any

from harness import wait_for

# They have no types.
instances: Any = importlib.import_module("instances")
kafka: Any = importlib.import_module("confluent_kafka")
footprint: Any = importlib.import_module("footprint")

PARTITIONS = 4
POLL_S = 0.05
USERS = 10_000
LARGE_KEYS = 1_000_000

# The input has ten records in each millisecond, from a full hour on.
WINDOW_MS = 60_000
RECORDS_PER_WINDOW = 10 * WINDOW_MS

# Each application of the peer, and ours that are compared with it, by label. Java's cache coalesces updates by default.
COMPARISONS = {
    "windows": {"Windowed count": "windows", "Windowed count, coalesced": "combined-windows"},
    "join": {"Stream-table join": "join"},
}

Record = tuple[bytes, bytes]


def key_of(number: int, keys: int) -> bytes:
    return b"user-%d" % (number * 7919 % keys)


def digest(rows: Iterable[object]) -> tuple[int, int]:
    """The number of rows, and a checksum that does not depend on their order."""
    count = checksum = 0
    for row in rows:
        count += 1
        checksum += hash(row)
    return count, checksum


@functools.cache
def expected_digest(application: str, records: int) -> tuple[int, int]:
    """Of the right output, computed from the formulas by which workload.rs generates the input."""
    numbers = range(records)
    if application == "windows":
        return digest(collections.Counter((key_of(n, USERS), n // RECORDS_PER_WINDOW) for n in numbers).items())
    if application == "join":
        value = b'{"page":"/pages/%d","millis":%d,"country":"country-%d"}'
        return digest(key_of(n, USERS) + value % (n % 997, 1 + n % 5000, n % USERS % 200) for n in numbers)
    return digest(key_of(n, LARGE_KEYS) + (1000).to_bytes(8) for n in numbers)


def output_digest(application: str, records: Iterable[Record]) -> tuple[int, int]:
    """Of a window only the last count matters, since Java's cache leaves others out."""
    if application != "windows":
        return digest(key + value for key, value in records)
    counts = dict(records)
    first_ms = min((int.from_bytes(key[-8:]) for key in counts), default=0)
    return digest(((key[:-8], (int.from_bytes(key[-8:]) - first_ms) / WINDOW_MS), int.from_bytes(count))
                  for key, count in counts.items())


class Bench:
    def __init__(self, bootstrap: str, folder: Path) -> None:
        self.bootstrap, self.folder = bootstrap, folder

    def load(self, topic: str, kind: str, first: int, count: int, keys: int) -> "subprocess.Popen[bytes]":
        return subprocess.Popen(instances.workload("load", topic, kind, first, count, keys,
                                                   f"bootstrap.servers={self.bootstrap}"))

    def prepare(self, name: str, inputs: list[tuple[str, str, int, int]]) -> None:
        """An input is a topic's suffix, a kind, and the numbers of its records and keys."""
        for suffix in ["out", *(suffix for suffix, *_ in inputs)]:
            instances.highwater(self.bootstrap, "topic", "create", f"{name}-{suffix}", "--partitions", PARTITIONS)
        for suffix, kind, count, keys in inputs:
            assert self.load(f"{name}-{suffix}", kind, 0, count, keys).wait() == 0

    def measure(self, name: str, pid: int, records: int) -> Any:
        """By the committed offsets, over the second half of the input. The first half warms the JVM up."""
        consumer = kafka.Consumer({"bootstrap.servers": self.bootstrap, "group.id": name,
                                   "isolation.level": "read_uncommitted"})
        partitions = [kafka.TopicPartition(f"{name}-in", index) for index in range(PARTITIONS)]

        def reach(wanted: int) -> tuple[int, float, float]:
            def committed() -> int:
                count = sum(max(it.offset, 0) for it in consumer.committed(partitions, timeout=30))
                return count if count >= wanted else 0
            return wait_for("commit", committed, 900, POLL_S), time.monotonic(), footprint.cpu_seconds(pid)

        (first, began, cpu_before), (last, ended, cpu_after) = reach(records // 2), reach(records)
        consumer.close()
        assert last > first, "the input is too short for two commits"
        return footprint.Result((last - first) / (ended - began), (cpu_after - cpu_before) * 1e6 / (last - first),
                                footprint.peak_mib(pid))

    def output(self, name: str) -> Iterator[Record]:
        """The committed records, until none has come for two seconds at the ends of all partitions."""
        consumer = kafka.Consumer({"bootstrap.servers": self.bootstrap, "group.id": "output",
                                   "enable.auto.commit": False, "enable.partition.eof": True,
                                   "isolation.level": "read_committed", "fetch.queue.backoff.ms": 20})
        unfinished = set(range(PARTITIONS))
        consumer.assign([kafka.TopicPartition(f"{name}-out", index, kafka.OFFSET_BEGINNING) for index in unfinished])
        while (messages := consumer.consume(20_000, 2)) or unfinished:
            for message in messages:
                if error := message.error():
                    assert error.name() == "_PARTITION_EOF", error
                    unfinished.discard(message.partition())
                else:
                    yield message.key(), message.value()
        consumer.close()

    def verify(self, application: str, name: str, records: int, is_fatal: bool) -> None:
        found = output_digest(application, self.output(name))
        expected = expected_digest(application, records)
        if found != expected:
            print(f"{name}: wrong output; its rows and checksum are {found}, not {expected}", file=sys.stderr)
            if is_fatal:
                sys.exit(1)

    def command(self, application: str, name: str, examples: Path | None) -> list[str]:
        """Runs the workload program of this folder, or else Java's."""
        state = str(self.folder / name)
        if examples:
            return [str(examples / "streams-workload"), "run", application, f"bootstrap.servers={self.bootstrap}",
                    f"application.id={name}", f"state.dir={state}"]
        return ["java", "-Xms256m", "-Xmx1g", "-cp", f"{os.environ['STREAMS_CLASSPATH']}:{self.folder}", "JavaStreams",
                application, self.bootstrap, name, state]

    def run(self, application: str, name: str, examples: Path | None, records: int, is_ours: bool) -> Any:
        users = [("users", "user", USERS, USERS)] if application == "join" else []
        self.prepare(name, [*users, ("in", "view", records, USERS)])
        with subprocess.Popen(self.command(application, name, examples), stderr=subprocess.DEVNULL) as process:
            try:
                result = self.measure(name, process.pid, records)
                self.verify(application.removeprefix("combined-"), name, records, is_fatal=is_ours)
                return result
            finally:
                process.kill()
                for suffix in ("in", "out"):
                    instances.highwater(self.bootstrap, "topic", "delete", f"{name}-{suffix}")

    def compare(self, records: int, rounds: int, other_build: Path | None) -> None:
        our_examples = Path(os.environ["EXAMPLES"])
        other_examples = other_build / "examples" if other_build else None

        print(f"| Workload | Highwater | {other_build or 'Java'} | Ratio |\n|---|---|---|---|")
        for application, variants in COMPARISONS.items():
            ours: dict[str, list[Any]] = {label: [] for label in variants}
            others = []
            for number in range(rounds):
                for label, variant in variants.items():
                    name = f"{variant}-{number}-ours"
                    ours[label].append(self.run(variant, name, our_examples, records, is_ours=True))
                name = f"{application}-{number}-other"
                others.append(self.run(application, name, other_examples, records, is_ours=False))
            for label, results in ours.items():
                footprint.print_comparison(label, "record", results, others)

    def large(self) -> None:
        """Every key gets 1 kB, and then a second value, in an order that has no locality."""
        self.prepare("large", [("in", "kilobyte", 2 * LARGE_KEYS, LARGE_KEYS)])
        keys = {"bootstrap.servers": self.bootstrap, "application.id": "large"}
        with instances.Instance(self.folder / "large", ["run", "table"], keys) as instance:
            result = self.measure("large", instance.process.pid, 2 * LARGE_KEYS)
            size = sum(file.stat().st_blocks * 512 for file in instance.dir.rglob("*"))
            print(f"Updates of 1 GB of state, {size / 1e9:.1f} GB on disk: {result.per_second:,.0f} records/s, "
                  f"{result.peak_mib:.0f} MiB", flush=True)
            before = instance.metric("processed_records_total")
            with self.load("large-in", "kilobyte", 2 * LARGE_KEYS, LARGE_KEYS // 4, LARGE_KEYS):
                wait_for("records", lambda: instance.metric("processed_records_total") > before + 50_000,
                         instances.PATIENCE_S, POLL_S)
                instance.kill()
            instance.start()
            wait_for("commit", lambda: instance.metric("commits_total"), instances.PATIENCE_S, POLL_S)
            assigned = float(re.findall(r"^([\d.]+) .*generation", instance.log(), re.MULTILINE)[-1])
            print(f"After kill -9: the first commit {time.time() - assigned:.2f} s after the assignment, with "
                  f"{instance.metric('restored_records_total'):,} changelog records restored")

            wait_for("end of the input", lambda: instance.metric("lag_records") == 0, 900, POLL_S)
            self.verify("table", "large", 2 * LARGE_KEYS + LARGE_KEYS // 4, is_fatal=True)


def main() -> None:
    parser = argparse.ArgumentParser(prog="bench/streams", description=__doc__)
    parser.add_argument("bootstrap", help=argparse.SUPPRESS)
    parser.add_argument("folder", type=Path, help=argparse.SUPPRESS)
    parser.add_argument("--records", type=int, default=3_000_000, help="the records of one run")
    parser.add_argument("--rounds", type=int, default=3, help="the runs of each library")
    parser.add_argument("--large", action="store_true", help="measure only Highwater, with 1 GB of state")
    parser.add_argument("--against", type=Path, metavar="FOLDER", help="another build's programs, instead of Java")
    options = parser.parse_args()
    bench = Bench(options.bootstrap, options.folder)
    if options.large:
        bench.large()
    else:
        bench.compare(options.records, options.rounds, options.against)


if __name__ == "__main__":
    main()
