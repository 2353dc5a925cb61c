"""Slots, publications, names, and what can go wrong."""

import json
import subprocess
import time

import psycopg
from harness import wait_for
from servers import consume, wait_for_messages

ITEMS = "CREATE TABLE items (id int PRIMARY KEY); INSERT INTO items VALUES (1);"


def bad_input_names_its_cause_and_remedy(it):
    it.sql(f"{ITEMS} CREATE ROLE reader LOGIN PASSWORD 'secret';"
           "CREATE ROLE streamer LOGIN REPLICATION PASSWORD 'secret'")
    for keys, phrases in [
        ({"database.password": "wrong"}, ["password authentication failed", "Check"]),
        ({"database.dbname": "absent"}, ['"absent" does not exist']),
        ({"database.user": "reader"}, ["replication role", "Grant this privilege"]),
        ({"database.user": "streamer"}, ["cannot create the publication", "autocreate.mode=filtered"]),
        ({"table.include.list": "public.itmes", "snapshot.mode": "initial_only"},
         ["no table public.itmes", "correct table.include.list"]),
        ({"publication.autocreate.mode": "disabled"}, ["publication dbz_publication does not exist", "Create it"]),
    ]:
        it.start(keys)
        it.expect_failure(*phrases)
    assert not it.sql("SELECT 1 FROM pg_replication_slots"), "a connector that cannot start must not hold WAL"
    it.database.settings.append("wal_level=replica")
    it.database.kill()
    it.database.start()
    it.start()
    it.expect_failure("wal_level is replica", "Set wal_level=logical")
    it.database.settings.pop()
    it.database.kill()
    it.database.start()
    it.expect("items", [("r", 1)])


def a_server_that_goes_away_loses_nothing(it):
    it.sql(ITEMS)
    it.start()
    it.expect("items", [("r", 1)])
    it.sql("INSERT INTO items VALUES (2)")
    it.database.kill()
    it.expect_failure(f"127.0.0.1:{it.database.port}")
    it.database.start()
    it.sql("INSERT INTO items VALUES (3)")
    it.expect("items", [("r", 1), ("c", 2), ("c", 3)])
    # An orderly shutdown waits until the connector has confirmed all WAL.
    subprocess.run([it.database.bin / "pg_ctl", "stop", "-sD", "data", "-t", "30"], cwd=it.database.dir,
                   user=it.database.user, check=True)
    it.database.process.wait()
    it.database.start()
    it.sql("INSERT INTO items VALUES (4)")
    it.expect("items", [("r", 1), ("c", 2), ("c", 3), ("c", 4)])


def the_slot_advances_while_the_tables_are_idle(it):
    it.sql(ITEMS)
    it.sql("CREATE DATABASE busy")
    it.start({"status.update.interval.ms": 500, "heartbeat.interval.ms": 500})
    it.expect("items", [("r", 1)])
    heartbeat = wait_for_messages(it.bootstrap, "__debezium-heartbeat.db", 2)[0]
    assert (json.loads(heartbeat.key()), list(json.loads(heartbeat.value()))) == ({"serverName": "db"}, ["ts_ms"])
    it.start({"status.update.interval.ms": 500})
    with psycopg.connect(it.database.uri, dbname="busy") as other:
        other.execute("CREATE TABLE filler AS SELECT generate_series(1, 100000)")
    [(end,)] = it.sql("SELECT pg_current_wal_lsn()")
    wait_for("confirmation",
             lambda: it.sql("SELECT 1 FROM pg_replication_slots WHERE confirmed_flush_lsn >= %s", [end]))


def no_publication_breaks_the_applications_updates(it):
    it.sql("CREATE TABLE early (id int); CREATE TABLE loses_key (id int PRIMARY KEY); INSERT INTO early VALUES (1)")
    it.start({"incomplete.tables": "public.(early|late|loses_key)"})
    it.expect("early", [("r", 1)])
    it.sql("CREATE TABLE late (id int); CREATE TABLE late_with_key (id int PRIMARY KEY);"
           "ALTER TABLE loses_key DROP CONSTRAINT loses_key_pkey")
    for table in ("early", "late", "loses_key", "late_with_key"):
        it.sql(f"INSERT INTO {table} VALUES (2); UPDATE {table} SET id = id; DELETE FROM {table}")
    it.expect("late_with_key", [("c", 2), ("u", 2), ("d", 2)])
    it.expect("early", [("r", 1), ("c", 2)])
    it.expect("late", [("c", 2)])


def names_stay_names(it):
    table, key = '''"s.1"."t""; DROP TABLE items; --%'表"''', '''"k""e'y"'''
    it.sql(f'''{ITEMS} CREATE SCHEMA "s.1"; CREATE TABLE {table} ({key} text PRIMARY KEY, "grö.ße" int);'''
           f"INSERT INTO {table} VALUES ('a''\\', 1)")
    for name, mode in (("all", "all_tables"), ("some", "filtered")):
        it.start({"slot.name": name, "publication.name": f"{name}'\", x", "publication.autocreate.mode": mode}, name)
    topics = [f"{name}.s.1.t___DROP_TABLE_items__--___" for name in ("all", "some")]
    for topic in topics:
        wait_for_messages(it.bootstrap, topic, 1)
    it.sql(f'UPDATE {table} SET "grö.ße" = 2')
    for topic in topics:
        rows = [json.loads(message.value())["after"] for message in wait_for_messages(it.bootstrap, topic, 2)]
        assert rows == [{"k\"e'y": "a'\\", "grö.ße": size} for size in (1, 2)], rows
    assert len(consume(it.bootstrap, "all.public.items")) == 1


def a_large_transaction_resumes_where_it_was_killed(it):
    count = 200_000
    it.sql(ITEMS)
    it.start()
    it.expect("items", [("r", 1)])
    it.sql(f"COPY items FROM PROGRAM 'seq 2 {count}'")
    wait_for("part of the transaction",
             lambda: "partial_changes" in str(it.worker.call("GET", "/connectors/db/offsets")))
    it.worker.kill()
    assert len(it.events("items")) < count, "the kill has missed the transaction"
    it.worker.start()
    wait_for_messages(it.bootstrap, "db.public.items", count, 120)
    assert [event["after"]["id"] for event in it.events("items")] == list(range(1, count + 1))


def restarts_back_off_at_a_row_that_always_fails(it):
    def is_backing_off():
        tasks = it.worker.status("db").get("tasks", [])
        return any((task["restart_at_ms"] or 0) > time.time() * 1000 + 1000 for task in tasks)

    it.sql(ITEMS)
    it.start({"transforms": "absent", "transforms.absent.field": "absent",
              "transforms.absent.type": "org.apache.kafka.connect.transforms.ExtractField$Value"})
    wait_for("restart after more than a second", is_backing_off)


CHECKS = [bad_input_names_its_cause_and_remedy, a_server_that_goes_away_loses_nothing,
          the_slot_advances_while_the_tables_are_idle,
          no_publication_breaks_the_applications_updates, names_stay_names,
          a_large_transaction_resumes_where_it_was_killed, restarts_back_off_at_a_row_that_always_fails]
