"""Timeouts that are meant for the application do not interrupt capture, and capture causes none."""

import time

import psycopg
from capture import Capture, on_postgres18
from harness import wait_for
from operation import ITEMS
from snapshot import position

TIMEOUTS = ["statement_timeout", "lock_timeout", "transaction_timeout", "idle_in_transaction_session_timeout",
            "idle_session_timeout", "wal_sender_timeout", "tcp_user_timeout"]
TIMEOUT_SECONDS = 0.5


@on_postgres18
def no_timeout_of_the_server_restarts_the_task(it: Capture) -> None:
    def walsenders() -> list[tuple]:
        return it.sql("SELECT pid FROM pg_stat_replication")

    it.sql(f"{ITEMS} CREATE TABLE notes (note text); CREATE ROLE capture SUPERUSER LOGIN PASSWORD 'secret'")
    for timeout in TIMEOUTS:
        it.sql(f"ALTER ROLE capture SET {timeout} = '{TIMEOUT_SECONDS}s'")

    # The new slot waits for a lock on this transaction.
    with psycopg.connect(it.database.uri) as application:
        application.execute("SELECT txid_current()")
        it.start({"database.user": "capture", "status.update.interval.ms": 2000})
        wait_for("the slot", lambda: it.sql("SELECT 1 FROM pg_replication_slots"))
        first = walsenders()
        time.sleep(4 * TIMEOUT_SECONDS)
    it.expect("items", [("r", 1)])

    # The server is in the middle of a transaction that nobody reads.
    with psycopg.connect(it.database.uri) as application:
        application.execute("INSERT INTO notes SELECT repeat('x', 1000) FROM generate_series(1, 20000)")
        application.execute("INSERT INTO items VALUES (2)")
        it.worker.pause()
    time.sleep(4 * TIMEOUT_SECONDS)
    it.worker.resume()
    it.expect("items", [("r", 1), ("c", 2)])
    assert walsenders() == first, it.worker.log()


def setting_an_identity_does_not_block_the_application(it: Capture) -> None:
    """The connector waited for the table's lock, and every other statement behind it."""
    it.sql(ITEMS)
    with psycopg.connect(it.database.uri) as report:
        report.execute("TABLE items")
        it.start({"replica.identity.autoset.values": "public.items:FULL"})
        wait_for("the connector's attempt", lambda: it.sql("SELECT 1 FROM pg_locks WHERE NOT granted"))
        it.sql("SET lock_timeout = '5s'; UPDATE items SET id = 2")
    it.expect("items", [("r", 2)])


@on_postgres18
def a_starting_task_does_not_deadlock_with_a_migration(it: Capture) -> None:
    """Its reads of the catalog held the lock of one table while they waited for another, which the migration had."""
    for table in "pq":
        it.sql(f"CREATE TABLE {table} (id int PRIMARY KEY, n int DEFAULT 0) PARTITION BY RANGE (id); "
               f"CREATE TABLE {table}0 PARTITION OF {table} DEFAULT; INSERT INTO {table} VALUES (1)")
    it.start({"publish.via.partition.root": True})
    it.expect_copy("p")

    for first in ["p", "ONLY p", "q", "q0"]:
        it.stop()
        with psycopg.connect(it.database.uri) as migration:
            migration.execute(f"LOCK {first}")
            it.resume()
            # After this time the server has checked the connector for a deadlock, and would abort the migration.
            time.sleep(3)
            migration.execute("ALTER TABLE p ALTER n SET DEFAULT 1; ALTER TABLE q ALTER n SET DEFAULT 1")
            migration.execute("UPDATE p SET n = n + 1")
        it.expect_copy("p")
        assert it.worker.status("db")["tasks"][0]["failures"] == 0, it.worker.status("db")


def the_snapshot_gives_way_to_a_migration(it: Capture) -> None:
    """A slice waited for the lock of an index while it held those of all tables."""
    it.sql("CREATE TABLE a (id int PRIMARY KEY); CREATE TABLE b (LIKE a INCLUDING ALL); "
           "INSERT INTO a VALUES (1); INSERT INTO b VALUES (1)")
    with psycopg.connect(it.database.uri) as migration:
        migration.execute("REINDEX TABLE b")
        it.start({"snapshot.mode": "initial_only"})
        it.worker.wait_for_tasks("db")
        time.sleep(3)
        migration.execute("ALTER TABLE a ADD n int")
    it.expect("b", [("r", 1)])
    it.expect("a", [("r", 1)])


def a_slice_ends_when_a_migration_waits_for_it(it: Capture) -> None:
    """It kept all unread tables locked until its time was over, and the application queued behind the migration."""
    it.sql("CREATE TABLE big (id int PRIMARY KEY); INSERT INTO big SELECT generate_series(1, 1000000); "
           "CREATE TABLE later (id int PRIMARY KEY, v text); "
           "INSERT INTO later SELECT n, repeat('v', 200) FROM generate_series(1, 100000) n")
    it.start({"snapshot.slice.ms": 3_600_000})
    wait_for("the first rows", lambda: position(it))
    assert it.sql("SELECT 1 FROM pg_locks WHERE relation = 'later'::regclass")

    it.sql("ALTER TABLE later ADD n int")
    assert position(it), "the snapshot has ended"


CHECKS = [no_timeout_of_the_server_restarts_the_task, setting_an_identity_does_not_block_the_application,
          a_starting_task_does_not_deadlock_with_a_migration, the_snapshot_gives_way_to_a_migration,
          a_slice_ends_when_a_migration_waits_for_it]
