"""A run whose source is MySQL or MariaDB."""

from contextlib import suppress
from datetime import UTC, datetime

import psycopg
import pymysql
from binlog_scenario import BinlogScenario, listed
from maintenance import TABLES, BinlogMaintenance
from replication import Run, first_difference
from servers import PgBouncer, Worker


class BinlogRun(Run):
    def __init__(self, server, seed: int, pooler: PgBouncer, worker: Worker) -> None:
        super().__init__(server, seed, f"app{seed}", ["t"], pooler, worker)
        database = server.primary
        self.scenario = BinlogScenario(seed)
        self.maintenance = BinlogMaintenance(seed, server.name == "mariadb")
        self.capture_keys |= database.capture(self.name) | {
            "database.include.list": self.schema, "database.user": self.name, "database.ssl.mode": "disabled",
            "cascade.handling.mode": "repair",
            "table.include.list": rf"{self.schema}\.(t|_accounts_.*|{'|'.join(TABLES)})"}

        database.sql(f"CREATE DATABASE {self.schema}")
        database.sql(f"CREATE USER {self.name}@'127.0.0.1' IDENTIFIED BY 'secret'")
        database.sql(f"GRANT SELECT, RELOAD, REPLICATION SLAVE, REPLICATION CLIENT ON *.* TO {self.name}@'127.0.0.1'")
        self.reconnect()

    def reconnect(self) -> None:
        self.source = self.server.primary.connect(database=self.schema, init_command="SET time_zone = '+00:00'")

    def start(self) -> None:
        self.execute("; ".join([*self.scenario.setup, self.maintenance.setup()]))
        self.replica.execute(f"CREATE SCHEMA {self.name}")
        self.start_connectors()

    def query(self, statement: str) -> list[tuple]:
        with self.source.cursor() as cursor:
            cursor.execute(statement)
            return list(cursor.fetchall())

    def execute(self, statements: str) -> None:
        self.history.append(f"{statements};")
        for statement in statements.split("; "):
            self.query(statement)

    def disconnect(self) -> None:
        # MySQL cannot read information_schema.processlist while a session's statement has an emoji.
        sessions = [session for session, user, *_ in self.query("SHOW PROCESSLIST") if user == self.name]
        for session in sessions:
            # The session may have ended meanwhile.
            with suppress(pymysql.OperationalError):
                self.query(f"KILL {session}")

    def difference(self) -> str | None:
        columns = listed(self.scenario.columns)
        expected = self.query(f"SELECT {columns} FROM t ORDER BY 1")
        try:
            rows = self.replica.execute(f"SELECT {columns} FROM {self.name}.t ORDER BY 1".replace("`", '"'))
        except psycopg.ProgrammingError as error:
            return error.diag.message_primary
        return first_difference("t", self.scenario.columns, expected, [tuple(map(without_zone, row)) for row in rows])

    def close(self) -> None:
        self.delete_connectors()
        self.server.primary.sql(f"DROP DATABASE {self.schema}")
        self.source.close()
        self.replica.close()


def without_zone(value: object) -> object:
    return value.astimezone(UTC).replace(tzinfo=None) if isinstance(value, datetime) and value.tzinfo else value
