"""What the scenarios share: a topic with its share group, the group's members, and checks of their deliveries."""

import itertools
import os
import subprocess
import sys
import threading
from collections import Counter, defaultdict
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import NamedTuple, Self

from confluent_kafka import Consumer, KafkaError, Message, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic
from harness import Cluster, wait_for
from live import FINISH_S, READY_S
from share_groups import configure_group, total_lag

HERE = Path(__file__).resolve().parent
PARTITIONS = 3
DELIVERY_LIMIT = 5
HEADERS = [("trace", b"\x00\xff"), ("trace", b"repeated"), ("null", None)]
Config = Mapping[str, object]


class Record(NamedTuple):
    """A record whose write was acknowledged. A null key is empty."""

    partition: int
    offset: int
    key: str
    value: str
    timestamp_ms: int

    @property
    def script(self) -> str:
        return self.value.partition(":")[0]

    @property
    def delivery_count(self) -> int:
        """How often the record is delivered if nothing fails."""
        return DELIVERY_LIMIT if self.script.endswith("r") else len(self.script)


class Delivery(NamedTuple):
    """A member held the record's lock at least from `received_us` to `processed_us`."""

    member: int
    partition: int
    offset: int
    delivery_count: int
    received_us: int
    processed_us: int
    key: str
    value: str


class Queue:
    """A topic and a share group of one name."""

    def __init__(self, cluster: Cluster, name: str) -> None:
        self.cluster = cluster
        self.name = name
        self.client_config = {"bootstrap.servers": cluster.bootstrap, "log_level": 0}
        self.admin = AdminClient(self.client_config)
        self.partitions = PARTITIONS
        self.serials = itertools.count()

    def create(self, group: Config | None = None, topic: Config | None = None, partitions: int = PARTITIONS) -> None:
        # The group comes first, so that a broker that knows the topic also has the group's configuration.
        common = {"share.auto.offset.reset": "earliest", "share.retry.backoff.ms": 0}
        configure_group(self.admin, self.name, {**common, **(group or {})})
        self.create_topic(self.name, partitions, topic or {})
        self.partitions = partitions

    def create_topic(self, name: str, partitions: int, config: Config) -> None:
        topic = NewTopic(name, partitions, len(self.cluster.brokers), config=dict(config))
        self.admin.create_topics([topic])[name].result()

    def producer(self, config: Config | None = None) -> Producer:
        return Producer({**self.client_config, "enable.idempotence": True, "linger.ms": 100, **(config or {})})

    def produce(
        self, scripts: list[str], keys: Iterable[str] = ("",), padding: int = 0, producer: Producer | None = None
    ) -> list[Record]:
        """Writes a record for each script to every partition, with the keys in rotation. Every value is unique."""
        if producer is None:
            producer = self.producer()
        records = []

        def on_delivery(error: KafkaError | None, message: Message) -> None:
            assert not error, error
            records.append(to_record(message))

        # A producer that has no metadata yet waits a second for it.
        producer.list_topics(self.name, READY_S)
        for script, key in zip(scripts, itertools.cycle(keys)):
            for partition in range(self.partitions):
                value = f"{script}:{next(self.serials)}{'.' * padding}"
                producer.produce(self.name, value, key or None, partition, on_delivery=on_delivery, headers=HEADERS)
        assert producer.flush(FINISH_S) == 0, "timed out producing"
        return sorted(records)

    def read(self, topic: str) -> list[Message]:
        """The whole log of a topic, as an ordinary consumer sees it."""
        partitions = set(self.admin.list_topics(topic, READY_S).topics[topic].partitions)
        config = {"group.id": "reader", "enable.auto.commit": False, "enable.partition.eof": True, "check.crcs": True}
        messages = []
        with Consumer({**self.client_config, **config}) as consumer:
            consumer.assign([TopicPartition(topic, partition, 0) for partition in partitions])
            while partitions:
                message = consumer.poll(FINISH_S)
                assert message is not None, f"timed out reading {topic}"
                if message.error():
                    assert message.error().code() == KafkaError._PARTITION_EOF, message.error()
                    partitions.discard(message.partition())
                else:
                    messages.append(message)
        return messages

    def lag(self) -> int | None:
        return total_lag(self.cluster.bootstrap, self.name)


class Members:
    """A process with members of a queue's group: see members.py. An error fails the scenario, unless it has faults."""

    def __init__(
        self, queue: Queue, client: str = "python", mode: str = "explicit", count: int = 1, faults: bool = False
    ) -> None:
        self.queue = queue
        self.faults = faults
        self.deliveries: list[Delivery] = []
        self.errors: list[str] = []

        command = [*members_program(client), queue.cluster.bootstrap, queue.name, mode, str(count)]
        self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        self.reader = threading.Thread(target=self.read_output)
        self.reader.start()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, _type: object, failure: BaseException | None, _traceback: object) -> None:
        if failure:
            failure.add_note(f"{len(self.deliveries)} deliveries; errors: {Counter(self.errors).most_common(3)}")
        self.process.stdin.close()
        try:
            status = self.process.wait(FINISH_S)
        finally:
            self.process.kill()
            self.reader.join()
        assert status == 0, f"the members exited with {status}"
        assert self.faults or not self.errors, self.errors[:3]

    def read_output(self) -> None:
        for line in self.process.stdout:
            if line.startswith("error"):
                self.errors.append(line)
            else:
                *numbers, key, value = line.rstrip().split(" ")
                self.deliveries.append(Delivery(*map(int, numbers), key, value))

    def wait_for(self, records: list[Record]) -> None:
        """Waits until each of the records has been delivered at least once."""
        values = {record.value for record in records}
        wait_for(f"{len(values)} records are delivered", lambda: values <= {each.value for each in self.deliveries},
                 FINISH_S)

    def finish(self, records: list[Record], lag: int = 0) -> None:
        self.wait_for(records)
        wait_for(f"the lag is {lag}", lambda: self.queue.lag() == lag, FINISH_S)


def members_program(client: str) -> list[str]:
    if client == "java":
        return java("Members")
    if client == "franz":
        return [f"{os.environ['PROGRAMS']}/share"]
    return [sys.executable, f"{HERE}/members.py"]


def java(main_class: str) -> list[str]:
    classpath = f"{os.environ['PROGRAMS']}:{os.environ['KAFKA_CLASSPATH']}"
    logging = f"-Dlog4j2.configurationFile={os.environ['KAFKA_HOME']}/log4j2.yaml"
    return ["java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", logging, "-cp", classpath, main_class]


def to_record(message: Message) -> Record:
    key = (message.key() or b"").decode()
    return Record(message.partition(), message.offset(), key, message.value().decode(), message.timestamp()[1])


def numbered_keys(count: int) -> list[str]:
    return [f"key-{number}" for number in range(count)]


def drain(
    queue: Queue, records: list[Record], client: str = "python", mode: str = "explicit", count: int = 1, kept: int = 0
) -> list[Delivery]:
    """Runs members until only `kept` letters are left, and checks that they have received exactly these records."""
    with Members(queue, client, mode, count) as members:
        members.finish(records, lag=kept)
        # A record counts towards the lag both before its last delivery and as a kept letter.
        expected = sum(record.delivery_count for record in records)
        wait_for("the last deliveries", lambda: len(members.deliveries) >= expected, FINISH_S)
    check_deliveries(members.deliveries, records)
    return members.deliveries


def identity(record: Record | Delivery) -> tuple[int, int, str, str]:
    return record.partition, record.offset, record.key, record.value


def check_same(found: Iterable[object], expected: Iterable[object]) -> None:
    """The two have the same items equally often, in any order."""
    surplus = Counter(found)
    surplus.subtract(expected)
    missing = list(-surplus)
    unexpected = list(+surplus)
    assert not missing and not unexpected, (
        f"{len(missing)} missing: {missing!s:.400}; {len(unexpected)} unexpected: {unexpected!s:.400}"
    )


def check_deliveries(deliveries: list[Delivery], records: list[Record]) -> None:
    """Each record was delivered intact, as often as its script asks, with counts from 1, and no other record was."""
    check_same(
        ((delivery.delivery_count, identity(delivery)) for delivery in deliveries),
        ((count, identity(record)) for record in records for count in range(1, record.delivery_count + 1)),
    )


def successive(deliveries: list[Delivery], field: str) -> Iterable[tuple[Delivery, Delivery]]:
    """Each delivery with the next one that has the same partition and the same value in a field."""
    sequences = defaultdict(list)
    for delivery in deliveries:
        sequences[delivery.partition, getattr(delivery, field)].append(delivery)
    for sequence in sequences.values():
        yield from itertools.pairwise(sequence)


def check_key_order(deliveries: list[Delivery]) -> None:
    for earlier, later in successive(deliveries, "key"):
        assert earlier.offset <= later.offset, f"out of order: {earlier}, {later}"
        assert earlier.processed_us <= later.received_us, f"one key was locked twice at once: {earlier}, {later}"
