"""The server's work for a snapshot is proportional to the table, whatever its key."""

import json

from capture import Capture

ROWS = 720
CHUNK_ROWS = 20
# A query that reads the rest of the table for each chunk needs 18, and the rest of one value's rows 6.
READS_PER_ROW_MAX = 5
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


def count_reads(it: Capture) -> int:
    """The rows that the server has read from tables, without those of its data dictionary and of `SHOW`."""
    counters = {name: int(value) for name, value in it.sql(
        "SHOW GLOBAL STATUS WHERE Variable_name RLIKE '^(Handler_read|Rows_tmp_read|Innodb_rows_read)'")}
    if not it.is_mariadb:
        return counters["Innodb_rows_read"]
    return sum(count for name, count in counters.items() if name.startswith("Handler")) - counters["Rows_tmp_read"]


def create_table(it: Capture, table: str, rows: int) -> None:
    kind, values, rest = KEYS[table]
    tuples = ",".join(f"({values.split(',')[n % 3]}, {n})" for n in range(rows))
    it.sql(f"CREATE TABLE {table} (a {kind} NOT NULL, n int NOT NULL, unindexed int, {rest}",
           f"INSERT INTO {table} (a, n) VALUES {tuples}", f"ANALYZE TABLE {table}")


def expect_each_row_once(it: Capture, table: str, rows: int) -> None:
    assert sorted(event["after"]["n"] for event in it.events(table)) == list(range(rows)), table


def incremental_snapshots_are_linear(it: Capture) -> None:
    for table in KEYS:
        create_table(it, table, ROWS)
    it.sql("CREATE TABLE signals (id serial, type text, data text)")
    it.start({"snapshot.mode": "no_data", "incremental.snapshot.chunk.size": CHUNK_ROWS,
              "signal.data.collection": f"{it.name}.signals"})

    reads = {}
    for table in KEYS:
        earlier = count_reads(it)
        data = json.dumps({"data-collections": [f"{it.name}.{table}"]})
        it.sql(f"INSERT INTO signals (type, data) VALUES ('execute-snapshot', '{data}')")
        it.wait(table, lambda table=table: len(it.events(table)) >= ROWS)
        expect_each_row_once(it, table, ROWS)
        reads[table] = (count_reads(it) - earlier) / ROWS
    assert all(1 <= count <= READS_PER_ROW_MAX for count in reads.values()), reads


def initial_snapshots_are_linear(it: Capture) -> None:
    """Each table is a little larger than one query's limit, so a sort would read at least 1,000 rows twice."""
    rows = 21_000
    tables = ["mixed", "labels", "members"]
    for table in tables:
        create_table(it, table, rows)
    earlier = count_reads(it)
    it.start()
    it.catch_up()

    for table in tables:
        expect_each_row_once(it, table, rows)
    extra = count_reads(it) - earlier - len(tables) * rows
    assert 0 <= extra < 500, extra


CHECKS = [incremental_snapshots_are_linear, initial_snapshots_are_linear]
