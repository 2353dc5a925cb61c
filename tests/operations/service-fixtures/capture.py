"""Capture from PostgreSQL and MariaDB: a stream, and snapshots that the release has begun.

A snapshot's rows are wide, so that a batch has few. The recording broker rejects the widest, which interrupts it.
"""

import json
from collections import Counter
from collections.abc import Callable
from contextlib import ExitStack

from databases import BinlogMariaDb
from fixture import Fixture, expect
from harness import Broker, wait_for
from postgres import RebuiltPostgres
from servers import SMALL_COMMITS, Worker, consume, produce

RECORD_BYTES_MAX = 400_000
ROW_BYTES = 100_000
ROWS = 30
# In every order, it comes after the first batch.
TOO_WIDE_ID = 15
KEYLESS_TABLE = "by_hashed_row"
# By its name, how a table of PostgreSQL gets its identity. That decides the order of its snapshot.
SNAPSHOT_TABLES = {
    "by_key": "ALTER TABLE {table} ADD PRIMARY KEY (id), REPLICA IDENTITY FULL",
    "by_hashed_key": "ALTER TABLE {table} ALTER id TYPE shop.code, ADD PRIMARY KEY (id), REPLICA IDENTITY FULL",
    KEYLESS_TABLE: "ALTER TABLE {table} REPLICA IDENTITY FULL",
    "by_mixed_index": "CREATE UNIQUE INDEX {name}_key ON {table} (kind, id DESC);"
                      "ALTER TABLE {table} REPLICA IDENTITY USING INDEX {name}_key",
}
SNAPSHOT_COLUMNS = "kind int NOT NULL, id int NOT NULL, version int, note text"
RECORDED_CHANGES = ["INSERT INTO shop.items VALUES (2, 0)", "UPDATE shop.items SET version = 1 WHERE id = 1"]
LATER_CHANGES = ["DELETE FROM shop.items WHERE id = 2", "INSERT INTO shop.items VALUES (3, 0)"]
# The operation and the id of each event of `items`.
RECORDED_EVENTS, LATER_EVENTS = ["r1", "c2", "u1"], ["d2", "c3"]

Sql = Callable[[str], list[tuple] | None]


def fill(table: str) -> str:
    widths = dict.fromkeys(range(1, ROWS + 1), ROW_BYTES) | {TOO_WIDE_ID: RECORD_BYTES_MAX}
    rows = [f"(1, {id}, 0, repeat('x', {width}))" for id, width in widths.items()]
    return f"INSERT INTO shop.{table} VALUES {', '.join(rows)}"


def changes_during_snapshot(table: str) -> list[str]:
    """They affect rows on both sides of the snapshot's position, and move some across it."""
    return [f"UPDATE shop.{table} SET version = 1 WHERE id % 6 = 0", f"DELETE FROM shop.{table} WHERE id % 6 = 1",
            f"UPDATE shop.{table} SET id = -id WHERE id % 6 = 2",
            f"INSERT INTO shop.{table} VALUES (1, 0, 0, ''), (1, {ROWS + 1}, 0, '')"]


class Topics:
    """The events of one database's connectors. Each captures one table, and its topic prefix is `SYSTEM-TABLE`."""

    def __init__(self, worker: Worker, broker: Broker, system: str, sql: Sql) -> None:
        self.worker = worker
        self.broker = broker
        self.system = system
        self.sql = sql

    def events(self, table: str) -> list[dict]:
        messages = consume(self.broker.bootstrap, f"{self.system}-{table}.shop.{table}")
        return [json.loads(message.value()) for message in messages if message.value()]

    def expect_items(self, expected: list[str]) -> None:
        def operations() -> list[str]:
            return [f"{event['op']}{(event['after'] or event['before'])['id']}" for event in self.events("items")]

        expect(f"the items of {self.system}", operations, expected)

    def wait_for_interruption(self, table: str) -> None:
        name = f"{self.system}-{table}"
        wait_for(lambda: f"a failure in {self.worker.status(name)}", lambda: "FAILED" in str(self.worker.status(name)))
        assert 0 < len(self.events(table)) < ROWS, (name, len(self.events(table)), self.worker.status(name))

    def expect_rows(self, *tables: str) -> None:
        """The events must lead to each table's rows, also after one more change."""
        for table in tables:
            self._expect_table(table)
            self.sql(f"INSERT INTO shop.{table} VALUES (1, {ROWS + 2}, 0, '')")
        for table in tables:
            self._expect_table(table)

    def _expect_table(self, table: str) -> None:
        replay = replay_rows if table == KEYLESS_TABLE else replay_by_key
        rows = Counter(self.sql(f"SELECT id, version FROM shop.{table}"))
        expect(f"{table} of {self.system}", lambda: replay(self.events(table)), rows)


def replay_by_key(events: list[dict]) -> Counter[tuple[int, int]]:
    """A row may change before the snapshot reads it. It is read once, in the state that those changes have left."""
    versions: dict[int, int | None] = {}
    read = set()
    for event in events:
        operation, row = event["op"], event["after"] or event["before"]
        id = row["id"]
        if operation == "r":
            assert id not in read and versions.get(id, row["version"]) == row["version"], f"{id} is read wrongly"
            read.add(id)
        elif operation == "c":
            assert versions.get(id) is None, f"{id} is inserted twice"
        else:
            assert versions.get(id, 0) == 0, f"{id} is changed twice"
        versions[id] = None if operation == "d" else row["version"]
    return Counter((id, version) for id, version in versions.items() if version is not None)


def replay_rows(events: list[dict]) -> Counter[tuple[int, int]]:
    """Without a key, each change must start from a row that earlier events have left."""
    rows = Counter()
    for event in events:
        if before := event["before"]:
            assert rows[before["id"], before["version"]], f"{before['id']} changes, but has no row"
            rows[before["id"], before["version"]] -= 1
        if after := event["after"]:
            rows[after["id"], after["version"]] += 1
    return +rows


class PostgresCapture:
    def __init__(self, worker: Worker, broker: Broker, fixture: Fixture, postgres: RebuiltPostgres) -> None:
        self.worker = worker
        self.broker = broker
        self.postgres = postgres
        self.topics = Topics(worker, broker, "postgres", postgres.sql)
        # Version 0.1.0 ignores signals, and so has no incremental snapshots.
        self.has_signals = not fixture.is_from_0_1_0
        self.tables = SNAPSHOT_TABLES | ({"incremental": SNAPSHOT_TABLES["by_mixed_index"]} if self.has_signals else {})
        worker.environment["FIXTURE_POSTGRES_PORT"] = str(postgres.port)

        postgres.create_table("items", "id int PRIMARY KEY, version int")
        postgres.sql("INSERT INTO shop.items VALUES (1, 0)")
        for name, identity in self.tables.items():
            postgres.create_table(name, SNAPSHOT_COLUMNS)
            postgres.sql(identity.format(table=f"shop.{name}", name=name))
            postgres.sql(fill(name))

    def record(self) -> None:
        self.broker.cli("topic create items-signals incremental-signals")
        self._create_connector("items", self._signal_keys("items"))
        self.topics.expect_items(RECORDED_EVENTS[:1])
        for statement in RECORDED_CHANGES:
            self.postgres.sql(statement)
        self.topics.expect_items(RECORDED_EVENTS)

        for table in SNAPSHOT_TABLES:
            self._create_connector(table, {})
            self.topics.wait_for_interruption(table)

        if self.has_signals:
            keys = {"snapshot.mode": "no_data", "incremental.snapshot.chunk.size": 4}
            self._create_connector("incremental", keys | self._signal_keys("incremental"))
            path = "/connectors/postgres-incremental/offsets"
            wait_for("the first offset", lambda: self.worker.call("GET", path)["offsets"])
            self._request_snapshot("incremental", "true")
            self.topics.wait_for_interruption("incremental")
        else:
            # A later version must not obey it either.
            self._request_snapshot("items", "id = 1")

    def repeat_recorded_input(self) -> None:
        for table in "items", *self.tables:
            self.postgres.sql(f"SELECT pg_create_logical_replication_slot('{table}', 'pgoutput')")
        for statement in RECORDED_CHANGES:
            self.postgres.sql(statement)

    def add_input(self) -> None:
        for statement in LATER_CHANGES:
            self.postgres.sql(statement)
        for table in self.tables:
            self.postgres.sql(";".join(changes_during_snapshot(table)))
        if self.has_signals:
            self._request_snapshot("items", "id = 1")

    def expect_results(self) -> None:
        expected = RECORDED_EVENTS + LATER_EVENTS + (["r1"] if self.has_signals else [])
        self.topics.expect_items(expected)
        # Signals run in their order, so an earlier one would show before this one.
        self._request_snapshot("items", "id = 3")
        self.topics.expect_items([*expected, "r3"])

        self.topics.expect_rows(*self.tables)

    def _create_connector(self, table: str, keys: dict[str, object]) -> None:
        name = f"postgres-{table}"
        own_keys = {"database.port": "${env:FIXTURE_POSTGRES_PORT}", "slot.name": table,
                    "table.include.list": f"shop.{table}"}
        self.worker.put(name, self.postgres.capture(name) | SMALL_COMMITS | own_keys | keys)

    def _signal_keys(self, table: str) -> dict[str, object]:
        return {"signal.enabled.channels": "kafka", "signal.kafka.topic": f"{table}-signals"}

    def _request_snapshot(self, table: str, condition: str) -> None:
        conditions = [{"data-collection": f"shop.{table}", "filter": condition}]
        data = {"data-collections": [f"shop.{table}"], "additional-conditions": conditions}
        signal = json.dumps({"type": "execute-snapshot", "data": data})
        produce(self.broker.bootstrap, f"{table}-signals", [(f"postgres-{table}", signal)])


class MariaDbCapture:
    """Each server has another id, but the same statements give it the same GTIDs. It acts as a replica would."""

    def __init__(self, worker: Worker, broker: Broker, stack: ExitStack) -> None:
        self.worker = worker
        self.server = stack.enter_context(BinlogMariaDb("--innodb-flush-log-at-trx-commit=0", "--sync-binlog=0"))
        self.topics = Topics(worker, broker, "mariadb", self._sql)
        worker.environment["FIXTURE_MARIADB_PORT"] = str(self.server.port)

        columns = SNAPSHOT_COLUMNS.replace("text", "mediumtext")
        self._sql("CREATE TABLE items (id int PRIMARY KEY, version int)", "INSERT INTO items VALUES (1, 0)",
                  f"CREATE TABLE by_mixed_index ({columns}, PRIMARY KEY (kind, id DESC))", fill("by_mixed_index"))

    def record(self) -> None:
        # A test's server has its port as its id, which is never this one.
        self._sql("SET GLOBAL server_id = 2")
        self._create_connector("items")
        self.topics.expect_items(RECORDED_EVENTS[:1])
        self.repeat_recorded_input()
        self.topics.expect_items(RECORDED_EVENTS)

        self._create_connector("by_mixed_index")
        self.topics.wait_for_interruption("by_mixed_index")

    def repeat_recorded_input(self) -> None:
        self._sql(*RECORDED_CHANGES)

    def add_input(self) -> None:
        # Only the stored definition of `items` fits the changes before the new column.
        self._sql(*LATER_CHANGES, "ALTER TABLE items ADD extra int FIRST", *changes_during_snapshot("by_mixed_index"))

    def expect_results(self) -> None:
        self.topics.expect_items(RECORDED_EVENTS + LATER_EVENTS)
        self.topics.expect_rows("by_mixed_index")

    def _create_connector(self, table: str) -> None:
        name = f"mariadb-{table}"
        own_keys = {"database.port": "${env:FIXTURE_MARIADB_PORT}", "table.include.list": f"shop.{table}"}
        self.worker.put(name, self.server.capture(name) | SMALL_COMMITS | own_keys)

    def _sql(self, *statements: str) -> list[tuple]:
        with self.server.connect() as connection, connection.cursor() as cursor:
            for statement in "SET server_id = 1", *statements:
                cursor.execute(statement)
            return list(cursor.fetchall())
