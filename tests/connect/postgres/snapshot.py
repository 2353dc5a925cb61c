"""The snapshot meets the stream without a gap or a repeat, for each way in which rows are ordered."""

import json
import random
from collections import Counter
from contextlib import closing

import psycopg
from confluent_kafka import Consumer, TopicPartition
from harness import wait_for
from servers import SMALL_COMMITS

# Two thirds of the numbers below this have a row at first, which is more than one chunk.
NUMBERS = 90_000
# The type of `id`, and its value for the number `n`. ICU sorts the texts differently than their bytes.
TABLES = {"numbers": ("int PRIMARY KEY", "{n}"),
          "texts": ('text COLLATE "und-x-icu" PRIMARY KEY', "chr(65 + {n} % 2 * 32 + {n} % 13) || {n}"),
          "keyless": ("int", "{n} / 2")}


def create_tables(it):
    for table, (kind, value) in TABLES.items():
        it.sql(f"CREATE TABLE {table} (id {kind}, version int NOT NULL); ALTER TABLE {table} REPLICA IDENTITY FULL;"
               f"INSERT INTO {table} SELECT {value.format(n='n')}, 0 FROM generate_series(1, {NUMBERS}) n "
               "WHERE n % 3 > 0")
    it.sql("CREATE INDEX ON keyless (id); CREATE TABLE the_end (id int PRIMARY KEY)")


def writer(seed):
    """Transactions that stay open for a moment, and change rows on both sides of the snapshot's position."""
    def write(connection):
        try:
            with connection.transaction():
                for table, (_, value) in TABLES.items():
                    old, new = (value.format(n=numbers.randrange(NUMBERS)) for _ in range(2))
                    connection.execute(numbers.choice([
                        f"UPDATE {table} SET version = version + 1 WHERE id = {old}",
                        f"UPDATE {table} SET id = {new} WHERE id = {old}",
                        f"INSERT INTO {table} VALUES ({new}, 0) ON CONFLICT DO NOTHING",
                        f"DELETE FROM {table} WHERE id = {old}"]))
                connection.execute("SELECT pg_sleep(0.01)")
        except (psycopg.errors.UniqueViolation, psycopg.errors.DeadlockDetected):
            pass

    numbers = random.Random(seed)
    return write


def replay(table, events):
    """The rows after the events. Each `before` must be a row that earlier events have left."""
    rows = Counter()
    for event in events:
        before, after = (event[side] and tuple(event[side].values()) for side in ("before", "after"))
        if before:
            assert rows[before], f"{table} has no row for {event}"
            rows[before] -= 1
        if after:
            rows[after] += 1
    return +rows


def position(it):
    """The table that the committed offset is in, and its key."""
    offsets = it.worker.call("GET", "/connectors/db/offsets")["offsets"]
    progress = json.loads(offsets[0]["offset"].get("snapshot_progress", "null")) if offsets else None
    return progress and (progress["slices"][-1]["end"] if progress["slices"] else progress["passed"])


def wait_for_a_quarter(it, table):
    """Enough rows must be behind the position for each kind of change to meet one."""
    partition = TopicPartition(f"db.public.{table}", 0)
    with closing(Consumer({"bootstrap.servers": it.bootstrap, "group.id": "unused"})) as consumer:
        wait_for(f"a quarter of {table}", lambda: consumer.get_watermark_offsets(partition)[1] > NUMBERS // 6)


def the_snapshot_resumes_and_meets_the_stream(it):
    create_tables(it)
    with it.load(*map(writer, range(3))):
        it.start(SMALL_COMMITS | {"snapshot.slice.ms": 0})
        for table in TABLES:
            [(oid,)] = it.sql(f"SELECT '{table}'::regclass::oid")
            wait_for(f"rows of {table}", lambda oid=oid: (at := position(it)) and at["table"] % 2**32 == oid, 120)
            wait_for_a_quarter(it, table)
            it.worker.kill()
            it.worker.start()
        wait_for("end of the snapshot", lambda: not position(it), 120)
    it.sql("INSERT INTO the_end VALUES (1)")
    it.expect("the_end", [("c", 1)])
    for table in TABLES:
        events = it.events(table)
        found, expected = replay(table, events), Counter(it.sql(f"SELECT * FROM {table}"))
        assert found == expected, f"{table} has {list(found - expected)[:5]} and lacks {list(expected - found)[:5]}"
        operations = "".join(event["op"] for event in events)
        views = {event["source"]["lsn"] for event in events if event["op"] == "r"}
        between = Counter(operations[:operations.rindex("r")].replace("r", ""))
        assert len(views) > 1 and set(between) == set("cud"), f"{table} was not interrupted: {views} {between}"
        print(f"postgres: {table} was read in {len(views)} views, with {between.total()} changes between them")


def an_outbox_loses_nothing_while_a_large_table_is_read(it):
    """Its rows were dropped until the snapshot reached it, and were gone by then."""
    it.sql("CREATE TABLE large (id int PRIMARY KEY, note text); CREATE TABLE outbox (id int PRIMARY KEY);"
           "INSERT INTO large SELECT n, repeat('x', 100) FROM generate_series(1, 150000) n")
    it.start({"snapshot.slice.ms": 0, "skipped.operations": "d"})
    it.worker.wait_for_tasks("db")
    it.sql("INSERT INTO outbox VALUES (1); DELETE FROM outbox")
    it.expect("outbox", [("c", 1)])


def a_new_collation_during_the_snapshot_loses_no_row(it):
    """The migration queues behind the lock of a slice, so that it runs before the next. There are three slices."""
    count = 110_000
    it.sql("CREATE COLLATION numbers (provider = icu, locale = 'en-u-kn-true'); CREATE TABLE t (id text PRIMARY KEY);"
           f"INSERT INTO t SELECT generate_series(1, {count})")
    it.start({"snapshot.slice.ms": 0})
    it.sql("""SET LOCAL statement_timeout = '60s';
              DO $$ BEGIN
                  WHILE NOT EXISTS (SELECT FROM pg_stat_activity
                                    WHERE query ~ 'ORDER BY .* LIMIT 50000' AND pid <> pg_backend_pid()) LOOP
                      PERFORM pg_stat_clear_snapshot(), pg_sleep(0.001);
                  END LOOP;
              END $$;
              ALTER TABLE t ALTER id TYPE text COLLATE numbers""")

    wait_for("all rows", lambda: len({event["after"]["id"] for event in it.events("t")}) == count)
    assert len(it.events("t")) > count, "the table was not read again in its new order"


CHECKS = [the_snapshot_resumes_and_meets_the_stream, an_outbox_loses_nothing_while_a_large_table_is_read,
          a_new_collation_during_the_snapshot_loses_no_row]
