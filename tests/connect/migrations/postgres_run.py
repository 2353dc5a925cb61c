"""A run whose source is PostgreSQL. The application connects through the pooler."""

import subprocess

import psycopg
from harness import wait_for
from maintenance import TABLES, PostgresMaintenance
from replication import Run, first_difference
from scenario import PARTITIONS_MAX, Scenario
from servers import PgBouncer, Worker
from values import DEFINITIONS, comparable

RELATIONS = ["t", "p", *(f"p{index}" for index in range(PARTITIONS_MAX))]


class PostgresRun(Run):
    def __init__(self, server, seed: int, pooler: PgBouncer, worker: Worker) -> None:
        super().__init__(server, seed, "public", RELATIONS, pooler, worker)
        postgres = server.primary
        self.has_replaced = False
        self.scenario = Scenario(seed)
        self.maintenance = PostgresMaintenance(seed, self.scenario.is_via_root)
        tables = ["t", "p" if self.scenario.is_via_root else r"p\d?", *TABLES]
        self.capture_keys |= postgres.capture(self.name) | {
            "database.dbname": self.name, "slot.name": self.name, "slot.failover": server.syncs_slots,
            "table.include.list": rf"public\.({'|'.join(tables)})",
            "publish.via.partition.root": self.scenario.is_via_root}
        if seed % 4 == 2:
            self.capture_keys["snapshot.mode"] = "when_needed"

        postgres.sql(f"CREATE DATABASE {self.name}")
        self.reconnect()

    def reconnect(self) -> None:
        self.source = self.server.pooler.connect(self.name)

    def follow_failover(self) -> None:
        self.was_interrupted = True
        super().follow_failover()

    def work_until_kill(self) -> None:
        super().work_until_kill()
        if self.seed % 10 == 5:
            self.was_interrupted = True
            self.execute("DROP PUBLICATION dbz_publication")

    def follow_advice(self) -> None:
        """The connector leaves a publication's name to whoever has dropped it."""
        self.maybe_replace()
        for task in self.worker.status(self.name).get("tasks", []):
            _, _, statement = task.get("trace", "").partition("run: ")
            if statement.startswith("CREATE PUBLICATION") and not self.has_needed_operator:
                self.has_needed_operator = True
                self.execute(statement)

    def maybe_replace(self) -> None:
        """A row whose deletion was lost can prevent a new key in the replica, before the repair has removed it."""
        tasks = self.worker.status(self.sink).get("tasks", [])
        for warning in (warning for task in tasks for warning in task.get("warnings", [])):
            if "could not create unique index" in warning["message"] and not self.has_replaced:
                assert self.was_interrupted and "SOURCE TABLE --replace" in warning["message"], warning
                self.has_needed_operator = self.has_replaced = True
                table = warning["subject"].removeprefix(f"{self.name}.").rpartition("-")[0]
                command = [self.worker.program, "snapshot", self.name, table, "--replace", "--url", self.worker.url]
                subprocess.run(command, check=True, stdout=subprocess.DEVNULL)

    def start(self) -> None:
        self.execute("; ".join([DEFINITIONS, *self.scenario.setup, self.maintenance.setup()]))
        self.replica.execute(f"CREATE SCHEMA {self.name}; SET LOCAL search_path = {self.name}, public;"
                             + self.scenario.replica_setup)
        self.start_connectors()

    def query(self, statement: str) -> list[tuple]:
        return self.source.execute(statement).fetchall()

    def execute(self, statements: str) -> None:
        self.history.append(f"{statements};")
        self.source.execute(statements)

    def disconnect(self) -> None:
        self.source.execute("SELECT pg_terminate_backend(active_pid) FROM pg_replication_slots "
                            "WHERE database = current_database()")

    def difference(self) -> str | None:
        for name, table in self.scenario.copies().items():
            columns = ", ".join(comparable(column.name, column.kind, column.was_padded) for column in table.columns)
            expected = sorted(self.source.execute(f"SELECT {columns} FROM {name}"))
            try:
                found = sorted(self.replica.execute(f"SELECT {columns} FROM {self.name}.{name}"))
            except (psycopg.ProgrammingError, psycopg.DataError, psycopg.NotSupportedError) as error:
                # A copy that lags has other columns and types. Casting its NaN to an integer is "not supported".
                return f"{name}: {error.diag.message_primary}"
            if difference := first_difference(name, table.columns, expected, found):
                return difference
        return None

    def close(self) -> None:
        self.delete_connectors()
        active = "SELECT 1 FROM pg_replication_slots WHERE active AND database = %s"
        wait_for("idle slot", lambda: not self.server.primary.sql(active, [self.name]))
        self.source.close()
        self.server.primary.sql(f"DROP DATABASE {self.name} WITH (FORCE)")
        self.replica.close()
