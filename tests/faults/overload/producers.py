"""Default librdkafka producers: `producers.py BOOTSTRAP`. `Generator` in overload.py describes input and output."""

import os
import sys
import time
from concurrent.futures import ThreadPoolExecutor

from confluent_kafka import KafkaError, Message, Producer

# As large as a default batch of Java allows, so that the clients leave the CPU to the brokers.
RECORD_BYTES = 16000
TRANSACTION_RECORDS = 500


def value_of(key: bytes) -> bytes:
    return key.ljust(RECORD_BYTES, key[-1:])


class Writer:
    """One producer with its share of a burst."""

    def __init__(self, topic: str, name: str, is_transactional: bool) -> None:
        self.topic = topic
        self.name = name
        self.is_transactional = is_transactional
        self.acknowledged = 0

        config = {"bootstrap.servers": sys.argv[1], "log_level": 3}
        if is_transactional:
            config["transactional.id"] = f"{topic}-{name}"

        # A transactional producer's threads spin while they wait for the broker. They inherit a low priority from the
        # thread that creates it, so that forty of them do not take the CPU from the brokers.
        with ThreadPoolExecutor(1, initializer=os.nice, initargs=(19 if is_transactional else 0,)) as thread:
            self.producer = thread.submit(Producer, config).result()

    def connect(self) -> None:
        self.producer.list_topics(self.topic)
        if self.is_transactional:
            self.producer.init_transactions()

    def write(self, records: int, interval: float) -> None:
        began = time.monotonic()
        for first in range(0, records, TRANSACTION_RECORDS):
            if self.is_transactional:
                self.producer.begin_transaction()
            for number in range(first, min(first + TRANSACTION_RECORDS, records)):
                if (early := began + number * interval - time.monotonic()) > 0.001:
                    time.sleep(early)
                self.send(f"{self.name} {number}".encode())
            if self.is_transactional:
                self.producer.commit_transaction()
            self.producer.poll(0)
        self.producer.flush()

    def send(self, key: bytes) -> None:
        while True:
            try:
                return self.producer.produce(self.topic, value_of(key), key, on_delivery=self.count)
            except BufferError:
                self.producer.poll(0.1)

    def count(self, error: KafkaError | None, _: Message) -> None:
        if error:
            raise RuntimeError(f"{self.name}: {error}")
        self.acknowledged += 1


def burst(topic: str, producers: str, records: str, interval: str, is_transactional: str) -> None:
    writers = [Writer(topic, f"librdkafka{index}", is_transactional == "True") for index in range(int(producers))]
    with ThreadPoolExecutor(len(writers)) as threads:
        list(threads.map(Writer.connect, writers))
        print("ready", flush=True)

        input()
        list(threads.map(lambda writer: writer.write(int(records), float(interval)), writers))
        print(sum(writer.acknowledged for writer in writers), flush=True)


if __name__ == "__main__":
    for line in sys.stdin:
        burst(*line.split())
