"""The stream is followed to a new primary, and what it cannot deliver is repaired."""

import json
import signal
import subprocess

import psycopg
from capture import Capture, on_postgres18
from harness import wait_for
from migrations import QUICK
from servers import Postgres, Standby, consume

TABLE = "CREATE TABLE t (id int PRIMARY KEY, n int); INSERT INTO t VALUES (1, 0), (2, 0)"
PUBLICATION = "CREATE PUBLICATION dbz_publication FOR ALL TABLES"


def shut_down(server: Postgres) -> None:
    server.process.send_signal(signal.SIGINT)
    server.process.wait()


def start_with_standby(it: Capture, *settings: str) -> Standby:
    it.sql(TABLE)
    standby = it.enter(Standby(it.database, *settings))
    it.start(QUICK | {"slot.failover": True})
    it.expect("t", [("r", 1), ("r", 2)])
    return standby


def start_with_synchronized_slot(it: Capture) -> Standby:
    def has_slot() -> list[tuple]:
        it.sql("SELECT pg_log_standby_snapshot()")
        standby.sql("SELECT pg_sync_replication_slots()")
        return standby.sql("SELECT 1 FROM pg_replication_slots WHERE synced AND NOT temporary")

    it.sql("SELECT pg_create_physical_replication_slot('standby')")
    standby = start_with_standby(it, "hot_standby_feedback=on", "primary_slot_name=standby")
    wait_for("the standby's slot", has_slot, interval=0.5)
    return standby


def promote(it: Capture, standby: Standby, statement: str) -> None:
    """The application writes to the new primary before the connector's address leads there."""
    standby.sql("SELECT pg_promote()")
    standby.sql(statement)
    shut_down(standby)
    standby.port = it.database.port
    standby.uri = it.database.uri
    standby.start()


def fail_over_with_loss(it: Capture, standby: Standby) -> None:
    """The new primary lacks changes that the topic has, and writes past the connector's offset."""
    shut_down(standby)
    it.sql("INSERT INTO t SELECT generate_series(100, 400), 0; DELETE FROM t WHERE id = 1")
    it.expect_copy("t")
    it.database.kill()

    standby.start()
    promote(it, standby, "DO $$ BEGIN FOR id IN 1000..2000 LOOP INSERT INTO t VALUES (id, 1); COMMIT; END LOOP; END $$")
    it.expect_copy("t")


@on_postgres18
def a_switchover_is_followed_without_a_snapshot(it: Capture) -> None:
    standby = start_with_synchronized_slot(it)
    it.sql("INSERT INTO t VALUES (3, 0)")
    it.expect("t", [("r", 1), ("r", 2), ("c", 3)])
    shut_down(it.database)

    promote(it, standby, "INSERT INTO t VALUES (4, 0)")
    wait_for("the new timeline", lambda: '"timeline": 2' in json.dumps(it.worker.call("GET", "/connectors/db/offsets")))
    it.sql("INSERT INTO t VALUES (5, 0)")
    it.expect("t", [("r", 1), ("r", 2), ("c", 3), ("c", 4), ("c", 5)])


@on_postgres18
def a_failover_to_a_lagging_standby_is_repaired(it: Capture) -> None:
    """The new primary's changes below the offset were skipped."""
    fail_over_with_loss(it, start_with_synchronized_slot(it))
    inserted = [event["after"]["id"] for event in it.events("t") if event["op"] == "c"]
    assert inserted == [*range(100, 401), *range(1000, 2001)], "the slot has every change of the new primary"


def a_failover_without_the_slot_is_repaired(it: Capture) -> None:
    fail_over_with_loss(it, start_with_standby(it))


def a_server_that_is_set_back_is_repaired(it: Capture) -> None:
    """It keeps its timeline, and writes past the offset before the connector returns."""
    def restart(command: str) -> None:
        shut_down(it.database)
        subprocess.run(command, shell=True, cwd=it.database.dir, check=True)
        it.database.start()

    it.sql(TABLE)
    it.start(QUICK)
    it.expect_copy("t")

    # First the stream has had a transaction that the server loses, and then it has passed only idle time.
    for round_number, lost in enumerate(["DELETE FROM t WHERE id = 1", "SELECT pg_switch_wal()"]):
        earlier = len(it.notices())
        restart("cp -a data copy")
        it.sql(lost)
        [(end,)] = it.sql("SELECT pg_current_wal_lsn()")
        query = f"SELECT 1 FROM pg_replication_slots WHERE confirmed_flush_lsn >= '{end}'"
        wait_for("confirmation", lambda query=query: it.sql(query))
        assert len(it.notices()) == earlier, "a restart alone needs no repair"

        it.stop()
        restart("rm -r data && mv copy data")
        it.sql("INSERT INTO t VALUES (%s, 0)", [10 + round_number])
        for _ in range(2):
            it.sql("SELECT pg_switch_wal(); CREATE TEMPORARY TABLE filler ()")
        it.resume()
        it.expect_copy("t")
        wait_for("the repair", lambda earlier=earlier: len(it.notices()) > earlier)


def a_crash_that_sets_the_slot_back_needs_no_repair(it: Capture) -> None:
    it.sql(TABLE)
    it.start(QUICK)
    expected = [("r", 1), ("r", 2)]
    it.expect("t", expected)

    for row in 3, 4:
        it.sql("INSERT INTO t VALUES (%s, 0)", [row])
        expected.append(("c", row))
        it.expect("t", expected)
        it.database.kill()
        it.database.start()
        it.wait_for_streams()
    it.sql("DELETE FROM t WHERE id = 1")
    it.expect("t", [*expected, ("d", 1)])
    it.expect_warnings("lost_input", set())


def a_lost_slot_is_repaired(it: Capture) -> None:
    it.sql(f"{TABLE}; {PUBLICATION}")
    it.start(QUICK)
    it.expect_copy("t")

    for table, statement in [("a", "SELECT pg_replication_slot_advance('debezium', pg_current_wal_lsn())"),
                             ("b", "SELECT pg_drop_replication_slot('debezium')")]:
        it.stop()
        it.sql("UPDATE t SET id = id + 1000")
        it.sql(f"CREATE TABLE {table} (id int PRIMARY KEY); INSERT INTO {table} VALUES (1)")
        it.sql(statement)
        it.resume()
        it.expect_copy("t")
        it.expect_copy(table)
    it.expect_warnings("lost_input", {"debezium"})


def a_new_slot_knows_the_migrations_that_were_lost(it: Capture) -> None:
    """Its first change has neither the columns that the history had, nor those that the catalog has by then."""
    it.sql(f"{TABLE}; ALTER TABLE t ADD m int")
    it.start(QUICK)
    it.expect_copy("t")
    it.stop()
    it.sql("SELECT pg_drop_replication_slot('debezium')")
    it.sql("ALTER TABLE t DROP n, ADD n text")

    with psycopg.connect(it.database.uri) as application:
        application.execute("SELECT txid_current()")
        it.resume()
        wait_for("the slot", lambda: it.sql("SELECT 1 FROM pg_replication_slots"))
        it.worker.pause()
    wait_for("its position", lambda: it.sql("SELECT 1 FROM pg_replication_slots WHERE confirmed_flush_lsn IS NOT NULL"))
    it.sql("INSERT INTO t VALUES (3, 0, 'new'); ALTER TABLE t DROP m")
    it.worker.resume()
    it.expect_copy("t")

    [insert] = [message for message in consume(it.bootstrap, "db.public.t") if b'"op":"c"' in (message.value() or b"")]
    columns = json.loads(dict(insert.headers() or {}).get("__highwater.columns", "{}"))
    assert columns.get("ids") == {"id": 1, "m": 3, "n": 4}, columns


def an_existing_slot_sends_no_change_under_the_columns_of_a_lost_migration(it: Capture) -> None:
    """A task was killed after it had created the slot, so nothing says which columns a table had at its position."""
    it.sql(f"{TABLE}; ALTER TABLE t ADD m text; CREATE TABLE events (id int PRIMARY KEY)")
    it.start(QUICK)
    it.expect_copy("t")
    it.stop()
    it.sql("SELECT pg_drop_replication_slot('debezium')")
    it.sql("ALTER TABLE t DROP m, ADD m int")
    it.sql("SELECT pg_create_logical_replication_slot('debezium', 'pgoutput')")
    it.sql("INSERT INTO t VALUES (3, 0, 7); INSERT INTO events VALUES (1); DELETE FROM events")
    it.sql("ALTER TABLE t DROP n")

    it.resume()
    it.expect_copy("t")
    it.sql("INSERT INTO t VALUES (4, 8)")
    it.expect_copy("t")
    it.expect("events", [("c", 1), ("d", 1)])

    for message in consume(it.bootstrap, "db.public.t"):
        event = json.loads(message.value())
        ids = json.loads(dict(message.headers())["__highwater.columns"])["ids"]
        assert ids["m"] == (3 if event["after"]["id"] < 3 and "n" in event["after"] else 4), (event, ids)
    assert any(event["op"] == "c" and event["after"]["id"] == 4 for event in it.events("t"))


@on_postgres18
def a_slot_that_was_idle_for_too_long_is_repaired(it: Capture) -> None:
    def is_invalidated() -> list[tuple]:
        it.sql("CHECKPOINT")
        return it.sql("SELECT 1 FROM pg_replication_slots WHERE invalidation_reason = 'idle_timeout'")

    it.sql(TABLE)
    it.start(QUICK)
    it.expect_copy("t")
    it.stop()

    it.sql("ALTER SYSTEM SET idle_replication_slot_timeout = '2s'")
    it.sql("SELECT pg_reload_conf(); DELETE FROM t WHERE id = 1")
    wait_for("invalidation", is_invalidated, interval=0.5)
    it.resume()
    it.expect_copy("t")


def a_connector_that_reads_no_rows_stops_at_a_lost_slot(it: Capture) -> None:
    it.sql(TABLE)
    it.start(QUICK | {"snapshot.mode": "no_data"})
    it.wait_for_streams()
    it.sql("INSERT INTO t VALUES (3, 0)")
    it.expect("t", [("c", 3)])

    it.stop()
    it.sql("SELECT pg_drop_replication_slot('debezium')")
    it.resume()
    it.expect_failure("slot debezium does not exist", "snapshot.mode=when_needed")


def another_system_needs_consent(it: Capture) -> None:
    """A repair from the wrong server would delete the rows of the copies."""
    it.sql(TABLE)
    it.start(QUICK)
    it.expect_copy("t")

    it.database = it.enter(Postgres())
    it.sql = it.database.sql
    it.sql(f"CREATE TABLE other (id int PRIMARY KEY); {TABLE}; UPDATE t SET id = id + 10")
    it.start(QUICK)
    it.expect_failure("the server is system", "snapshot.mode=when_needed")
    assert not it.sql("SELECT 1 FROM pg_replication_slots UNION SELECT 1 FROM pg_publication")

    it.start(QUICK | {"snapshot.mode": "when_needed"})
    it.expect_copy("t")


def a_dropped_publication_is_repaired(it: Capture) -> None:
    it.sql(f"{TABLE}; {PUBLICATION}; ALTER DATABASE postgres SET client_min_messages = error")
    it.start(QUICK)
    it.expect_copy("t")

    it.stop()
    for statement in "INSERT INTO t VALUES (3, 0)", "DROP PUBLICATION dbz_publication", "DELETE FROM t WHERE id = 1":
        it.sql(statement)
    it.sql(PUBLICATION)
    it.resume()
    it.expect_copy("t")
    assert [event["op"] for event in it.events("t")].count("c") == 1, "the change before the drop is delivered"

    # The connector leaves the name to whoever has dropped it.
    it.sql("DROP PUBLICATION dbz_publication")
    it.sql("UPDATE t SET id = id + 10")
    it.expect_failure("publication dbz_publication does not exist", "CREATE PUBLICATION")
    [task] = it.worker.status("db")["tasks"]
    it.sql(task["trace"].split("run: ")[1])
    it.expect_copy("t")


@on_postgres18
def a_dropped_publication_is_repaired_where_the_server_only_warns(it: Capture) -> None:
    a_dropped_publication_is_repaired(it)


CHECKS = [a_switchover_is_followed_without_a_snapshot, a_failover_to_a_lagging_standby_is_repaired,
          a_failover_without_the_slot_is_repaired, a_server_that_is_set_back_is_repaired,
          a_crash_that_sets_the_slot_back_needs_no_repair, a_lost_slot_is_repaired,
          a_new_slot_knows_the_migrations_that_were_lost,
          an_existing_slot_sends_no_change_under_the_columns_of_a_lost_migration,
          a_slot_that_was_idle_for_too_long_is_repaired, a_connector_that_reads_no_rows_stops_at_a_lost_slot,
          another_system_needs_consent, a_dropped_publication_is_repaired,
          a_dropped_publication_is_repaired_where_the_server_only_warns]
