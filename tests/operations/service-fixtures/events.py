"""The input of the Streams application and of the queries."""

import json
from typing import NamedTuple

import confluent_kafka
from harness import Broker

PARTITIONS = 2
START_MS = 1_700_000_040_000
PAGES = [f"page-{number}" for number in range(5)]
# The home page of each visitor.
HOMES = {f"visitor-{number}": PAGES[number % len(PAGES)] for number in range(8)}
LABELS = ("site rack row unit", "zone floor room", "vendor model batch year line")
LIMITS = (1.5, "NaN", "Infinity", "-Infinity")
# A stored plan says whether they are one key or two.
ZEROS = ([0.0], [-0.0])
# A reply comes so many events after the one that it answers.
REPLY_DISTANCE = 20


class Event(NamedTuple):
    number: int
    millis: int
    page: str
    visitor: str
    tags: dict[str, int]
    labels: str
    limit: float | str

    @classmethod
    def of(cls, number: int) -> "Event":
        """Some visitors come only before the upgrade, some only after it, and some before and after."""
        return cls(number=number, millis=START_MS + 1000 * number, page=PAGES[number % len(PAGES)],
                   visitor=f"visitor-{number // 25 + number % 3}", tags={"z": number % 4, "a": 1},
                   labels=LABELS[number % len(LABELS)], limit=LIMITS[number % len(LIMITS)])


def first_events(count: int) -> list[Event]:
    return [Event.of(number) for number in range(count)]


def write_tables(broker: Broker) -> None:
    """Creates all input topics, and fills those that never change."""
    broker.cli(f"topic create events replies pages homes revisions --partitions {PARTITIONS}")
    # Version 0.1.0 joins a row only if its map keeps its order when it is decoded again, as this one does.
    labels = {label: position for position, label in enumerate(LABELS[1].split())}
    records = [("pages", page, {"note": page.upper()}, START_MS - 1000) for page in PAGES]
    records += [("homes", name, {"page": page, "labels": labels}, START_MS - 1000) for name, page in HOMES.items()]
    _produce(broker, records)


def write_events(broker: Broker, numbers: range) -> None:
    """Also writes their replies, and gives each page the revision `numbers.stop`."""
    records = [("revisions", page, {"note": str(numbers.stop)}, Event.of(numbers.start).millis) for page in PAGES]
    for event in map(Event.of, numbers):
        value = event._asdict() | {"sensor": f"{event.limit} {event.labels}", "zeros": ZEROS[event.number % 2]}
        records.append(("events", str(event.number), value, event.millis))
        if event.number >= REPLY_DISTANCE:
            records.append(("replies", str(event.number - REPLY_DISTANCE), {"note": "seen"}, event.millis))
    _produce(broker, records)


def _produce(broker: Broker, records: list[tuple[str, str, dict, int]]) -> None:
    producer = confluent_kafka.Producer({"bootstrap.servers": broker.bootstrap, "partitioner": "murmur2_random",
                                         "enable.idempotence": True})
    for topic, key, value, millis in records:
        producer.produce(topic, json.dumps(value), key, timestamp=millis)
    assert producer.flush(60) == 0
