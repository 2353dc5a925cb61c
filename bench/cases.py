"""The loads that `bench.py` measures."""

from dataclasses import dataclass

FLOOD = ("--linger-ms", 5)
BULK, LATENCY = ("MB/s", "CPU s/GB"), ("p50 ms", "p99 ms")


@dataclass
class Case:
    """One load. `flags` are those of `highwater bench write`."""

    says: str
    figures: tuple
    flags: tuple = FLOOD
    partitions: int = 6
    brokers: int = 1
    flush: str = None
    has_neighbour: bool = False
    is_half_of_peak: bool = False
    # Kafka's ProducerPerformance writes so many records, in the place of `highwater bench`.
    java_records: int = 0
    # So many groups read what is being written.
    groups: int = 0
    # A group reads another topic of so many bytes meanwhile, none of them in memory.
    backlog_bytes: float = 0


def beside_neighbour(partitions):
    says = f"1,000 records/s, {partitions:,} partition{'s' * (partitions > 1)}, a neighbour fsyncs 60 MB/s"
    return Case(says, LATENCY, ("--rate", 1000), partitions, has_neighbour=True)


def read_at_tail(groups):
    says = f"5,000 records/s, read by {groups} group{'s' * (groups > 1)}"
    return Case(says, ("p99 ms", "CPU s/GB"), ("--rate", 5000, *FLOOD), groups=groups)


CASES = {
    "java": Case("Java's producer, 1 kB, 6 partitions", BULK + ("memory MiB",), java_records=800_000),
    "java-1000": Case("Java's producer, 1,000 partitions", BULK, partitions=1000, java_records=300_000),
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
    "half-load": Case("half of the baseline's peak, 6 partitions", LATENCY, (), is_half_of_peak=True),
    "tail-1": read_at_tail(1),
    "tail-10": read_at_tail(10),
    "catch-up": Case("full load, a consumer 10 GB behind", ("read MB/s", "p99 over p99 alone"), backlog_bytes=10e9),
    "10000-partitions": Case("1 kB, 10,000 partitions", BULK, partitions=10_000),
    "java-replicated": Case("3 brokers, Java's producer", BULK, brokers=3, java_records=200_000),
    "replicated": Case("3 brokers, 1 kB, 6 partitions", BULK, brokers=3),
    "replicated-15000": Case("3 brokers, 15,000 records/s", LATENCY, ("--rate", 15000), brokers=3),
}
