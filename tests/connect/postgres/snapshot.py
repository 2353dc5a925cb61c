"""The snapshot meets the stream without a gap or a repeat, for each way in which rows are ordered."""

import json
import random
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager

import psycopg
from capture import Capture
from confluent_kafka import Consumer, TopicPartition
from harness import wait_for
from incremental import command
from servers import SMALL_COMMITS, consume

# Two thirds of the numbers below this have a row at first, which is more than one chunk.
NUMBERS = 90_000
# The type of `id`, and its value for the number `n`. ICU sorts the texts differently than their bytes.
TABLES = {"numbers": ("int PRIMARY KEY", "{n}"),
          "texts": ('text COLLATE "und-x-icu" PRIMARY KEY', "chr(65 + {n} % 2 * 32 + {n} % 13) || {n}"),
          "keyless": ("int", "{n} / 2")}
FIRST_TABLE = "CREATE TABLE first (id int PRIMARY KEY); INSERT INTO first SELECT generate_series(1, 40000)"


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


def replay_by_key(table: str, events: list[dict]) -> Counter:
    """The rows of a consumer that stores by key. Each change must start from what the last one has left."""
    stored = {}
    changed = {}
    read = set()
    # Rows that no change has led to or started from. A row may precede a change that it has, since a commit can become
    # visible before an earlier one.
    unconfirmed = {}
    for event in events:
        key = (event["after"] or event["before"])["id"]
        before, after = (event[side] and event[side]["version"] for side in ("before", "after"))
        if event["op"] == "r":
            assert key not in read, f"{table} repeats {event}"
            read.add(key)
            unconfirmed[key] = after
        else:
            assert changed.get(key, before) == before, f"{table} has {event} after version {changed[key]}"
            changed[key] = after
        if key in unconfirmed and unconfirmed[key] in (before, changed.get(key)):
            del unconfirmed[key]
        stored[key] = after

    contradicted = unconfirmed.keys() & changed.keys()
    assert not contradicted, f"{table} has rows that do not fit their changes: {contradicted}"
    return Counter(row for row in stored.items() if row[1] is not None)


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
        found = replay(table, events) if table == "keyless" else replay_by_key(table, events)
        expected = Counter(it.sql(f"SELECT * FROM {table}"))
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


def rows_that_come_and_go_ahead_of_the_snapshot_have_records(it: Capture) -> None:
    """The changes are made while the worker is down, in tables that it has not reached."""
    it.sql("""CREATE TABLE first (id int PRIMARY KEY); INSERT INTO first SELECT generate_series(1, 40000);
              CREATE TABLE small (id int PRIMARY KEY, note text); CREATE TABLE keyless (LIKE small);
              ALTER TABLE keyless REPLICA IDENTITY FULL; INSERT INTO keyless VALUES (1), (1);
              CREATE TABLE migrated (id int PRIMARY KEY);
              CREATE DOMAIN code AS int; CREATE TABLE large (id code PRIMARY KEY, note text) WITH (fillfactor = 10);
              ALTER TABLE large ALTER note SET STORAGE EXTERNAL;
              INSERT INTO large SELECT n, repeat('x', CASE WHEN n < 3 THEN 9000 ELSE 500 END)
                  FROM generate_series(1, 2200) n""")
    it.start(SMALL_COMMITS)
    wait_for("the first rows", lambda: position(it))
    it.worker.kill()
    assert not it.events("keyless"), "the kill has missed the first table"

    for table in "small", "keyless", "large":
        it.sql(f"INSERT INTO {table} VALUES (0), (3000)")
        it.sql(f"DELETE FROM {table} WHERE id = 0")
    # These updates lack their TOAST values.
    it.sql("UPDATE large SET id = 1 WHERE id = 1; UPDATE large SET id = 4000 WHERE id = 2")
    it.sql("INSERT INTO migrated VALUES (1); ALTER TABLE migrated ALTER id TYPE int USING 2")
    it.worker.start()

    changes = [("c", 0), ("c", 3000), ("d", 0)]
    it.expect("small", changes)
    it.expect("large", [*changes, ("d", 2), ("c", 4000), *(("r", key) for key in range(1, 2201) if key != 2)])
    assert "unavailable" not in str(it.events("large"))
    keyless = [(event["op"], (event["after"] or event["before"])["id"]) for event in it.events("keyless")]
    assert keyless[:2] + sorted(keyless[2:]) == [("c", 0), ("d", 0), ("r", 1), ("r", 1), ("r", 3000)], keyless
    it.expect_repairs({"public.migrated"})
    it.expect_copy("migrated")


def a_row_that_is_inserted_ahead_of_the_snapshot_is_sent_once(it: Capture) -> None:
    """An outbox with random keys published such an event twice. The second kill follows the commit of the insert."""
    it.sql("""CREATE TABLE first (id int PRIMARY KEY); INSERT INTO first SELECT generate_series(1, 40000);
              CREATE TABLE outbox (id uuid PRIMARY KEY, n int, body text);
              ALTER TABLE outbox ALTER body SET STORAGE EXTERNAL;
              INSERT INTO outbox VALUES (gen_random_uuid(), 0)""")
    it.start(SMALL_COMMITS)
    wait_for("the first rows", lambda: position(it))
    it.worker.kill()

    # The update lacks its TOAST value, and no row of the snapshot will make up for it.
    it.sql("INSERT INTO outbox VALUES (gen_random_uuid(), 1, repeat('x', 9000)); UPDATE outbox SET n = 2 WHERE n = 1")
    it.worker.start()
    wait_for("the stored key", lambda: "streamed_page" in str(it.worker.call("GET", "/connectors/db/offsets")))
    it.worker.kill()
    assert len(it.events("outbox")) == 2, "the kill has missed the first table"
    it.worker.start()

    wait_for("end of the snapshot", lambda: not position(it), 120)
    assert [(event["op"], event["after"]["n"]) for event in it.events("outbox")] == [("c", 1), ("u", 2), ("r", 0)]
    assert "streamed_page" not in str(it.worker.call("GET", "/connectors/db/offsets"))
    it.expect_warnings("weak_delivery", set())


def interrupt(it: Capture, keys: dict | None = None) -> None:
    """Kills the worker in the table of `FIRST_TABLE`."""
    it.start(SMALL_COMMITS | (keys or {}))
    wait_for("the first rows", lambda: position(it))
    it.worker.kill()
    assert len(it.events("first")) < 40000, "the kill has missed the first table"


def migrate_outbox_ahead_of_the_snapshot(it: Capture, migration: str) -> None:
    """The outbox is small, and the stream has sent its only event."""
    it.sql(f"""{FIRST_TABLE};
               CREATE TABLE outbox (id int PRIMARY KEY, aggregatetype text, aggregateid text, payload text)""")
    interrupt(it, {"transforms": "box", "transforms.box.type": "io.debezium.transforms.outbox.EventRouter",
                   "transforms.box.predicate": "box", "predicates": "box", "predicates.box.pattern": ".*outbox",
                   "predicates.box.type": "org.apache.kafka.connect.transforms.predicates.TopicNameMatches"})
    it.sql("INSERT INTO outbox VALUES (1, 'order', 'a', 'event')")
    it.worker.start()
    wait_for("the stored key", lambda: "streamed_page" in str(it.worker.call("GET", "/connectors/db/offsets")))
    it.worker.kill()
    assert len(it.events("first")) < 40000, "the kill has missed the first table"

    it.sql(migration)
    it.worker.start()


def an_outbox_with_a_new_key_is_read_again_only_with_consent(it: Capture) -> None:
    migration = "ALTER TABLE outbox DROP CONSTRAINT outbox_pkey, ADD PRIMARY KEY (aggregateid, id)"
    migrate_outbox_ahead_of_the_snapshot(it, migration)
    it.expect_failure("would repeat events of the outbox public.outbox")
    assert len(consume(it.bootstrap, "outbox.event.order")) == 1

    command(it, "public.outbox")
    wait_for("end of the snapshot", lambda: not position(it), 120)


def an_outbox_with_a_wider_key_is_not_read_again(it: Capture) -> None:
    migrate_outbox_ahead_of_the_snapshot(it, "ALTER TABLE outbox ALTER id TYPE bigint, ADD note text")
    wait_for(lambda: f"end of the snapshot: {it.worker.status('db')}", lambda: not position(it), 120)
    assert len(consume(it.bootstrap, "outbox.event.order")) == 1


def the_last_rows_have_their_marks_although_new_rows_follow(it: Capture) -> None:
    """The new rows of `orders` fill more than one query, and `outbox` has no others."""
    it.sql(f"""{FIRST_TABLE}; CREATE TABLE orders (id int PRIMARY KEY); INSERT INTO orders VALUES (1), (2);
               CREATE TABLE outbox (id int PRIMARY KEY)""")
    interrupt(it, {"snapshot.slice.ms": 0})
    it.sql("""INSERT INTO first VALUES (40001); INSERT INTO outbox SELECT generate_series(1, 20);
              INSERT INTO orders SELECT 0 UNION SELECT generate_series(3, 51000)""")
    it.worker.start()

    wait_for("end of the snapshot", lambda: not position(it), 120)
    marks = [(event["after"]["id"], event["source"]["snapshot"]) for table in ("first", "orders", "outbox")
             for event in it.events(table) if event["op"] == "r" and event["source"]["snapshot"] != "true"]
    assert marks == [(1, "first"), (40000, "last_in_data_collection"), (1, "first_in_data_collection"),
                     (2, "last")], marks


@contextmanager
def invisible_commit(it: Capture, note_bytes: int) -> Iterator[None]:
    """Resumes a snapshot while a commit waits for a standby, and later changes of `outbox` are visible."""
    it.sql(f"""{FIRST_TABLE}; CREATE TABLE slow (id int PRIMARY KEY, note text);
               CREATE TABLE outbox (id int PRIMARY KEY); INSERT INTO outbox VALUES (1), (2);
               ALTER ROLE ALL SET synchronous_commit = local""")
    it.sql("ALTER SYSTEM SET synchronous_standby_names = 'absent'")
    it.database.kill()
    it.database.start()
    interrupt(it, {"column.exclude.list": "public.slow.note"})

    with ThreadPoolExecutor() as pool:
        pool.submit(it.sql, f"SET synchronous_commit = on; INSERT INTO slow VALUES (1, repeat('x', {note_bytes}))")
        try:
            wait_for("the commit", lambda: it.sql("SELECT 1 FROM pg_stat_activity WHERE wait_event = 'SyncRep'"))
            it.sql("""INSERT INTO outbox VALUES (3), (4); DELETE FROM outbox WHERE id = 4;
                      UPDATE outbox SET id = 5 WHERE id = 2""")
            it.worker.start()
            yield
        finally:
            it.sql("SELECT pg_cancel_backend(pid) FROM pg_stat_activity WHERE wait_event = 'SyncRep'")


def an_insert_that_is_visible_before_an_earlier_commit_is_sent_once(it: Capture) -> None:
    """The stream waits at the earlier commit. The slice read the later rows, which had a `c` too."""
    with invisible_commit(it, 1):
        wait_for("the rows", lambda: it.events("outbox"), 120)
    it.expect("outbox", [("r", 1), ("c", 3), ("c", 4), ("d", 4), ("d", 2), ("c", 5)])
    it.expect("slow", [("c", 1)])
    it.expect_warnings("weak_delivery", set())


def a_view_is_dropped_if_it_lacks_a_commit_that_is_too_large_to_hold(it: Capture) -> None:
    def has_three_views() -> bool:
        views.update(it.sql("SELECT pid FROM pg_stat_activity WHERE state = 'idle in transaction'"))
        return len(views) >= 3

    views = set()
    with invisible_commit(it, 20 << 20):
        wait_for("further views", has_three_views, interval=0.005)
        assert not it.events("outbox")
    it.expect("outbox", [("c", 3), ("c", 4), ("d", 4), ("d", 2), ("c", 5), ("r", 1)])
    it.expect("slow", [("c", 1)])


def new_rows_are_sent_once_whatever_their_key_and_despite_migrations(it: Capture) -> None:
    """Only a repair repeats a row. `large` is read up to the last key that it had as an `int`."""
    it.sql(f"""{FIRST_TABLE}; CREATE TABLE filled (id int PRIMARY KEY);
               CREATE TABLE deferred (id int PRIMARY KEY DEFERRABLE); ALTER TABLE deferred REPLICA IDENTITY FULL;
               CREATE TABLE hidden (id int, secret int DEFAULT 7, PRIMARY KEY (id, secret));
               CREATE TABLE large (id int PRIMARY KEY, note text) WITH (fillfactor = 10);
               INSERT INTO large SELECT n, repeat('x', 500) FROM generate_series(1, 2200) n""")
    interrupt(it, {"message.key.columns": "public.hidden:id", "column.exclude.list": "public.hidden.secret"})
    for table in "filled", "deferred", "hidden", "large":
        it.sql(f"INSERT INTO {table} VALUES (0), (3000)")
    it.sql("ALTER TABLE filled ADD since float DEFAULT random(); ALTER TABLE large ALTER id TYPE bigint")
    it.worker.start()

    wait_for("end of the snapshot", lambda: not position(it), 120)
    it.expect_repairs({"public.filled", "public.large"})
    it.expect_copy("filled")
    for table in "filled", "deferred", "hidden", "large":
        ids = [event["after"]["id"] for event in it.events(table) if event["source"]["snapshot"] != "incremental"]
        assert sorted(ids) == [key for (key,) in it.sql(f"SELECT id FROM {table} ORDER BY id")], table
    it.expect_warnings("weak_delivery", set())


def a_key_that_is_used_again_does_not_mix_up_large_values(it: Capture) -> None:
    """The lookup for a row's first new key found that key's next owner, whose value then moved on with the row."""
    it.sql("""CREATE TABLE notes (id int PRIMARY KEY, body text); ALTER TABLE notes ALTER body SET STORAGE EXTERNAL;
              INSERT INTO notes SELECT generate_series(1, 40000);
              INSERT INTO notes VALUES (50000, repeat('x', 9000))""")
    it.start(SMALL_COMMITS)
    wait_for("the first rows", lambda: position(it))
    it.worker.kill()
    assert len(it.events("notes")) < 40000, "the kill has missed the snapshot"

    it.sql("""UPDATE notes SET id = -1 WHERE id = 50000; UPDATE notes SET id = -2 WHERE id = -1;
              INSERT INTO notes VALUES (-1, 'other')""")
    it.worker.start()
    wait_for("end of the snapshot", lambda: not position(it), 120)
    created = {event["after"]["id"]: event["after"]["body"] for event in it.events("notes") if event["op"] == "c"}
    assert created == {-1: "other", -2: "x" * 9000}, created


def changes_of_text_keys_share_their_queries(it: Capture) -> None:
    """With a round trip for each change, a busy table's stream cannot catch up. Each query is a transaction."""
    def commits() -> int:
        # A session reports its statistics when it ends.
        sessions = "SELECT 1 FROM pg_stat_activity WHERE application_name ~ '^highw'"
        wait_for("closed sessions", lambda: not it.sql(sessions))
        return it.sql("SELECT xact_commit FROM pg_stat_database WHERE datname = current_database()")[0][0]

    kind, key = TABLES["texts"]
    insert = f"INSERT INTO texts SELECT {key.format(n='n')}, repeat('x', 30) FROM generate_series"
    it.sql(f"CREATE TABLE texts (id {kind}, note text) WITH (fillfactor = 10); {insert}(1, 30000) n")
    it.start(SMALL_COMMITS)
    wait_for("the first rows", lambda: position(it))
    it.worker.kill()

    # The rows lie behind the cursor, ahead of it, and above the ceiling.
    it.sql(f"{insert}(30001, 33000) n; INSERT INTO texts SELECT 'z' || generate_series(1, 1000)")
    earlier = commits()
    it.worker.start()
    wait_for("end of the snapshot", lambda: not position(it), 120)
    it.stop()

    events = it.events("texts")
    assert events[-1]["op"] == "r", "the kill has missed the snapshot"
    assert sorted((event["after"]["id"],) for event in events) == sorted(it.sql("SELECT id FROM texts"))
    queries = commits() - earlier
    print(f"postgres: {queries} queries for 4000 inserts")
    assert queries < 400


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


def a_cursor_that_no_longer_fits_its_key_starts_the_table_again(it: Capture) -> None:
    """The cursor and the inserted row have a label that is renamed, and a number where the key has a UUID now."""
    it.sql("""CREATE TYPE region AS ENUM ('old'); CREATE TABLE t (region region, id int, PRIMARY KEY (region, id));
              INSERT INTO t SELECT 'old', generate_series(1, 30000)""")
    it.start(SMALL_COMMITS)
    wait_for("the first rows", lambda: position(it))
    it.worker.kill()

    it.sql("INSERT INTO t VALUES ('old', 0)")
    it.sql("ALTER TYPE region RENAME VALUE 'old' TO 'new'; ALTER TABLE t ALTER id TYPE uuid USING md5(id::text)::uuid")
    it.worker.start()

    wait_for(lambda: f"end of the snapshot: {it.worker.status('db')}", lambda: not position(it), 120)
    assert len({event["after"]["id"] for event in it.events("t") if event["after"]["region"] == "new"}) == 30001
    it.expect_repairs({"public.t"})


CHECKS = [the_snapshot_resumes_and_meets_the_stream, an_outbox_loses_nothing_while_a_large_table_is_read,
          rows_that_come_and_go_ahead_of_the_snapshot_have_records, a_new_collation_during_the_snapshot_loses_no_row,
          a_row_that_is_inserted_ahead_of_the_snapshot_is_sent_once, changes_of_text_keys_share_their_queries,
          a_cursor_that_no_longer_fits_its_key_starts_the_table_again,
          the_last_rows_have_their_marks_although_new_rows_follow,
          an_insert_that_is_visible_before_an_earlier_commit_is_sent_once,
          a_view_is_dropped_if_it_lacks_a_commit_that_is_too_large_to_hold,
          new_rows_are_sent_once_whatever_their_key_and_despite_migrations,
          an_outbox_with_a_new_key_is_read_again_only_with_consent, an_outbox_with_a_wider_key_is_not_read_again,
          a_key_that_is_used_again_does_not_mix_up_large_values]
