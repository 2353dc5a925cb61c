"""Measures share groups. `bench/queues` runs it, once for each part."""

import argparse
import os
import subprocess
import sys
import time
import uuid
from collections import deque
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass
from itertools import cycle, islice
from pathlib import Path
from typing import Self

from servers import TIMEOUT_S, Highwater, cpu_s
from tables import comparison, note, print_head, print_row

PARTS = ("throughput", "ordered", "memory")
# The largest groups come first, so that few members wait, and send heartbeats, during the other rounds.
CONSUMERS = (100, 10, 1)
RECORDS_BY_SIZE = {100: 600_000, 1000: 300_000}
WORKERS = 100
WORK_MS = 10
ORDERED_RECORDS = 100_000
BACKOFF_RECORDS = 100_000
BY_KEY = "share.ordering=key"


@dataclass(frozen=True)
class Target:
    """Where a running broker of either side is."""

    name: str
    address: str
    pid: int

    def compiler_cpu_s(self) -> float:
        """The CPU time of a JVM's JIT compiler threads."""
        ticks = 0
        for path in Path(f"/proc/{self.pid}/task").glob("*/stat"):
            with suppress(FileNotFoundError, ProcessLookupError):
                name, fields = path.read_text().rsplit(")", 1)
                if "CompilerThre" in name:
                    ticks += sum(map(int, fields.split()[11:13]))
        return ticks / os.sysconf("SC_CLK_TCK")


@dataclass(frozen=True)
class Backlog:
    """The contents of a topic."""

    records: int
    record_bytes: int = 100
    partitions: int = 1
    keys: int = 0

    def command(self, action: str, broker: Target) -> list[str]:
        return [os.environ["BACKLOG"], action, f"-bootstrap={broker.address}", f"-records={self.records}",
                f"-record-bytes={self.record_bytes}", f"-partitions={self.partitions}", f"-keys={self.keys}",
                f"-topic=backlog-{self.records}-{self.record_bytes}-{self.keys}"]

    def write(self, broker: Target) -> None:
        subprocess.run(self.command("write", broker), check=True, timeout=TIMEOUT_S)


@dataclass(frozen=True)
class Case:
    backlog: Backlog
    consumers: int
    # fetch.max.bytes, with the default of Java and franz-go.
    fetch_mib: int = 50
    # More flags for the client, and then the group's configuration.
    arguments: tuple[str, ...] = ()


@dataclass(frozen=True)
class Result:
    seconds: float
    per_second: float
    cpu_us_each: float


class ClientError(Exception):
    """A client has failed, and has printed why."""


class Group:
    """A process with the consumers of a new group. They join at once, but fetch only in `drain`."""

    def __init__(self, broker: Target, case: Case) -> None:
        self.broker = broker
        self.case = case
        self.name = f"{broker.name}, {case.backlog.record_bytes} B, {case.fetch_mib} MiB, group of {case.consumers}"
        command = [*case.backlog.command("drain", broker), f"-group={uuid.uuid4()}", f"-consumers={case.consumers}",
                   f"-fetch-bytes={case.fetch_mib << 20}", *case.arguments]
        self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.process.kill()
        self.process.wait()

    def await_step(self, step: str) -> None:
        assert self.process.stdout
        if self.process.stdout.readline().strip() != step:
            raise ClientError(f"{self.name}: the client failed before the step '{step}'")

    def run_step(self, step: str) -> None:
        print(file=self.process.stdin, flush=True)
        self.await_step(step)

    def drain(self) -> Result:
        records = self.case.backlog.records
        compiler_before = self.broker.compiler_cpu_s()
        broker_before = cpu_s(self.broker.pid)
        client_before = cpu_s(self.process.pid)
        began = time.monotonic()
        self.run_step("processed")
        seconds = time.monotonic() - began
        broker_us = 1e6 * (cpu_s(self.broker.pid) - broker_before) / records
        client_us = 1e6 * (cpu_s(self.process.pid) - client_before) / records
        compiler_us = 1e6 * (self.broker.compiler_cpu_s() - compiler_before) / records

        # The last confirmations come with fetches that wait in vain for more records, so they are not timed.
        self.run_step("confirmed")
        result = Result(seconds, records / seconds, broker_us)
        note(f"  {self.name}: {seconds:.1f} s, {result.per_second:,.0f} records/s; "
             f"CPU per record: broker {broker_us:.2f} µs (JIT {compiler_us:.2f}), client {client_us:.2f} µs")
        return result

    def leave(self) -> None:
        self.process.communicate("\n", TIMEOUT_S)
        if self.process.returncode != 0:
            raise ClientError(f"{self.name}: the client failed while it left the group")


def throughput(server: Highwater, kafka: Target, scale: float, pairs: int, warm_up_s: float) -> None:
    backlogs = [Backlog(round(scale * records), size, partitions=6) for size, records in RECORDS_BY_SIZE.items()]
    cases = []
    for consumers in CONSUMERS:
        cases += [Case(backlog, consumers) for backlog in backlogs]
        # Kafka's cost per fetch grows with this limit, even if the response stays below it.
        cases.append(Case(backlogs[-1], consumers, fetch_mib=1))

    with running(server) as ours:
        for backlog in backlogs:
            backlog.write(ours)
            backlog.write(kafka)
        note("Warm-up")
        drain_in_turn([(ours, Case(backlog, 1)) for backlog in backlogs])
        warm_up(kafka, cases, warm_up_s)

        results = []
        for number in range(pairs):
            note(f"Pair {number + 1} of {pairs}")
            results.append(drain_in_turn([(broker, case) for case in cases for broker in (ours, kafka)]))

    print_head("Record", "`fetch.max.bytes`", "Consumers", "Records/s: Highwater; Kafka", "Ratio",
               "Broker CPU, µs per record", "Ratio")
    for case in sorted(cases, key=lambda case: (-case.fetch_mib, case.backlog.record_bytes, case.consumers)):
        sides = [[pair[broker, case] for pair in results] for broker in (ours, kafka)]
        rates = comparison([[result.per_second for result in side] for side in sides], digits=0)
        costs = comparison([[result.cpu_us_each for result in side] for side in sides], digits=2)
        print_row(f"{case.backlog.record_bytes:,} B", f"{case.fetch_mib} MiB", str(case.consumers), *rates, *costs)


def warm_up(broker: Target, cases: Sequence[Case], seconds: float) -> None:
    """Repeats the cases, so that a JVM compiles what they use. The next groups join while one drains."""
    with ExitStack() as stack:
        groups = (stack.enter_context(Group(broker, case)) for case in cycle(reversed(cases)))
        waiting = deque(islice(groups, len(cases)))
        deadline = time.monotonic() + seconds
        while waiting:
            group = waiting.popleft()
            group.await_step("joined")
            drain_and_leave(group)
            if time.monotonic() < deadline:
                waiting.append(next(groups))


def drain_in_turn(rounds: Sequence[tuple[Target, Case]]) -> dict[tuple[Target, Case], Result]:
    """All groups join together, which takes up to two heartbeat intervals, and then drain one at a time."""
    results = {}
    with ExitStack() as stack:
        groups = {(broker, case): stack.enter_context(Group(broker, case)) for broker, case in rounds}
        for group in groups.values():
            group.await_step("joined")

        for key, group in groups.items():
            # Otherwise Highwater's fsyncs would compete with the writeback of Kafka's round.
            os.sync()
            results[key] = drain_and_leave(group)
    return results


def drain_and_leave(group: Group, may_repeat: bool = True) -> Result:
    """A busy Kafka has been seen to lose a share session, so it gets a second attempt. Highwater gets none."""
    try:
        result = group.drain()
        group.leave()
        return result
    except ClientError as error:
        if group.broker.name != "Kafka" or not may_repeat:
            raise
        note(f"  {error}; repeating the round")

    with Group(group.broker, group.case) as second:
        second.await_step("joined")
        return drain_and_leave(second, may_repeat=False)


def ordered(server: Highwater, scale: float) -> None:
    backlogs = [Backlog(round(scale * ORDERED_RECORDS), keys=keys) for keys in (1_000, 10_000)]
    with running(server) as broker:
        for backlog in backlogs:
            backlog.write(broker)
        arguments = (f"-work={WORK_MS}ms", BY_KEY)
        results = drain_in_turn([(broker, Case(backlog, WORKERS, arguments=arguments)) for backlog in backlogs])

    ideal = WORKERS * 1000 / WORK_MS
    print_head("Keys", "Records/s", "Fraction of the ideal", "Broker CPU, µs per record")
    for backlog, result in zip(backlogs, results.values(), strict=True):
        print_row(f"{backlog.keys:,}", f"{result.per_second:,.0f}", f"{result.per_second / ideal:.2f}",
                  f"{result.cpu_us_each:.1f}")


def memory(directory: Path, scale: float) -> None:
    count = round(scale * BACKOFF_RECORDS)
    cases = [
        ("None", Backlog(2 * count), 0),
        ("All", Backlog(count), 1),
        ("Every second", Backlog(2 * count), 2),
        ("All", Backlog(count, keys=count), 1),
        ("Every second", Backlog(2 * count, keys=2 * count), 2),
    ]
    rows = []
    for number, (released, backlog, release_every) in enumerate(cases):
        before, after = resident_mib(highwater(directory / f"memory-{number}"), backlog, release_every)
        rows.append((f"{backlog.records:,}", released, "Yes" if backlog.keys else "No", f"{before:.1f}",
                     f"{after - before:.1f}"))

    print_head("Records", "Released", "Order by key", "RSS before, MiB", "Added, MiB")
    for row in rows:
        print_row(*row)


def resident_mib(server: Highwater, backlog: Backlog, release_every: int) -> tuple[float, float]:
    """The broker's RSS before the first fetch, and after the last acknowledgement."""
    with running(server) as broker:
        backlog.write(broker)

    # Without a restart, the group could reuse memory that the writes have freed.
    ordering = [BY_KEY] if backlog.keys else []
    arguments = (f"-release-every={release_every}", "share.retry.backoff.ms=600000", *ordering)
    with running(server) as broker, Group(broker, Case(backlog, 1, arguments=arguments)) as group:
        group.await_step("joined")
        server.await_calm()
        before = server.memory_mib()
        group.drain()
        return before, server.memory_mib()


def highwater(data: Path) -> Highwater:
    return Highwater("Highwater", os.environ["HIGHWATER"], data)


@contextmanager
def running(server: Highwater) -> Iterator[Target]:
    with server:
        server.ms_until(server.serves_metadata)
        yield Target(server.name, server.bootstrap, server.process.pid)


def main() -> None:
    parser = argparse.ArgumentParser(prog="bench/queues", add_help=False)
    parser.add_argument("parts", nargs="*", metavar="|".join(PARTS))
    parser.add_argument("--pairs", type=int, default=3)
    parser.add_argument("--scale", type=float, default=1)
    parser.add_argument("--warm-up", type=float, default=90, metavar="SECONDS")
    parser.add_argument("--dir", type=Path, help=argparse.SUPPRESS)
    parser.add_argument("--list", action="store_true", help=argparse.SUPPRESS)
    parser.add_argument("--measure", help=argparse.SUPPRESS)
    parser.add_argument("--kafka", nargs=2, help=argparse.SUPPRESS)
    options = parser.parse_intermixed_args()
    if not set(options.parts) <= set(PARTS):
        parser.error(f"the parts are {', '.join(PARTS)}")
    if options.pairs < 1 or options.scale < 0.001:
        parser.error("--pairs must be at least 1, and --scale at least 0.001")

    if options.list:
        print(*dict.fromkeys(options.parts or PARTS))
    elif options.measure == "throughput":
        address, pid = options.kafka
        kafka = Target("Kafka", address, int(pid))
        throughput(highwater(options.dir / "throughput"), kafka, options.scale, options.pairs, options.warm_up)
    elif options.measure == "ordered":
        ordered(highwater(options.dir / "ordered"), options.scale)
    else:
        memory(options.dir, options.scale)


if __name__ == "__main__":
    try:
        main()
    except ClientError as failure:
        sys.exit(str(failure))
