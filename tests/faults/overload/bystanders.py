"""The clients that must not notice an overload: a consumer group, and an admin client."""

import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial

from confluent_kafka import Consumer, KafkaException, TopicPartition
from confluent_kafka.admin import AdminClient
from harness import wait_for

TOPIC = "beside"
MEMBERS = 2
PAUSE_S = 0.1
WAIT_S = 60


class Bystanders:
    """The members poll and commit all the time. They have the shortest session that a default broker allows."""

    def __init__(self, bootstrap: str) -> None:
        self.bootstrap = bootstrap
        self.is_stopping = False
        self.rebalances = 0
        self.is_stable = False
        self.assigned = [0] * MEMBERS
        self.slowest = {"commit": 0.0, "metadata": 0.0}

        threads = ThreadPoolExecutor(MEMBERS + 1)
        self.tasks = [threads.submit(self.consume, member) for member in range(MEMBERS)]
        self.tasks.append(threads.submit(self.describe))

    def wait_until_stable(self) -> None:
        wait_for("a partition for each member", lambda: self.assigned == [1] * MEMBERS, WAIT_S)
        self.rebalances = 0
        self.is_stable = True

    def check(self) -> None:
        for task in self.tasks:
            if task.done():
                task.result()
        assert self.rebalances == 0, "the consumer group has rebalanced"

    def take_slowest(self) -> dict[str, float]:
        """The longest request of each kind since the last call, in seconds."""
        slowest = self.slowest
        self.slowest = dict.fromkeys(slowest, 0.0)
        return slowest

    def stop(self) -> None:
        self.is_stopping = True
        for task in self.tasks:
            task.exception()

    def consume(self, member: int) -> None:
        consumer = Consumer({"bootstrap.servers": self.bootstrap, "group.id": TOPIC, "log_level": 2,
                             "session.timeout.ms": 6000, "heartbeat.interval.ms": 500})
        consumer.subscribe([TOPIC], on_assign=self.count_rebalance, on_revoke=self.count_rebalance)
        while not self.is_stopping:
            if (message := consumer.poll(PAUSE_S)) is not None:
                raise KafkaException(message.error())
            offsets = [TopicPartition(TOPIC, assigned.partition, 0) for assigned in consumer.assignment()]
            self.assigned[member] = len(offsets)
            if self.is_stable and offsets:
                self.time("commit", partial(consumer.commit, offsets=offsets, asynchronous=False))
        consumer.close()

    def describe(self) -> None:
        admin = AdminClient({"bootstrap.servers": self.bootstrap, "log_level": 2})
        while not self.is_stopping:
            self.time("metadata", partial(admin.list_topics, TOPIC, WAIT_S))
            time.sleep(PAUSE_S)

    def count_rebalance(self, *_: object) -> None:
        self.rebalances += 1

    def time(self, kind: str, request: Callable[[], object]) -> None:
        began = time.monotonic()
        request()
        self.slowest[kind] = max(self.slowest[kind], time.monotonic() - began)
