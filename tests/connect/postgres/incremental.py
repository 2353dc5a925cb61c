"""Incremental snapshots: by each channel, under writes and kill -9, and with bad input."""

import json
import os
import random
import subprocess
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

import psycopg
from capture import Capture
from harness import wait_for
from servers import produce

SIGNALS = "CREATE TABLE signals (id text, type text, data text)"
KEYS = {"snapshot.mode": "no_data", "signal.data.collection": "public.signals", "table.exclude.list": "public.signals",
        "status.update.interval.ms": 1000}
ROWS = 6000


def signal(it, kind, *tables):
    data = json.dumps({"data-collections": [f"public.{table}" for table in tables]})
    it.sql("INSERT INTO signals VALUES ('id', %s, %s)", [f"{kind}-snapshot", data])


def command(it, *arguments, code=0):
    line = [os.environ["HIGHWATER"], "connect", "snapshot", "--url", it.worker.url, "db", *arguments]
    done = subprocess.run(line, capture_output=True, text=True, timeout=120, check=False)
    assert done.returncode == code, done
    return done.stderr


def progress(it):
    offsets = it.worker.call("GET", "/connectors/db/offsets")["offsets"]
    return next((entry["offset"] for entry in offsets if "snapshots_of" in entry["partition"]), {})


def wait_for_progress(it, is_reached):
    wait_for(lambda: f"progress beyond {progress(it)}: {it.worker.status('db')}",
             lambda: (now := progress(it)) and is_reached(now), 120)


def wait_for_rows(it, count):
    wait_for_progress(it, lambda now: now.get("rows_sent", 0) >= count)


def wait_for_end(it):
    wait_for_progress(it, lambda now: now["remaining_tables"] == 0)


def expect_message(it, phrase):
    wait_for(lambda: f"{phrase} in {it.worker.status('db')}", lambda: phrase in str(it.worker.status("db")))


def writer(seed):
    """Changes rows all over the table. Each write gives its row a higher version."""
    def write(connection):
        number = numbers.randrange(ROWS)
        statement = numbers.choice([
            f"UPDATE t SET version = nextval('versions') WHERE n % 600 = {number % 600}",
            f"UPDATE t SET n = {ROWS} + nextval('versions'), name = 'moved' WHERE n = {number}",
            f"INSERT INTO t VALUES ('Inserted', {ROWS} + nextval('versions'), 0)",
            f"DELETE FROM t WHERE n = {number}"])
        with suppress(psycopg.errors.DeadlockDetected):
            connection.execute(f"{statement}; SELECT pg_sleep(0.02)")

    numbers = random.Random(seed)
    return write


def replay(events):
    """The rows after the events. No row of the snapshot may be older than a change before it. Keys are not reused."""
    versions = {}
    deleted = set()
    for event in events:
        name, number, version = (event["after"] or event["before"]).values()
        key = (name, number)
        if event["op"] == "r":
            assert key not in deleted and version >= versions.get(key, 0), f"{event} is outdated"
            assert event["source"]["snapshot"] == "incremental", event
        if event["op"] == "d":
            deleted.add(key)
        versions[key] = version
    return {(*key, version) for key, version in versions.items() if key not in deleted}


def an_incremental_snapshot_is_exactly_once_under_writes_and_kills(it):
    it.sql(f"""{SIGNALS}; CREATE SEQUENCE versions; CREATE TABLE the_end (id int PRIMARY KEY);
               CREATE TABLE t (name varchar(9) COLLATE "und-x-icu", n int, version bigint, PRIMARY KEY (name, n));
               INSERT INTO t SELECT chr(65 + n % 2 * 32 + n % 13), n, 0 FROM generate_series(1, {ROWS}) n""")
    it.start(KEYS | {"incremental.snapshot.chunk.size": 40})
    it.wait_for_streams()

    signal(it, "execute", "t")
    wait_for_rows(it, 1)
    it.database.kill()
    it.database.start()
    with it.load(*map(writer, range(3))):
        for rows, server in [(1000, it.worker), (2200, it.broker), (3400, it.worker)]:
            wait_for_rows(it, rows)
            server.kill()
            server.start()
        wait_for_end(it)
    it.sql("INSERT INTO the_end VALUES (1)")
    it.expect("the_end", [("c", 1)])

    events = it.events("t")
    differing = replay(events) ^ set(it.sql("SELECT * FROM t"))
    assert not differing, list(differing)[:5]
    reads = Counter(event["after"]["n"] for event in events if event["op"] == "r")
    assert set(reads.values()) == {1}, reads.most_common(5)
    between = Counter("".join(event["op"] for event in events).strip("cud").replace("r", ""))
    assert set(between) == set("cud"), f"the stream has not gone on: {between}"
    print(f"postgres: {len(reads)} rows were read incrementally, with {between.total()} changes between them")


def an_incremental_snapshot_waits_for_a_streamed_commit_to_become_visible(it):
    """A commit that waits for a synchronous standby is in the stream, while queries still return the old row."""
    it.sql("CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1), (2)")
    it.start({"snapshot.mode": "no_data"})
    it.wait_for_streams()
    it.sql("ALTER ROLE ALL SET synchronous_commit = local")
    it.sql("ALTER SYSTEM SET synchronous_standby_names = 'absent'")
    it.database.kill()
    it.database.start()

    with ThreadPoolExecutor() as pool:
        pool.submit(it.sql, "SET synchronous_commit = on; DELETE FROM t WHERE id = 1")
        try:
            it.expect("t", [("d", 1)])
            command(it, "public.t")
            expect_message(it, "has not ended")
        finally:
            it.sql("SELECT pg_cancel_backend(pid) FROM pg_stat_activity WHERE wait_event = 'SyncRep'")
    it.expect("t", [("d", 1), ("r", 2)])


def the_command_takes_an_incremental_snapshot_of_a_table_that_is_added_later(it):
    it.sql("""CREATE TABLE a (id int PRIMARY KEY); CREATE TABLE keyless (id int); INSERT INTO a VALUES (1);
              CREATE DOMAIN code AS int; CREATE TABLE b (id code PRIMARY KEY); INSERT INTO b VALUES (1), (2)""")
    it.start({"table.include.list": "public.a,public.keyless"})
    it.expect("a", [("r", 1)])
    assert "table.include.list" in command(it, "public.b", code=2)

    it.start({"incremental.snapshot.chunk.size": 1})
    it.expect_repairs({"public.b"})
    config = it.worker.call("GET", "/connectors/db/config")
    command(it, "public.b", "--where", "id > 1")
    it.expect("b", [("r", 1), ("r", 2), ("r", 2)])

    command(it, "public.keyless", "public.b")
    it.expect("b", [("r", 1), ("r", 2), ("r", 2), ("r", 1), ("r", 2)])
    expect_message(it, "has no key")

    assert "a condition cannot have" in command(it, "public.a", "--where", "id = 1;", code=2)
    command(it, "public.a", "--where", "typo = 1")
    expect_message(it, '"typo" does not exist')
    command(it, "--stop")
    it.expect_warnings("other", set())
    it.expect("a", [("r", 1)])
    assert it.worker.call("GET", "/connectors/db/config") == config


def an_incremental_snapshot_pauses_follows_migrations_and_stops(it):
    it.sql(f"""{SIGNALS}; CREATE TABLE t (id int PRIMARY KEY, secret text, large text);
               ALTER TABLE t ALTER large SET STORAGE EXTERNAL; INSERT INTO t SELECT generate_series(1, {ROWS});
               UPDATE t SET large = repeat('x', 9000) WHERE id = {ROWS}""")
    it.start(KEYS | {"incremental.snapshot.chunk.size": 2, "publication.autocreate.mode": "filtered",
                     "column.exclude.list": "public.t.secret", "repair.exclude.list": "public.t"})
    it.wait_for_streams()
    signal(it, "execute", "t")
    wait_for_rows(it, 1)
    signal(it, "pause")
    wait_for_progress(it, lambda now: now["paused"])
    sent = progress(it)["rows_sent"]

    # The row moves behind the snapshot's position, so only this change can have its large value.
    it.sql(f"UPDATE t SET id = 0 WHERE id = {ROWS}")
    it.expect("t", [*(("r", number + 1) for number in range(sent)), ("d", ROWS), ("c", 0)])
    assert it.events("t")[-1]["after"]["large"] == "x" * 9000

    it.sql("ALTER TABLE t RENAME secret TO renamed; ALTER TABLE t ADD added int, ALTER id TYPE text")
    signal(it, "resume")
    wait_for_rows(it, sent + 1)
    signal(it, "stop", "t")
    wait_for_end(it)
    later = [event["after"] for event in it.events("t")[sent + 2:]]
    assert later[1] == {"id": "1", "large": None, "added": None}, "a new order must start at the first row"
    assert len(later) < ROWS


def a_signal_in_a_topic_starts_an_incremental_snapshot_once(it):
    def request(condition):
        conditions = [{"data-collection": "public.t", "filter": condition}]
        data = {"type": "INCREMENTAL", "data-collections": ["public.*"], "additional-conditions": conditions}
        return json.dumps({"type": "execute-snapshot", "data": data})

    # These rows are more than the bytes of one chunk.
    it.sql("CREATE TABLE t (id int PRIMARY KEY, large text);"
           "INSERT INTO t SELECT n, repeat('x', 500000) FROM generate_series(1, 12) n")
    it.start({"snapshot.mode": "no_data", "signal.enabled.channels": "kafka", "signal.kafka.topic": "signals"})
    it.expect_warnings("stalled_input", {"signal.kafka.topic"})
    produce(it.bootstrap, "signals", [("other", request("true")), ("db", "{"), ("db", request("id > 1"))])
    expected = [("r", number) for number in range(2, 13)]
    it.expect("t", expected)
    expect_message(it, "its JSON is invalid")

    it.worker.kill()
    it.worker.start()
    produce(it.bootstrap, "signals", [("db", request("id = 1"))])
    it.expect("t", [*expected, ("r", 1)])
    it.expect_warnings("other", set())


def a_condition_names_only_published_columns(it):
    """The rows that a condition selects would reveal the values of an excluded column."""
    it.sql("CREATE TABLE t (id int PRIMARY KEY, grade int, salary int); INSERT INTO t VALUES (1, 1, 900), (2, 2, 100)")
    it.start({"snapshot.mode": "no_data", "column.exclude.list": "public.t.salary"})
    it.wait_for_streams()

    command(it, "public.t", "--where", "salary > 500")
    expect_message(it, "only the columns that the connector publishes")

    command(it, "public.t", "--where", "grade = 2")
    it.expect("t", [("r", 2)])


def a_truncation_that_loses_its_envelope_has_a_notice(it: Capture) -> None:
    """The record has neither a key nor a value."""
    it.sql("CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1)")
    it.start({"skipped.operations": "none", "transforms": "row", "transforms.row.field": "after",
              "transforms.row.type": "org.apache.kafka.connect.transforms.ExtractField$Value"})
    wait_for("the row", lambda: it.events("t"))

    it.sql("TRUNCATE t")
    wait_for("the notice", lambda: dict(it.notices()).get("db.public.t"))


CHECKS = [an_incremental_snapshot_is_exactly_once_under_writes_and_kills,
          an_incremental_snapshot_waits_for_a_streamed_commit_to_become_visible,
          the_command_takes_an_incremental_snapshot_of_a_table_that_is_added_later,
          an_incremental_snapshot_pauses_follows_migrations_and_stops,
          a_signal_in_a_topic_starts_an_incremental_snapshot_once,
          a_condition_names_only_published_columns, a_truncation_that_loses_its_envelope_has_a_notice]
