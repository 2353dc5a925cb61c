"""A database, a broker and a worker, and what the checks do with them."""

import json
import os
import threading
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

import psycopg
from harness import Broker, wait_for
from servers import Postgres, Worker, consume

SCHEMALESS = {"key.converter.schemas.enable": "false", "value.converter.schemas.enable": "false"}
WORKER = SCHEMALESS | {"session.timeout.ms": 6000}


def on_postgres18(check):
    """Gives a check a server of that version."""
    check.programs = Path(os.environ.get("POSTGRES18", "")).parent
    return check


class Capture:
    def __init__(self, stack, programs=None):
        self.enter = stack.enter_context
        self.database, self.broker = self.enter(Postgres(programs=programs)), self.enter(Broker())
        self.sql, self.bootstrap = self.database.sql, self.broker.bootstrap
        self.worker = self.enter(Worker(self.bootstrap, WORKER))

    def start(self, keys=None, name="db"):
        self.worker.put(name, self.database.capture(name) | (keys or {}))

    def wait_for_streams(self, count=1):
        query = "SELECT 1 FROM pg_stat_replication WHERE state = 'streaming'"
        wait_for("stream", lambda: len(self.sql(query)) == count)

    def wait_for_release(self):
        wait_for("idle slot", lambda: not self.sql("SELECT 1 FROM pg_replication_slots WHERE active"))

    def stop(self):
        self.worker.call("PUT", "/connectors/db/stop")
        self.worker.wait_for_tasks("db", count=0)
        self.wait_for_release()

    def resume(self):
        self.worker.call("PUT", "/connectors/db/resume")

    def events(self, table):
        """The values of a table's topic, without tombstones."""
        return [json.loads(it.value()) for it in consume(self.bootstrap, f"db.public.{table}") if it.value()]

    def expect(self, table, expected):
        """`expected` has the operation and the id of each event."""
        def found():
            return [(it["op"], (it["after"] or it["before"])["id"]) for it in self.events(table)]
        wait_for(lambda: f"{expected} in {table}, but {found()}: {self.worker.status('db')}",
                 lambda: found() == expected)

    def notices(self) -> list[tuple[str, int]]:
        """For each repair and truncation, its table's topic and the offset at which it has begun."""
        return [(it.key().decode(), sum(json.loads(it.value())["begins"]))
                for it in consume(self.bootstrap, "__connect-repairs") if b" " not in it.key()]

    def copy(self, table: str) -> list[dict]:
        """The rows of a consumer that stores them by key and applies the notices."""
        topic = f"db.public.{table}"
        begin = dict(self.notices()).get(topic, 0)
        rows = {}
        for message in consume(self.bootstrap, topic):
            if message.offset() >= begin and message.key():
                rows[message.key()] = message.value() and json.loads(message.value())["after"]
        return sorted((row for row in rows.values() if row), key=lambda row: row["id"])

    def expect_copy(self, table: str, columns: str = "*") -> None:
        rows = [row for (row,) in self.sql(f"SELECT to_json(r) FROM (SELECT {columns} FROM {table}) r ORDER BY id")]
        wait_for(lambda: f"{rows[:9]} in {table}, but {self.copy(table)[:9]}: {self.worker.status('db')}",
                 lambda: self.copy(table) == rows)

    def expect_repairs(self, tables: set[str]) -> None:
        """Waits until exactly these tables are repaired, and no other waits for that."""
        def repaired() -> set[str]:
            names = set()
            for topic, count in Counter(topic for topic, _ in self.notices()).items():
                events = [json.loads(it.value()) for it in consume(self.bootstrap, topic) if it.value()]
                if count > sum(event["op"] == "t" for event in events):
                    names.add(topic.removeprefix("db."))
            return names

        wait_for(lambda: f"repairs of {tables}, but {repaired()}: {self.worker.status('db')}",
                 lambda: repaired() == tables and "snapshot_needed" not in str(self.worker.status("db")), interval=0.5)

    def expect_failure(self, *phrases):
        def explained():
            tasks = self.worker.status("db").get("tasks", [])
            return any(all(phrase in task.get("trace", "") for phrase in phrases) for task in tasks)
        wait_for(lambda: f"{phrases} in {self.worker.status('db')}", explained)

    def expect_warnings(self, kind: str, subjects: set[str]) -> None:
        def found() -> list[set[str]]:
            running = [task for task in self.worker.status("db").get("tasks", []) if task["state"] == "RUNNING"]
            return [{it["subject"] for it in task.get("warnings", []) if it["kind"] == kind} for task in running]
        wait_for(lambda: f"{kind} for {subjects} in {self.worker.status('db')}", lambda: found() == [subjects])

    @contextmanager
    def load(self, *writers):
        """Calls each function again and again, with a connection of its own."""
        def run(write):
            with psycopg.connect(self.database.uri, autocommit=True) as connection:
                while not is_done.wait(0.005):
                    write(connection)

        is_done = threading.Event()
        with ThreadPoolExecutor() as pool:
            running = [pool.submit(run, write) for write in writers]
            try:
                yield
            finally:
                is_done.set()
            for writer in running:
                writer.result()
