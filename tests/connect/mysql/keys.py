"""The server's work for a snapshot is proportional to the table, whatever its key."""

from capture import Capture
from snapshot import request_snapshot

ROWS = 1500
CHUNK_ROWS = 25
# A query that reads the rest of the table for each chunk needs 30, and the rest of one value's rows 10.
READS_PER_ROW_MAX = 7
# The type of `a`, three of its values, and the rest of the table's definition.
KEYS = {
    "composite": ("int", "1,2,3", "PRIMARY KEY (a, n))"),
    "descending": ("int", "1,2,3", "PRIMARY KEY (a DESC, n DESC))"),
    "mixed": ("int", "1,2,3", "PRIMARY KEY (a, n DESC))"),
    "prefix": ("text", "'aaa','Bbb','ccc'", "PRIMARY KEY (a(2), n))"),
    "labels": ("enum('z', '1', 'a')", "1,2,3", "PRIMARY KEY (a, n))"),
    "labels_descending": ("enum('z', '1', 'a')", "1,2,3", "PRIMARY KEY (a DESC, n))"),
    "members": ("set('z', 'a')", "0,1,3", "PRIMARY KEY (a, n))"),
    "bits": ("bit(64)", f"1,256,{2**64 - 1}", "PRIMARY KEY (a, n))"),
    "bytes": ("binary(2)", "0x00,0x27,0xffff", "PRIMARY KEY (a, n))"),
    "german": ("varchar(9) COLLATE latin1_german2_ci", "'ä','af','B'", "PRIMARY KEY (a, n))"),
    "wide": ("char(9) COLLATE utf16_bin", "'ä','af','B'", "PRIMARY KEY (a, n))"),
    "floats": ("float", "0.1,0.7,1e30", "PRIMARY KEY (a, n))"),
    "rounded": ("float(5, 2)", "0.1,0.2,0.7", "PRIMARY KEY (a, n))"),
    "times": ("timestamp(3)", "20200101,20210101,20220101", "UNIQUE (a, n))"),
    "partitioned": ("int", "1,2,3", "PRIMARY KEY (a, n)) PARTITION BY HASH (n) PARTITIONS 3"),
}


def count_reads(it: Capture, table: str) -> int:
    """The rows that the engine has returned. `Handler_read` would also count those of the data dictionary."""
    if it.is_mariadb:
        query = "SELECT sum(rows_read) FROM information_schema.table_statistics WHERE (table_schema, table_name)"
    else:
        query = ("SELECT sum(count_fetch) FROM performance_schema.table_io_waits_summary_by_table "
                 "WHERE (object_schema, object_name)")
    return int(it.sql(f"{query} = ('{it.name}', '{table}')")[0][0] or 0)


def create_table(it: Capture, table: str, rows: int) -> None:
    if it.is_mariadb:
        it.sql("SET GLOBAL userstat = ON")
    kind, values, rest = KEYS[table]
    tuples = ",".join(f"({values.split(',')[n % 3]}, {n})" for n in range(rows))
    it.sql(f"CREATE TABLE {table} (a {kind} NOT NULL, n int NOT NULL, unindexed int, {rest}",
           f"INSERT INTO {table} (a, n) VALUES {tuples}", f"ANALYZE TABLE {table}")


def expect_each_row_once(it: Capture, table: str, rows: int) -> None:
    assert sorted(event["after"]["n"] for event in it.events(table)) == list(range(rows)), table


def incremental_snapshots_are_linear(it: Capture) -> None:
    for table in KEYS:
        create_table(it, table, ROWS)
    it.start({"snapshot.mode": "no_data", "incremental.snapshot.chunk.size": CHUNK_ROWS})

    request_snapshot(it, *(f"{it.name}.{table}" for table in KEYS))
    for table in sorted(KEYS):
        it.wait(table, lambda table=table: len(it.events(table)) >= ROWS)
        expect_each_row_once(it, table, ROWS)
    reads = {table: count_reads(it, table) / ROWS for table in KEYS}
    assert all(1 <= count <= READS_PER_ROW_MAX for count in reads.values()), reads


def initial_snapshots_are_linear(it: Capture) -> None:
    """Each table is a little larger than one query's limit, so a second pass over it would double the reads."""
    rows = 21_000
    tables = ["mixed", "labels", "members"]
    for table in tables:
        create_table(it, table, rows)
    it.start()
    it.catch_up()

    for table in tables:
        expect_each_row_once(it, table, rows)
    reads = {table: count_reads(it, table) - rows for table in tables}
    assert all(0 <= extra < 100 for extra in reads.values()), reads


CHECKS = [incremental_snapshots_are_linear, initial_snapshots_are_linear]
