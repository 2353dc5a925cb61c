"""One check's database and connector, which have the same name as its topic prefix."""

import json
import random
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

from databases import BinlogMariaDb
from harness import wait_for
from servers import consume

WORKER = {"key.converter.schemas.enable": "false", "value.converter.schemas.enable": "false",
          "offset.storage.partitions": 1, "status.storage.partitions": 1, "session.timeout.ms": 6000,
          "heartbeat.interval.ms": 1000}
ITEMS = "CREATE TABLE items (id int PRIMARY KEY, n int)"


def is_incremental(event: dict) -> bool:
    return event["source"]["snapshot"] == "incremental"


class Capture:
    def __init__(self, name, stack, server, broker, worker):
        self.name = name
        self.stack = stack
        self.server = server
        self.bootstrap = broker.bootstrap
        self.worker = worker
        self.path = f"/connectors/{name}"
        self.is_mariadb = isinstance(server, BinlogMariaDb)
        self.marks = 0
        self.create_database()
        stack.callback(worker.request, "DELETE", self.path)

    def create_database(self):
        self.server.sql(f"CREATE DATABASE {self.name} CHARACTER SET utf8mb4")
        self.sql(ITEMS, "CREATE TABLE marks (id int PRIMARY KEY)")

    def sql(self, *statements):
        """Runs statements in one session, and returns the rows of the last."""
        with self.server.connect(database=self.name) as connection, connection.cursor() as cursor:
            for statement in statements:
                cursor.execute(statement)
            return list(cursor.fetchall())

    def fill(self, table, ids):
        self.sql(f"INSERT INTO {table} VALUES " + ",".join(f"({id!r}, 0)" for id in ids))

    def config(self):
        return self.server.capture(self.name) | {"database.include.list": self.name}

    def put(self, keys=None):
        self.worker.put(self.name, self.config() | (keys or {}))

    def start(self, keys=None):
        self.put(keys)
        self.wait("offset", self.offset)

    def status(self):
        return str(self.worker.status(self.name))

    def wait(self, what, condition):
        return wait_for(lambda: f"{what}: {self.status()}", condition)

    def expect_status(self, *texts):
        self.wait(texts, lambda: all(text in self.status() for text in texts))

    def offset(self):
        offsets = self.worker.call("GET", f"{self.path}/offsets")["offsets"]
        return next((entry["offset"] for entry in offsets if entry["partition"] == {"server": self.name}), {})

    def values(self, topic):
        return [json.loads(message.value()) for message in consume(self.bootstrap, topic) if message.value()]

    def events(self, table="items"):
        return self.values(f"{self.name}.{self.name}.{table}")

    def catch_up(self):
        """Returns once all earlier changes are in the topics."""
        self.wait("end of the snapshot", lambda: "snapshot" not in self.offset())
        self.marks += 1
        self.sql(f"INSERT INTO marks VALUES ({self.marks})")
        self.wait("mark", lambda: {"id": self.marks} in [event["after"] for event in self.events("marks")])

    def expect(self, changes, with_repairs=True):
        """Compares the topic of `items` with operations and ids, as in "r1 c2"."""
        self.catch_up()
        events = [event for event in self.events() if with_repairs or not is_incremental(event)]
        found = [f"{event['op']}{(event['after'] or event['before'] or {'id': ''})['id']}" for event in events]
        assert found == changes.split(), found

    def expect_exact_history(self, table: str = "items") -> None:
        """Each event must apply to the state that the earlier ones have built, which must end as the table is.

        With a key, a row may change before the snapshot reads it, once and in the state that those changes have left.
        """
        has_key = bool(self.sql(f"SHOW INDEX FROM {table}"))
        rows: dict[object, int | None] = {}
        read = set()
        for event in self.events(table):
            before = event["before"]
            if event["op"] == "r" and has_key:
                before = event["after"]
                assert before["id"] not in read, event
                read.add(before["id"])
            if before:
                assert rows.get(before["id"], before["n"] if has_key else None) == before["n"], event
                rows[before["id"]] = None
            if after := event["after"]:
                assert rows.get(after["id"]) is None, event
                rows[after["id"]] = after["n"]
        assert {id: n for id, n in rows.items() if n is not None} == dict(self.sql(f"SELECT id, n FROM {table}"))

    def copy(self, table: str) -> list[tuple]:
        """The rows of a copy that stores a table's topic by key, and applies the notice of its last repair."""
        topic = f"{self.name}.{self.name}.{table}"
        notices = [json.loads(message.value()) for message in consume(self.bootstrap, "__connect-repairs")
                   if message.key() == topic.encode()]
        begin = sum(notices[-1]["begins"]) if notices else 0
        rows = {message.key(): json.loads(message.value())["after"] for message in consume(self.bootstrap, topic)
                if message.value() and message.offset() >= begin}
        return sorted((tuple(row.values()) for row in rows.values() if row), key=repr)

    def expect_equal(self, *tables: str, columns: str = "*") -> None:
        """Waits until the repairs have ended, and have left the copies equal to their tables."""
        self.catch_up()
        for table in tables:
            rows = sorted(self.sql(f"SELECT {columns} FROM {table}"), key=repr)
            self.wait(f"{rows[:20]} in {table}", lambda table=table, rows=rows: self.copy(table) == rows)
        self.wait("end of the repairs", lambda: "snapshot_needed" not in self.status())
        status = self.status()
        assert status.count("lost_input") == status.count("other readers of"), status

    def repairs(self, table: str) -> list[dict]:
        """The events that repairs and incremental snapshots have sent."""
        return [event for event in self.events(table) if is_incremental(event)]

    def wait_for_cursor(self, table: str) -> None:
        self.wait(f"cursor in {table}", lambda: f'"{table}"' in self.offset().get("snapshot_progress", ""))

    def expect_lasting(self, text: str) -> None:
        """A warning must survive a restart of the task."""
        self.expect_status(text)
        self.catch_up()
        with self.stopped():
            pass
        self.catch_up()
        self.expect_status(text)

    def crash(self):
        self.worker.kill()
        self.worker.start()

    @contextmanager
    def stopped(self):
        self.worker.call("PUT", f"{self.path}/stop")
        self.expect_status("STOPPED", "'tasks': []")
        yield
        self.worker.call("PUT", f"{self.path}/resume")

    @contextmanager
    def load(self, tables):
        """Changes random rows and keys meanwhile. `tables` has the possible ids of each table."""
        def write():
            choose = random.Random(1).choice
            with self.server.connect(database=self.name) as connection, connection.cursor() as cursor:
                while not is_over.is_set():
                    for table, ids in tables.items():
                        freed = choose(ids)
                        cursor.execute(f"UPDATE {table} SET n = n + 1 WHERE id = %s", [choose(ids)])
                        cursor.execute(f"DELETE FROM {table} WHERE id = %s", [freed])
                        cursor.execute(f"UPDATE {table} SET id = %s WHERE id = %s", [freed, choose(ids)])
                        cursor.execute(f"INSERT IGNORE INTO {table} VALUES (%s, 0)", [choose(ids)])
                    time.sleep(0.05)

        is_over = threading.Event()
        with ThreadPoolExecutor() as pool:
            writer = pool.submit(write)
            try:
                yield
            finally:
                is_over.set()
            writer.result()
