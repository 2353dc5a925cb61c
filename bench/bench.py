"""Measures two clusters in turns, or reports what was measured; run it through ./run.

A round makes a topic, waits until the cluster is calm and the disk is synced (for a p99: steady), writes for a second to warm up, measures, and deletes
the topic; one of 1,000 partitions or more serves all rounds. CPU is the user and system time of all brokers, for all bytes of the round.
Each cluster takes 3 GB before the first round.
"""

import argparse
import contextlib
import json
import os
import subprocess
import time
from pathlib import Path
from statistics import median

import machine
import report
from cases import CASES, FLOOD, Case
from compare import MB, RECORD_BYTES, Broker

WARM_UP_BYTES, TIMEOUT_S = 3e9, 120
BACKLOG = "backlog"
# Kafka refuses to make 10,000 with one request.
PARTITIONS_AT_ONCE_MAX, KEPT_PARTITIONS_MIN = 5000, 1000


class Cluster:
    """Running brokers, as NAME=ADDRESS=PID,..."""

    def __init__(self, text, options):
        self.name, self.address, pids = text.split("=")
        self.brokers = [Broker(f"{self.name}={self.address}={pid}") for pid in pids.split(",")]
        self.options, self.topics, self.backlog_read = options, 0, 0

    def cpu_s(self):
        return sum(broker.cpu_s() for broker in self.brokers)

    def ask(self, *words):
        command = [self.options.program, *map(str, words), "--bootstrap", self.address, "--json", "--timeout", str(TIMEOUT_S)]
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

    @contextlib.contextmanager
    def topic(self, case, name=None):
        """A new topic, for as long as it is needed."""
        self.topics += 1
        name, first = name or f"bench-{self.topics}", min(case.partitions, PARTITIONS_AT_ONCE_MAX)
        config = ["--config", f"flush={case.flush}"] if case.flush and self.name != "kafka" else []
        self.ask("topic", "create", name, "--partitions", first, "--replication-factor", case.brokers, *config)
        self.await_calm()
        if first < case.partitions:
            self.ask("topic", "alter", name, "--partitions", case.partitions)
            self.await_calm()
        yield name
        self.ask("topic", "delete", name)
        self.await_calm()

    @contextlib.contextmanager
    def reading(self, topic, group):
        """A group reads meanwhile, from where it stopped the last time. Once it has begun, yields what tells how many records it has read."""
        command = [self.options.program, "consume", topic, "--group", group, "--format", "x", "--bootstrap", self.address]
        with machine.scratch(self.options.dir / group) as marks, subprocess.Popen(command, stdout=marks) as reader:
            try:
                deadline = time.monotonic() + TIMEOUT_S
                while marks.tell() == 0:
                    assert time.monotonic() < deadline, f"the group {group} reads nothing"
                    time.sleep(0.01)
                yield marks.tell
            finally:
                reader.terminate()

    def write(self, topic, case, flags):
        if case.java_records:
            before, row = self.cpu_s(), self.brokers[0].produce(topic, case.java_records)
            return {"MB/s": row["produce MB/s"], "CPU s/GB": (self.cpu_s() - before) / (case.java_records * RECORD_BYTES / 1e9)}
        warm_up = 1 + min(case.partitions // 500, 4)
        row, cpu = self.timed("write", topic, "--warm-up", warm_up, "--seconds", self.options.seconds, *case.flags, *flags)
        return row | {"MB/s": row["mb_per_s"], "CPU s/GB": cpu, "p50 ms": row["p50_ms"], "p99 ms": row["p99_ms"]}

    def write_beside_backlog(self, topic, case):
        """Writes until the group has read this round's part of the backlog. Returns the writers' median p99, and the group's MB/s."""
        machine.forget(self.options.dir, BACKLOG)
        part = case.backlog_bytes / self.options.pairs
        lap, goal = int(self.backlog_read // case.backlog_bytes), (self.backlog_read // part + 1) * part
        with self.reading(BACKLOG, f"{BACKLOG}-{lap}") as records:
            began, before, p99s = time.monotonic(), records(), []
            while not p99s or self.backlog_read + records() * RECORD_BYTES < goal:
                assert time.monotonic() < began + TIMEOUT_S, "the group does not catch up"
                p99s.append(self.write(topic, case, ())["p99 ms"])
            self.backlog_read += records() * RECORD_BYTES
            return median(p99s), (records() - before) * RECORD_BYTES / MB / (time.monotonic() - began)

    def measure(self, topic, case, flags):
        if "p99 ms" in case.figures:
            machine.await_steady(self.options.dir)
        with contextlib.ExitStack() as company:
            if case.has_neighbour:
                company.enter_context(machine.neighbour(self.options.dir))
            if case.groups:
                self.ask("bench", "write", topic, "--rate", 1, "--warm-up", 0, "--seconds", 1)
            for group in range(case.groups):
                company.enter_context(self.reading(topic, f"{topic}-{group}"))
            row = self.write(topic, case, flags)
        row["memory MiB"] = sum(broker.rss_mib() for broker in self.brokers)
        if "read CPU s/GB" in case.figures:
            row["read CPU s/GB"] = self.timed("read", topic)[1]
        if case.backlog_bytes:
            p99_ms, row["read MB/s"] = self.write_beside_backlog(topic, case)
            row["p99 over p99 alone"] = p99_ms / row["p99 ms"]
        return row

    def round(self, case, *flags):
        with self.topic(case) as topic:
            return self.measure(topic, case, flags)

    def rounds(self, case, flags):
        """One round whenever one is asked for, and a last step that tidies up. Many partitions take long to make, and serve all rounds."""
        with contextlib.ExitStack() as kept:
            if case.backlog_bytes:
                # A group reads on for a moment after it was last counted.
                self.fill(kept.enter_context(self.topic(case, BACKLOG)), 1.1 * case.backlog_bytes)
            topic = kept.enter_context(self.topic(case)) if case.partitions >= KEPT_PARTITIONS_MIN else None
            for _ in range(self.options.pairs):
                if topic:
                    row = self.measure(topic, case, flags)
                    self.await_calm()
                else:
                    row = self.round(case, *flags)
                yield row

    def fill(self, topic, size):
        while size > 0:
            size -= self.ask("bench", "write", topic, "--warm-up", 0, "--seconds", 2, *FLOOD)["bytes_in_all"]

    def warm_up(self):
        """Lets a JVM compile what is hot, for large batches and for small ones. Returns the most records that a second took."""
        rounds = []
        while sum(row["bytes_in_all"] for row in rounds) * len(self.brokers) < WARM_UP_BYTES:
            rounds.append(self.round(Case("", (), brokers=len(self.brokers))))
        self.round(Case("", (), ("--rate", 10000), brokers=len(self.brokers)))
        return max(row["records_per_s"] for row in rounds)


def measure(options, cases, results):
    """Appends a line to `results` for each figure of the cases that are for so many brokers."""
    clusters = [Cluster(text, options) for text in options.cluster]
    peak = [cluster.warm_up() for cluster in clusters][1]
    for case in (case for case in cases if case.brokers == len(clusters[0].brokers)):
        flags = ("--rate", int(peak / 2)) if case.is_half_of_peak else ()
        pairs = list(zip(*(cluster.rounds(case, flags) for cluster in clusters), strict=True))
        for figure in case.figures:
            row = {"case": case.says, "figure": figure, "pairs": [[side[figure] for side in pair] for pair in pairs]}
            print(f"{case.says}, {figure}:", *(f"{ours:.3g}/{other:.3g}" for ours, other in row["pairs"]), flush=True)
            with results.open("a") as file:
                print(json.dumps(row | {"other": clusters[1].name}), file=file)


def failover(options):
    """A line for each client, on how long it misses a leader that is killed."""
    command = [Path(__file__).parents[1] / "tests/faults/failover/defaults", str(2 * options.pairs)]
    return subprocess.check_output(command, env=os.environ | {"HIGHWATER": options.program}, text=True).splitlines()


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
        rows = [json.loads(line) for line in results.read_text().splitlines()]
        report.show(rows, machine.limits(options.dir), [] if options.case else failover(options), options.docs)


if __name__ == "__main__":
    main()
