"""The clients that run during the backups. Each is a generator that yields how much has been acknowledged."""

import itertools
import json
import subprocess
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from typing import Self

from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic
from harness import wait_for
from secure_node import POLL_S, TIMEOUT, Node

# The topics whose values repeat their offsets, with the number of repetitions.
NUMBERED = {"plain": 1, "secret": 1, "table": 400, "bulk": 4000}
KEYS = 50
LEDGER = [TopicPartition("ledger", index) for index in range(3)]
TELLERS = ["ann", "bob", "cem"]

# On a fast machine, retention would otherwise replace the whole topic between two reads of a slowed backup.
BULK_PAUSE = 0.01


def value_at(topic: str, offset: int) -> bytes:
    return b"%08d" % offset * NUMBERED[topic]


def send(producer: Producer, topic: str, **record: object) -> None:
    errors = []
    producer.produce(topic, on_delivery=lambda error, _: errors.append(error), **record)
    while not errors:
        producer.poll(0.002)
    assert errors == [None], errors


def write_numbered(node: Node, topic: str) -> Iterator[int]:
    producer = node.producer()
    for offset in itertools.count():
        send(producer, topic, key=str(offset % KEYS), value=value_at(topic, offset))
        yield offset + 1


def commit_positions(node: Node) -> Iterator[int]:
    position = 0
    with closing(node.consumer("reader")) as consumer:
        consumer.assign([TopicPartition("plain", 0)])
        while True:
            if records := consumer.consume(1000, 0.002):
                position = consumer.commit(records[-1], asynchronous=False)[0].offset
            yield position


def transfer(node: Node, teller: str) -> Iterator[int]:
    """Writes each number to two partitions in one transaction, and aborts others in between."""
    producer = node.transactional(teller)
    for number in itertools.count():
        if number % 5 == 0:
            producer.begin_transaction()
            send(producer, "ledger", partition=number % 3, key=teller, value="-1")
            producer.abort_transaction(TIMEOUT)

        producer.begin_transaction()
        for side in range(2):
            send(producer, "ledger", partition=(number + side) % 3, key=teller, value=str(number))
        producer.commit_transaction(TIMEOUT)
        yield number + 1


def transfer_with(node: Node, program: list[str]) -> Iterator[int]:
    with subprocess.Popen([*program, node.bootstrap, node.admin_file], stdout=subprocess.PIPE, text=True) as process:
        yield from (int(line) for line in process.stdout if line.strip().isdigit())
    raise AssertionError(f"{program} has exited")


def copy_ledger(node: Node) -> Iterator[int]:
    producer = node.transactional("copier")
    copied = 0
    with closing(node.consumer("copier")) as consumer:
        consumer.assign(LEDGER)
        while True:
            copied += copy_once(consumer, producer)
            yield copied


def copy_once(consumer: Consumer, producer: Producer) -> int:
    records = consumer.consume(1000, 0.002)
    if not records:
        return 0

    producer.begin_transaction()
    for record in records:
        producer.produce("copies", partition=record.partition(), value=str(record.offset()))
    ends = {record.partition(): record.offset() + 1 for record in records}
    positions = [TopicPartition("ledger", index, end) for index, end in ends.items()]
    producer.send_offsets_to_transaction(positions, consumer.consumer_group_metadata(), TIMEOUT)
    producer.commit_transaction(TIMEOUT)
    return len(records)


def use_new_schemas(node: Node) -> Iterator[int]:
    producer = node.producer()
    for number in itertools.count(1):
        schema = json.dumps({"type": "fixed", "name": "Value", "size": number})
        registered = node.call_registry(f"/subjects/subject-{number}/versions", {"schema": schema})
        send(producer, "typed", value=str(registered["id"]))
        yield number


def replace_topics(node: Node) -> Iterator[int]:
    """Deleting an encrypted topic also replaces the metadata log with a snapshot."""
    admin = AdminClient(node.config())
    for number in itertools.count(1):
        admin.create_topics([NewTopic("transient", 2, config={"encryption": "on"})])["transient"].result()
        node.cli("produce transient", stdin="record\n")
        admin.delete_topics(["transient"])["transient"].result()
        yield number


class Load:
    """Runs all clients inside a `with` block."""

    def __init__(self, node: Node, java_teller: list[str]) -> None:
        self.clients = {topic: write_numbered(node, topic) for topic in NUMBERED}
        self.clients |= {teller: transfer(node, teller) for teller in TELLERS}
        self.clients |= {"reader": commit_positions(node), "copier": copy_ledger(node)}
        self.clients |= {"typed": use_new_schemas(node), "transient": replace_topics(node)}
        if java_teller:
            self.clients["java"] = transfer_with(node, java_teller)
        self.acknowledged = dict.fromkeys(self.clients, 0)
        self.stopping = threading.Event()

    def __enter__(self) -> Self:
        pool = ThreadPoolExecutor(len(self.clients))
        self.running = [pool.submit(self.run, name) for name in self.clients]
        return self

    def __exit__(self, *_: object) -> None:
        self.stopping.set()
        for client in self.running:
            client.result()

    def run(self, name: str) -> None:
        with closing(self.clients[name]) as client:
            while not self.stopping.wait(BULK_PAUSE if name == "bulk" else 0):
                self.acknowledged[name] = next(client)

    def await_progress(self) -> dict[str, int]:
        """Returns what is acknowledged once every client has advanced."""
        before = dict(self.acknowledged)
        wait_for("all clients advance", lambda: all(self.acknowledged[name] > before[name] for name in before), TIMEOUT,
                 POLL_S)
        return dict(self.acknowledged)
