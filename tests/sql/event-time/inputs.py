"""The input topics. DuckDB generates their records, and keeps them for the expected results.

Every partition is in the order of time, so no record may be dropped, even without a grace period.
"""

import time
from collections.abc import Iterator

import duckdb
from sql_server import declare
from writer import Record

STREAMS = ("clicks", "views")
TABLES = ("users", "accounts")
# The event time between two clicks.
STEP_MS = 10
# A record has one of this many keys, and every `CLICKS_PER_KEY` clicks a new key replaces the oldest.
ACTIVE_KEYS = 200
CLICKS_PER_KEY = 20
CLOSING_DELAY_MS = 60_000


def java_partition(key: bytes, partitions: int) -> int:
    """The partition that murmur2 gives a key whose length is a multiple of four."""
    factor = 0x5BD1E995
    mask = 0xFFFFFFFF
    state = 0x9747B28C ^ len(key)
    for start in range(0, len(key), 4):
        word = int.from_bytes(key[start:start + 4], "little") * factor & mask
        word = (word ^ word >> 24) * factor & mask
        state = (state * factor & mask) ^ word
    state = (state ^ state >> 13) * factor & mask
    return ((state ^ state >> 15) & 0x7FFFFFFF) % partitions


class Input:
    """`clicks` records of that stream, and half as many of each other topic, at `instants` distinct times.

    The last partition of each topic is empty, unless it is the only one.
    """

    def __init__(self, judge: duckdb.DuckDBPyConnection, clicks: int, partitions: int, instants: int) -> None:
        self.judge = judge
        # A table is repartitioned only if its partner has another number of partitions.
        self.partitions = dict.fromkeys([*STREAMS, "users"], partitions) | {"accounts": partitions + 1}

        # Recent, for the brokers' retention, and on a full minute, so that every run has the same windows.
        end_ms = int(time.time()) // 60 * 60_000 - 2 * CLOSING_DELAY_MS
        first_ms = end_ms - clicks * STEP_MS
        judge.execute(f"""
            CREATE MACRO draw(id, salt, bound) AS (hash(id::VARCHAR || salt) % bound::UBIGINT)::BIGINT;
            CREATE MACRO active_key(id, salt) AS id // {CLICKS_PER_KEY} + draw(id, salt, {ACTIVE_KEYS});
            CREATE MACRO time_of(id) AS {first_ms} + (id - id % {max(1, clicks // instants)}) * {STEP_MS};""")

        self.generate_stream("clicks", f"range({clicks})", end_ms)
        self.generate_stream("views", f"range(0, {clicks}, 2)", end_ms)
        for name in TABLES:
            self.generate_table(name, clicks)

    def generate_stream(self, name: str, ids: str, end_ms: int) -> None:
        """Low partitions get more records, so they are read more slowly. The record with the id -1 closes all
        windows. No record has the time of a table's change."""
        used = max(1, self.partitions[name] - 1)
        self.judge.execute(f"""
            CREATE TABLE {name} AS
            SELECT id, active_key(id, '{name}') AS who, draw(id, 'amount', 100) AS amount, time_of(id) + 5 AS ts,
                   least(draw(id, '{name} a', {used}), draw(id, '{name} b', {used})) AS part
            FROM {ids} ids(id)
            UNION ALL SELECT -1, -1, 0, {end_ms + CLOSING_DELAY_MS}, 0""")

    def generate_table(self, name: str, clicks: int) -> None:
        """A change without a version is a tombstone. The view `last_NAME` has the final rows."""
        count = self.partitions[name]
        places = [java_partition(key.to_bytes(8), count) for key in range(clicks // CLICKS_PER_KEY + ACTIVE_KEYS)]
        self.judge.execute(f"""
            CREATE TABLE {name} AS
            WITH places AS (SELECT unnest(range({len(places)})) AS who, unnest('{places}'::INT[]) AS part),
                 changes AS (SELECT id, active_key(id, '{name}') AS who FROM range(0, {clicks}, 2) ids(id))
            SELECT id, who, CASE WHEN draw(id, '{name} deleted', 10) > 0 THEN id END AS version,
                   active_key(id, 'friend') AS friend, time_of(id) AS ts, part
            FROM changes JOIN places USING (who) WHERE part < {max(1, count - 1)};

            CREATE VIEW last_{name} AS
            FROM {name} QUALIFY id = max(id) OVER (PARTITION BY who) AND version IS NOT NULL""")

    def declarations(self) -> str:
        streams = [declare(name, "id BIGINT, who BIGINT, amount BIGINT", self.partitions[name]) for name in STREAMS]
        columns = "who BIGINT PRIMARY KEY, version BIGINT, friend BIGINT"
        tables = [declare(name, columns, self.partitions[name], "TABLE") for name in TABLES]
        return "".join(streams + tables)

    def records(self, topics: set[str]) -> Iterator[Record]:
        """The records of these topics, in the order of time."""
        of_stream = "NULL::BLOB AS key, json_object('id', id, 'who', who, 'amount', amount) AS value"
        of_table = ("unhex(printf('%016x', who)) AS key, "
                    "CASE WHEN version IS NOT NULL THEN json_object('version', version, 'friend', friend) END AS value")
        parts = [f"SELECT id, ts, '{name}' AS topic, part, {of_table if name in TABLES else of_stream} FROM {name}"
                 for name in sorted(topics)]
        rows = self.judge.cursor().execute(f"SELECT * EXCLUDE id FROM ({' UNION ALL '.join(parts)}) ORDER BY ts, id")
        while batch := rows.fetchmany(10_000):
            yield from batch
