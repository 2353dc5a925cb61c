"""The loads that `bench.py` measures."""

from dataclasses import dataclass

FLOOD = ("--linger-ms", 5)
JAVA_DEFAULTS = FLOOD + ("--batch-bytes", 16384)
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
    is_steady: bool = False
    # All rounds write to one topic, which has had this load for so long before. Kafka is slow on a large new topic.
    warm_up_s: int = 0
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
    # So many bytes are written, and only the reading that follows is measured.
    read_back_bytes: float = 0
    # So many processes write, each with a buffer of its own.
    clients: int = 1

    def flag(self, name: str, default: int) -> int:
        return self.flags[self.flags.index(name) + 1] if name in self.flags else default

    def batch_bytes(self) -> int:
        return max(self.flag("--batch-bytes", 65536), self.flag("--record-bytes", 0))

    def bytes_in_flight(self) -> int:
        """With acks=1 the client is not idempotent, and keeps the order by sending one batch of a partition at a time."""
        batches = 1 if self.flag("--acks", -1) == 1 else 5
        return self.clients * self.flag("--producers", 1) * self.partitions * batches * self.batch_bytes()


def beside_neighbour(partitions):
    says = f"1,000 records/s, {partitions:,} partition{'s' * (partitions > 1)}, a neighbour fsyncs 60 MB/s"
    return Case(says, LATENCY, ("--rate", 1000), partitions, has_neighbour=True, warm_up_s=20 * (partitions >= 1000))


def read_at_tail(groups):
    says = f"5,000 records/s, read by {groups} group{'s' * (groups > 1)}"
    return Case(says, ("p99 ms", "CPU s/GB"), ("--rate", 5000, *FLOOD), groups=groups)


# In the order of the published table: new topics with default settings first.
CASES = {
    "java-defaults": Case("Java's producer with its defaults", BULK, JAVA_DEFAULTS, is_java=True),
    "16-kilobytes": Case("Batches of 16 kB", BULK, JAVA_DEFAULTS),
    "1-partition": Case("Batches of 16 kB, one partition", BULK, JAVA_DEFAULTS, partitions=1),
    "fresh": Case("Batches of 64 kB", BULK),
    "lz4": Case("lz4", BULK, FLOOD + ("--compression", "lz4")),
    "acks-1": Case("acks=1", BULK, FLOOD + ("--acks", 1)),
    "100-bytes": Case("Records of 100 B", BULK, FLOOD + ("--record-bytes", 100)),
    "100-kilobytes": Case("Records of 100 kB", BULK, FLOOD + ("--record-bytes", 102400)),
    "100-producers": Case("100 producers", BULK, FLOOD + ("--producers", 100)),
    "1000-producers": Case("1,000 producers", BULK, FLOOD + ("--producers", 1000)),
    "overload": Case("Overload: 300 MB in flight", BULK, FLOOD + ("--batch-bytes", 1_000_000, "--producers", 5), clients=10),
    "read-back": Case("Reading 4 GB right after writing it", ("read MB/s", "CPU s/GB"), read_back_bytes=4e9),
    "quiet": Case("2,000 records/s and a consumer", LATENCY + END_TO_END, ("--rate", 2000, "--end-to-end")),
    "single-records": Case("2,000 single records/s", LATENCY + ("CPU s/GB",), ("--rate", 2000)),
    "single-records-1": Case("2,000 single records/s, one partition", LATENCY + ("CPU s/GB",), ("--rate", 2000), partitions=1),
    "half-load": Case("Half load", LATENCY, (), is_half_of_peak=True),
    "tail-1": read_at_tail(1),
    "tail-10": read_at_tail(10),
    "neighbour-1": beside_neighbour(1),
    "neighbour-60": beside_neighbour(60),
    "neighbour-1000": beside_neighbour(1000),
    "100-partitions": Case("100 partitions", BULK, partitions=100),
    "1000-partitions": Case("1,000 partitions", BULK + ("memory MiB",), partitions=1000),
    "java-1000": Case("Java's producer, 1,000 partitions", BULK, JAVA_DEFAULTS, partitions=1000, is_java=True),
    "10000-partitions": Case("10,000 partitions", BULK, partitions=10_000, warm_up_s=40),
    "replicated-fresh": Case("Three brokers", BULK, brokers=3, warm_up_s=10),
    "java-replicated": Case("Three brokers, Java's producer", BULK, JAVA_DEFAULTS, brokers=3, is_java=True),
    "replicated-15000": Case("Three brokers, 15,000 records/s", LATENCY, ("--rate", 15000), brokers=3),
    "bulk": Case("Short retention: one producer", BULK, is_steady=True, has_synced_kafka=True),
    "10-producers": Case("Short retention: ten producers", BULK, FLOOD + ("--producers", 10), is_steady=True),
    "java": Case("Short retention: Java's producer, batches of 64 kB", BULK, is_steady=True, is_java=True),
    "100-megabytes": Case("Short retention: 100 MB/s", LATENCY, ("--rate", 102_400), is_steady=True),
    "37-megabytes": Case("Short retention: 37 MB/s", ("CPU s/GB", "disk bytes per byte"), ("--rate", 37_888, *FLOOD), is_steady=True),
    "page-cache": Case("Short retention: flush=page-cache", BULK, flush="page-cache", is_steady=True),
    "catch-up": Case("Short retention: half load, a consumer 4 GB behind", ("read MB/s", "MB/s"), is_steady=True, is_half_of_peak=True,
                     backlog_bytes=4e9),
    "replicated": Case("Short retention: three brokers", BULK, brokers=3, is_steady=True),
}
