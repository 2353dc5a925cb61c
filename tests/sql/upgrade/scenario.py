"""The programs of the fixture, their input, and the results that a batch evaluation of that input has."""

import json
import struct
from collections import Counter, defaultdict
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Any, NamedTuple

import confluent_kafka
from harness import Broker, wait_for
from instances import Instance
from servers import consume
from sql_server import SqlServer, declare

FIXTURE = Path(__file__).with_name("fixture.tar.xz")
PARTITIONS = 2
START = 1_700_000_040_000
# The old version has processed the first events, and has left the second in its repartition topics.
PROCESSED, UNREAD, AFTER_UPGRADE = range(40), range(40, 55), range(55, 200)
# Nothing in the fixture expires, however old it gets.
BROKER_KEYS = ("metrics.listener=", "log.retention.ms=-1", "offsets.retention.minutes=50000000",
               "log.cleaner.delete.retention.ms=9000000000000", "offsets.topic.num.partitions=1",
               "transaction.state.log.num.partitions=1")
SCRIPT = declare("events", "id STRING KEY, page STRING, visitor STRING, tags MAP<STRING, INT>", PARTITIONS) + """
CREATE STREAM copies AS SELECT * FROM events;
CREATE TABLE hops AS SELECT page, COUNT(*) AS n, COUNT_DISTINCT(visitor) AS visitors FROM copies
  WINDOW HOPPING (SIZE 60 SECONDS, ADVANCE BY 30 SECONDS, RETENTION 1 DAY, GRACE PERIOD 60 SECONDS) GROUP BY page;
CREATE TABLE visitors AS SELECT page, COUNT_DISTINCT(visitor) AS visitors FROM events GROUP BY page;
CREATE TABLE tagged WITH (KEY_FORMAT='JSON') AS SELECT tags, COUNT(*) AS n FROM events GROUP BY tags;
"""


class Event(NamedTuple):
    time: int
    page: str
    visitor: str
    tags: dict[str, int]


def events(numbers: Iterable[int]) -> list[Event]:
    """Some visitors come only before the upgrade, some only after it, and some before and after."""
    return [Event(START + 1000 * n, f"page-{n % 5}", f"visitor-{n // 25 + n % 3}", {"z": n % 4, "a": 1})
            for n in numbers]


def write(broker: Broker, numbers: range) -> None:
    producer = confluent_kafka.Producer({"bootstrap.servers": broker.bootstrap, "partitioner": "murmur2_random",
                                         "enable.idempotence": True})
    for event in events(numbers):
        view = {"user": event.visitor, "page": event.page, "millis": 1}
        producer.produce("events", json.dumps(event._asdict()), str(event.time), timestamp=event.time)
        producer.produce("words-in", event.page, str(event.time), timestamp=event.time)
        producer.produce("windows-in", json.dumps(view), event.page, timestamp=event.time)
    assert producer.flush(60) == 0


def application(broker: Broker, name: str) -> Instance:
    return Instance(broker.dir / name, ["run", name], {"bootstrap.servers": broker.bootstrap, "application.id": name})


def sql_server(broker: Broker) -> SqlServer:
    return SqlServer(broker, {"ksql.streams.state.dir": broker.dir / "sql", "ksql.streams.num.stream.threads": 1})


def expect(what: str, read: Callable[[], Any], expected: Any) -> None:
    wait_for(lambda: f"{expected} in {what}, but {read()}", lambda: read() == expected)


def expect_counts(broker: Broker, topic: str, counts: Counter[bytes], encode: Callable[[int], bytes]) -> None:
    """Each key must have been counted from 1 up to its count, without a gap or a repetition."""
    expected = sorted((key, encode(n + 1)) for key, count in counts.items() for n in range(count))
    expect(topic, lambda: sorted((it.key(), it.value()) for it in consume(broker.bootstrap, topic)), expected)


def expect_streams_results(broker: Broker, count: int) -> None:
    """The outputs of both applications must be those of the first `count` events."""
    long = struct.Struct(">q").pack
    words = Counter(event.page.encode() for event in events(range(count)))
    expect_counts(broker, "words-out", words, lambda n: b"%d" % n)

    minutes = Counter(event.page.encode() + long(event.time // 60_000 * 60_000) for event in events(range(count)))
    expect_counts(broker, "windows-out", minutes, long)


def expect_sql_results(broker: Broker, count: int) -> None:
    """The sinks of all queries must be those of the first `count` events."""
    def table(topic: str) -> dict[bytes, Any]:
        return {it.key(): json.loads(it.value()) for it in consume(broker.bootstrap, topic)}

    by_page, by_window = defaultdict(set), defaultdict(list)
    for event in events(range(count)):
        by_page[event.page.encode()].add(event.visitor)
        last_start = event.time // 30_000 * 30_000
        for start in (last_start - 30_000, last_start):
            by_window[event.page.encode() + struct.pack(">q", start)].append(event.visitor)

    expect("HOPS", lambda: table("HOPS"),
           {key: {"N": len(visitors), "VISITORS": len(set(visitors))} for key, visitors in by_window.items()})
    expect("VISITORS", lambda: table("VISITORS"),
           {key: {"VISITORS": len(visitors)} for key, visitors in by_page.items()})
    # A map whose bytes have changed would have two rows.
    expect("TAGGED", lambda: sorted((json.loads(key)["z"], row["N"]) for key, row in table("TAGGED").items()),
           sorted(Counter(event.tags["z"] for event in events(range(count))).items()))
    assert len(consume(broker.bootstrap, "COPIES")) == count
