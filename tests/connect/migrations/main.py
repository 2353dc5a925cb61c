"""Runs scenarios against one PostgreSQL, PgBouncer, broker and worker: main.py RUNS FIRST_SEED.

Each run has a database as its source and a schema as its replica. The application and the sink connect through the
pooler. Runs proceed in groups, and the worker is killed when each of a group has reached the step that its seed picks.
A seed fixes the statements and the faults, but not how far the connectors have got when a fault occurs.
"""

import sys
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from random import Random

import psycopg
from confluent_kafka.admin import AdminClient, NewTopic
from scenario import PARTITIONS_MAX, STEPS, Scenario
from servers import Broker, PgBouncer, Postgres, Worker, wait_for
from values import DEFINITIONS, comparable

GROUP_SIZE = 10
RELATIONS = ["t", "p", *(f"p{index}" for index in range(PARTITIONS_MAX))]
POSTGRES = ["fsync=off", "max_replication_slots=40", "max_wal_senders=40", "max_connections=200",
            "timezone=America/Chicago"]
# A worker that was killed leaves its groups after these times.
WORKER = {"session.timeout.ms": 6000, "consumer.session.timeout.ms": 6000}


class Run:
    def __init__(self, seed: int, postgres: Postgres, pooler: PgBouncer, worker: Worker) -> None:
        self.seed, self.postgres, self.worker = seed, postgres, worker
        self.scenario = Scenario(seed)
        self.faults = Random(f"faults {seed}")
        self.steps_before_kill = self.faults.randrange(STEPS)
        self.history: list[str] = []
        self.has_failed = False
        self.has_new_snapshot = False

        self.name = f"run{seed}"
        self.sink = f"{self.name}-out"
        self.topics = [f"{self.name}.public.{relation}" for relation in RELATIONS]
        self.capture_keys = postgres.capture(self.name) | {
            "database.dbname": self.name, "slot.name": self.name, "skipped.operations": "none",
            "table.include.list": r"public\.[tp]" if self.scenario.is_via_root else r"public\.(t|p\d?)",
            "publish.via.partition.root": self.scenario.is_via_root}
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

        postgres.sql(f"CREATE DATABASE {self.name}")
        self.source = pooler.connect(self.name)
        self.replica = pooler.connect("postgres")

    def attempt(self, phase: Callable[["Run"], None]) -> None:
        if self.has_failed:
            return
        try:
            phase(self)
        except (AssertionError, TimeoutError, psycopg.Error) as error:
            self.has_failed = True
            statuses = [str(self.worker.status(name)) for name in (self.name, self.sink)]
            print("\n".join([*self.history, *statuses, f"seed {self.seed} FAILED: {error}",
                             f"replay with: tests/run connect-migrations 1 {self.seed}"]), flush=True)

    def start(self) -> None:
        self.execute("; ".join([DEFINITIONS, *self.scenario.setup]))
        self.replica.execute(f"CREATE SCHEMA {self.name}; SET LOCAL search_path = {self.name}, public;"
                             + self.scenario.replica_setup)
        self.worker.put(self.name, self.capture_keys)
        self.worker.put(self.sink, self.sink_keys)
        self.await_equality()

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

    def execute(self, statements: str) -> None:
        self.history.append(f"{statements};")
        self.source.execute(statements)

    def inject_fault(self) -> None:
        fault = self.faults.choice(["pause", "resume", "restart", "disconnect"])
        self.history.append(f"-- {fault}")
        if fault == "disconnect":
            self.source.execute("SELECT pg_terminate_backend(active_pid) FROM pg_replication_slots "
                                "WHERE database = current_database()")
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
        """Returns whether the connector asks for one."""
        tasks = self.worker.status(self.name).get("tasks", [])
        requests = [it for task in tasks for it in task.get("warnings", []) if it["kind"] == "snapshot_needed"]
        for request in requests:
            assert request["subject"].removeprefix("public.") in self.scenario.may_need_snapshot, request
        if requests and not self.has_new_snapshot:
            self.has_new_snapshot = True
            self.worker.put(self.name, self.capture_keys | {"snapshot.mode": "when_needed"})
        return bool(requests)

    def difference(self) -> str | None:
        for name, table in self.scenario.copies().items():
            columns = ", ".join(comparable(column.name, column.kind) for column in table.columns)
            expected = sorted(self.source.execute(f"SELECT {columns} FROM {name}"))
            try:
                found = sorted(self.replica.execute(f"SELECT {columns} FROM {self.name}.{name}"))
            except (psycopg.ProgrammingError, psycopg.DataError) as error:
                return f"{name}: {error.diag.message_primary}"

            if len(found) != len(expected):
                return f"{name} has {len(found)} rows, not {len(expected)}"
            for original, copy in zip(expected, found, strict=True):
                for column, value, copied in zip(table.columns, original, copy, strict=True):
                    if value != copied:
                        return f"{name}, row {original[0]}, {column}: {copied[:100]}, not {value[:100]}"
        return None

    def close(self) -> None:
        for name in (self.name, self.sink):
            self.worker.request("DELETE", f"/connectors/{name}")
        active = "SELECT 1 FROM pg_replication_slots WHERE active AND database = current_database()"
        wait_for("idle slot", lambda: not self.source.execute(active).fetchall())
        self.source.close()
        self.replica.execute(f"DROP DATABASE {self.name} WITH (FORCE)")
        self.replica.close()


def run_group(runs: list[Run], admin: AdminClient, worker: Worker) -> None:
    for created in admin.create_topics([NewTopic(topic, 1, 1) for run in runs for topic in run.topics]).values():
        created.result()

    with ThreadPoolExecutor(len(runs)) as pool:
        def advance(phase: Callable[[Run], None]) -> None:
            list(pool.map(lambda run: run.attempt(phase), runs))

        advance(Run.start)
        advance(Run.work_until_kill)
        worker.kill()
        worker.start()
        advance(Run.finish)
        list(pool.map(Run.close, runs))


def main(count: int, first_seed: int) -> None:
    seeds = range(first_seed, first_seed + count)
    done: list[Run] = []
    with (Postgres(*POSTGRES) as postgres, PgBouncer(postgres) as pooler, Broker() as broker,
          Worker(broker.bootstrap, WORKER) as worker):
        # Tasks restart often, and SCRAM is slow on purpose.
        (postgres.dir / "data/pg_hba.conf").write_text("host all all 127.0.0.1/32 trust\n")
        postgres.sql(f"SELECT pg_reload_conf(); {DEFINITIONS}")
        admin = AdminClient({"bootstrap.servers": broker.bootstrap, "log_level": 0})
        for start in range(0, count, GROUP_SIZE):
            runs = [Run(seed, postgres, pooler, worker) for seed in seeds[start:start + GROUP_SIZE]]
            run_group(runs, admin, worker)
            done += runs
            print(f"migrations: {len(done)} runs, {sum(run.has_new_snapshot for run in done)} with a new snapshot, "
                  f"failed seeds: {[run.seed for run in done if run.has_failed]}", flush=True)
    sys.exit(any(run.has_failed for run in done))


if __name__ == "__main__":
    main(int(sys.argv[1]), int(sys.argv[2]))
