"""Sends bursts to a cluster and checks how it takes them. The overload suite and the benchmark share this.

A burst has a fixed size. Its records are due on a schedule that ignores the cluster's progress. They wait in the
producers' buffers, and a producer that was blocked by a full buffer or by a commit catches up as fast as it can.
"""

import itertools
import os
import re
import select
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path

import bystanders
from confluent_kafka import Consumer, KafkaError, KafkaException, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic
from footprint import peak_mib
from harness import Cluster, wait_for
from producers import RECORD_BYTES, value_of

HERE = Path(__file__).parent
BROKERS = (1, 2, 3)
WAIT_S = 180
# Producers for each multiple of the capacity. A Java producer has only 80 KiB in flight to a partition.
PRODUCERS = {"librdkafka": 4, "java": 12}
# The size of each client's bursts, so that they take similar times. Java's batches are far smaller.
BURST_SCALE = {"librdkafka": 1.0, "java": 0.25}
WARM_UP_MEGABYTES = 40
DISRUPTION = re.compile("broker fenced|ISR changed")


@dataclass(frozen=True)
class Workload:
    client: str
    partitions: int
    is_transactional: bool

    def __str__(self) -> str:
        partitions = "1 partition" if self.partitions == 1 else f"{self.partitions} partitions"
        return f"{self.client}, {partitions}" + (", transactions" if self.is_transactional else "")


WORKLOADS = [Workload(*choices) for choices in itertools.product(BURST_SCALE, (1, 100), (False, True))]


@dataclass(frozen=True)
class Result:
    # From the first record to the last acknowledgement.
    megabytes_per_second: float
    queued_requests: int
    slowest_seconds: dict[str, float]
    peak_mib: list[float]

    def __str__(self) -> str:
        slowest = ", ".join(f"{kind} {seconds:.2f} s" for kind, seconds in self.slowest_seconds.items())
        return (f"took {self.megabytes_per_second:.0f} MB/s; {self.queued_requests} requests queued; "
                f"slowest {slowest}; at most {max(self.peak_mib):.0f} MiB")


class Generator:
    """A process with the producers of one client.

    It reads `TOPIC PRODUCERS RECORDS_EACH SECONDS_BETWEEN_RECORDS IS_TRANSACTIONAL`, connects, and prints `ready`.
    After another line it sends records with the key `PRODUCER NUMBER`, and prints how many were acknowledged.
    """

    def __init__(self, name: str, command: list[str]) -> None:
        self.name = name
        self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0)

    def send(self, line: str) -> None:
        self.process.stdin.write(f"{line}\n".encode())

    def expect(self, expected: str, check: Callable[[], None]) -> None:
        deadline = time.monotonic() + WAIT_S
        while not select.select([self.process.stdout], [], [], 1)[0]:
            check()
            assert time.monotonic() < deadline, f"the {self.name} producers are stuck"
        line = self.process.stdout.readline().decode().strip()
        assert line == expected, f"the {self.name} producers printed {line!r} instead of {expected!r}"

    def stop(self) -> None:
        self.process.kill()
        self.process.wait()


class Testbed:
    """Three default brokers with their clients. They keep all records, so long runs need several testbeds."""

    @classmethod
    @contextmanager
    def start(cls) -> Iterator["Testbed"]:
        with Cluster() as cluster, ExitStack() as cleanup:
            testbed = cls(cluster, cleanup)
            testbed.saturate(Workload("java", 1, True), WARM_UP_MEGABYTES)
            yield testbed

    def __init__(self, cluster: Cluster, cleanup: ExitStack) -> None:
        self.cluster = cluster
        self.admin = AdminClient({"bootstrap.servers": cluster.bootstrap, "log_level": 2})
        self.bursts = 0

        logging = f"-Dlog4j2.configurationFile={os.environ['KAFKA_HOME']}/log4j2.yaml"
        java = ["java", "-cp", os.environ["KAFKA_CLASSPATH"], logging]
        commands = {"librdkafka": [sys.executable, str(HERE / "producers.py")],
                    "java": [*java, str(HERE / "Producers.java")]}
        self.generators = {name: Generator(name, [*command, cluster.bootstrap]) for name, command in commands.items()}
        for generator in self.generators.values():
            cleanup.callback(generator.stop)

        self.create_topic(bystanders.TOPIC, bystanders.MEMBERS)
        self.bystanders = bystanders.Bystanders(cluster.bootstrap)
        cleanup.callback(self.bystanders.stop)
        self.bystanders.wait_until_stable()
        self.disruptions_at_start = self.disruptions()

    def saturate(self, workload: Workload, megabytes: int) -> Result:
        """Measures the capacity: a few producers send as fast as they can."""
        return self.burst(workload, megabytes, PRODUCERS[workload.client], 0)

    def overload(self, workload: Workload, megabytes: int, capacity: float, factor: int) -> Result:
        """`factor` times as many producers offer `factor` times the `capacity`, which is in MB/s."""
        producers = PRODUCERS[workload.client]
        return self.burst(workload, megabytes, factor * producers, producers * RECORD_BYTES / (capacity * 1e6))

    def burst(self, workload: Workload, megabytes: int, producers: int, interval: float) -> Result:
        self.bursts += 1
        topic = f"burst-{self.bursts}"
        self.create_topic(topic, workload.partitions)
        leaders = self.leaders(topic)

        each = int(BURST_SCALE[workload.client] * megabytes * 1e6 / RECORD_BYTES / producers)
        generator = self.generators[workload.client]
        generator.send(f"{topic} {producers} {each} {interval} {workload.is_transactional}")
        generator.expect("ready", self.check)
        result = self.measure(generator, producers * each)

        keys = {f"{workload.client}{index} {number}".encode() for index in range(producers) for number in range(each)}
        verify(self.cluster.bootstrap, topic, workload, keys)
        self.check()
        assert self.leaders(topic) == leaders, "a leader has moved"
        return result

    def measure(self, generator: Generator, records: int) -> Result:
        queued_before = self.queued_requests()
        self.bystanders.take_slowest()

        began = time.monotonic()
        generator.send("go")
        generator.expect(str(records), self.check)
        rate = records * RECORD_BYTES / 1e6 / (time.monotonic() - began)

        memory = [peak_mib(broker.process.pid) for broker in self.cluster]
        return Result(rate, self.queued_requests() - queued_before, self.bystanders.take_slowest(), memory)

    def check(self) -> None:
        disruptions = sorted(self.disruptions() - self.disruptions_at_start)
        assert not disruptions, "\n".join(disruptions[:10])
        self.bystanders.check()

    def disruptions(self) -> set[str]:
        return {line for broker in self.cluster for line in broker.log().splitlines() if DISRUPTION.search(line)}

    def queued_requests(self) -> int:
        series = 'highwater_backpressure_seconds_count{cause="admission"}'
        return int(sum(sum(broker.samples(series)) for broker in self.cluster))

    def create_topic(self, topic: str, partitions: int) -> None:
        """Returns once every broker knows it, so that no client is told otherwise."""
        self.admin.create_topics([NewTopic(topic, partitions, len(BROKERS))])[topic].result()
        wait_for(f"{topic} on every broker",
                 lambda: all(topic in self.cluster.metadata(broker).topics for broker in BROKERS), WAIT_S)

    def leaders(self, topic: str) -> dict[int, int]:
        partitions = self.admin.list_topics(topic, WAIT_S).topics[topic].partitions
        return {index: partition.leader for index, partition in partitions.items()}


def verify(bootstrap: str, topic: str, workload: Workload, keys: set[bytes]) -> None:
    """The topic has these records and no others. Those of idempotent producers are there once, and in order."""
    reader = Consumer({"bootstrap.servers": bootstrap, "group.id": "verify", "enable.auto.commit": False,
                       "enable.partition.eof": True, "fetch.queue.backoff.ms": 10, "fetch.wait.max.ms": 10,
                       "isolation.level": "read_committed"})
    reader.assign([TopicPartition(topic, partition, 0) for partition in range(workload.partitions)])
    missing = set(keys)
    unfinished = set(range(workload.partitions))
    latest: dict[tuple[bytes, int], int] = {}

    deadline = time.monotonic() + WAIT_S
    while missing or unfinished:
        assert time.monotonic() < deadline, f"{len(missing)} acknowledged records are missing"
        for message in reader.consume(1000, 0.05):
            if error := message.error():
                if error.code() != KafkaError._PARTITION_EOF:
                    raise KafkaException(error)
                unfinished.discard(message.partition())
                continue

            key = message.key()
            assert key in keys and message.value() == value_of(key), f"{key!r} was not sent like this"
            missing.discard(key)
            unfinished.add(message.partition())

            producer, number = key.split()
            if workload.is_transactional or workload.client == "java":
                assert latest.get((producer, message.partition()), -1) < int(number), f"{key!r} is repeated or late"
                latest[producer, message.partition()] = int(number)
    reader.close()
