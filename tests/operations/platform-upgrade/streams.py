"""The counts of application.rs, under keys with an unsorted map and with floats that are not finite."""

import itertools
import json
import shutil
import time
from collections import Counter
from typing import NamedTuple

import requests
from confluent_kafka import Producer
from deployment import NEW_APPLICATION, OLD_APPLICATION, Deployment, expect
from harness import Server

PARTITIONS = 3
# A recent minute, since retention would delete old records of the window's changelog.
START_MS = (int(time.time()) // 60 - 2) * 60_000
LABELS = ("site rack row unit", "zone floor room", "vendor model batch year line")
LIMITS = (1.5, "NaN", "Infinity", "-Infinity")


class Key(NamedTuple):
    labels: str
    limit: float | str | None
    window_start: int | None


class Instance(Server):
    program = OLD_APPLICATION

    def __init__(self, config: dict[str, str]) -> None:
        super().__init__()
        self.address = f"127.0.0.1:{self.port}"
        self.state = self.dir / "state"
        self.config = config | {"application.server": self.address, "state.dir": self.state}

    def command(self) -> list[str]:
        return [self.program, "count", *(f"{key}={value}" for key, value in self.config.items())]

    def is_ready(self) -> bool:
        return super().is_ready() and requests.get(f"http://{self.address}/ready", timeout=60).ok


class Streams:
    def __init__(self, deployment: Deployment) -> None:
        self.deployment = deployment
        deployment.cli(f"topic create readings readings-totals readings-minutes -p {PARTITIONS}")
        user = deployment.create_service_user("streams", "readings")
        self.config = user | {"application.id": "readings-counter", "num.stream.threads": "1"}
        self.instance = deployment.enter(Instance(self.config))

        self.totals: Counter[Key] = Counter()
        self.minutes: Counter[Key] = Counter()

    def run_old(self) -> None:
        self._count_more()

        # Otherwise the keys of the two releases would not differ.
        orders = [list(json.loads(message.key())["labels"]) for message in self.deployment.read("readings-totals")]
        assert any(order != sorted(order) for order in orders) == self.deployment.is_from_0_1_0, orders

    def upgrade(self) -> None:
        # A rolling update stops the old instance only when a new one is ready.
        second = Instance(self.config)
        second.program = NEW_APPLICATION
        self.deployment.enter(second)
        self._count_more()

        assert self.instance.stop() == 0
        self.instance.program = NEW_APPLICATION
        self.instance.start()
        self._count_more()

        assert second.stop() == 0
        self._count_more()

        assert self.instance.stop() == 0
        shutil.rmtree(self.instance.state)
        self.instance.start()
        self._count_more()

    def _count_more(self) -> None:
        """Adds a reading of each sensor to each of two open windows."""
        producer = Producer(self.deployment.operator | {"enable.idempotence": True})
        readings = itertools.product((START_MS, START_MS + 60_000), LABELS, LIMITS)
        for number, (time_ms, labels, limit) in enumerate(readings):
            producer.produce("readings", f"{limit} {labels}", partition=number % PARTITIONS, timestamp=time_ms)

            is_null = self.deployment.is_from_0_1_0 and isinstance(limit, str)
            key = Key(labels, None if is_null else limit, window_start=None)
            self.totals[key] += 1
            self.minutes[key._replace(window_start=time_ms)] += 1
        assert producer.flush(60) == 0

        self._expect_counts("readings-totals", self.totals)
        self._expect_counts("readings-minutes", self.minutes)

    def _expect_counts(self, topic: str, counts: Counter[Key]) -> None:
        """Each key must have been counted from 1 up, without a gap or a repetition, and always with the same bytes."""
        def histories() -> dict[Key, list[int]]:
            found = {}
            for message in self.deployment.read(topic):
                found.setdefault(_parse_key(message.key()), []).append(int.from_bytes(message.value()))
            return found

        expect(topic, histories, {key: list(range(1, count + 1)) for key, count in counts.items()})
        encodings = {message.key() for message in self.deployment.read(topic)}
        assert len(encodings) == len(counts), sorted(encodings)


def _parse_key(key: bytes) -> Key:
    """The JSON of a sensor, which the start of a window may follow."""
    sensor, end = json.JSONDecoder().raw_decode(key.decode("latin-1"))
    labels = sorted(sensor["labels"], key=sensor["labels"].get)
    return Key(" ".join(labels), sensor["limit"], int.from_bytes(key[end:]) or None)
