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
        expect_warning(it, "stock-in", "has sent a truncation to several partitions")
        command(it, "acknowledge", "stock-in", "--subject", "other consumers of public.stock")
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


def a_truncation_does_not_silently_empty_a_shared_table(it: Setting) -> None:
    """A replacement removed the rows of an application and of another sink."""
    with Postgres() as source:
        source.sql("CREATE SCHEMA eu; CREATE TABLE eu.fees (id int PRIMARY KEY); INSERT INTO eu.fees VALUES (1);"
                   "CREATE SCHEMA us; CREATE TABLE us.fees (id int PRIMARY KEY); INSERT INTO us.fees VALUES (2)")
        it.worker.put("fees-in", source.capture("pay") | {"skipped.operations": "none"})
        wait_for("topic", lambda: it.read("pay.us.fees"), interval=1)
        for name in "joint", "apart":
            it.sink(name, REPLICA | {"topics": "pay.eu.fees", "table.name.format": name, "exclusive.tables": "apart"})
            it.expect(f"SELECT id FROM {name}", [(1,)])
            it.sql(f"INSERT INTO {name} VALUES (3)")
        it.sink("joint-us", UPSERT | {"topics": "pay.us.fees", "table.name.format": "joint",
                                      "offsets.table.name": "us_offsets"})
        it.expect("SELECT count(*) FROM joint", [(3,)])

        command(it, "snapshot", "fees-in", "eu.fees", "--replace")
        source.sql("INSERT INTO eu.fees VALUES (4)")
        it.expect("SELECT id FROM apart ORDER BY id", [(1,), (4,)])
        it.expect("SELECT id FROM joint ORDER BY id", [(1,), (2,), (3,), (4,)])
        expect_warning(it, "joint", "If not, add joint to exclusive.tables")

        source.sql("TRUNCATE eu.fees")
        for name in "joint", "apart":
            it.expect(f"SELECT id FROM {name}", [])
        stop(it, "joint")
        command(it, "resume", "joint")
        expect_warning(it, "joint", "A truncation in topic pay.eu.fees has emptied")
        wait_for("no other warning", lambda: not warnings(it, "apart") + warnings(it, "fees-in"))


def a_replacement_names_the_table_that_its_user_may_not_create(it: Setting) -> None:
    """The lack of the table of marks failed the task."""
    with Postgres() as source:
        source.sql("CREATE TABLE bins (id int PRIMARY KEY); INSERT INTO bins VALUES (1)")
        it.worker.put("bins-in", source.capture("yard") | PARTITIONED)
        wait_for("topic", lambda: it.read("yard.public.bins"), interval=1)
        keys = REPLICA | {"topics": "yard.public.bins", "offsets.table.name": "yard"}
        it.sink("bins", keys)
        it.expect("SELECT id FROM bins", [(1,)])
        stop(it, "bins")

        user = it.either("porter", "porter@'127.0.0.1'")
        it.sql(f"CREATE USER {user} {it.either('PASSWORD', 'IDENTIFIED BY')} 'secret'")
        for table in "bins", "yard":
            it.sql(f"GRANT SELECT, INSERT, UPDATE, DELETE ON {table} TO {user}")
        it.sql("INSERT INTO bins VALUES (2)")
        it.sink("bins", keys | {"connection.user": "porter"})
        command(it, "resume", "bins")

        command(it, "snapshot", "bins-in", "public.bins", "--replace")
        expect_warning(it, "bins", "yard_marks")
        [warning] = [warning for task in it.worker.status("bins")["tasks"] for warning in task["warnings"]]
        it.sql(re.findall(r"`(CREATE .*)`, grant", warning["message"])[0])
        it.sql(f"GRANT SELECT, INSERT, UPDATE ON yard_marks TO {user}")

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
    a_truncation_does_not_silently_empty_a_shared_table,
    a_replacement_names_the_table_that_its_user_may_not_create,
    values_and_topics_without_a_repair_raise_warnings,
]
