"""The servers that are captured. Each has a replica, to which it can fail over while the application is idle."""

import os
from contextlib import ExitStack
from pathlib import Path

from binlog_run import BinlogRun
from databases import BinlogMariaDb, MySql, MySql8
from harness import wait_for
from maintenance import CHECKSUMS
from postgres_run import PostgresRun
from servers import PgBouncer, Postgres, Standby, Worker

POSTGRES = ["fsync=off", "max_replication_slots=40", "max_wal_senders=40", "max_connections=200",
            "timezone=America/Chicago"]
# A slot that the standby has in time survives the failover.
SLOT_SYNC = ["hot_standby_feedback=on", "sync_replication_slots=on", "primary_slot_name=standby"]
BINLOG_SERVERS = {"mysql": MySql, "mysql8": MySql8, "mariadb": BinlogMariaDb}
BINLOG_FLAGS = ["--sync-binlog=0", "--innodb-flush-log-at-trx-commit=0", "--default-time-zone=-06:00",
                "--performance-schema=OFF", "--innodb-doublewrite=0", "--innodb-flush-method=nosync"]
NAMES = ["postgres", "postgres18", *BINLOG_SERVERS]


class PostgresSource:
    def __init__(self, name: str, stack: ExitStack) -> None:
        self.name = name
        self.enter = stack.enter_context
        self.syncs_slots = name == "postgres18"
        programs = Path(os.environ["POSTGRES18"]).parent if self.syncs_slots else None
        self.primary = self.enter(Postgres(*POSTGRES, programs=programs))
        trust_clients(self.primary)
        self.pooler = self.enter(PgBouncer(self.primary))

    def new_run(self, seed: int, replica: PgBouncer, worker: Worker) -> PostgresRun:
        return PostgresRun(self, seed, replica, worker)

    def prepare_failover(self) -> None:
        if self.syncs_slots:
            self.primary.sql("SELECT pg_create_physical_replication_slot('standby')")
        self.standby = self.enter(Standby(self.primary, *POSTGRES, *SLOT_SYNC * self.syncs_slots))

    def fail_over(self) -> None:
        [(end,)] = self.primary.sql("SELECT pg_current_wal_insert_lsn()")
        self.primary.sql("SELECT pg_switch_wal()")
        wait_for("the standby", lambda: self.standby.sql("SELECT 1 WHERE pg_last_wal_replay_lsn() >= %s", [end]))
        self.pooler.kill()
        self.primary.kill()

        self.standby.sql("SELECT pg_promote()")
        self.primary = self.standby
        self.pooler = self.enter(PgBouncer(self.primary))


class BinlogSource:
    """Its two servers change roles at each failover."""

    def __init__(self, name: str, stack: ExitStack) -> None:
        self.name = name
        self.primary, self.standby = (stack.enter_context(BINLOG_SERVERS[name](*BINLOG_FLAGS)) for _ in range(2))
        if name != "mariadb":
            for server in self.primary, self.standby:
                server.sql("RESET MASTER" if name == "mysql8" else "RESET BINARY LOGS AND GTIDS")
        self.replicate()
        self.primary.sql("CREATE DATABASE percona")
        self.primary.sql(CHECKSUMS)

    def new_run(self, seed: int, replica: PgBouncer, worker: Worker) -> BinlogRun:
        return BinlogRun(self, seed, replica, worker)

    def prepare_failover(self) -> None:
        """The standby always replicates."""

    def fail_over(self) -> None:
        if self.name == "mariadb":
            position, wait = "@@gtid_binlog_pos", "MASTER_GTID_WAIT"
        else:
            position, wait = "@@GLOBAL.gtid_executed", "WAIT_FOR_EXECUTED_GTID_SET"
        [(executed,)] = self.primary.sql(f"SELECT {position}")
        assert self.standby.sql(f"SELECT {wait}(%s, 60)", [executed]) == [(0,)], self.standby.sql("SHOW REPLICA STATUS")

        self.standby.sql("STOP REPLICA")
        self.primary, self.standby = self.standby, self.primary
        self.replicate()

    def replicate(self) -> None:
        login = f"X_HOST = '127.0.0.1', X_PORT = {self.primary.port}, X_USER = 'connect', X_PASSWORD = 'secret'"
        if self.name == "mariadb":
            self.standby.sql("SET GLOBAL gtid_slave_pos = %s", self.primary.sql("SELECT @@gtid_binlog_pos")[0])
            self.standby.sql(f"CHANGE MASTER TO {login}, X_USE_GTID = slave_pos".replace("X_", "MASTER_"))
        else:
            options = f"{login}, X_AUTO_POSITION = 1, X_SSL = 1".replace("X_", "SOURCE_")
            self.standby.sql(f"CHANGE REPLICATION SOURCE TO {options}")
        self.standby.sql("START REPLICA")


def open_source(name: str, stack: ExitStack) -> PostgresSource | BinlogSource:
    return BinlogSource(name, stack) if name in BINLOG_SERVERS else PostgresSource(name, stack)


def trust_clients(postgres: Postgres) -> None:
    """Tasks restart often, and SCRAM is slow on purpose."""
    rules = [f"host {database} all 127.0.0.1/32 trust\n" for database in ("all", "replication")]
    (postgres.dir / "data/pg_hba.conf").write_text("".join(rules))
    postgres.sql("SELECT pg_reload_conf()")
