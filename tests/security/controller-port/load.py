"""Idempotent and transactional writes to partitions that all brokers lead and replicate."""

import itertools
import threading
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from typing import Self

from confluent_kafka import Producer
from harness import wait_for
from nodes import CREDENTIALS, MARKER, Nodes
from servers import consume

TOPIC = "orders"
PARTITIONS = 3
PATIENCE_S = 90


class Load:
    """Writes during a `with` block, at whose end the topic must have exactly the acknowledged records."""

    def __init__(self, nodes: Nodes) -> None:
        nodes.cli(f"topic create {TOPIC} -p {PARTITIONS} -r 3 -c min.insync.replicas=2")
        self.bootstrap = nodes.bootstrap
        self.acknowledged: list[bytes] = []
        self.is_done = threading.Event()

    def __enter__(self) -> Self:
        self.writer = ThreadPoolExecutor().submit(self._write)
        return self

    def __exit__(self, failure: object, *_: object) -> None:
        self.is_done.set()
        if failure:
            return
        self.writer.result()

        expected = Counter(self.acknowledged)
        wait_for(lambda: f"exact records: lost {expected - self._read()}, unexpected {self._read() - expected}",
                 lambda: self._read() == expected, interval=1)

    def wait_for_progress(self) -> None:
        """Returns after at least one committed and one aborted transaction."""
        goal = len(self.acknowledged) + 6 * PARTITIONS
        wait_for("acknowledgements", lambda: self.writer.done() or len(self.acknowledged) >= goal, PATIENCE_S)
        assert not self.writer.done(), self.writer.exception()

    def _read(self) -> Counter[bytes]:
        return Counter(message.value() for message in consume(self.bootstrap, TOPIC, CREDENTIALS))

    def _write(self) -> None:
        config = CREDENTIALS | {"bootstrap.servers": self.bootstrap, "log_level": 0, "reconnect.backoff.max.ms": 500}
        idempotent = Producer(config | {"enable.idempotence": True})
        transactional = Producer(config | {"transactional.id": "load"})
        transactional.init_transactions(PATIENCE_S)

        for number in itertools.count():
            self.acknowledged += _send(idempotent, f"idempotent {number}")

            transactional.begin_transaction()
            values = _send(transactional, f"transactional {number}")
            if number % 2:
                transactional.abort_transaction(PATIENCE_S)
            else:
                transactional.commit_transaction(PATIENCE_S)
                self.acknowledged += values

            if self.is_done.wait(0.2):
                return


def _send(producer: Producer, text: str) -> list[bytes]:
    """Writes a record to each partition, and returns their values."""
    errors = []
    values = [f"{MARKER} {text} {partition}".encode() for partition in range(PARTITIONS)]
    for partition, value in enumerate(values):
        producer.produce(TOPIC, value, partition=partition, on_delivery=lambda error, _: errors.append(error))
    assert producer.flush(PATIENCE_S) == 0 and not any(errors), f"{text}: {errors}"
    return values
