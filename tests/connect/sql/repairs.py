"""A copy equals its source, or has a lasting warning whose advice repairs it."""

import os
import re
import subprocess

from harness import wait_for
from replicas import REPLICA
from servers import Postgres
from setting import Setting
from sink import UPSERT
from surroundings import warnings

PARTITIONED = {"topic.creation.default.partitions": 4, "topic.creation.default.replication.factor": 1}


def command(it: Setting, *arguments: str) -> None:
    subprocess.run([os.environ["HIGHWATER"] + "-connect", *arguments, "--url", it.worker.url], check=True,
                   stdout=subprocess.DEVNULL)


def expect_warning(it: Setting, name: str, phrase: str) -> None:
    wait_for(f"{phrase!r} in the status of {name}", lambda: phrase in str(it.worker.status(name)), interval=0.5)


def stop(it: Setting, name: str) -> None:
    command(it, "stop", name)
    wait_for("the end of the tasks", lambda: not it.worker.status(name)["tasks"])


def a_repair_after_a_lost_slot_reaches_each_sink_or_warns(it: Setting) -> None:
    with Postgres() as source:
        source.sql("CREATE TABLE stock (id int PRIMARY KEY); INSERT INTO stock SELECT generate_series(1, 40)")
        it.worker.put("stock-in", source.capture("depot") | PARTITIONED)
        it.sql("CREATE TABLE referenced (id int PRIMARY KEY)")
        it.sql("CREATE TABLE referring (id int, FOREIGN KEY (id) REFERENCES referenced (id) ON DELETE CASCADE)")
        wait_for("topic", lambda: it.read("depot.public.stock"), interval=1)
        unwrap = {"transforms": "unwrap", "transforms.unwrap.type": "io.debezium.transforms.ExtractNewRecordState"}
        sinks = {"stock": REPLICA | {"tasks.max": 3}, "untruncated": UPSERT, "referenced": REPLICA,
                 "unwrapped": REPLICA | unwrap}
        for name, keys in sinks.items():
            it.sink(name, keys | {"topics": "depot.public.stock", "table.name.format": name})
        it.expect("SELECT count(*) FROM stock", [(40,)])

        stop(it, "stock-in")
        wait_for("idle slot", lambda: not source.sql("SELECT 1 FROM pg_replication_slots WHERE active"))
        source.sql("SELECT pg_drop_replication_slot('debezium'); DELETE FROM stock WHERE id > 20")
        command(it, "resume", "stock-in")
        it.expect_failure("stock-in", "reset its offsets")
        stop(it, "stock-in")
        it.worker.call("DELETE", "/connectors/stock-in/offsets")
        command(it, "resume", "stock-in")
        it.worker.wait_for_tasks("stock-in")
        expect_warning(it, "stock-in", "snapshot stock-in public.stock --replace")

        command(it, "snapshot", "stock-in", "public.stock", "--replace")
        it.expect("SELECT count(*), max(id) FROM stock", [(20, 20)])
        wait_for("the end of the warnings", lambda: not warnings(it, "stock-in") + warnings(it, "stock"))
        expect_warning(it, "untruncated", "Set truncate.enabled=true")
        expect_warning(it, "referenced", "Set foreign.key.checks=false")
        expect_warning(it, "unwrapped", "has dropped the truncation")

        # A replay meets the same truncations again.
        stop(it, "stock")
        it.worker.call("DELETE", "/connectors/stock/offsets")
        source.sql("INSERT INTO stock SELECT generate_series(51, 70)")
        command(it, "resume", "stock")
        it.expect("SELECT count(*), sum(id) FROM stock", source.sql("SELECT count(*), sum(id) FROM stock"))


def a_repair_follows_changes_that_span_partitions(it: Setting) -> None:
    with Postgres() as source:
        source.sql("CREATE TABLE pages (id int PRIMARY KEY, code int NOT NULL, body text);"
                   "ALTER TABLE pages ALTER body SET STORAGE EXTERNAL;"
                   "INSERT INTO pages SELECT n, n, repeat('x', 3000) FROM generate_series(1, 6) n")
        it.worker.put("pages-in", source.capture("site") | PARTITIONED)
        wait_for("topic", lambda: it.read("site.public.pages"), interval=1)
        it.sink("pages", REPLICA | {"topics": "site.public.pages"})
        query = "SELECT id, code, length(body) FROM pages ORDER BY id"
        it.expect(query, source.sql(query))

        new_key = "ALTER TABLE pages DROP CONSTRAINT pages_pkey, ADD PRIMARY KEY (code); UPDATE pages SET body = 'y'"
        for change, phrase in [("UPDATE pages SET id = id + 10", "unchanged large value"), (new_key, "its key, or")]:
            source.sql(change)
            expect_warning(it, "pages", phrase)
            command(it, "snapshot", "pages-in", "public.pages", "--replace")
            wait_for("the end of the warning", lambda: not warnings(it, "pages"), interval=0.5)
            it.expect(query, source.sql(query))


def a_repair_takes_updates_that_lack_a_required_large_value(it: Setting) -> None:
    with Postgres() as source:
        for database in source, it:
            database.sql("CREATE TABLE books (id int PRIMARY KEY, n int, body text NOT NULL)")
        source.sql("ALTER TABLE books ALTER body SET STORAGE EXTERNAL;"
                   "INSERT INTO books SELECT generate_series(1, 30), 0, repeat('x', 3000)")
        # The query updates the row that is read last, after every chunk.
        it.worker.put("books-in", source.capture("shelf") | {
            "incremental.snapshot.chunk.size": 5, "heartbeat.interval.ms": 1,
            "heartbeat.action.query": "UPDATE books SET n = n + 1 WHERE id = 30"})
        it.sink("books", REPLICA | {"topics": "shelf.public.books"})
        it.expect("SELECT count(*) FROM books", [(30,)])

        it.sql("INSERT INTO books VALUES (31, 0, 'extra')")
        command(it, "snapshot", "books-in", "public.books", "--replace")
        it.expect("SELECT count(*), sum(length(body)) FROM books", [(30, 90_000)])


def a_truncation_does_not_silently_empty_a_merged_table(it: Setting) -> None:
    """A replacement of one topic removed the rows of the others."""
    with Postgres() as source:
        source.sql("CREATE SCHEMA eu; CREATE TABLE eu.fees (id int PRIMARY KEY); INSERT INTO eu.fees VALUES (1);"
                   "CREATE SCHEMA us; CREATE TABLE us.fees (id int PRIMARY KEY); INSERT INTO us.fees VALUES (2)")
        it.worker.put("fees-in", source.capture("pay") | {"skipped.operations": "none"})
        wait_for("topic", lambda: it.read("pay.us.fees"), interval=1)
        both = REPLICA | {"topics": "pay.eu.fees,pay.us.fees"}
        router = both | {"transforms": "route", "transforms.route.regex": "pay.(..).fees",
                         "transforms.route.type": "org.apache.kafka.connect.transforms.RegexRouter",
                         "table.name.format": "${topic}"}
        late = both | {"table.name.format": "late_${source.table}", "offsets.table.name": "late_offsets"}
        it.sink("fees", both)
        it.sink("routed", router | {"transforms.route.replacement": "routed"})
        it.sink("apart", router | {"transforms.route.replacement": "apart_$1"})
        it.sink("late_fees", late | {"truncate.enabled": False})
        it.sink("joint", REPLICA | {"topics": "pay.eu.fees", "table.name.format": "joint"})
        it.sink("joint-us", REPLICA | {"topics": "pay.us.fees", "table.name.format": "joint"})
        merged = ["fees", "routed", "late_fees", "joint"]
        for table in merged:
            it.expect(f"SELECT id FROM {table} ORDER BY id", [(1,), (2,)])
        it.expect("SELECT id FROM apart_eu", [(1,)])
        it.sql("INSERT INTO apart_eu VALUES (3)")
        stop(it, "late_fees")
        it.sink("late_fees", late)
        command(it, "resume", "late_fees")

        command(it, "snapshot", "fees-in", "eu.fees", "--replace")
        it.expect("SELECT id FROM apart_eu", [(1,)])
        for name in merged:
            expect_warning(it, name, "rows of topic pay.us.fees too")
            it.expect(f"SELECT id FROM {name} ORDER BY id", [(1,), (2,)])

        source.sql("TRUNCATE eu.fees")
        expect_warning(it, "fees", "A truncation in topic pay.eu.fees has emptied")
        assert not warnings(it, "apart")


def follow_advice(it: Setting, name: str, phrase: str) -> None:
    """Runs the statement in a sink's warning."""
    expect_warning(it, name, phrase)
    [warning] = [warning for task in it.worker.status(name)["tasks"] for warning in task["warnings"]]
    it.sql(re.findall(r"`((?:CREATE|INSERT) .*)`(?:, grant| instead)", warning["message"])[0])


def a_replacement_keeps_rows_that_are_older_than_the_notes(it: Setting) -> None:
    """After an upgrade, it removed the rows of another sink whose topic had been idle since."""
    with Postgres() as source:
        source.sql("CREATE SCHEMA eu; CREATE SCHEMA us")
        for number, table in enumerate(["eu.dues", "us.dues", "us.tolls"]):
            source.sql(f"CREATE TABLE {table} (id int PRIMARY KEY); INSERT INTO {table} VALUES ({number})")
        it.worker.put("dues-in", source.capture("due"))
        wait_for("topic", lambda: it.read("due.us.tolls"), interval=1)
        routed = REPLICA | {"offsets.table.name": "dues_offsets"}
        fixed = REPLICA | {"offsets.table.name": "tolls_offsets", "table.name.format": "tolls"}
        for name, keys in {"dues": routed, "tolls": fixed}.items():
            it.sink(name, keys | {"topics": "due.eu.dues"})
            it.sink(f"{name}-us", keys | {"topics": f"due.us.{name}", "truncate.enabled": False})
            it.expect(f"SELECT count(*) FROM {name}", [(2,)])
            it.sink(f"{name}-us", keys | {"topics": f"due.us.{name}"})
        it.expect("SELECT count(*) FROM tolls_offsets_feeds", [(2,)])

        command(it, "snapshot", "dues-in", "eu.dues", "--replace")
        for name in "dues", "tolls":
            expect_warning(it, name, f"rows of topic due.us.{name} too")
            it.expect(f"SELECT count(*) FROM {name}", [(2,)])

        follow_advice(it, "dues", "If no table at all merges topics")
        command(it, "snapshot", "dues-in", "eu.dues", "--replace")
        it.expect("SELECT id FROM dues", [(0,)])


def a_replacement_names_the_tables_that_its_user_may_not_create(it: Setting) -> None:
    """One warning asked for a row in a table that did not exist, and the lack of another table failed the task."""
    with Postgres() as source:
        for table in "bins", "lids":
            source.sql(f"CREATE TABLE {table} (id int PRIMARY KEY); INSERT INTO {table} VALUES (1)")
        it.worker.put("bins-in", source.capture("yard") | PARTITIONED)
        wait_for("topic", lambda: it.read("yard.public.lids"), interval=1)
        keys = REPLICA | {"topics": "yard.public.bins,yard.public.lids", "offsets.table.name": "yard"}
        it.sink("bins", keys | {"truncate.enabled": False})
        it.expect("SELECT count(*) FROM bins, lids", [(1,)])
        stop(it, "bins")

        user = it.either("porter", "porter@'127.0.0.1'")
        it.sql(f"CREATE USER {user} {it.either('PASSWORD', 'IDENTIFIED BY')} 'secret'")
        for table in "bins", "lids", "yard":
            it.sql(f"GRANT SELECT, INSERT, UPDATE, DELETE ON {table} TO {user}")
        it.sql("INSERT INTO bins VALUES (2)")
        it.sink("bins", keys | {"connection.user": "porter"})
        command(it, "resume", "bins")

        for phrase, table in [("yard_feeds", "yard_feeds"), ("does not say", None), ("yard_marks", "yard_marks")]:
            command(it, "snapshot", "bins-in", "public.bins", "--replace")
            follow_advice(it, "bins", phrase)
            if table:
                it.sql(f"GRANT SELECT, INSERT, UPDATE ON {table} TO {user}")
        command(it, "snapshot", "bins-in", "public.bins", "--replace")
        it.expect("SELECT id FROM bins", [(1,)])


def values_and_topics_without_a_repair_raise_warnings(it: Setting) -> None:
    with Postgres() as source:
        source.sql("CREATE TABLE extremes (id int PRIMARY KEY, f float8, d date, t timestamp, z timestamptz);"
                   "INSERT INTO extremes VALUES (1, 'NaN', 'infinity', '20000-01-01', '-infinity'),"
                   "(2, '-Infinity', '0044-03-15 BC', 'infinity', '0100-01-01 BC')")
        compacted = PARTITIONED | {"topic.creation.default.cleanup.policy": "compact"}
        it.worker.put("extremes-in", source.capture("far") | compacted)
        wait_for("topic", lambda: it.read("far.public.extremes"), interval=1)
        it.sink("extremes", REPLICA | {"topics": "far.public.extremes"})
        it.expect("SELECT count(*), count(f) + count(d) + count(t) + count(z) FROM extremes", [(2, it.either(8, 0))])
        if not it.is_postgres:
            stop(it, "extremes")
            command(it, "resume", "extremes")
            wait_for("lasting warnings", lambda: warnings(it, "extremes") == ["other"] * 4)

        command(it, "snapshot", "extremes-in", "public.extremes", "--replace")
        expect_warning(it, "extremes-in", "a compacted topic takes no truncation")


CHECKS = [
    a_repair_after_a_lost_slot_reaches_each_sink_or_warns,
    a_repair_follows_changes_that_span_partitions,
    a_repair_takes_updates_that_lack_a_required_large_value,
    a_truncation_does_not_silently_empty_a_merged_table,
    a_replacement_keeps_rows_that_are_older_than_the_notes,
    a_replacement_names_the_tables_that_its_user_may_not_create,
    values_and_topics_without_a_repair_raise_warnings,
]
