"""The connectors beside poolers, standbys, time zones, foreign keys and changing sources."""

import os
import subprocess
from decimal import Decimal

from confluent_kafka.admin import AdminClient
from harness import wait_for
from servers import PgBouncer, Postgres, Standby
from setting import SCHEMALESS, Setting
from sink import UPSERT


def command(it: Setting, *arguments: str) -> None:
    subprocess.run([os.environ["HIGHWATER"] + "-connect", *arguments, "--url", it.worker.url], check=True,
                   stdout=subprocess.DEVNULL)


def warnings(it: Setting, name: str) -> list[str]:
    """The kinds of those that concern the connectors, and not other readers of their topics."""
    active = [one for task in it.worker.status(name).get("tasks", []) for one in task.get("warnings", [])]
    return [one["kind"] for one in active if not one["subject"].startswith("other readers")]


def a_recreated_topic_is_read_from_its_start(it: Setting) -> None:
    """The table of offsets starts in its first format, without topic ids."""
    it.sql("CREATE TABLE first_format (group_id varchar(99), connector varchar(99), topic varchar(99), "
           "partition_id int, next_offset bigint, epoch bigint, "
           "PRIMARY KEY (group_id, connector, topic, partition_id))")
    it.sql("INSERT INTO first_format VALUES ('connect', 'reborn', 'reborn', 0, 1, 1)")
    it.write("reborn", [(None, {"n": n}) for n in (0, 1)])
    it.sink("reborn", SCHEMALESS | {"auto.create": True, "offsets.table.name": "first_format"})
    it.expect("SELECT n FROM reborn", [(1,)])

    it.worker.call("PUT", "/connectors/reborn/stop")
    it.worker.wait_for_tasks("reborn", count=0)
    admin = AdminClient({"bootstrap.servers": it.broker.bootstrap})
    admin.delete_topics(["reborn"])["reborn"].result()
    it.write("reborn", [(None, {"n": n}) for n in (2, 3, 4)])
    it.worker.call("PUT", "/connectors/reborn/resume")
    it.expect("SELECT n FROM reborn ORDER BY n", [(1,), (2,), (3,), (4,)])
    wait_for("warning", lambda: "lost_input" in warnings(it, "reborn"))


def children_wait_for_their_parents(it: Setting) -> None:
    it.sql("CREATE TABLE parent (id int PRIMARY KEY)")
    it.sql("CREATE TABLE child (id int PRIMARY KEY, parent int, FOREIGN KEY (parent) REFERENCES parent (id))")
    keys = UPSERT | SCHEMALESS | {"topics": "child,parent"}
    children = "SELECT parent, count(*) FROM child GROUP BY parent ORDER BY parent"

    # More children than the sink holds, and one whose parent is gone for good.
    it.write("child", [({"id": 0}, {"parent": 9}), ({"id": 0}, {"parent": 1})]
             + [({"id": n}, {"parent": 2}) for n in range(1, 12_001)])
    it.write("parent", [({"id": 1}, {})])
    it.sink("family", keys)
    it.expect(children, [(1, 1)])
    wait_for("a warning", lambda: warnings(it, "family") == ["stalled_input"])
    it.write("parent", [({"id": 2}, {})])
    it.expect(children, [(1, 1), (2, 12_000)])

    # The parent's key changes: its delete needs the child's update, which needs the insert after that delete.
    it.write("parent", [({"id": 1}, None), ({"id": 3}, {})])
    it.write("child", [({"id": 0}, {"parent": 3})])
    it.expect("SELECT id FROM parent ORDER BY id", [(2,), (3,)])
    wait_for("the end of the warning", lambda: not warnings(it, "family"))

    it.sink("family", keys | {"foreign.key.wait.ms": 1000, "errors.tolerance": "all",
                              "errors.deadletterqueue.topic.name": "orphans"})
    it.write("child", [({"id": -1}, {"parent": 9}), ({"id": -2}, {"parent": 3})])
    it.expect(children, [(2, 12_000), (3, 2)])


def a_copy_follows_captured_migrations(it: Setting) -> None:
    with Postgres() as source:
        source.sql("CREATE TABLE goods (id int PRIMARY KEY, code text, price numeric(6,2), note text DEFAULT 'x');"
                   "INSERT INTO goods VALUES (1, 'a', 1.25, 'old'), (2, 'b', 2, NULL), (3, 'c', 3, NULL)")
        it.worker.put("goods-in", source.capture("store"))
        it.sink("store.public.goods", UPSERT | {"table.name.format": "goods"})
        it.expect("SELECT note FROM goods ORDER BY id", [("old",), (None,), (None,)])
        source.sql("ALTER TABLE goods RENAME id TO item; ALTER TABLE goods DROP note, ADD note int,"
                   "ALTER price TYPE numeric(10,4), DROP CONSTRAINT goods_pkey, ADD PRIMARY KEY (code);"
                   "DELETE FROM goods WHERE code = 'c'; UPDATE goods SET item = 1, price = 1.2345 WHERE code = 'b'")
        it.expect("SELECT item, code, price, note FROM goods ORDER BY code",
                  [(1, "a", Decimal("1.25"), None), (1, "b", Decimal("1.2345"), None)])


def an_upsert_overwrites_no_row_with_another_key(it: Setting) -> None:
    it.sql("CREATE TABLE seats (id int PRIMARY KEY, seat int UNIQUE, n int)")
    it.write("seats", [({"id": key}, {"seat": seat, "n": n}) for n, (key, seat) in enumerate([(1, 7), (1, 7), (2, 7)])])
    it.sink("seats", UPSERT | SCHEMALESS)
    it.expect_failure("seats", "offset 2", "unique")
    it.sink("seats", UPSERT | SCHEMALESS | {"errors.tolerance": "all"})
    it.expect("SELECT * FROM seats", [(1, 7, 1)])


def a_counter_that_starts_again_is_reported(it: Setting) -> None:
    it.create_events("rounds")
    it.sql("INSERT INTO rounds (note) VALUES ('first'), ('last')")
    it.source("rounds", {"mode": "incrementing", "table.whitelist": "rounds"})
    it.read_until("rounds", "last")
    it.sql("TRUNCATE rounds" + it.either(" RESTART IDENTITY", ""))
    it.sql("INSERT INTO rounds (note) VALUES ('again')")
    wait_for("warning", lambda: "stalled_input" in warnings(it, "rounds"))


def a_float_keeps_all_its_digits(it: Setting) -> None:
    it.sql("CREATE TABLE floats (id int PRIMARY KEY, note text, n float4)")
    it.sql("INSERT INTO floats VALUES (1, 'last', 16777215)")
    it.source("floats", {"mode": "incrementing", "table.whitelist": "floats"})
    assert it.read_until("floats", "last")[0]["n"] == 16777215


def a_pooled_connection_keeps_no_state(it: Setting) -> None:
    it.sql("CREATE TYPE word AS ENUM ('last'); CREATE TABLE pooled (id int, note word, n numeric(4,1));"
           "INSERT INTO pooled VALUES (1, 'last', 1.5)")
    state = ("SELECT name FROM pg_settings WHERE setting <> reset_val AND source = 'session' "
             "AND name <> 'application_name' UNION ALL SELECT statement FROM pg_prepared_statements")
    with PgBouncer(it.database, pool_size=1) as pooler, pooler.connect("postgres") as application:
        it.source("pooled-in", {"connection.url": pooler.jdbc, "mode": "incrementing", "query": "TABLE pooled",
                                "incrementing.column.name": "id", "topic.prefix": "pooled_copy"})
        it.read_until("pooled_copy", "last")
        it.sink("pooled_copy", {"connection.url": pooler.jdbc, "auto.create": True})
        application.execute("INSERT INTO pooled VALUES (2)")
        it.expect("SELECT n FROM pooled_copy ORDER BY id", [(Decimal("1.5"),), (None,)])
        assert application.execute(state).fetchall() == []


def a_standby_awaits_the_primary_and_claims_no_more(it: Setting) -> None:
    it.create_events("relayed")
    with Standby(it.database) as standby, it.session() as slow:
        slow.execute("INSERT INTO relayed (note) VALUES ('late')")
        it.sql("INSERT INTO relayed (note) VALUES ('last')")
        keys = {"connection.url": standby.jdbc, "mode": "incrementing", "table.whitelist": "relayed"}
        it.source("relayed", keys)
        wait_for("a warning", lambda: "weak_delivery" in warnings(it, "relayed"))
        wait_for("lag in the status", lambda: it.worker.status("relayed")["tasks"][0].get("lag", {}).get("ms"))
        slow.commit()
        assert [row["note"] for row in it.read_until("relayed", "last")] == ["late", "last"]

        it.source("relayed", keys | {"exactly.once.support": "required"})
        it.expect_failure("relayed", "standby", "primary")


def a_server_west_of_utc_loses_no_late_row(it: Setting) -> None:
    """One column has the server's wall clock, and the other UTC, which must not be read hours late."""
    it.sql("CREATE ROLE western SUPERUSER LOGIN PASSWORD 'secret'; ALTER ROLE western SET timezone = 'Etc/GMT+6';"
           "CREATE TABLE west (note text, wall timestamp NOT NULL DEFAULT timezone('Etc/GMT+6', now()),"
           "utc timestamp NOT NULL DEFAULT timezone('UTC', now()));"
           "INSERT INTO west VALUES ('first', '2020-01-01', '2020-01-01')")
    with it.session() as slow:
        slow.execute("INSERT INTO west VALUES ('late')")
        it.sql("INSERT INTO west VALUES ('last')")
        for column in ("wall", "utc"):
            it.source(column, {"connection.user": "western", "mode": "timestamp", "timestamp.column.name": column,
                               "table.whitelist": "west", "topic.prefix": f"{column}."})
            it.read_until(f"{column}.west", "first")
    for column in ("wall", "utc"):
        assert [row["note"] for row in it.read_until(f"{column}.west", "last")] == ["first", "late", "last"]


def an_excluded_table_is_not_read_through_its_partitions(it: Setting) -> None:
    it.sql("CREATE SCHEMA vault; CREATE TABLE vault.codes (note text) PARTITION BY LIST (note);"
           "CREATE TABLE vault.codes_1 PARTITION OF vault.codes DEFAULT; INSERT INTO vault.codes VALUES ('hidden');"
           "CREATE TABLE vault.doors AS SELECT 'last' note")
    it.source("vault", {"mode": "bulk", "schema.pattern": "vault", "table.blacklist": "codes,cods"})
    it.read_until("doors", "last")
    assert not it.read("codes_1")
    wait_for("warning", lambda: "table.blacklist matches no table" in str(it.worker.status("vault")))


def a_wait_for_a_lock_is_reported(it: Setting) -> None:
    it.create_events("guarded")
    with it.session() as holder:
        holder.execute("LOCK guarded")
        it.write("guarded", [(None, {"note": "last"})])
        it.sink("guarded", SCHEMALESS)
        it.source("reader", {"mode": "timestamp", "timestamp.column.name": "at", "table.whitelist": "guarded",
                             "topic.prefix": "read."})
        wait_for("warnings", lambda: warnings(it, "guarded") == warnings(it, "reader") == ["stalled_input"])
    it.read_until("read.guarded", "last")
    wait_for("their end", lambda: not warnings(it, "guarded") + warnings(it, "reader"))


POSTGRES_ONLY = [a_pooled_connection_keeps_no_state, a_standby_awaits_the_primary_and_claims_no_more,
                 a_server_west_of_utc_loses_no_late_row, an_excluded_table_is_not_read_through_its_partitions,
                 a_wait_for_a_lock_is_reported]
CHECKS = [a_recreated_topic_is_read_from_its_start, children_wait_for_their_parents,
          an_upsert_overwrites_no_row_with_another_key, a_counter_that_starts_again_is_reported,
          a_copy_follows_captured_migrations, a_float_keeps_all_its_digits, *POSTGRES_ONLY]
