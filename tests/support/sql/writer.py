"""Writes generated records to their partitions."""

from collections.abc import Iterator

import confluent_kafka

# Timestamp, topic, partition, key and value.
Record = tuple[int, str, int, bytes | None, str | None]


class Writer:
    """A producer that fails if a record is not delivered."""

    def __init__(self, bootstrap: str) -> None:
        # A callback that refers to `self` would keep the producer alive after its broker.
        failures: list[confluent_kafka.KafkaError] = []
        self.failures = failures
        self.producer = confluent_kafka.Producer({
            "bootstrap.servers": bootstrap, "enable.idempotence": True, "queue.buffering.max.messages": 0,
            "linger.ms": 100, "delivery.report.only.error": True,
            "on_delivery": lambda error, _: failures.append(error)})

    def write(self, records: Iterator[Record]) -> None:
        for timestamp, topic, partition, key, value in records:
            self.producer.produce(topic, value, key, partition, timestamp=timestamp)
        assert self.producer.flush(120) == 0 and not self.failures, self.failures
