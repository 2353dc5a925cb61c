"""Measures two clusters in turns, or reports what was measured; run it through ./run.

A round waits until the cluster is calm and the disk is synced (for a p99: steady), writes to warm up, and measures. CPU is the user and
system time of all brokers, for all bytes of the round. Before the first round, each cluster is loaded until its rate is level.
"""

import argparse
import contextlib
import json
import os
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from statistics import mean

import bounds
import machine
import report
from cases import CASES, END_TO_END, FLOOD, LATENCY, Case
from compare import MB, RECORD_BYTES, Broker

TIMEOUT_S = 120
SEGMENT_BYTES, RETENTION_BYTES = 128 * MB, 256 * MB
# A rate is level when two such steps in a row gain less than this factor on the best before them.
WARM_UP_STEP_S, WARM_UP_GAIN, WARM_UP_STEPS_MAX = 5, 1.05, 40
# JVMs that share the cores compile so slowly that noise hides their gain in a step.
WARM_UP_STEPS_PER_JVM = 8
# The MB/s that size a first round. In a shorter round the producer's JVM would mostly compile.
JAVA_FIRST_RATE, JAVA_SECONDS_MIN = 100, 8
BACKLOG = "backlog"
# Kafka refuses to make 10,000 with one request.
PARTITIONS_AT_ONCE_MAX = 5000


class Cluster:
    """Running brokers, as NAME=ADDRESS=PID,..."""

    def __init__(self, text, options):
        self.name, self.address, pids = text.split("=")
        self.brokers = [Broker(f"{self.name}={self.address}={pid}") for pid in pids.split(",")]
        self.options, self.topics, self.steady, self.java_rates = options, 0, {}, {}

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

    def create(self, case, name, configs=()):
        first = min(case.partitions, PARTITIONS_AT_ONCE_MAX)
        self.ask("topic", "create", name, "--partitions", first, "--replication-factor", case.brokers, *(f"--config={it}" for it in configs))
        self.await_calm()
        if first < case.partitions:
            self.ask("topic", "alter", name, "--partitions", case.partitions)
            self.await_calm()

    def steady_topic(self, case, configs=()):
        """A topic that has reached its retention limit. Cases share it."""
        if configs not in self.steady:
            self.steady[configs] = f"steady-{len(self.steady)}"
            self.create(case, self.steady[configs], configs + (f"segment.bytes={SEGMENT_BYTES}", f"retention.bytes={RETENTION_BYTES}"))
            self.fill(self.steady[configs], case.partitions * (RETENTION_BYTES + SEGMENT_BYTES))
        return self.steady[configs]

    @contextlib.contextmanager
    def topic(self, case, configs=(), name=None):
        """A new topic, for as long as it is needed."""
        self.topics += 1
        name = name or f"bench-{self.topics}"
        self.create(case, name, configs)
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

    def write_with_java(self, topic, case):
        """ProducerPerformance takes a number of records, so each round goes by the rate of the one before."""
        rate = self.java_rates.get(case.says, JAVA_FIRST_RATE / case.brokers)
        before, records = self.cpu_s(), int(max(self.options.seconds, JAVA_SECONDS_MIN) * rate * MB / RECORD_BYTES)
        self.java_rates[case.says] = rate = self.brokers[0].produce(topic, records, batch_bytes=case.batch_bytes())["produce MB/s"]
        return {"MB/s": rate, "CPU s/GB": (self.cpu_s() - before) / (records * RECORD_BYTES / 1e9), "records_in_all": records}

    def write_with_several_clients(self, topic: str, case: Case) -> dict:
        words = ("bench", "write", topic, "--warm-up", 0, "--seconds", self.options.seconds, *case.flags)
        before = self.cpu_s()
        began = time.monotonic()
        with ThreadPoolExecutor(case.clients) as threads:
            rows = list(threads.map(lambda _: self.ask(*words), range(case.clients)))

        size = sum(row["bytes_in_all"] for row in rows)
        return {"MB/s": size / MB / (time.monotonic() - began), "CPU s/GB": (self.cpu_s() - before) / (size / 1e9),
                "records_in_all": sum(row["records_in_all"] for row in rows)}

    def read_back(self, topic: str, case: Case) -> dict:
        written = 0
        while written < case.read_back_bytes:
            written += self.ask("bench", "write", topic, "--warm-up", 0, "--seconds", 1, "--producers", 4, *case.flags)["bytes_in_all"]

        row, cpu = self.timed("read", topic)
        assert row["bytes_in_all"] == written, f"{self.name} returns {row['bytes_in_all']} of {written} bytes"
        return row | {"read MB/s": row["mb_per_s"], "CPU s/GB": cpu}

    def count_records(self, topic: str) -> int:
        return sum(partition["end_offset"] for partition in self.ask("topic", "describe", topic)["partitions"])

    def write(self, topic, case, flags):
        if case.is_java:
            return self.write_with_java(topic, case)
        if case.clients > 1:
            return self.write_with_several_clients(topic, case)
        if case.read_back_bytes:
            return self.read_back(topic, case)
        warm_up, written = 1 + min(case.partitions // 500, 4), machine.bytes_written(self.options.dir)
        row, cpu = self.timed("write", topic, "--warm-up", warm_up, "--seconds", self.options.seconds, *case.flags, *flags)
        if "disk bytes per byte" in case.figures:
            os.sync()
            row["disk bytes per byte"] = (machine.bytes_written(self.options.dir) - written) / row["bytes_in_all"]
        row |= {f"end to end {name.replace('_', ' ')}": ms for name, ms in row.get("end_to_end", {}).items()}
        return row | {"MB/s": row["mb_per_s"], "CPU s/GB": cpu, "p50 ms": row["p50_ms"], "p99 ms": row["p99_ms"]}

    def write_beside_backlog(self, topic, case, flags):
        """Writes until a consumer has read the whole backlog."""
        machine.forget(self.options.dir, BACKLOG)
        with ThreadPoolExecutor() as threads:
            reading, rows = threads.submit(self.ask, "bench", "read", BACKLOG), []
            while not reading.done():
                rows.append(self.ask("bench", "write", topic, "--warm-up", 0, "--seconds", 2, *case.flags, *flags))
        return {"read MB/s": reading.result()["mb_per_s"], "MB/s": mean(row["mb_per_s"] for row in rows),
                "records_in_all": sum(row["records_in_all"] for row in rows)}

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
            before = self.count_records(topic)
            row = (self.write_beside_backlog if case.backlog_bytes else self.write)(topic, case, flags)
        stored = self.count_records(topic) - before
        assert stored == row["records_in_all"], f"{self.name} has {stored} of {row['records_in_all']} records"
        return row | {"memory MiB": sum(broker.rss_mib() for broker in self.brokers)}

    def rounds(self, case, flags, configs=()):
        """One round whenever one is asked for, and a last step that tidies up."""
        if case.flush and self.name != "kafka":
            configs += (f"flush={case.flush}",)
        with contextlib.ExitStack() as kept:
            if case.backlog_bytes:
                self.fill(kept.enter_context(self.topic(case, name=BACKLOG)), case.backlog_bytes)
            shared = self.steady_topic(case, configs) if case.is_steady else None
            if case.warm_up_s:
                shared = kept.enter_context(self.topic(case, configs))
                self.ask("bench", "write", shared, "--warm-up", 0, "--seconds", case.warm_up_s, *case.flags, *flags)
                self.await_calm()
            for _ in range(self.options.pairs):
                with contextlib.nullcontext(shared) if shared else self.topic(case, configs) as topic:
                    row = self.measure(topic, case, flags)
                self.await_calm()
                yield row

    def fill(self, topic, size):
        while size > 0:
            size -= self.ask("bench", "write", topic, "--warm-up", 0, "--seconds", 2, "--batch-bytes", 500_000, *FLOOD)["bytes_in_all"]
        self.await_calm()

    def warm_up(self):
        """Lets a JVM compile what is hot, for large batches and for small ones. Returns the most records that a second took."""
        topic, rates = self.steady_topic(Case("", (), brokers=len(self.brokers))), []
        step = ("bench", "write", topic, "--warm-up", 0, "--seconds", WARM_UP_STEP_S)
        steps_min = WARM_UP_STEPS_PER_JVM * len(self.brokers) if self.name == "kafka" else 3
        while len(rates) < WARM_UP_STEPS_MAX and (len(rates) < steps_min or max(rates[-2:]) > WARM_UP_GAIN * max(rates[:-2])):
            rates.append(self.ask(*step, *FLOOD)["records_per_s"])
        print(f"{self.name} warms up, records/s:", *(f"{rate:.0f}" for rate in rates), flush=True)
        for _ in range(3 if self.name == "kafka" else 0):
            self.ask(*step, "--rate", 10000, "--end-to-end")
        self.await_calm()
        return max(rates)


def measure_bounds(case: Case, directory: Path) -> dict:
    """By figure, for those that the disk limits."""
    if "read MB/s" in case.figures:
        return {"read MB/s": bounds.read_rate(directory)}
    if "MB/s" in case.figures and not case.flush:
        return {"MB/s": bounds.write_rate(directory, case.bytes_in_flight(), case.brokers, overwrites=case.is_steady)}
    with machine.neighbour(directory) if case.has_neighbour else contextlib.nullcontext():
        return dict(zip(LATENCY + END_TO_END, 2 * bounds.latencies_ms(directory)))


def measure(options, cases, results):
    """Appends a line to `results` for each figure of the cases that are for so many brokers."""
    clusters = [Cluster(text, options) for text in options.cluster]
    peak = [cluster.warm_up() for cluster in clusters][0]
    for case in (case for case in cases if case.brokers == len(clusters[0].brokers)):
        flags = ("--rate", int(peak / 2)) if case.is_half_of_peak else ()
        sides = [cluster.rounds(case, flags) for cluster in clusters]
        if case.has_synced_kafka and clusters[1].name == "kafka":
            sides.append(clusters[1].rounds(case, flags, ("flush.messages=1",)))
        pairs, limits = zip(*((pair, measure_bounds(case, options.dir)) for pair in zip(*sides, strict=True)))
        for figure in case.figures:
            row = {"case": case.says, "figure": figure, "pairs": [[side[figure] for side in pair] for pair in pairs]}
            row["bounds"] = [limit[figure] for limit in limits if figure in limit]
            print(f"{case.says}, {figure}:", *("/".join(f"{side:.3g}" for side in pair) for pair in row["pairs"]), flush=True)
            with results.open("a") as file:
                print(json.dumps(row | {"other": clusters[1].name}), file=file)


def failover(options):
    """A line for each client, on how long it misses a leader that is killed."""
    command = [Path(__file__).parents[1] / "tests/faults/failover/defaults", str(2 * options.pairs)]
    return subprocess.check_output(command, env=os.environ | {"HIGHWATER": options.program}, text=True).splitlines()


def main():
    parser = argparse.ArgumentParser()
    parser.add_argument("--pairs", type=int, default=5)
    parser.add_argument("--seconds", type=int, default=20)
    parser.add_argument("--brokers-only", action="store_true")
    parser.add_argument("--docs", action="store_true")
    parser.add_argument("--results", type=Path)
    parser.add_argument("--program", help="./run says")
    parser.add_argument("--dir", type=Path, help="./run says")
    parser.add_argument("--cluster", action="append", help="./run says")
    parser.add_argument("--sizes", action="store_true", help="prints how many brokers the cases need")
    parser.add_argument("case", nargs="*", help=", ".join(CASES))
    options = parser.parse_args()
    if unknown := set(options.case) - set(CASES):
        parser.error(f"there is no case {unknown.pop()}, but {', '.join(CASES)}")
    cases, results = [CASES[name] for name in options.case or CASES], options.results or options.dir / "results.jsonl"
    if options.sizes:
        print(*sorted({case.brokers for case in cases}))
    elif options.cluster:
        measure(options, cases, results)
    else:
        latest = {(row["case"], row["figure"]): row for row in map(json.loads, results.read_text().splitlines())}
        rows = [latest[case.says, figure] for case in CASES.values() for figure in case.figures if (case.says, figure) in latest]
        report.show(rows, {} if options.brokers_only else machine.limits(options.dir),
                    [] if options.case or options.brokers_only else failover(options), options.docs)


if __name__ == "__main__":
    main()
