"""The persistent queries of the fixtures, and the results that a batch evaluation has."""

import json
import struct
from collections import Counter, defaultdict
from datetime import UTC, datetime

from events import HOMES, PAGES, PARTITIONS, REPLY_DISTANCE, Event
from fixture import Fixture, expect
from harness import Broker
from servers import consume
from sql_server import declare

MINUTE = "FORMAT_TIMESTAMP(FROM_UNIXTIME(millis), 'yyyy-MM-dd[ HH:mm]', 'UTC')"
SOURCES = [
    declare("events", "id STRING KEY, number INT, millis BIGINT, page STRING, visitor STRING, tags MAP<STRING, INT>, "
            "zeros ARRAY<DOUBLE>", PARTITIONS),
    declare("replies", "id STRING KEY, note STRING", PARTITIONS),
    declare("pages", "page STRING PRIMARY KEY, note STRING", PARTITIONS, "TABLE"),
    declare("revisions", "page STRING PRIMARY KEY, note STRING", PARTITIONS, "TABLE"),
    declare("homes", "visitor STRING PRIMARY KEY, page STRING", PARTITIONS, "TABLE"),
]
QUERIES = f"""
CREATE STREAM copies AS SELECT * FROM events;
CREATE TABLE visitors AS SELECT page, COUNT_DISTINCT(visitor) AS visitors, SUM(number) AS total, MIN(number) AS lowest,
  AVG(number) AS mean FROM events GROUP BY page;
CREATE TABLE tagged WITH (KEY_FORMAT='JSON') AS SELECT tags, COUNT(*) AS n FROM events GROUP BY tags;
CREATE TABLE signs WITH (KEY_FORMAT='JSON') AS SELECT zeros, COUNT(*) AS n FROM events GROUP BY zeros;
CREATE TABLE minutes AS SELECT {MINUTE} AS label, COUNT(*) AS n FROM events GROUP BY {MINUTE};
CREATE TABLE hops AS SELECT page, COUNT(*) AS n, COUNT_DISTINCT(visitor) AS visitors FROM copies
  WINDOW HOPPING (SIZE 60 SECONDS, ADVANCE BY 30 SECONDS, RETENTION 1 DAY, GRACE PERIOD 60 SECONDS) GROUP BY page;
CREATE TABLE sessions AS SELECT page, COUNT(*) AS n FROM events WINDOW SESSION (60 SECONDS) GROUP BY page;
CREATE STREAM titles AS SELECT e.page, e.number, p.note FROM events e JOIN pages p ON e.page = p.page;
CREATE STREAM answers AS SELECT e.id, e.number, r.note FROM events e
  JOIN replies r WITHIN 1 MINUTE GRACE PERIOD 1 HOUR ON e.id = r.id;
CREATE TABLE versions AS SELECT h.visitor, r.note FROM homes h JOIN revisions r ON h.page = r.page;
CREATE TABLE revised AS SELECT note, COUNT(*) AS n FROM revisions GROUP BY note HAVING COUNT(*) > 0;
"""
# Their plans have the versions 2 and 3, which 0.1.0 lacks.
LATER_QUERIES = """
CREATE TABLE finals AS SELECT page, COUNT(*) AS n FROM events
  WINDOW TUMBLING (SIZE 30 SECONDS, GRACE PERIOD 2 SECONDS) GROUP BY page EMIT FINAL;
CREATE TABLE earliest AS SELECT * FROM (
  SELECT page, number, ROW_NUMBER() OVER (PARTITION BY page ORDER BY number) AS n FROM events) WHERE n = 1;
CREATE STREAM running AS SELECT id, number, COUNT(*) OVER (PARTITION BY page ORDER BY ROWTIME) AS n FROM events;
"""
# `OVER` may hold back the rows of so many of the last events.
HELD_EVENTS_MAX = 15


def script(fixture: Fixture) -> str:
    return "".join(SOURCES) + QUERIES + ("" if fixture.is_from_0_1_0 else LATER_QUERIES)


class Sinks:
    """The topics of the queries. They must have the results of `events`."""

    def __init__(self, broker: Broker, fixture: Fixture, events: list[Event]) -> None:
        self.broker = broker
        self.fixture = fixture
        self.events = events
        self.by_page = {page.encode(): [event for event in events if event.page == page] for page in PAGES}

    def expect_results(self) -> None:
        self._expect_groups()
        self._expect_windows()
        self._expect_joins()
        if not self.fixture.is_from_0_1_0:
            self._expect_later_queries()

    def _expect_groups(self) -> None:
        visitors = {}
        for page, events in self.by_page.items():
            numbers = [event.number for event in events]
            visitors[page] = {"VISITORS": len({event.visitor for event in events}), "TOTAL": sum(numbers),
                              "LOWEST": min(numbers), "MEAN": sum(numbers) / len(numbers)}
        self._expect_table("VISITORS", visitors)
        self._expect_table("REVISED", {str(len(self.events)).encode(): {"N": len(PAGES)}})

        # A map whose bytes have changed would have two rows.
        expect("TAGGED", lambda: sorted((json.loads(key)["z"], row["N"]) for key, row in self._table("TAGGED").items()),
               sorted(Counter(event.tags["z"] for event in self.events).items()))

        # The plans of 0.1.0 tell a nested -0.0 from 0.0.
        signs = Counter(event.number % 2 if self.fixture.is_from_0_1_0 else 0 for event in self.events)
        expect("SIGNS", lambda: sorted(row["N"] for row in self._table("SIGNS").values()), sorted(signs.values()))

        # Version 0.1.0 has printed the brackets, so they are part of its queries' keys.
        pattern = "%Y-%m-%d[ %H:%M]" if self.fixture.is_from_0_1_0 else "%Y-%m-%d %H:%M"
        labels = Counter(datetime.fromtimestamp(event.millis / 1000, UTC).strftime(pattern) for event in self.events)
        self._expect_table("MINUTES", {label.encode(): {"N": count} for label, count in labels.items()})

    def _expect_windows(self) -> None:
        hops = defaultdict(list)
        for event in self.events:
            last_start = event.millis // 30_000 * 30_000
            for start in (last_start - 30_000, last_start):
                hops[_window_key(event.page, start)].append(event.visitor)
        self._expect_table("HOPS", {key: {"N": len(names), "VISITORS": len(set(names))} for key, names in hops.items()})

        self._expect_table("SESSIONS", {page + struct.pack(">qq", events[-1].millis, events[0].millis):
                                        {"N": len(events)} for page, events in self.by_page.items()})

    def _expect_joins(self) -> None:
        self._expect_stream("COPIES", "PAGE", [(event.number, event.page) for event in self.events])
        self._expect_stream("TITLES", "NOTE", [(event.number, event.page.upper()) for event in self.events])
        self._expect_stream("ANSWERS", "NOTE", [(event.number, "seen") for event in self.events[:-REPLY_DISTANCE]])
        self._expect_table("VERSIONS", {visitor.encode(): {"NOTE": str(len(self.events))} for visitor in HOMES})

    def _expect_later_queries(self) -> None:
        open_start = self.events[-1].millis // 30_000 * 30_000
        closed = Counter(_window_key(event.page, event.millis // 30_000 * 30_000)
                         for event in self.events if event.millis < open_start)
        expect("FINALS", lambda: sorted((key, row["N"]) for key, row in self._records("FINALS")),
               sorted(closed.items()))

        expect("EARLIEST", lambda: {key: row["NUMBER"] for key, row in self._table("EARLIEST").items()},
               {page: events[0].number for page, events in self.by_page.items()})

        emitted = range(len(self.events) - HELD_EVENTS_MAX)
        expect("RUNNING", lambda: [row for row in self._rows("RUNNING", "N") if row[0] in emitted],
               [(number, number // len(PAGES) + 1) for number in emitted])

    def _expect_table(self, topic: str, expected: dict[bytes, dict]) -> None:
        expect(topic, lambda: self._table(topic), expected)

    def _expect_stream(self, topic: str, column: str, expected: list[tuple[int, object]]) -> None:
        expect(topic, lambda: self._rows(topic, column), expected)

    def _rows(self, topic: str, column: str) -> list[tuple[int, object]]:
        """The event's number and one more column of each row, in the order of the events."""
        return sorted((row["NUMBER"], row[column]) for _, row in self._records(topic))

    def _table(self, topic: str) -> dict[bytes, dict]:
        return {key: row for key, row in dict(self._records(topic)).items() if row is not None}

    def _records(self, topic: str) -> list[tuple[bytes, dict | None]]:
        return [(it.key(), json.loads(it.value() or "null")) for it in consume(self.broker.bootstrap, topic)]


def _window_key(page: str, start_ms: int) -> bytes:
    return page.encode() + struct.pack(">q", start_ms)
