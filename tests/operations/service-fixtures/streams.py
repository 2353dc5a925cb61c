"""The results that a batch evaluation of application.rs has."""

import json
import struct
from collections import Counter, defaultdict
from typing import NamedTuple

from events import HOMES, PAGES, REPLY_DISTANCE, Event
from fixture import Fixture, expect
from harness import Broker
from instances import Instance
from servers import consume


class Application(Instance):
    program = "streams-upgrade"


class Key(NamedTuple):
    labels: str
    limit: float | str | None
    window_start: int | None


def expect_results(broker: Broker, fixture: Fixture, events: list[Event]) -> None:
    _expect_counts(broker, fixture, events)
    _expect_sessions(broker, events)
    _expect_joins(broker, events)


def _expect_counts(broker: Broker, fixture: Fixture, events: list[Event]) -> None:
    totals, minutes = Counter(), Counter()
    for event in events:
        is_null = fixture.is_from_0_1_0 and isinstance(event.limit, str)
        key = Key(event.labels, None if is_null else event.limit, window_start=None)
        totals[key] += 1
        minutes[key._replace(window_start=event.millis // 60_000 * 60_000)] += 1

    _expect_histories(broker, "out-totals", totals)
    _expect_histories(broker, "out-minutes", minutes)

    # Otherwise the fixtures would not have both formats of keys.
    orders = [list(json.loads(message.key())["labels"]) for message in consume(broker.bootstrap, "out-totals")]
    assert any(order != sorted(order) for order in orders) == fixture.is_from_0_1_0, orders


def _expect_histories(broker: Broker, topic: str, counts: Counter[Key]) -> None:
    """Each key must have been counted from 1 up, without a gap or a repetition, and always with the same bytes."""
    def histories() -> dict[Key, list[int]]:
        found = defaultdict(list)
        for message in consume(broker.bootstrap, topic):
            found[_parse_key(message.key())].append(int.from_bytes(message.value()))
        return found

    expect(topic, histories, {key: list(range(1, count + 1)) for key, count in counts.items()})
    encodings = {message.key() for message in consume(broker.bootstrap, topic)}
    assert len(encodings) == len(counts), sorted(encodings)


def _parse_key(key: bytes) -> Key:
    """The JSON of a sensor, which the start of a window may follow."""
    sensor, end = json.JSONDecoder().raw_decode(key.decode("latin-1"))
    labels = sorted(sensor["labels"], key=sensor["labels"].get)
    return Key(" ".join(labels), sensor["limit"], int.from_bytes(key[end:]) or None)


def _expect_sessions(broker: Broker, events: list[Event]) -> None:
    def sessions() -> dict[bytes, int]:
        latest = {message.key(): message.value() for message in consume(broker.bootstrap, "out-sessions")}
        return {key: int.from_bytes(count) for key, count in latest.items() if count}

    expected = {}
    for page in PAGES:
        times = [event.millis for event in events if event.page == page]
        expected[page.encode() + struct.pack(">qq", max(times), min(times))] = len(times)
    expect("out-sessions", sessions, expected)


def _expect_joins(broker: Broker, events: list[Event]) -> None:
    def records(topic: str) -> list[tuple[str, str]]:
        return [(it.key().decode(), (it.value() or b"").decode()) for it in consume(broker.bootstrap, topic)]

    expect("out-titles", lambda: Counter(records("out-titles")),
           Counter((event.page, f"{event.visitor} {event.page.upper()}") for event in events))
    expect("out-answers", lambda: Counter(records("out-answers")),
           Counter((str(event.number), f"{event.page} seen") for event in events[:-REPLY_DISTANCE]))
    expect("out-versions", lambda: dict(records("out-versions")), dict.fromkeys(HOMES, str(len(events))))
