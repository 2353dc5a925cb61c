"""Fills a small disk under a broker: `disk_full.py DISK BOOTSTRAP COMMAND...`, with the broker's data on DISK.

* A produce that finds no room is answered with KAFKA_STORAGE_ERROR; nothing of it can be read.
* Everything acknowledged is read back while the disk is full, after there is room again, and after a restart.
* The broker lives on, and takes records again once there is room.
* It starts where not a byte is free, and makes room there itself: by retention, and where a topic is deleted.
"""

import errno
import random
import sys
import time
from pathlib import Path

from confluent_kafka import KafkaError, Producer
from confluent_kafka.admin import (AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource, NewTopic,
                                   ResourceType)

from live import FINISH_S, Broker, read_topic

DISK, BOOTSTRAP, COMMAND = Path(sys.argv[1]), sys.argv[2], sys.argv[3:]
TOPIC, PARTITIONS = "full", 2
BALLAST = DISK / "ballast"
RECORD_BYTES = 200_000
REFUSALS = 20


class Writer:
    """Sends one record at a time, without retries, and remembers what was acknowledged."""

    def __init__(self, topic=TOPIC, partitions=PARTITIONS):
        self.topic, self.partitions = topic, partitions
        self.producer = Producer({"bootstrap.servers": BOOTSTRAP, "acks": "all", "retries": 0, "log_level": 2,
                                  "message.timeout.ms": 1000 * FINISH_S})
        self.noise, self.acknowledged, self.attempts = random.Random(7), {}, 0

    def send(self):
        """Returns the code of the error, or none."""
        value, answers = self.noise.randbytes(RECORD_BYTES), []
        self.producer.produce(self.topic, value, partition=self.attempts % self.partitions,
                              on_delivery=lambda *answer: answers.append(answer))
        self.attempts += 1
        self.producer.flush(FINISH_S)
        error, message = answers[0]
        if not error:
            self.acknowledged[message.partition(), message.offset()] = value
        return error and error.code()

    def expect_all(self, when):
        found = read_topic(BOOTSTRAP, TOPIC, PARTITIONS)
        assert found == self.acknowledged, f"{when}: {len(found)} records, {len(self.acknowledged)} acknowledged"
        print(f"disk-full: {when}, all {len(found)} acknowledged records are read back, and no other")


def fill(writer):
    """Writes until the disk has refused several times."""
    refused = []
    while len(refused) < REFUSALS:
        assert writer.attempts < 1000, "the disk never ran full"
        if code := writer.send():
            refused.append(code)
    assert set(refused) == {KafkaError.KAFKA_STORAGE_ERROR}, f"refused with {set(refused)}"


def take_the_rest():
    """Whoever else writes to the disk takes all that is left."""
    with (DISK / f"other-{time.monotonic_ns()}").open("wb", buffering=0) as other:
        try:
            while True:
                other.write(bytes(4096))
        except OSError as error:
            assert error.errno == errno.ENOSPC, error


def await_room(writer, why):
    end = time.monotonic() + FINISH_S
    while writer.send():
        assert time.monotonic() < end, f"{why}: no record is taken"
        time.sleep(0.2)
    print(f"disk-full: {why}, records are taken again")


def main():
    BALLAST.write_bytes(bytes(16 << 20))
    with Broker(BOOTSTRAP, COMMAND) as broker:
        admin = AdminClient({"bootstrap.servers": BOOTSTRAP, "log_level": 2})
        admin.create_topics([NewTopic(TOPIC, PARTITIONS, 1)])[TOPIC].result()
        writer = Writer()
        fill(writer)
        writer.expect_all("with a full disk")
        BALLAST.unlink()
        before, end = len(writer.acknowledged), time.monotonic() + FINISH_S
        while len(writer.acknowledged) < before + 10:
            assert time.monotonic() < end, "there is room again, but no record is taken"
            writer.send()
        writer.expect_all("with room again")
        fill(writer)
        broker.kill()
        broker.start()
        writer.expect_all("after a kill and a start on a full disk")
        for _ in range(3):
            take_the_rest()
            broker.kill()
            broker.start()
        writer.expect_all("after starts without a free byte")
        take_the_rest()
        expire = ConfigEntry("retention.ms", "1000", incremental_operation=AlterConfigOpType.SET)
        topic = ConfigResource(ResourceType.TOPIC, TOPIC, incremental_configs=[expire])
        admin.incremental_alter_configs([topic])[topic].result()
        await_room(writer, "after retention without a free byte")
        admin.create_topics([NewTopic("other", 1, 1)])["other"].result()
        fill(writer)
        take_the_rest()
        admin.delete_topics([TOPIC])[TOPIC].result()
        await_room(Writer("other", 1), "after a deletion without a free byte")
        broker.stop()
    print(f"disk-full: {writer.attempts} records sent, {len(writer.acknowledged)} acknowledged, the others refused: passed")


if __name__ == "__main__":
    main()
