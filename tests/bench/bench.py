"""Measures two clusters in turns, or reports what was measured; run it through ./run.

A round makes a topic, waits until the cluster is calm and the disk is synced, writes for a second to warm up, measures, and deletes
the topic. CPU is the user and system time of all brokers, for all bytes of the round. Each cluster takes 3 GB before the first round.
"""

import argparse
import contextlib
import json
import os
import subprocess
import threading
import time
from dataclasses import dataclass
from pathlib import Path

import report
from compare import Broker, touch_memory

FLOOD = ("--linger-ms", 5)
BULK, LATENCY = ("MB/s", "CPU s/GB"), ("p50 ms", "p99 ms")
WARM_UP_BYTES = 3e9
NEIGHBOUR_BYTES_PER_S, NEIGHBOUR_TURN_S, NEIGHBOUR_FILE_BYTES = 60 << 20, 0.1, 1 << 30


@dataclass
class Case:
    """One load. `flags` are those of `highwater bench write`."""

    says: str
    figures: tuple
    flags: tuple = FLOOD
    partitions: int = 6
    brokers: int = 1
    has_neighbour: bool = False
    is_half_of_peak: bool = False
    flush: str = None


def beside_neighbour(partitions):
    says = f"1,000 records/s, {partitions:,} partition{'s' * (partitions > 1)}, a neighbour syncs 60 MB/s"
    return Case(says, LATENCY, ("--rate", 1000), partitions, has_neighbour=True)


CASES = {
    "bulk": Case("1 kB, 6 partitions", BULK + ("read CPU s/GB",)),
    "page-cache": Case("1 kB, 6 partitions, flush=page-cache", BULK, flush="page-cache"),
    "100-partitions": Case("1 kB, 100 partitions", BULK, partitions=100),
    "1000-partitions": Case("1 kB, 1,000 partitions", BULK, partitions=1000),
    "100-bytes": Case("100 B, 6 partitions", BULK, FLOOD + ("--record-bytes", 100)),
    "100-kilobytes": Case("100 kB, 6 partitions", BULK, FLOOD + ("--record-bytes", 102400)),
    "lz4": Case("1 kB, lz4", BULK, FLOOD + ("--compression", "lz4")),
    "acks-1": Case("1 kB, acks=1", BULK, FLOOD + ("--acks", 1)),
    "10-producers": Case("1 kB, 10 producers", BULK, FLOOD + ("--producers", 10)),
    "1000-producers": Case("1 kB, 1,000 producers", BULK, FLOOD + ("--producers", 1000)),
    "quiet": Case("2,000 records/s, 6 partitions", LATENCY, ("--rate", 2000)),
    "neighbour-1": beside_neighbour(1),
    "neighbour-60": beside_neighbour(60),
    "neighbour-1000": beside_neighbour(1000),
    "half-load": Case("half of the other's peak, 6 partitions", LATENCY, (), is_half_of_peak=True),
    "replicated": Case("3 brokers, 1 kB, 6 partitions", BULK, brokers=3),
    "replicated-15000": Case("3 brokers, 15,000 records/s", LATENCY, ("--rate", 15000), brokers=3),
}


class Cluster:
    """Running brokers, as NAME=ADDRESS=PID,..."""

    def __init__(self, text, options):
        self.name, self.address, pids = text.split("=")
        self.brokers = [Broker(f"{self.name}={self.address}={pid}") for pid in pids.split(",")]
        self.options, self.topics = options, 0

    def cpu_s(self):
        return sum(broker.cpu_s() for broker in self.brokers)

    def ask(self, *words):
        command = [self.options.program, *map(str, words), "--bootstrap", self.address, "--json", "--timeout", "120"]
        return json.loads(subprocess.run(command, stdout=subprocess.PIPE, text=True, check=True).stdout)

    def timed(self, *words):
        """What `highwater bench` prints, and the brokers' CPU seconds for a GB of it."""
        before = self.cpu_s()
        row = self.ask("bench", *words)
        return row, (self.cpu_s() - before) / (row["bytes_in_all"] / 1e9)

    def await_calm(self):
        for _ in range(100):
            before = self.cpu_s()
            time.sleep(0.2)
            if self.cpu_s() - before < 0.03 * len(self.brokers):
                break
        os.sync()

    def round(self, case, *flags):
        self.topics += 1
        topic = f"bench-{self.topics}"
        config = ["--config", f"flush={case.flush}"] if case.flush and self.name != "kafka" else []
        self.ask("topic", "create", topic, "--partitions", case.partitions, "--replication-factor", case.brokers, *config)
        self.await_calm()
        with neighbour(self.options.dir) if case.has_neighbour else contextlib.nullcontext():
            warm_up = 1 + case.partitions // 500
            row, cpu = self.timed("write", topic, "--warm-up", warm_up, "--seconds", self.options.seconds, *case.flags, *flags)
        row |= {"MB/s": row["mb_per_s"], "CPU s/GB": cpu, "p50 ms": row["p50_ms"], "p99 ms": row["p99_ms"]}
        if "read CPU s/GB" in case.figures:
            row["read CPU s/GB"] = self.timed("read", topic)[1]
        self.ask("topic", "delete", topic)
        self.await_calm()
        return row

    def warm_up(self):
        """Lets a JVM compile what is hot, for large batches and for small ones. Returns the most records that a second took."""
        rounds = []
        while sum(row["bytes_in_all"] for row in rounds) * len(self.brokers) < WARM_UP_BYTES:
            rounds.append(self.round(Case("", (), brokers=len(self.brokers))))
        self.round(Case("", (), ("--rate", 10000), brokers=len(self.brokers)))
        return max(row["records_per_s"] for row in rounds)


@contextlib.contextmanager
def neighbour(directory):
    """Somebody else appends to a file on the same disk, and syncs it."""
    is_over, piece = threading.Event(), os.urandom(int(NEIGHBOUR_BYTES_PER_S * NEIGHBOUR_TURN_S))

    def write(file):
        turn = time.monotonic()
        while file.tell() < NEIGHBOUR_FILE_BYTES and not is_over.wait(max(0, turn - time.monotonic())):
            file.write(piece)
            os.fdatasync(file.fileno())
            turn += NEIGHBOUR_TURN_S

    with open(directory / "neighbour", "wb", buffering=0) as file:
        writer = threading.Thread(target=write, args=[file])
        writer.start()
        try:
            yield
        finally:
            is_over.set()
            writer.join()
            os.unlink(file.name)


def measure(options, cases, results):
    """Appends a line to `results` for each figure of the cases that are for so many brokers."""
    clusters = [Cluster(text, options) for text in options.cluster]
    touch_memory()
    peak = [cluster.warm_up() for cluster in clusters][1]
    for case in (case for case in cases if case.brokers == len(clusters[0].brokers)):
        flags = ("--rate", int(peak / 2)) if case.is_half_of_peak else ()
        pairs = [[cluster.round(case, *flags) for cluster in clusters] for _ in range(options.pairs)]
        for figure in case.figures:
            row = {"case": case.says, "figure": figure, "pairs": [[side[figure] for side in pair] for pair in pairs]}
            print(f"{case.says}, {figure}:", *(f"{ours:.3g}/{other:.3g}" for ours, other in row["pairs"]), flush=True)
            with results.open("a") as file:
                print(json.dumps(row | {"other": clusters[1].name}), file=file)


def main():
    parser = argparse.ArgumentParser()
    parser.add_argument("--pairs", type=int, default=5)
    parser.add_argument("--seconds", type=int, default=3)
    parser.add_argument("--docs", action="store_true")
    parser.add_argument("--program", help="./run says")
    parser.add_argument("--dir", type=Path, help="./run says")
    parser.add_argument("--cluster", action="append", help="./run says")
    parser.add_argument("--sizes", action="store_true", help="prints how many brokers the cases need")
    parser.add_argument("case", nargs="*", help=", ".join(CASES))
    options = parser.parse_args()
    if unknown := set(options.case) - set(CASES):
        parser.error(f"there is no case {unknown.pop()}, but {', '.join(CASES)}")
    cases, results = [CASES[name] for name in options.case or CASES], options.dir / "results.jsonl"
    if options.sizes:
        print(*sorted({case.brokers for case in cases}))
    elif options.cluster:
        measure(options, cases, results)
    else:
        report.show([json.loads(line) for line in results.read_text().splitlines()], options.docs)


if __name__ == "__main__":
    main()
