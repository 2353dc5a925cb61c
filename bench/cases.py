"""The loads that `bench.py` measures."""

from dataclasses import dataclass

FLOOD = ("--linger-ms", 5)
BULK, LATENCY, END_TO_END = ("MB/s", "CPU s/GB"), ("p50 ms", "p99 ms"), ("end to end p50 ms", "end to end p99 ms")


@dataclass
class Case:
    """One load. `flags` are those of `highwater bench write`."""

    says: str
    figures: tuple
    flags: tuple = FLOOD
    partitions: int = 6
    brokers: int = 1
    flush: str = None
    # All rounds write to one topic, whose retention deletes as much as they add. Otherwise each has a new one.
    is_steady: bool = True
    # Kafka is also measured with flush.messages=1.
    has_synced_kafka: bool = False
    has_neighbour: bool = False
    is_half_of_peak: bool = False
    # Kafka's ProducerPerformance writes, in the place of `highwater bench`.
    is_java: bool = False
    # So many groups read what is being written.
    groups: int = 0
    # A consumer reads another topic of so many bytes meanwhile, none of them in memory.
    backlog_bytes: float = 0


def beside_neighbour(partitions):
    says = f"1,000 records/s, {partitions:,} partition{'s' * (partitions > 1)}, a neighbour fsyncs 60 MB/s"
    return Case(says, LATENCY, ("--rate", 1000), partitions, is_steady=False, has_neighbour=True)


def read_at_tail(groups):
    says = f"5,000 records/s, read by {groups} group{'s' * (groups > 1)}"
    return Case(says, ("p99 ms", "CPU s/GB"), ("--rate", 5000, *FLOOD), is_steady=False, groups=groups)


PUBLISHED = {
    "quiet": Case("2,000 records/s and a consumer", LATENCY + END_TO_END, ("--rate", 2000, "--end-to-end"), is_steady=False),
    "bulk": Case("One producer", BULK, has_synced_kafka=True),
    "10-producers": Case("Ten producers", BULK, FLOOD + ("--producers", 10)),
    "java": Case("Java's producer", BULK, is_java=True),
    "100-megabytes": Case("100 MB/s", LATENCY, ("--rate", 102_400)),
    "37-megabytes": Case("37 MB/s", ("CPU s/GB", "disk bytes per byte"), ("--rate", 37_888, *FLOOD)),
    "page-cache": Case("One producer, flush=page-cache", BULK, flush="page-cache"),
    "fresh": Case("One producer, new topic", BULK, is_steady=False),
    "1000-partitions": Case("1,000 partitions, new topic", BULK + ("memory MiB",), partitions=1000, is_steady=False),
    "catch-up": Case("Half load, a consumer 10 GB behind", ("read MB/s", "MB/s"), is_half_of_peak=True, backlog_bytes=10e9),
    "replicated": Case("Three brokers", BULK, brokers=3),
}

# The others are measured when they are named.
CASES = PUBLISHED | {
    "java-1000": Case("Java's producer, 1,000 partitions", BULK, partitions=1000, is_steady=False, is_java=True),
    "100-partitions": Case("100 partitions, new topic", BULK, partitions=100, is_steady=False),
    "100-bytes": Case("Records of 100 B", BULK, FLOOD + ("--record-bytes", 100)),
    "100-kilobytes": Case("Records of 100 kB", BULK, FLOOD + ("--record-bytes", 102400)),
    "lz4": Case("lz4", BULK, FLOOD + ("--compression", "lz4")),
    "acks-1": Case("acks=1", BULK, FLOOD + ("--acks", 1)),
    "1000-producers": Case("1,000 producers", BULK, FLOOD + ("--producers", 1000)),
    "neighbour-1": beside_neighbour(1),
    "neighbour-60": beside_neighbour(60),
    "neighbour-1000": beside_neighbour(1000),
    "half-load": Case("Half load", LATENCY, (), is_half_of_peak=True),
    "tail-1": read_at_tail(1),
    "tail-10": read_at_tail(10),
    "10000-partitions": Case("10,000 partitions, new topic", BULK, partitions=10_000, is_steady=False),
    "java-replicated": Case("Three brokers, Java's producer", BULK, brokers=3, is_java=True),
    "replicated-15000": Case("Three brokers, 15,000 records/s", LATENCY, ("--rate", 15000), brokers=3),
}
