"""What the runs of all sources share: the sink, the faults, and the comparison."""

import json
import time
from collections import Counter
from collections.abc import Callable
from itertools import count
from random import Random

import psycopg
import pymysql
from harness import wait_for
from maintenance import FIRST_NUMBER, SECRET, TABLES, transfer
from scenario import STEPS, Column
from servers import PgBouncer, Worker


class Run:
    """A subclass has a `scenario`, a `maintenance`, and `start`, `execute`, `query`, `disconnect`, `reconnect`,
    `difference` and `close`."""

    def __init__(self, server, seed: int, schema: str, tables: list[str], pooler: PgBouncer,
                 worker: Worker) -> None:
        self.schema = schema
        self.server = server
        self.seed = seed
        self.worker = worker
        self.faults = Random(f"faults {seed}")
        self.steps_before_kill = self.faults.randrange(STEPS)
        self.history: list[str] = []
        self.has_failed = False
        self.has_needed_operator = False
        # Whether changes were lost with a slot or a publication. A repair restores only the rows.
        self.was_interrupted = False
        # The rows that have passed through the outbox during the snapshot, once the task was running.
        self.early_events: list[int] = []
        self.capture_keys = {
            "incremental.snapshot.chunk.size": 8, "column.exclude.list": f"{schema}.accounts.secret",
            "snapshot.slice.ms": self.faults.choice([0, 30_000])}
        # By default, truncations reach the sink only as repairs.
        if seed % 3 == 0:
            self.capture_keys["skipped.operations"] = "none"

        self.name = f"{server.name}_{seed}"
        self.sink = f"{self.name}-out"
        partitions = dict.fromkeys([*tables, *TABLES], 1) | {"entries": 3, "children": 2}
        self.topics = {f"{self.name}.{schema}.{table}": number for table, number in partitions.items()}
        self.replica = pooler.connect("postgres")
        self.sink_keys = {
            "connector.class": "io.debezium.connector.jdbc.JdbcSinkConnector", "tasks.max": 1 + (seed % 4 == 0),
            "topics": ",".join(topic for topic in self.topics if not topic.endswith("outbox")),
            "connection.url": f"{pooler.jdbc}?currentSchema={self.name}&user=postgres&password=secret",
            "collection.name.format": "${source.table}", "insert.mode": "upsert", "primary.key.mode": "record_key",
            "delete.enabled": True, "truncate.enabled": True, "exclusive.tables": "*", "schema.evolution": "basic"}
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
            replay = f"replay with: tests/run connect-migrations 1 {self.seed} {self.server.name}"
            print("\n".join([*self.history, *statuses, f"seed {self.seed} FAILED: {error}", replay]), flush=True)

    def start_connectors(self) -> None:
        """The application has a transaction open during nearly all of the first snapshot."""
        self.worker.put(self.name, self.capture_keys)
        numbers = count(1000)

        def write_during_snapshot() -> bool:
            number = next(numbers)
            if [task["state"] for task in self.worker.status(self.name).get("tasks", [])] == ["RUNNING"]:
                self.early_events.append(number)
            for statements in ["BEGIN", *transfer(number)]:
                self.execute(statements)
                time.sleep(0.1)
            self.execute("COMMIT")
            positions = [offset for offset in self.offsets() if "lsn" in offset or "pos" in offset]
            return bool(positions) and not any("snapshot" in key and positions[0][key] for key in positions[0])
        wait_for(lambda: f"the end of the snapshot in {self.offsets()}", write_during_snapshot, interval=0.02)

        self.worker.put(self.sink, self.sink_keys)
        wait_for(lambda: f"equal replica ({self.any_difference()})", lambda: not self.any_difference(), interval=1)

    def work_until_kill(self) -> None:
        self.work(self.steps_before_kill)

    def follow_failover(self) -> None:
        """The new port stands for a name that now leads to the standby."""
        self.history.append("-- failover")
        self.reconnect()
        self.capture_keys["database.port"] = self.server.primary.port
        self.worker.put(self.name, self.capture_keys)

    def finish(self) -> None:
        self.work(STEPS - self.steps_before_kill)
        self.execute(self.scenario.last_writes())
        self.worker.call("PUT", f"/connectors/{self.name}/resume")

    def work(self, steps: int) -> None:
        for _ in range(steps):
            self.execute(self.scenario.transaction())
            if self.faults.random() < 0.3:
                self.execute(self.maintenance.step())
            if self.faults.random() < 0.08:
                self.inject_fault()
            # The connectors are sometimes level with the application, and sometimes behind it.
            time.sleep(self.faults.choice([0, 0, 0.2]))

    def inject_fault(self) -> None:
        fault = self.faults.choice(["pause", "stop", "resume", "resume", "restart", "disconnect"])
        self.history.append(f"-- {fault}")
        if fault == "disconnect":
            self.disconnect()
        elif fault == "restart":
            self.worker.request("POST", f"/connectors/{self.faults.choice([self.name, self.sink])}/tasks/0/restart")
        else:
            self.worker.call("PUT", f"/connectors/{self.name}/{fault}")

    def await_equality(self) -> None:
        wait_for(lambda: f"equal replica ({self.any_difference()})", self.has_converged, seconds=120, interval=2)
        for connector in self.name, self.sink:
            # PostgreSQL's generated columns are left out.
            expected = ["omitted_column", *["skipped_record"] * self.has_needed_operator]
            assert all(warning["kind"] in expected for warning in self.warnings(connector)), self.warnings(connector)

    def has_converged(self) -> bool:
        self.follow_advice()
        is_repairing = any(offset.get("remaining_tables") for offset in self.offsets())
        is_waiting = any(warning["until"] != "acknowledged" and warning["kind"] != "omitted_column"
                         for connector in (self.name, self.sink) for warning in self.warnings(connector))
        return not is_repairing and not is_waiting and self.has_caught_up() and not self.any_difference()

    def follow_advice(self) -> None:
        """The replica cannot hold a NUL, so an operator has to let the sink skip it, and to correct the row."""
        if not self.has_needed_operator and "errors.tolerance=all" in str(self.worker.status(self.sink)):
            assert self.maintenance.writes_nul, self.worker.status(self.sink)
            self.has_needed_operator = True
            self.execute("UPDATE accounts SET note = NULL")
            self.worker.put(self.sink, self.sink_keys | {"errors.tolerance": "all"})

    def has_caught_up(self) -> bool:
        """Whether a write after all others has reached the replica."""
        self.execute("UPDATE accounts SET n = -1 WHERE id = 0")
        return bool(self.replica.execute(f"SELECT 1 FROM {self.name}.accounts WHERE n = -1").fetchall())

    def warnings(self, connector: str) -> list[dict]:
        """Those that concern the replica, and not other readers, who may need single changes or the primary key."""
        status = self.worker.status(connector)
        jobs = [status.get("connector", {}), *status.get("tasks", [])]
        active = [warning for job in jobs for warning in job.get("warnings", [])]
        of_others = ("other readers", *[self.name] * self.was_interrupted)
        return [warning for warning in active if not warning["subject"].startswith(of_others)
                and "an index that is not its primary key" not in warning["message"]]

    def offsets(self) -> list[dict]:
        return [entry["offset"] for entry in self.worker.call("GET", f"/connectors/{self.name}/offsets")["offsets"]]

    def any_difference(self) -> str | None:
        for table in self.maintenance.copies:
            query = "SELECT id, n, note FROM {} ORDER BY id, n".format
            try:
                found = self.replica.execute(query(f"{self.name}.{table}")).fetchall()
            except psycopg.ProgrammingError as error:
                return error.diag.message_primary
            if found != (expected := self.query(query(table))):
                return f"{table} has {found}, not {expected}"
        return self.difference()

    def check_topics(self, values: dict[str, list[bytes]]) -> None:
        for topic, own in values.items():
            if topic.partition(".")[0] == self.name:
                assert all(SECRET.encode() not in value for value in own), f"{topic} has the excluded column"

        events = [json.loads(value)["payload"] for value in values[f"{self.name}.{self.schema}.outbox"]]
        inserted = Counter(event["after"]["id"] for event in events if event["after"])
        expected = [*self.early_events, *range(FIRST_NUMBER + 1, self.maintenance.last_number + 1)]
        allowed = (0, 1) if self.was_interrupted else (1,)
        wrong = {number: inserted[number] for number in expected if inserted[number] not in allowed}
        assert not wrong, f"rows of the outbox, and how often they were sent: {wrong}"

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
