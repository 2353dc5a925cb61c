#!/usr/bin/env python3
"""A client of `jepsen run` with librdkafka: `librdkafka.py BROKERS TOPIC PARTITIONS NUMBER`.

It writes with idempotence and acks=all, and reads as the only member of two groups, one on the classic protocol and one on the new
one (KIP-848), which commit how far they are. What it does and hears stands in its output as a history (docs/contributing/histories.md), with the times
of CLOCK_MONOTONIC. When its input ends, it finishes what it has begun.
"""

import itertools
import json
import random
import sys
import threading
import time

from confluent_kafka import OFFSET_INVALID, Consumer, KafkaError, KafkaException, Producer, TopicPartition

BROKERS, TOPIC, PARTITIONS, NUMBER = sys.argv[1], sys.argv[2], int(sys.argv[3]), int(sys.argv[4])

# Our own clients take values up to 2**48.
FIRST_VALUE = NUMBER << 50

PATIENT = {"bootstrap.servers": BROKERS, "socket.timeout.ms": 5000, "reconnect.backoff.max.ms": 500, "log_level": 0}
PAUSE_S = 0.005
COMMITS_EVERY = 5

# After these a request has certainly changed nothing.
REFUSED = {KafkaError.UNKNOWN_MEMBER_ID, KafkaError.ILLEGAL_GENERATION, KafkaError.REBALANCE_IN_PROGRESS,
           KafkaError.FENCED_MEMBER_EPOCH, KafkaError.STALE_MEMBER_EPOCH, KafkaError._NO_OFFSET}

is_over = threading.Event()
numbers = itertools.count()


def key(partition):
    return f"{TOPIC}-{partition}"


class Process:
    """Writes down what one process does."""

    def __init__(self, name):
        self.name = name

    def tell(self, kind, function, value, number, **more):
        event = {"process": self.name, "type": kind, "f": function, "value": value, "op": number, "time": time.monotonic_ns(), **more}
        # One call, so that lines of several threads do not mix.
        sys.stdout.write(json.dumps(event) + "\n")

    def asks(self, function, value):
        number = next(numbers)
        self.tell("invoke", function, value, number)
        return number


def write():
    producer = Producer(PATIENT | {"enable.idempotence": True, "acks": "all", "linger.ms": 0, "message.timeout.ms": 30000})
    failures = 0
    for count in itertools.count(FIRST_VALUE):
        if is_over.wait(PAUSE_S):
            break
        # After a failure a writer begins anew: only what it sends under one name stays in order.
        process, partition = Process(f"librdkafka writer {NUMBER}.{failures}"), random.randrange(PARTITIONS)
        number = process.asks("send", [["send", key(partition), count]])

        def delivered(error, message, process=process, partition=partition, number=number, count=count):
            nonlocal failures
            if error:
                failures += 1
            else:
                process.tell("ok", "send", [["send", key(partition), [message.offset(), count]]], number)

        producer.produce(TOPIC, b"%d" % count, partition=partition, on_delivery=delivered)
        producer.poll(0)
    producer.flush()


def read(protocol):
    group = f"librdkafka-{protocol}-{NUMBER}"
    process = Process(f"librdkafka {protocol} reader {NUMBER}")
    consumer = Consumer(PATIENT | {"group.id": group, "group.protocol": protocol, "enable.auto.commit": False, "auto.offset.reset": "earliest"})
    moved = set()

    def note(_, partitions):
        moved.update(key(partition.partition) for partition in partitions)

    everything = [key(partition) for partition in range(PARTITIONS)]
    process.tell("ok", "subscribe", everything, process.asks("subscribe", everything))
    consumer.subscribe([TOPIC], on_assign=note, on_revoke=note, on_lost=note)
    while not is_over.is_set():
        number, found = process.asks("poll", [["poll"]]), {}
        for message in consumer.consume(500, 0.1):
            if message.error() is None:
                found.setdefault(key(message.partition()), []).append([message.offset(), int(message.value())])
        process.tell("ok", "poll", [["poll", found]], number, **{"rebalance-log": [{"keys": sorted(moved)}]} if moved else {})
        moved.clear()
        if found and random.randrange(COMMITS_EVERY) == 0:
            commit(consumer, process, group, found)
            ask(consumer, process, group)
    consumer.close()


def commit(consumer, process, group, found):
    """Commits behind what was read last."""
    ends = {name: records[-1][0] + 1 for name, records in found.items()}
    value = {"group": group, "offsets": ends}
    number = process.asks("commit", value)
    offsets = [TopicPartition(TOPIC, int(name.rpartition("-")[2]), end) for name, end in ends.items()]
    try:
        consumer.commit(offsets=offsets, asynchronous=False)
        process.tell("ok", "commit", value, number)
    except KafkaException as error:
        if error.args[0].code() in REFUSED:
            process.tell("fail", "commit", value, number)


def ask(consumer, process, group):
    """Asks how far the group is."""
    number = process.asks("fetch-offsets", {"group": group, "offsets": {key(partition): None for partition in range(PARTITIONS)}})
    try:
        committed = consumer.committed([TopicPartition(TOPIC, partition) for partition in range(PARTITIONS)], 5)
    except KafkaException:
        return
    offsets = {key(one.partition): None if one.offset == OFFSET_INVALID else one.offset for one in committed if one.error is None}
    process.tell("ok", "fetch-offsets", {"group": group, "offsets": offsets}, number)


def main():
    threads = [threading.Thread(target=write)] + [threading.Thread(target=read, args=[protocol]) for protocol in ("classic", "consumer")]
    for thread in threads:
        thread.start()
    sys.stdin.read()
    is_over.set()
    for thread in threads:
        thread.join()


if __name__ == "__main__":
    main()
