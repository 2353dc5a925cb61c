"""Measures tiered storage. `bench/tiered-storage` runs it."""

import argparse
import json
import math
import os
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from itertools import product
from pathlib import Path
from statistics import median
from typing import Any

from bucket import Minio, bucket_settings, delaying_proxy, parallel_mb_per_s
from harness import wait_for
from servers import Highwater
from tables import comparison, note, print_head, print_row

TOPIC = "events"
TIERED = "remote.storage.enable=true"
EVICTED = (TIERED, "local.retention.ms=1000")
POINT_INTERVAL = "remote.storage.restore.point.interval.ms"
RECORD_BYTES = 1024
EXTENT_BYTES = 16 << 20
WAIT_S = 900
MEMORY = "/dev/shm"

PRODUCE_S = 6
PRODUCE_PARTITIONS = 6
# A real store does not share the broker's disk. Memory is the only other device that every machine has.
STORE_PLACES = {"in memory": MEMORY, "on the broker's disk": None}
READ_BYTES = 3e9
READ_DELAY_S = 0.1
CONNECTIONS = (16, 64)
MOVED_BYTES = 10e9
EXTENTS = 1_000_000
EXTENT_PARTITIONS = 100
IDLE_S = 10
LEASE_REQUESTS_PER_S_MAX = 12
RESTORED_PARTITIONS = 1000
RESTORE_DELAY_S = 0.05


class TopicBroker(Highwater):
    """A broker with one topic."""

    def __init__(self, folder: Path, *settings: str) -> None:
        super().__init__("Highwater", os.environ["HIGHWATER"], folder, http=False)
        self.configure(f"metrics.listener={self.metrics}", *settings)

    def start(self) -> None:
        super().start()
        self.startup_ms = self.ms_until(self.serves_metadata)

    def create(self, partitions: int, *keys: str) -> None:
        self.ask("topic", "create", TOPIC, "--partitions", partitions, "-r1", *(f"-c{key}" for key in keys))

    def write(self, seconds: int, *flags: str) -> Any:
        return json.loads(self.ask("bench", "write", TOPIC, "--warm-up=0", "--seconds", seconds, *flags))

    def fill(self, records: float, *flags: str) -> int:
        """Writes about so many records, and returns their number."""
        written = 0
        while written < records:
            written += self.write(1, f"--rate={max(100, math.ceil(records - written))}", *flags)["records_in_all"]
        return written

    def read_mb_per_s(self, records: int) -> float:
        """The client checks each batch's CRC."""
        result = json.loads(self.ask("bench", "read", TOPIC))
        assert result["records_in_all"] == records, f"read {result['records_in_all']} of {records} records"
        return float(result["mb_per_s"])

    def requests(self) -> int:
        return int(self.metric("highwater_store_requests_total"))

    def await_uploads(self, lag_bytes_max: int) -> None:
        wait_for("the uploads", lambda: self.metric("highwater_tiered_upload_lag_bytes") <= lag_bytes_max, WAIT_S)

    def await_eviction(self, records: int) -> None:
        def is_evicted() -> bool:
            logs = self.data.glob(f"partitions/{TOPIC}-*")
            return sum(min(int(path.name[:20]) for path in log.glob("*.log")) for log in logs) == records

        wait_for("the eviction", is_evicted, WAIT_S)

    def await_no_requests(self) -> None:
        def is_quiet() -> bool:
            before = self.requests()
            time.sleep(2)
            return self.requests() - before <= 2 * LEASE_REQUESTS_PER_S_MAX

        wait_for("the end of the requests", is_quiet, WAIT_S)


@dataclass(frozen=True)
class Produced:
    mb_per_s: float
    # The rate if the time until the uploads have caught up counts too.
    sustained_mb_per_s: float
    broker_s_per_gb: float
    store_s_per_gb: float


def produce(scale: float, pairs: int) -> None:
    seconds = math.ceil(scale * PRODUCE_S)
    rows = []
    for (place, parent), store in product(STORE_PLACES.items(), ("Folder", "MinIO")):
        rounds = [produce_round(side, parent, seconds) for _ in range(pairs) for side in (None, store)]
        sides = (rounds[1::2], rounds[::2])
        rates = comparison([[each.mb_per_s for each in side] for side in sides], digits=0)
        _, sustained = comparison([[each.sustained_mb_per_s for each in side] for side in sides], digits=0)
        costs, _ = comparison([[each.broker_s_per_gb for each in side] for side in sides], digits=2)
        store_cost = median(each.store_s_per_gb for each in sides[0])
        rows.append((f"{store} {place}", *rates, sustained, costs, f"{store_cost:.2f}"))

    print_head("Store", "MiB/s: tiered; untiered", "Ratio", "Ratio until uploaded", "Broker CPU, s per GB",
               "MinIO's CPU, s per GB")
    for row in rows:
        print_row(*row)


def produce_round(store: str | None, store_parent: str | None, seconds: int) -> Produced:
    with scratch() as broker_directory, scratch(store_parent) as directory, ExitStack() as stack:
        broker = TopicBroker(broker_directory / "broker")
        minio = stack.enter_context(Minio(directory)) if store == "MinIO" else None
        if store:
            broker.configure(*bucket_settings(minio.http_port) if minio else [folder_setting(directory)])
        stack.enter_context(broker)
        broker.create(PRODUCE_PARTITIONS, *[TIERED] if store else [])
        broker.await_calm()

        broker_before = broker.cpu_s()
        store_before = minio.cpu_s() if minio else 0
        written = broker.write(seconds)
        ended = time.monotonic()
        if store:
            lag_bytes_max = PRODUCE_PARTITIONS * EXTENT_BYTES
            broker.await_uploads(lag_bytes_max)
            assert broker.metric("highwater_tiered_bytes") >= written["bytes_in_all"] - lag_bytes_max
        catch_up_s = time.monotonic() - ended
        assert broker.metric("kafka_server_brokertopicmetrics_messagesin_total") == written["records_in_all"]

        gigabytes = written["bytes_in_all"] / 1e9
        note(f"  {store or 'Untiered'}: {written['mb_per_s']:.0f} MiB/s, p99 {written['p99_ms']:.0f} ms; "
             f"uploads took {catch_up_s:.1f} s more")
        return Produced(written["mb_per_s"], written["mb_per_s"] * seconds / (seconds + catch_up_s),
                        (broker.cpu_s() - broker_before) / gigabytes,
                        (minio.cpu_s() - store_before) / gigabytes if minio else 0)


def read(scale: float, pairs: int) -> None:
    consumer_rates = []
    plain_rates: dict[int, list[float]] = {connections: [] for connections in CONNECTIONS}
    with scratch() as directory, Minio(directory) as minio, delaying_proxy(minio.http_port, READ_DELAY_S) as port:
        with TopicBroker(directory / "broker", *bucket_settings(minio.http_port)) as broker:
            broker.create(1, *EVICTED)
            records = broker.fill(scale * READ_BYTES / RECORD_BYTES)
            broker.await_eviction(records)

        broker.configure(*bucket_settings(port))
        for _ in range(pairs):
            for connections, rates in plain_rates.items():
                rates.append(parallel_mb_per_s(port, minio.blocks()[:50 * connections], connections))
                note(f"  {connections} connections: {rates[-1]:.0f} MiB/s")

            # A restart empties the cache.
            with broker:
                consumer_rates.append(broker.read_mb_per_s(records))
                downloaded = broker.metric('highwater_store_bytes_total{operation="get"}') / (records * RECORD_BYTES)
                assert downloaded >= 1, "some records did not come from the bucket"
                note(f"  Consumer: {consumer_rates[-1]:.0f} MiB/s; {broker.requests()} requests for {downloaded:.2f} "
                     f"times the values; broker CPU {broker.cpu_s():.1f} s")

    print_head("Parallel GETs of 2 MiB", "MiB/s: one consumer; GETs", "Ratio")
    for connections, rates in plain_rates.items():
        print_row(str(connections), *comparison([consumer_rates, rates], digits=0))


def move(scale: float, _pairs: int) -> None:
    untiered, tiered = (move_s(scale * MOVED_BYTES, is_tiered) for is_tiered in (False, True))
    print_head("Partition", "Untiered, s", "Tiered, s", "Ratio")
    print_row(f"{scale * MOVED_BYTES / 1e9:g} GB", f"{untiered:.2f}", f"{tiered:.2f}", f"{untiered / tiered:.1f}")


def move_s(size: float, is_tiered: bool) -> float:
    """The duration of `broker drain`, without a throttle. The old broker has all records on its disk."""
    with scratch() as directory:
        old, new = (TopicBroker(directory / f"broker-{node}", f"node.id={node}") for node in (1, 2))
        for broker in old, new:
            broker.configure(folder_setting(directory), f"controller.quorum.voters=1@{old.internal}",
                             f"listeners=PLAINTEXT://{broker.bootstrap},INTERNAL://{broker.internal}")

        with old:
            old.create(1, *[TIERED] if is_tiered else [])
            records = old.fill(size / RECORD_BYTES)
            if is_tiered:
                old.await_uploads(EXTENT_BYTES)
            with new:
                old.await_calm()
                began = time.monotonic()
                old.ask("broker", "drain", 1)
                seconds = time.monotonic() - began

                note(f"  {'Tiered' if is_tiered else 'Untiered'}: {records:,} records in {seconds:.2f} s")
                new.read_mb_per_s(records)
                assert new.metric("kafka_server_brokertopicmetrics_bytesout_total") >= size
    return seconds


def extents(scale: float, _pairs: int) -> None:
    rows = [extents_row(scale * EXTENTS, extent_bytes) for extent_bytes in (EXTENT_BYTES, 64)]
    print_head("Objects", "Startup, ms", "RSS at startup, MiB", "Peak RSS after the sweep and a read, MiB")
    for row in rows:
        print_row(*row)


def extents_row(wanted: float, extent_bytes: int) -> tuple[str, ...]:
    """Each record is a batch, and so an extent if those are tiny. A million fsyncs would take too long on a disk."""
    with scratch(MEMORY) as directory:
        broker = TopicBroker(directory / "broker", folder_setting(directory), f"{POINT_INTERVAL}=0",
                             f"remote.storage.extent.bytes={extent_bytes}", "remote.storage.delete.delay.ms=0")
        with broker:
            broker.create(EXTENT_PARTITIONS)
            records = broker.fill(wanted, "--record-bytes=1", "--batch-bytes=1")
            broker.ask("topic", "alter", TOPIC, *(f"-c{key}" for key in EVICTED))
            broker.await_eviction(records)
            broker.await_no_requests()
            note(f"  {records:,} records in extents of {extent_bytes} B: {time.monotonic() - broker.launched_at:.0f} s")

        with broker:
            resident_mib = broker.memory_mib()
            for partition in range(EXTENT_PARTITIONS):
                middle = records // EXTENT_PARTITIONS // 2
                record = broker.ask("consume", TOPIC, "--partition", partition, "--from", middle, "--count=1")
                assert json.loads(record)["offset"] == middle
            lists = 'highwater_store_requests_total{operation="list"}'
            wait_for("the sweeps", lambda: broker.metric(lists) >= EXTENT_PARTITIONS, WAIT_S)
            broker.await_no_requests()
            peak_mib = broker.memory_mib("VmHWM")

        objects = sum(len(files) for _, _, files in os.walk(directory / "bucket"))
        assert objects >= records or extent_bytes == EXTENT_BYTES, f"only {objects} objects for {records} records"
        return f"{objects:,}", f"{broker.startup_ms:.0f}", f"{resident_mib:.1f}", f"{peak_mib:.1f}"


def idle(_scale: float, _pairs: int) -> None:
    brokers = {}
    with ExitStack() as stack:
        for interval_ms, partitions in product((0, 1000), (1, 100)):
            directory = stack.enter_context(scratch())
            broker = TopicBroker(directory / "broker", folder_setting(directory), f"{POINT_INTERVAL}={interval_ms}")
            brokers[interval_ms, partitions] = stack.enter_context(broker)
            broker.create(partitions, *EVICTED)
            broker.await_eviction(broker.fill(1000))

        # The next restore point still has changes.
        time.sleep(3)
        before = {case: broker.requests() for case, broker in brokers.items()}
        time.sleep(IDLE_S)
        print_head("Restore points", "Idle partitions", f"Requests in {IDLE_S} s")
        for (interval_ms, partitions), broker in brokers.items():
            requests = broker.requests() - before[interval_ms, partitions]
            print_row("Every second" if interval_ms else "Off", str(partitions), str(requests))


def restore(scale: float, pairs: int) -> None:
    """The baseline writes the bucket, so that both can read it. Each partition has an extent and a piece."""
    binaries = [os.environ["HIGHWATER"], os.environ.get("BASELINE", os.environ["HIGHWATER"])]
    partitions = math.ceil(RESTORED_PARTITIONS * scale)
    with scratch() as directory, scratch(MEMORY) as memory, Minio(memory) as minio:
        lost = TopicBroker(directory / "lost", *bucket_settings(minio.port), f"{POINT_INTERVAL}=0")
        lost.binary = binaries[1]
        lines = "".join(f"{number}:{number:0100}\n" for number in range(10 * partitions))
        with lost:
            lost.create(partitions, *EVICTED)
            lost.run("produce", TOPIC, "--key-separator", ":", stdin=lines)
            lost.await_eviction(10 * partitions)
            lost.run("topic", "alter", TOPIC, "-c", "local.retention.ms=-2")
            lost.run("produce", TOPIC, "--key-separator", ":", stdin=lines)
        lost.configure(f"{POINT_INTERVAL}=1000")
        with lost:
            wait_for("a restore point", lambda: "stored restore point" in lost.log(), WAIT_S)

        # Each restored cluster replaces production, so the later restores must name their source.
        point = json.loads(lost.run("cluster", "restore", "--check", "--json", *lost.configuration()).stdout)
        seconds: list[list[float]] = [[], []]
        for _, side in product(range(pairs), range(2)):
            seconds[side].append(restore_seconds(binaries[side], minio, point["from_generation"], 20 * partitions))
            note(f"restore by {binaries[side]}: {seconds[side][-1]:.1f} s")
    print_head("Partitions", "Seconds: this build; baseline", "Ratio")
    print_row(str(partitions), *comparison(seconds, 1))


def restore_seconds(binary: str, minio: Minio, generation: str, records: int) -> float:
    with scratch() as directory, delaying_proxy(minio.port, RESTORE_DELAY_S) as port:
        broker = TopicBroker(directory, *bucket_settings(port), f"{POINT_INTERVAL}=0")
        broker.binary = binary
        broker.command_seconds = WAIT_S
        began = time.monotonic()
        broker.run("cluster", "restore", "--generation", generation, *broker.configuration())
        seconds = time.monotonic() - began
        with broker:
            broker.read_mb_per_s(records)
    return seconds


@contextmanager
def scratch(parent: str | None = None) -> Iterator[Path]:
    with tempfile.TemporaryDirectory(dir=parent) as directory:
        yield Path(directory)


def folder_setting(directory: Path) -> str:
    return f"remote.storage.url=file://{directory}/bucket"


def main() -> None:
    parts: dict[str, Callable[[float, int], None]] = {
        "produce": produce, "read": read, "move": move, "extents": extents, "idle": idle, "restore": restore,
    }
    parser = argparse.ArgumentParser(prog="bench/tiered-storage")
    parser.add_argument("parts", nargs="*", metavar="|".join(parts))
    parser.add_argument("--pairs", type=int, default=2)
    parser.add_argument("--scale", type=float, default=1)
    options = parser.parse_intermixed_args()
    if not set(options.parts) <= set(parts):
        parser.error(f"the parts are {', '.join(parts)}")
    if options.pairs < 1 or options.scale < 0.01:
        parser.error("--pairs must be at least 1, and --scale at least 0.01")

    for name in options.parts or parts:
        began = time.monotonic()
        parts[name](options.scale, options.pairs)
        note(f"{name} took {time.monotonic() - began:.0f} s")


if __name__ == "__main__":
    main()
