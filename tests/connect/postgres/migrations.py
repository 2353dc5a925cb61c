"""Records follow their table as of each change, and a migration that changes rows unlogged is repaired."""

import json

from capture import Capture
from harness import wait_for
from servers import consume, wait_for_messages

QUICK = {"status.update.interval.ms": 500, "skipped.operations": "none"}
COLUMNS = "(id int PRIMARY KEY, n int NOT NULL, note text)"
REKEY = "ALTER TABLE {0} DROP CONSTRAINT {0}_pkey; %s; ALTER TABLE {0} ADD PRIMARY KEY (id)"
# Each table's migration, as a list of transactions. Tables whose names start with `p_` are partitioned.
LOGGED = {
    "widened": ["ALTER TABLE {0} ALTER n TYPE bigint"],
    "rekeyed": [REKEY % "SELECT 1"],
    "vacuumed": ["VACUUM FULL {0}"],
    "p_extended": ["CREATE TABLE {0}_2 PARTITION OF {0} DEFAULT", "INSERT INTO {0} VALUES (2, 2)"],
    "p_emptied": ["TRUNCATE {0}", "ALTER TABLE {0} ALTER n TYPE bigint"],
    "p_rekeyed": [REKEY % "SELECT 1"],
}
UNLOGGED = {
    "replaced": ["ALTER TABLE {0} DROP note, ADD note text"],
    "new_key": ["ALTER TABLE {0} DROP CONSTRAINT {0}_pkey, ADD PRIMARY KEY (n, id)"],
    "later_key": ["ALTER TABLE {0} DROP CONSTRAINT {0}_pkey; ALTER TABLE {0} ADD PRIMARY KEY (n)"],
    "filled": ["ALTER TABLE {0} ADD more int DEFAULT 7"],
    "recomputed": ["ALTER TABLE {0} ALTER n TYPE int USING n + 1"],
    "converted": ["ALTER TABLE {0} ALTER n TYPE text"],
    "unkeyed": [REKEY % "DELETE FROM {0}"],
    "relabelled": ["CREATE TYPE size AS ENUM ('s'); ALTER TABLE {0} ADD size size", "UPDATE {0} SET size = 's'",
                   "ALTER TYPE size RENAME VALUE 's' TO 'small'"],
    "p_attached": ["CREATE TABLE {0}_2 (LIKE {0}); INSERT INTO {0}_2 VALUES (2, 2)",
                   "ALTER TABLE {0} ATTACH PARTITION {0}_2 DEFAULT"],
    "p_dropped": ["DROP TABLE {0}_1"],
    "p_truncated": ["TRUNCATE {0}", "INSERT INTO {0} VALUES (1, 1)", "TRUNCATE {0}_1",
                    "ALTER TABLE {0} ALTER n TYPE bigint"],
}


def rows_in_topic(it: Capture, table: str) -> list[dict]:
    rows = {}
    for event in it.events(table):
        if event["op"] == "t":
            rows.clear()
        else:
            rows[event["after"]["id"]] = event["after"]
    return [rows[key] for key in sorted(rows)]


def unlogged_changes_are_repaired(it: Capture) -> None:
    keys = QUICK | {"publish.via.partition.root": True}
    for table in LOGGED | UNLOGGED:
        parts = f"PARTITION BY LIST (id); CREATE TABLE {table}_1 PARTITION OF {table} FOR VALUES IN (1)"
        it.sql(f"CREATE TABLE {table} {COLUMNS} {parts * table.startswith('p_')}; INSERT INTO {table} VALUES (1, 1)")
    it.start(keys)
    it.expect("p_truncated", [("r", 1)])
    it.stop()

    for table, transactions in (LOGGED | UNLOGGED).items():
        for transaction in transactions:
            it.sql(transaction.format(table))
    it.resume()
    it.expect_repairs({f"public.{table}" for table in UNLOGGED})
    for table in UNLOGGED:
        it.expect_copy(table)
    it.expect("widened", [("r", 1)])
    assert not consume(it.bootstrap, "db.message")


def traceless_rewrites_are_told_from_maintenance(it: Capture) -> None:
    """There is no trigger. Each case runs with and without a TOAST table, and `old` was added with a constant."""
    using = "ALTER TABLE {0} ALTER n TYPE int USING n + 1"
    undefault = "ALTER TABLE {0} ALTER more DROP DEFAULT"
    harmless = {
        "vacuumed": ["VACUUM FULL {0}"],
        "clustered": ["CLUSTER {0} USING {0}_pkey"],
        "truncated": ["TRUNCATE {0}"],
        "altered": ["ALTER TABLE {0} ALTER n TYPE int, ADD more int"],
    }
    rewrites = {
        "using": [using],
        "wider": [using.replace("int", "bigint")],
        "constant": ["ALTER TABLE {0} ALTER old TYPE int USING 0"],
        "obscured": [using, "ALTER TABLE {0} ALTER n SET NOT NULL", "VACUUM FULL {0}"],
        "volatile": ["ALTER TABLE {0} ADD more float DEFAULT random()", undefault],
        "cleared": ["ALTER TABLE {0} ADD more int DEFAULT 7", undefault, "VACUUM FULL {0}"],
    }
    cases = {f"{name}_{kind}": steps for name, steps in (harmless | rewrites).items() for kind in ("int", "text")}
    cases["busy_text"] = harmless["altered"] + harmless["vacuumed"]
    for table in cases:
        it.sql(f"CREATE TABLE {table} (id int PRIMARY KEY, n int, note {table.split('_')[1]});"
               f"INSERT INTO {table} VALUES (1, 1); ALTER TABLE {table} ADD old int DEFAULT 7;"
               f"ALTER TABLE {table} ALTER old DROP DEFAULT")
    it.sql(f"CREATE TABLE root {COLUMNS} PARTITION BY LIST (id); CREATE TABLE leaf PARTITION OF root DEFAULT;"
           "INSERT INTO root VALUES (1, 1);"
           "CREATE PUBLICATION dbz_publication FOR ALL TABLES WITH (publish_via_partition_root)")
    it.start(QUICK)
    it.expect("root", [("r", 1)])
    it.stop()

    for table, steps in (cases | {"root": rewrites["cleared"][:2]}).items():
        for step in steps:
            it.sql(step.format(table))
    it.resume()
    repaired = {table for table in cases if table.split("_")[0] in rewrites} | {"root"}
    it.expect_repairs({f"public.{table}" for table in repaired})
    for table in repaired:
        it.expect_copy(table)


def a_table_that_returns_to_the_publication_is_repaired(it: Capture) -> None:
    for table in "readded", "altered", "elsewhere":
        it.sql(f"CREATE TABLE {table} {COLUMNS}; INSERT INTO {table} VALUES (1, 1)")
    it.sql("CREATE PUBLICATION other FOR TABLE elsewhere")
    it.start(QUICK)
    it.expect("elsewhere", [("r", 1)])

    # The trigger adds the altered table again.
    it.sql("ALTER PUBLICATION other DROP TABLE elsewhere; ALTER PUBLICATION other ADD TABLE elsewhere;"
           "ALTER PUBLICATION dbz_publication DROP TABLE readded, altered; DELETE FROM readded; DELETE FROM altered;"
           "ALTER PUBLICATION dbz_publication ADD TABLE readded; ALTER TABLE altered ADD more int")
    it.expect_repairs({"public.readded", "public.altered"})


def keys_and_filters_follow_the_table_as_of_the_change(it: Capture) -> None:
    it.sql("CREATE TABLE t (id int PRIMARY KEY, code int NOT NULL UNIQUE, pin text);"
           "ALTER TABLE t REPLICA IDENTITY FULL; INSERT INTO t SELECT n, -n, 'hidden' FROM generate_series(1, 4) n")
    it.start({"column.blacklist": "public.t.pin", "tombstones.on.delete": False})
    wait_for_messages(it.bootstrap, "db.public.t", 4)
    it.stop()

    migrations = ["RENAME pin TO digits", "RENAME id TO item", "DROP CONSTRAINT t_pkey, ADD PRIMARY KEY (code, item)",
                  "REPLICA IDENTITY USING INDEX t_code_key"]
    for number, migration in enumerate(migrations, 1):
        it.sql(f"ALTER TABLE t {migration}; DELETE FROM t WHERE code = -{number}")
    it.sql("DROP TABLE t")
    it.resume()

    messages = wait_for_messages(it.bootstrap, "db.public.t", 8)
    keys = [json.loads(message.key()) for message in messages[4:]]
    assert keys == [{"id": 1}, {"item": 2}, {"code": -3, "item": 3}, {"code": -4}], keys
    assert json.loads(dict(messages[-1].headers())["__highwater.columns"])["ids"] == {"item": 1, "code": 2}
    assert not any(b"hidden" in message.value() for message in messages)


def a_renamed_table_keeps_its_filters(it: Capture) -> None:
    it.sql("CREATE SCHEMA archive; CREATE TABLE t (id int PRIMARY KEY, pin text); INSERT INTO t VALUES (0, 'hidden')")
    it.start({"column.exclude.list": "public.t.pin"})
    wait_for_messages(it.bootstrap, "db.public.t", 1)

    migrations = {"public.u": "TABLE t RENAME TO u", "archive.u": "TABLE u SET SCHEMA archive",
                  "old.u": "SCHEMA archive RENAME TO old"}
    for number, (table, migration) in enumerate(migrations.items(), 1):
        it.stop()
        it.sql(f"ALTER {migration}; INSERT INTO {table} VALUES ({number}, 'hidden')")
        it.resume()
        [message] = wait_for_messages(it.bootstrap, f"db.{table}", 1)
        assert json.loads(message.value())["after"] == {"id": number}, message.value()


def an_unidentified_column_may_be_an_excluded_one(it: Capture) -> None:
    """With an administrator's publication there is no trigger."""
    it.sql(f"CREATE TABLE t {COLUMNS}; INSERT INTO t VALUES (1, 1, 'hidden');"
           "CREATE PUBLICATION dbz_publication FOR TABLE t")
    it.start({"column.exclude.list": "public.t.note"})
    it.expect("t", [("r", 1)])
    it.stop()
    it.sql("ALTER TABLE t RENAME note TO old; UPDATE t SET n = 2; ALTER TABLE t DROP old")
    it.resume()
    it.expect("t", [("r", 1), ("u", 1), ("r", 1)])
    assert [event["after"] for event in it.events("t")[1:]] == [{"id": 1, "n": 2}] * 2
    it.expect_repairs({"public.t"})


def exclusions_cover_partitions_or_are_rejected(it: Capture) -> None:
    it.sql(f"CREATE TABLE t {COLUMNS} PARTITION BY LIST (id); CREATE TABLE t_1 PARTITION OF t FOR VALUES IN (1);"
           "INSERT INTO t VALUES (1, 1, 'hidden')")
    it.start({"table.exclude.list": "public.t"})
    it.expect_failure("whose rows are captured as public.t_1")

    it.start({"column.exclude.list": "public.t.note,t.n"})
    it.expect("t_1", [("r", 1)])
    it.sql("CREATE TABLE t_2 PARTITION OF t DEFAULT; INSERT INTO t VALUES (2, 2, 'hidden')")
    it.expect("t_2", [("c", 2)])
    assert rows_in_topic(it, "t_1") + rows_in_topic(it, "t_2") == [{"id": 1, "n": 1}, {"id": 2, "n": 2}]
    it.expect_warnings("other", {"column.exclude.list"})


def a_new_connector_rejects_keys_that_are_not_logged(it: Capture) -> None:
    it.sql("CREATE TABLE computed (id int, twice int GENERATED ALWAYS AS (id * 2) STORED, PRIMARY KEY (id, twice));"
           "CREATE TABLE deferred (id int PRIMARY KEY DEFERRABLE); INSERT INTO deferred VALUES (1)")
    for table, cause in [("computed", "generated column"), ("deferred", "deferrable")]:
        it.start({"table.include.list": f"public.{table}"})
        it.expect_failure(cause, "FULL")

    it.start({"table.include.list": "public.deferred", "replica.identity.autoset.values": "public.*:FULL"})
    it.expect("deferred", [("r", 1)])
    it.sql("DELETE FROM deferred")
    it.expect("deferred", [("r", 1), ("d", 1)])


def an_owner_without_the_trigger_captures_later_tables(it: Capture) -> None:
    it.sql("CREATE ROLE app LOGIN REPLICATION PASSWORD 'secret'; GRANT CREATE ON DATABASE postgres TO app")
    it.start(QUICK | {"database.user": "app", "publication.autocreate.mode": "filtered",
                      "table.include.list": "public.later"})
    it.expect_warnings("uncaptured_table", {"public.later"})

    it.sql(f"CREATE TABLE later {COLUMNS}; ALTER TABLE later OWNER TO app; INSERT INTO later VALUES (1, 1)")
    it.expect("later", [("r", 1)])
    it.expect_warnings("uncaptured_table", set())
    it.sql("UPDATE later SET n = 2; ALTER TABLE later RENAME n TO m; ALTER TABLE later ADD more int DEFAULT 7")
    it.expect("later", [("r", 1), ("u", 1), ("r", 1)])
    it.expect_copy("later")


def the_snapshot_has_only_what_is_published_and_granted(it: Capture) -> None:
    it.sql(f"CREATE TABLE t {COLUMNS}; INSERT INTO t VALUES (1, 0, 'hidden'), (2, 1, 'hidden');"
           "CREATE ROLE app LOGIN REPLICATION PASSWORD 'secret'; GRANT SELECT (id, n) ON t TO app;"
           "CREATE PUBLICATION dbz_publication FOR TABLE t (id, n) WHERE (n > 0)")
    it.start({"database.user": "app"})
    it.expect("t", [("r", 2)])
    it.sql("INSERT INTO t VALUES (3, 1, 'hidden')")
    it.expect("t", [("r", 2), ("c", 3)])
    assert rows_in_topic(it, "t") == [{"id": 2, "n": 1}, {"id": 3, "n": 1}]


def a_wider_selection_is_repaired(it: Capture) -> None:
    for table in "filtered", "readded", "narrow", "same":
        it.sql(f"CREATE TABLE {table} {COLUMNS}; INSERT INTO {table} VALUES (1, 1)")
    it.sql("CREATE PUBLICATION dbz_publication FOR TABLE filtered WHERE (id > 1), readded, narrow, same "
           "WITH (publish = 'insert, update')")
    it.start(QUICK | {"column.exclude.list": "public.narrow.n"})
    it.expect_warnings("uncaptured_table", {"dbz_publication"})
    wait_for("survey", lambda: "memberships" in str(it.worker.call("GET", "/connectors/db/offsets")))
    it.expect("same", [("r", 1)])

    it.sql("ALTER PUBLICATION dbz_publication SET TABLE filtered, narrow, same; DELETE FROM readded;"
           "ALTER PUBLICATION dbz_publication ADD TABLE readded")
    it.start(QUICK)
    it.expect_repairs({"public.filtered", "public.readded", "public.narrow"})


def a_new_snapshot_truncates_no_topic_that_tables_share(it: Capture) -> None:
    for number in 1, 2:
        it.sql(f"CREATE TABLE t_{number} {COLUMNS}; INSERT INTO t_{number} VALUES ({number}, 0)")
    it.start(QUICK | {"snapshot.mode": "when_needed", "transforms": "merge", "transforms.merge.type": "RegexRouter",
                      "transforms.merge.regex": "(.*)_.", "transforms.merge.replacement": "$1"})
    it.expect("t", [("r", 1), ("r", 2)])
    it.sql("ALTER TABLE t_2 ALTER n TYPE int USING 7")
    wait_for("the repair's notice", it.notices)
    it.expect("t", [("r", 1), ("r", 2), ("r", 2), ("r", 2)])


def a_new_snapshot_without_a_truncation_leaves_no_old_key(it: Capture) -> None:
    it.sql(f"CREATE TABLE t {COLUMNS}; INSERT INTO t VALUES (1, 1)")
    it.start({"snapshot.mode": "when_needed"})
    it.expect_copy("t")
    it.sql("ALTER TABLE t ALTER id TYPE int USING 2")
    it.expect_copy("t")


def a_publication_that_lists_all_tables_is_narrowed(it: Capture) -> None:
    """Earlier releases listed every table, by a trigger with the publication's name."""
    it.sql(f"CREATE TABLE t {COLUMNS}; CREATE TABLE other {COLUMNS}; INSERT INTO t VALUES (1, 1);"
           "CREATE PUBLICATION dbz_publication FOR TABLE t, other; CREATE SCHEMA highwater;"
           "CREATE PUBLICATION dbz_publication_inserts FOR ALL TABLES WITH (publish = 'insert, truncate');"
           "CREATE FUNCTION highwater.dbz_publication() RETURNS event_trigger LANGUAGE plpgsql AS 'BEGIN END';"
           "CREATE EVENT TRIGGER dbz_publication ON ddl_command_end EXECUTE FUNCTION highwater.dbz_publication()")
    it.start(QUICK | {"table.include.list": "public.t"})
    it.expect("t", [("r", 1)])
    assert not it.sql("SELECT 1 FROM pg_event_trigger WHERE evtname = 'dbz_publication'")
    it.sql(f"ALTER TABLE other SET UNLOGGED; CREATE TABLE new {COLUMNS}; ALTER TABLE new SET UNLOGGED")

    it.sql("CREATE UNIQUE INDEX i ON t (id); ALTER TABLE t REPLICA IDENTITY USING INDEX i; DROP INDEX i; DELETE FROM t")
    it.expect_failure("rows of public.t were updated or deleted")


CHECKS = [unlogged_changes_are_repaired, keys_and_filters_follow_the_table_as_of_the_change,
          a_renamed_table_keeps_its_filters, exclusions_cover_partitions_or_are_rejected,
          a_new_connector_rejects_keys_that_are_not_logged, an_owner_without_the_trigger_captures_later_tables,
          an_unidentified_column_may_be_an_excluded_one, traceless_rewrites_are_told_from_maintenance,
          a_table_that_returns_to_the_publication_is_repaired,
          a_wider_selection_is_repaired, a_new_snapshot_truncates_no_topic_that_tables_share,
          a_new_snapshot_without_a_truncation_leaves_no_old_key,
          the_snapshot_has_only_what_is_published_and_granted, a_publication_that_lists_all_tables_is_narrowed]
