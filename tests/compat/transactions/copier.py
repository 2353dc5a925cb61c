"""Copies "input" to the topic NAME in transactions: `copier.py BOOTSTRAP NAME PROTOCOL`. Any error ends it."""

import signal
import sys

from confluent_kafka import Consumer, Producer, TopicPartition

# librdkafka can wait for ever for a group's coordinator that was killed, whatever time-out it is given (its issues 5511 and 5456).
TRANSACTION_S_MAX = 30

bootstrap, name, protocol = sys.argv[1:]
common = {"bootstrap.servers": bootstrap, "reconnect.backoff.max.ms": 500}
session = {"session.timeout.ms": 6000, "heartbeat.interval.ms": 1000} if protocol == "classic" else {}
producer = Producer(common | {"transactional.id": name})
producer.init_transactions()
consumer = Consumer(common | session | {"group.id": name, "group.protocol": protocol, "enable.auto.commit": False,
                                        "isolation.level": "read_committed", "auto.offset.reset": "earliest"})
in_hand = []


def drop(_, partitions):
    """The next owner reads these again, and that may be this very consumer."""
    gone = {partition.partition for partition in partitions}
    in_hand[:] = [record for record in in_hand if record.partition() not in gone]


consumer.subscribe(["input"], on_revoke=drop)
while True:
    record = consumer.poll(0 if in_hand else 0.1)
    if record is not None and not record.error():
        in_hand.append(record)
    elif in_hand:
        signal.alarm(TRANSACTION_S_MAX)
        producer.begin_transaction()
        for record in in_hand:
            producer.produce(name, record.value(), record.value())
        ends = {record.partition(): record.offset() + 1 for record in in_hand}
        producer.send_offsets_to_transaction([TopicPartition("input", *end) for end in ends.items()],
                                             consumer.consumer_group_metadata())
        producer.commit_transaction()
        signal.alarm(0)
        in_hand.clear()
