"""Capture has every change and column, or stops at the first that it would miss until the user accepts that."""

import json
import signal
import time
from contextlib import closing

import psycopg
from capture import Capture, on_postgres18
from harness import wait_for
from migrations import QUICK, rows_in_topic

GENERATED = "CREATE TABLE t (id int PRIMARY KEY, twice int GENERATED ALWAYS AS (2 * id) STORED)"


def an_update_without_an_identity_stops_capture(it: Capture) -> None:
    it.sql("CREATE TABLE t (id int); INSERT INTO t VALUES (0); UPDATE t SET id = 1")
    wait_for("statistics", lambda: it.sql("SELECT 1 FROM pg_stat_user_tables WHERE n_tup_upd = 1"))
    it.start(QUICK)
    it.expect("t", [("r", 1)])

    # Neither inserts nor the updates before the snapshot are missed.
    wait_for("a survey", lambda: r'"write_count\":1' in json.dumps(it.worker.call("GET", "/connectors/db/offsets")))
    it.sql("INSERT INTO t VALUES (2)")
    it.expect("t", [("r", 1), ("c", 2)])

    it.sql("DELETE FROM t WHERE id = 1")
    remedy = 'ALTER TABLE "public"."t" REPLICA IDENTITY FULL'
    it.expect_failure("rows of public.t were updated or deleted", remedy)

    # The stop outlasts the statistics.
    it.stop()
    it.sql("SELECT pg_stat_reset(); INSERT INTO t VALUES (3)")
    it.resume()
    it.expect_failure(remedy)

    it.start(QUICK | {"incomplete.tables": "public.t"})
    it.expect("t", [("r", 1), ("c", 2), ("c", 3)])

    it.sql("CREATE TABLE later (id int); INSERT INTO later VALUES (1); UPDATE later SET id = 2")
    it.expect_failure("rows of public.later")
    it.sql("ALTER TABLE later ADD PRIMARY KEY (id)")
    it.expect_copy("later")


def start_without_identity(it: Capture) -> None:
    it.sql('CREATE TABLE t (id int); CREATE TABLE "a: é" (id int); CREATE TABLE keyed (id int PRIMARY KEY);'
           'INSERT INTO t VALUES (1); INSERT INTO "a: é" VALUES (1); INSERT INTO keyed VALUES (1)')
    it.start(QUICK)
    it.expect("t", [("r", 1)])


def expect_survey(it: Capture) -> None:
    """Only a survey finds that a table was listed anew, so the task has passed one without stopping."""
    earlier = len(it.notices())
    it.sql("ALTER PUBLICATION dbz_publication DROP TABLE keyed; ALTER PUBLICATION dbz_publication ADD TABLE keyed")
    wait_for(lambda: f"a repair: {it.worker.status('db')}", lambda: len(it.notices()) > earlier)


def crash(it: Capture) -> None:
    it.database.process.send_signal(signal.SIGQUIT)
    it.database.process.wait()
    it.database.start()


def lost_statistics_hide_no_update(it: Capture) -> None:
    start_without_identity(it)
    it.stop()
    it.sql("INSERT INTO t VALUES (2); UPDATE keyed SET id = 2")
    it.sql(r"SELECT pg_logical_emit_message(true, 'binary', '\xff00'::bytea)")
    it.sql("BEGIN; DELETE FROM t; ROLLBACK")
    crash(it)
    it.resume()
    it.expect("t", [("r", 1), ("c", 2)])
    expect_survey(it)

    # The update is beyond the first step of the search.
    it.stop()
    it.sql("CREATE TABLE filler (n int PRIMARY KEY); INSERT INTO filler SELECT generate_series(1, 100000)")
    it.sql('UPDATE "a: é" SET id = 2')
    crash(it)
    it.start(QUICK | {"table.exclude.list": "public.filler"})
    it.resume()
    it.expect_failure("rows of public.a: é were updated or deleted")
    wait_for("the end of the search", lambda: it.sql("SELECT slot_name FROM pg_replication_slots") == [("debezium",)])


@on_postgres18
def the_slot_keeps_a_delete_until_the_statistics_have_it(it: Capture) -> None:
    start_without_identity(it)
    [(end,)] = it.sql("SELECT pg_current_wal_lsn()")
    wait_for("confirmation",
             lambda: it.sql("SELECT 1 FROM pg_replication_slots WHERE confirmed_flush_lsn >= %s", [end]))

    # A session reports its counts only between transactions.
    with psycopg.connect(it.database.uri, autocommit=True) as application:
        application.execute("BEGIN; DELETE FROM t; INSERT INTO t VALUES (2); COMMIT; BEGIN")
        it.expect("t", [("r", 1), ("c", 2)])
        it.sql("SELECT pg_stat_reset()")
        it.expect_failure("rows of public.t were updated or deleted")


def the_slot_keeps_the_delete_of_a_session_that_stays_busy(it: Capture) -> None:
    """The slot moved on after 15 s, and the crash then lost the count. Other sessions do not hold it."""
    def is_confirmed() -> bool:
        return bool(it.sql("SELECT 1 FROM pg_replication_slots WHERE confirmed_flush_lsn >= %s", [end]))

    start_without_identity(it)
    with it.load(lambda connection: connection.execute("SELECT pg_sleep(0.02)")):
        [(end,)] = it.sql("SELECT pg_current_wal_lsn()")
        wait_for("confirmation", is_confirmed)

    with closing(psycopg.connect(it.database.uri, autocommit=True)) as application:
        application.execute("BEGIN; DELETE FROM t; INSERT INTO t VALUES (2); COMMIT; BEGIN")
        it.expect("t", [("r", 1), ("c", 2)])
        [(end,)] = it.sql("SELECT pg_current_wal_lsn()")

        # That is two delays of a report.
        deadline = time.monotonic() + 35
        wait_for("the delay", lambda: is_confirmed() or time.monotonic() > deadline, interval=1)
        assert not is_confirmed()
        crash(it)
    it.expect_failure("rows of public.t were updated or deleted")


def a_server_that_does_not_count_hides_no_delete(it: Capture) -> None:
    it.sql("ALTER DATABASE postgres SET track_counts = off")
    start_without_identity(it)
    it.sql("INSERT INTO t VALUES (2)")
    it.expect("t", [("r", 1), ("c", 2)])
    expect_survey(it)

    it.sql("DELETE FROM t WHERE id = 1")
    it.expect_failure("rows of public.t were updated or deleted")


@on_postgres18
def an_identity_with_a_virtual_column_counts_as_none(it: Capture) -> None:
    it.sql(f"{GENERATED.replace(' STORED', '')}; ALTER TABLE t REPLICA IDENTITY FULL; INSERT INTO t VALUES (1)")
    it.start(QUICK | {"column.exclude.list": "public.t.twice"})
    it.expect("t", [("r", 1)])
    it.sql("UPDATE t SET id = 2")
    it.expect_failure('ALTER TABLE "public"."t" REPLICA IDENTITY DEFAULT')


def a_row_that_would_lack_a_generated_column_stops_capture(it: Capture) -> None:
    it.sql(f"{GENERATED}; CREATE TABLE plain AS SELECT 1 id; CREATE PUBLICATION dbz_publication FOR ALL TABLES")
    it.start()
    it.expect("plain", [("r", 1)])
    it.sql("INSERT INTO t VALUES (1)")
    it.expect_failure("generated columns: public.t.twice", "column.exclude.list")

    it.start({"column.exclude.list": "public.t.twice"})
    it.expect("t", [("c", 1)])

    it.start({"slot.name": "new"}, "new")
    wait_for("the rejection", lambda: "public.t.twice" in str(it.worker.status("new")))
    assert not it.sql("SELECT 1 FROM pg_replication_slots WHERE slot_name = 'new'")


def a_generated_column_is_read_if_there_is_no_stream(it: Capture) -> None:
    it.sql(f"{GENERATED}; INSERT INTO t VALUES (1)")
    it.start({"snapshot.mode": "initial_only"})
    it.expect("t", [("r", 1)])
    assert rows_in_topic(it, "t") == [{"id": 1, "twice": 2}]


def a_column_list_may_leave_a_generated_column_out(it: Capture) -> None:
    it.sql(f"{GENERATED}; INSERT INTO t VALUES (1); CREATE PUBLICATION dbz_publication FOR TABLE t (id)")
    it.start()
    it.expect("t", [("r", 1)])
    it.sql("INSERT INTO t VALUES (2)")
    it.expect("t", [("r", 1), ("c", 2)])


def unknown_types_are_sent_as_text(it: Capture) -> None:
    it.sql("CREATE TYPE pair AS (a int, b text); CREATE TABLE t (id int PRIMARY KEY, pair pair, circles circle[]);"
           """INSERT INTO t VALUES (1, '(1,x)', '{"<(0,0),1>"}'); CREATE TABLE plain AS SELECT 1 id""")
    it.start(QUICK | {"include.unknown.datatypes": False})
    it.expect("plain", [("r", 1)])
    wait_for("a survey", lambda: "sends_unknown" in str(it.worker.call("GET", "/connectors/db/offsets")))
    assert rows_in_topic(it, "t") == [{"id": 1}]

    it.start(QUICK)
    it.expect_repairs({"public.t"})
    it.expect_copy("t", "id, pair::text, circles::text")


def a_key_that_loses_digits_stops_capture(it: Capture) -> None:
    keys = {"time.precision.mode": "connect", "decimal.handling.mode": "double"}
    it.sql("CREATE TABLE times (at timestamp PRIMARY KEY, id int);"
           "INSERT INTO times VALUES ('2030-01-01 0:0:0.123', 1);"
           "CREATE TABLE numbers (n numeric PRIMARY KEY, id int); INSERT INTO numbers VALUES (0.10, 1)")
    it.start(keys)

    accepted = []
    for table, key in ("times", "'2030-01-01 0:0:0.1234'"), ("numbers", "0.100000000000000001"):
        it.expect(table, [("r", 1)])
        it.sql(f"INSERT INTO {table} VALUES ({key}, 2)")
        it.expect_failure(f"rounds a key in public.{table}")

        accepted.append(f"public.{table}")
        it.start(keys | {"incomplete.tables": ",".join(accepted)})
        it.expect(table, [("r", 1), ("c", 2)])


CHECKS = [an_update_without_an_identity_stops_capture, lost_statistics_hide_no_update,
          the_slot_keeps_a_delete_until_the_statistics_have_it, a_server_that_does_not_count_hides_no_delete,
          the_slot_keeps_the_delete_of_a_session_that_stays_busy, an_identity_with_a_virtual_column_counts_as_none,
          a_row_that_would_lack_a_generated_column_stops_capture, a_generated_column_is_read_if_there_is_no_stream,
          a_column_list_may_leave_a_generated_column_out, unknown_types_are_sent_as_text,
          a_key_that_loses_digits_stops_capture]
