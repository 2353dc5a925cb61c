"""A snapshot reads each row a bounded number of times, whatever its table's key. The server's statistics count them."""

from capture import Capture
from harness import wait_for
from incremental import KEYS, SIGNALS, signal, wait_for_end, wait_for_rows

TYPES = """CREATE TYPE size AS ENUM ('s', 'm', 'l'); CREATE DOMAIN fit AS size; CREATE DOMAIN code AS varchar(40);
           CREATE TYPE pair AS (x int, y int); CREATE SCHEMA elsewhere; CREATE EXTENSION citext SCHEMA elsewhere"""
TEXT = "chr(65 + n % 2 * 32 + n % 13) || n"
SIZE = "(enum_range(NULL::size))[1 + n % 3]"
# The type of the column `a`, its value for the number `n`, and the columns of the index.
KINDS = {
    "composite": ("int", "1", "a, n"),
    "descending": ("int", "n % 3", "a DESC, n DESC"),
    "mixed": ("int", "n % 2", "a, n DESC"),
    "nulls_first": ("int", "n", "a NULLS FIRST"),
    "collated": ("text", TEXT, 'a COLLATE "und-x-icu"'),
    "patterned": ("varchar(9)", "n % 2", "a varchar_pattern_ops, n"),
    "padded": ("char(9)", TEXT, "a DESC"),
    "enumerated": ("size", SIZE, "a, n"),
    "enum_domain": ("fit", SIZE, "a, n"),
    "text_domain": ("code", TEXT, "a"),
    "domain_pattern": ("code", "n % 2", 'a COLLATE "C" text_pattern_ops DESC, n'),
    "scaled": ("numeric(9, 2)", "n % 2", "a DESC, n"),
    "paired": ("pair", "(n % 3, n)::pair", "a"),
    "extension": ("elsewhere.citext", TEXT, "a"),
    "uuids": ("uuid", "md5(n::text)::uuid", "a"),
    "partitioned": ("int", "n % 3", "a, n"),
}


def create_table(it: Capture, table: str, rows: int) -> None:
    kind, value, index = KINDS[table]
    create = f"CREATE TABLE {table} (a {kind} NOT NULL, n int NOT NULL, note text)"
    if table == "partitioned":
        it.sql(f"{create} PARTITION BY HASH (n); ALTER TABLE {table} ADD PRIMARY KEY ({index})")
        for part in range(3):
            it.sql(f"CREATE TABLE {table}_{part} PARTITION OF {table} FOR VALUES WITH (MODULUS 3, REMAINDER {part})")
    else:
        it.sql(f"{create}; CREATE UNIQUE INDEX {table}_key ON {table} ({index});"
               f"ALTER TABLE {table} REPLICA IDENTITY USING INDEX {table}_key")
    it.sql(f"INSERT INTO {table} SELECT {value}, n FROM generate_series(1, {rows}) n")


def expect_linear(it: Capture, tables: dict[str, int], reads_per_row_max: float) -> None:
    # A session reports its statistics when it ends.
    it.stop()
    wait_for("closed sessions", lambda: not it.sql("SELECT 1 FROM pg_stat_activity WHERE application_name ~ '^highw'"))

    reads = {}
    for table, rows in tables.items():
        [(count,)] = it.sql(f"SELECT sum(pg_stat_get_tuples_returned(oid)) FROM pg_class WHERE relname ~ '^{table}'")
        reads[table] = round(int(count) / rows, 1)
    print(f"postgres: reads per row: {reads}")
    assert all(1 <= count <= reads_per_row_max for count in reads.values()), reads

    for table, rows in tables.items():
        assert sorted(event["after"]["n"] for event in it.events(table)) == list(range(1, rows + 1)), table


def incremental_snapshots_are_linear_for_every_key(it: Capture) -> None:
    it.sql(f"{TYPES}; {SIGNALS}")
    for table in KINDS:
        create_table(it, table, 1000)
    it.start(KEYS | {"incremental.snapshot.chunk.size": 64, "publish.via.partition.root": True})
    it.wait_for_streams()

    signal(it, "execute", *KINDS)
    wait_for_rows(it, 1)
    wait_for_end(it)
    # Each column of a key may cost one range of the index.
    expect_linear(it, dict.fromkeys(KINDS, 1000), 2)


def the_first_snapshot_is_linear_for_every_key(it: Capture) -> None:
    """One table has several chunks, whose queries are those of an incremental snapshot."""
    tables = dict.fromkeys(KINDS, 100) | {"collated": 101_000}
    it.sql(TYPES)
    for table, rows in tables.items():
        create_table(it, table, rows)
    it.sql("CREATE TABLE keyless AS SELECT generate_series(1, 51000) n; CREATE TABLE the_end AS SELECT 1 id")

    it.start({"snapshot.slice.ms": 0, "publish.via.partition.root": True})
    it.expect("the_end", [("r", 1)])
    expect_linear(it, tables | {"keyless": 51_000}, 1.1)


CHECKS = [incremental_snapshots_are_linear_for_every_key, the_first_snapshot_is_linear_for_every_key]
