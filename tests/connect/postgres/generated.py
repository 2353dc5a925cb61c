"""What PostgreSQL 18 has added to tables: generated columns in publications, and temporal keys."""

from capture import Capture, on_postgres18
from harness import wait_for
from incremental import command
from migrations import QUICK, rows_in_topic

STORED = "twice int GENERATED ALWAYS AS (2 * n) STORED"
VIRTUAL = "twice int GENERATED ALWAYS AS (2 * n)"


def create_table(it: Capture, table: str, column: str) -> None:
    it.sql(f"CREATE TABLE {table} (id int PRIMARY KEY, n int, {column}); ALTER TABLE {table} REPLICA IDENTITY FULL;"
           f"INSERT INTO {table} VALUES (1, 1)")


@on_postgres18
def generated_columns_break_no_update(it: Capture) -> None:
    """The server rejected every update of a table whose identity had a generated column."""
    tables = {"stored": STORED, "virtual": VIRTUAL, "gets_stored": "note text", "gets_virtual": "note text"}
    for table, column in tables.items():
        create_table(it, table, column)
    it.sql("CREATE TABLE keyed (n int, id int GENERATED ALWAYS AS (2 * n) STORED PRIMARY KEY);"
           "INSERT INTO keyed VALUES (1)")
    it.start({"column.exclude.list": ".*virtual.twice", "incomplete.tables": ".*virtual"})
    it.expect("keyed", [("r", 2)])

    it.sql(f"ALTER TABLE gets_stored ADD {STORED}; ALTER TABLE gets_virtual ADD {VIRTUAL}")
    for table in *tables, "keyed":
        it.sql(f"UPDATE {table} SET n = 2")
    it.expect("keyed", [("r", 2), ("d", 2), ("c", 4)])
    assert [event["after"]["twice"] for event in it.events("stored")] == [2, 4]


@on_postgres18
def publications_of_an_earlier_server_get_generated_columns(it: Capture) -> None:
    create_table(it, "t", STORED)
    it.sql("CREATE PUBLICATION dbz_publication FOR TABLE t;"
           "CREATE PUBLICATION dbz_publication_inserts FOR ALL TABLES WITH (publish = 'insert, truncate')")
    it.start()
    it.expect("t", [("r", 1)])
    it.sql("UPDATE t SET n = 2")
    it.expect("t", [("r", 1), ("u", 1)])


@on_postgres18
def snapshots_have_the_generated_columns_of_the_stream(it: Capture) -> None:
    for table in "whole", "listed":
        it.sql(f"CREATE TABLE {table} (id int PRIMARY KEY, n int, {STORED}); INSERT INTO {table} VALUES (1, 1)")
    it.sql("CREATE PUBLICATION dbz_publication FOR TABLE whole, listed (id, twice) "
           "WITH (publish_generated_columns = stored)")
    it.start(QUICK)
    it.expect("listed", [("r", 1)])

    it.sql("INSERT INTO listed VALUES (2, 2)")
    command(it, "public.listed")
    it.expect("listed", [("r", 1), ("c", 2), ("r", 1), ("r", 2)])
    assert [event["after"] for event in it.events("listed")] == [{"id": 1, "twice": 2}, {"id": 2, "twice": 4}] * 2
    assert rows_in_topic(it, "whole") == [{"id": 1, "n": 1, "twice": 2}]

    it.sql("ALTER TABLE whole ALTER twice SET EXPRESSION AS (3 * n)")
    it.expect_copy("whole")


@on_postgres18
def a_temporal_key_is_captured(it: Capture) -> None:
    """Its index is no B-tree, and the operators of that index skipped ranges that overlap."""
    it.sql("CREATE DOMAIN seats AS int4range;"
           "CREATE TABLE t (id int, seats seats, during int4range, PRIMARY KEY (seats, during WITHOUT OVERLAPS));"
           "INSERT INTO t SELECT n, int4range(n, 9), '[1,2)' FROM generate_series(1, 4) n")
    it.start({"snapshot.mode": "no_data", "incremental.snapshot.chunk.size": 2})
    it.wait_for_streams()

    it.sql("DELETE FROM t WHERE id = 4")
    command(it, "public.t")
    wait_for("all rows", lambda: [event["after"]["id"] for event in it.events("t") if event["op"] == "r"] == [1, 2, 3])


CHECKS = [generated_columns_break_no_update, publications_of_an_earlier_server_get_generated_columns,
          snapshots_have_the_generated_columns_of_the_stream, a_temporal_key_is_captured]
