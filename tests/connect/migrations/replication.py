"""What the runs of all sources share: the sink, the faults, and the comparison."""

import time
from collections.abc import Callable
from random import Random

import psycopg
import pymysql
from harness import wait_for
from scenario import STEPS, Column
from servers import PgBouncer, Worker


class Run:
    """A subclass has a `scenario`, and `start`, `execute`, `disconnect`, `difference` and `close`."""

    def __init__(self, source: str, seed: int, tables: list[str], pooler: PgBouncer, worker: Worker) -> None:
        self.source_name = source
        self.seed = seed
        self.worker = worker
        self.faults = Random(f"faults {seed}")
        self.steps_before_kill = self.faults.randrange(STEPS)
        self.history: list[str] = []
        self.has_failed = False
        self.has_new_snapshot = False

        self.name = f"{source}{seed}"
        self.sink = f"{self.name}-out"
        self.topics = [f"{self.name}.{table}" for table in tables]
        self.replica = pooler.connect("postgres")
        self.sink_keys = {
            "connector.class": "io.debezium.connector.jdbc.JdbcSinkConnector", "topics": ",".join(self.topics),
            "connection.url": f"{pooler.jdbc}?currentSchema={self.name}&user=postgres&password=secret",
            "collection.name.format": "${source.table}", "insert.mode": "upsert", "primary.key.mode": "record_key",
            "delete.enabled": True, "truncate.enabled": True, "schema.evolution": "basic"}
        if seed % 2:
            # A sink applies tombstones only if the topic names the table.
            self.sink_keys |= {
                "collection.name.format": "${topic}", "transforms": "table", "transforms.table.type": "RegexRouter",
                "transforms.table.regex": r".*\.(\w+)", "transforms.table.replacement": "$1"}

    def attempt(self, phase: Callable[["Run"], None]) -> None:
        if self.has_failed:
            return
        try:
            phase(self)
        except (AssertionError, TimeoutError, psycopg.Error, pymysql.Error) as error:
            self.has_failed = True
            statuses = [str(self.worker.status(name)) for name in (self.name, self.sink)]
            replay = f"replay with: tests/run connect-migrations 1 {self.seed} {self.source_name}"
            print("\n".join([*self.history, *statuses, f"seed {self.seed} FAILED: {error}", replay]), flush=True)

    def work_until_kill(self) -> None:
        self.work(self.steps_before_kill)

    def finish(self) -> None:
        self.work(STEPS - self.steps_before_kill)
        self.execute(self.scenario.last_writes())
        self.worker.call("PUT", f"/connectors/{self.name}/resume")
        self.await_equality()

    def work(self, steps: int) -> None:
        for _ in range(steps):
            self.execute(self.scenario.transaction())
            if self.faults.random() < 0.08:
                self.inject_fault()
            # The connectors are sometimes level with the application, and sometimes behind it.
            time.sleep(self.faults.choice([0, 0, 0.2]))

    def inject_fault(self) -> None:
        fault = self.faults.choice(["pause", "resume", "restart", "disconnect"])
        self.history.append(f"-- {fault}")
        if fault == "disconnect":
            self.disconnect()
        elif fault == "restart":
            self.worker.request("POST", f"/connectors/{self.faults.choice([self.name, self.sink])}/tasks/0/restart")
        else:
            self.worker.call("PUT", f"/connectors/{self.name}/{fault}")

    def await_equality(self) -> None:
        def is_equal() -> bool:
            time.sleep(0.5)
            has_difference = bool(self.difference())
            return not self.takes_requested_snapshot() and not has_difference
        wait_for(lambda: f"equal replica ({self.difference()})", is_equal)

    def takes_requested_snapshot(self) -> bool:
        """Returns whether the connector asks for one. Only a subclass can allow that."""
        requests = self.snapshot_requests()
        assert not requests, requests
        return False

    def snapshot_requests(self) -> list[dict]:
        tasks = self.worker.status(self.name).get("tasks", [])
        return [it for task in tasks for it in task.get("warnings", []) if it["kind"] == "snapshot_needed"]

    def delete_connectors(self) -> None:
        for name in (self.name, self.sink):
            self.worker.request("DELETE", f"/connectors/{name}")


def first_difference(name: str, columns: list[Column], expected: list[tuple], found: list[tuple]) -> str | None:
    if len(found) != len(expected):
        return f"{name} has {len(found)} rows, not {len(expected)}"
    for original, copy in zip(expected, found, strict=True):
        for column, value, copied in zip(columns, original, copy, strict=True):
            if value != copied:
                return f"{name}, row {original[0]}, {column}: {copied!s:.100}, not {value!s:.100}"
    return None
