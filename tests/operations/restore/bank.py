"""Transfers between accounts. Each is one transaction: two legs in `transfers`, and its id in `receipts`."""

import itertools
import json
import time
from collections import Counter
from contextlib import closing
from typing import Any

from confluent_kafka import Consumer, Producer, TopicPartition
from harness import wait_for
from servers import consume

ACCOUNTS = 7
PARTITIONS = 3
TIMEOUT = 60
# Segments have at least a megabyte, and only whole ones leave the disk.
PADDING = {"padding": b"x" * 20_000}

Leg = dict[str, Any]


class Bank:
    def __init__(self, bootstrap: str) -> None:
        self.bootstrap = bootstrap
        self.ids = itertools.count(1)
        # When each transfer was acknowledged, unless a restore has lost it.
        self.committed: dict[int, float] = {}
        self.audited: set[str] = set()
        self.connect()

    def connect(self) -> None:
        self.producer = Producer({"bootstrap.servers": self.bootstrap, "transactional.id": "teller", "linger.ms": 0,
                                  "retry.backoff.ms": 10, "log_level": 0})
        self.producer.init_transactions(TIMEOUT)

    def begin(self) -> int:
        """Writes a transfer, and leaves its transaction open."""
        number = next(self.ids)
        self.producer.begin_transaction()
        for side, amount in enumerate([-number, number]):
            leg = {"leg": f"{number}/{side}", "id": number, "account": (number + side) % ACCOUNTS, "amount": amount}
            self.producer.produce("transfers", json.dumps(leg), partition=(number + side) % PARTITIONS, headers=PADDING)
        self.producer.produce("receipts", str(number))
        assert self.producer.flush(TIMEOUT) == 0
        return number

    def transfer(self, count: int) -> None:
        for _ in range(count):
            number = self.begin()
            if number % 10 == 0:
                self.producer.abort_transaction(TIMEOUT)
            else:
                self.producer.commit_transaction(TIMEOUT)
                self.committed[number] = time.monotonic()

    def transfer_for(self, seconds: float) -> None:
        deadline = time.monotonic() + seconds
        while time.monotonic() < deadline:
            self.transfer(1)
            time.sleep(0.02)

    def legs(self) -> list[Leg]:
        return [json.loads(message.value()) for message in consume(self.bootstrap, "transfers")]

    def all_legs(self) -> list[Leg]:
        """The markers of a transaction are written after its acknowledgement."""
        return wait_for("last legs", lambda: len(legs := self.legs()) == 2 * len(self.committed) and legs)

    def write_off_lost(self) -> list[float]:
        """Checks that a prefix of whole transfers is restored, and returns the times of the others."""
        legs = self.legs()
        receipts = sorted(int(message.value()) for message in consume(self.bootstrap, "receipts"))
        assert receipts and receipts == list(self.committed)[:len(receipts)], receipts
        assert Counter(leg["id"] for leg in legs) == dict.fromkeys(receipts, 2)
        assert sum(leg["amount"] for leg in legs) == 0
        return [self.committed.pop(number) for number in list(self.committed)[len(receipts):]]

    def auditor(self) -> Consumer:
        return Consumer({"bootstrap.servers": self.bootstrap, "group.id": "audit", "enable.auto.commit": False,
                         "auto.offset.reset": "error" if self.audited else "earliest"})

    def audit(self, legs: list[Leg]) -> None:
        """Reads on as a member of a group, until that has seen all these legs."""
        with closing(self.auditor()) as consumer:
            consumer.subscribe(["transfers"])
            wanted = {leg["leg"] for leg in legs}
            while not wanted <= self.audited:
                message = consumer.poll(TIMEOUT)
                assert message is not None, f"the group has skipped {wanted - self.audited}"
                assert not message.error(), message.error()
                self.audited.add(json.loads(message.value())["leg"])
            consumer.commit(asynchronous=False)

    def audit_offsets(self) -> list[int]:
        with closing(self.auditor()) as consumer:
            partitions = [TopicPartition("transfers", index) for index in range(PARTITIONS)]
            return [partition.offset for partition in consumer.committed(partitions, TIMEOUT)]
