"""Initial and incremental snapshots."""

import json
import os
import subprocess
import threading
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

from capture import Capture
from databases import MySql
from servers import produce

COUNT_LOCKS = "SHOW GLOBAL STATUS WHERE Variable_name IN ('Com_lock_tables', 'Com_flush')"


def request_snapshot(it, *arguments):
    subprocess.run([os.environ["HIGHWATER"] + "-connect", "snapshot", "--url", it.worker.url, it.name, *arguments],
                   check=True, stdout=subprocess.DEVNULL)


def the_snapshot_meets_the_stream_across_kills(it):
    # The collation orders these keys differently from their bytes.
    tables = {"items": range(25_000), "words": [f"{'aBéZ'[number % 4]}{number}" for number in range(25_000)]}
    it.sql("CREATE TABLE words (id varchar(9) CHARACTER SET latin1 PRIMARY KEY, n int)")
    for table, ids in tables.items():
        it.fill(table, ids)

    with it.load(tables):
        it.put({"snapshot.slice.ms": 0})
        for table in tables:
            it.wait_for_cursor(table)
            it.crash()
        it.catch_up()
    it.catch_up()
    for table in tables:
        it.expect_exact_history(table)


def tables_of_one_row_have_debeziums_marks(it):
    tables = ["a", "b", "c"]
    for table in tables:
        it.sql(f"CREATE TABLE {table} LIKE items", f"INSERT INTO {table} VALUES (1, 0)")
    it.start()
    it.catch_up()
    marks = [it.events(table)[0]["source"]["snapshot"] for table in tables]
    assert marks == ["first", "last_in_data_collection", "last"], marks


def a_partly_read_table_may_be_migrated(it):
    it.fill("items", range(30_000))
    it.put({"snapshot.slice.ms": 0, "table.exclude.list": ".*_items_.*"})
    it.wait("cursor", lambda: "items" in it.offset().get("snapshot_progress", ""))
    it.worker.kill()
    it.sql("DELETE FROM items WHERE id % 1000 = 0", "CREATE TABLE _items_gho (n int, id bigint PRIMARY KEY)",
           "INSERT INTO _items_gho SELECT n, id FROM items", "RENAME TABLE items TO _items_del, _items_gho TO items",
           "UPDATE items SET n = 1 WHERE id % 1000 = 1", "DELETE FROM items WHERE id % 1000 = 2")
    it.worker.start()
    it.catch_up()

    rows = {(event["after"] or event["before"])["id"]: event["after"] for event in it.events()}
    assert {id: row["n"] for id, row in rows.items() if row} == dict(it.sql("SELECT id, n FROM items"))
    assert "weak_delivery" not in it.status()


def a_stalled_snapshot_releases_its_locks(it):
    it.fill("items", range(30_000))
    it.start()
    it.worker.pause()
    try:
        assert it.sql("SELECT 1 FROM information_schema.innodb_trx"), "the slice has ended too early"
        it.sql("SET lock_wait_timeout = 90", "ALTER TABLE items ADD extra int")
    finally:
        it.worker.resume()
    it.catch_up()
    it.expect_exact_history()


def an_open_transaction_does_not_delay_the_snapshot(it):
    """A lock on both tables once took `items`, waited for `orders`, and so made the server roll back the session."""
    it.sql("CREATE TABLE orders LIKE items")
    it.fill("items", [1])
    with it.server.connect(database=it.name, autocommit=False) as session:
        session.query("INSERT INTO orders VALUES (1, 0)")
        it.start()
        it.expect("r1")
        session.query("INSERT INTO items VALUES (2, 0)")
        session.commit()
    it.expect("r1 c2")
    it.expect_exact_history("orders")


@contextmanager
def slow_commits(it, tables):
    """Keeps transactions over all tables in MySQL's binlog that are not visible yet. None of them may fail."""
    def write(first):
        with it.server.connect(database=it.name, autocommit=False) as session:
            session.query("SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED")
            for id in range(first, first + 4000, 4):
                for table in tables:
                    session.query(f"INSERT INTO {table} VALUES ({id + 100_000}, 0)")
                session.query(f"UPDATE items SET n = n + 1 WHERE id = {id}")
                session.query(f"DELETE FROM items WHERE id = {id + 1}")
                session.query(f"UPDATE items SET id = -id WHERE id = {id + 2}")
                session.commit()
                if is_over.is_set():
                    return

    if not it.is_mariadb:
        it.sql("SET GLOBAL binlog_group_commit_sync_delay = 100000")
        it.stack.callback(it.sql, "SET GLOBAL binlog_group_commit_sync_delay = 0")
    is_over = threading.Event()
    with ThreadPoolExecutor() as pool:
        writers = [pool.submit(write, first) for first in (0, 10_000, 21_000)]
        try:
            yield
        finally:
            is_over.set()
        for writer in writers:
            writer.result()


def expect_exact_snapshot_under_slow_commits(it, orders):
    it.sql(f"CREATE TABLE orders {orders}")
    it.fill("items", range(25_000))
    with slow_commits(it, ["orders", "items"]):
        it.start({"snapshot.slice.ms": 0})
        it.catch_up()
    it.catch_up()
    it.expect_exact_history()
    it.expect_exact_history("orders")


def commits_in_progress_need_no_lock(it):
    locks = it.sql(COUNT_LOCKS)
    expect_exact_snapshot_under_slow_commits(it, "LIKE items")
    assert it.sql(COUNT_LOCKS) == locks


def commits_in_progress_are_exact_without_a_key(it):
    expect_exact_snapshot_under_slow_commits(it, "(id int, n int)")


@contextmanager
def ceaseless_commits(it: Capture, *statements: str) -> Iterator[None]:
    """Repeats a transaction with a new `{id}`. The writers are staggered, so that one is always committing."""
    def write(first: int) -> None:
        with it.server.connect(database=it.name, autocommit=False) as session:
            session.query("SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED")
            for id in range(first, 1_000_000, 8):
                for statement in statements:
                    session.query(statement.format(id=id))
                session.commit()
                if is_over.wait(first * 0.03):
                    return

    it.sql("SET GLOBAL binlog_group_commit_sync_delay = 100000")
    is_over = threading.Event()
    with ThreadPoolExecutor(8) as pool:
        writers = [pool.submit(write, first) for first in range(8)]
        try:
            it.wait("commits", lambda: it.sql("SELECT @@global.gtid_owned") != [("",)])
            yield
        finally:
            is_over.set()
            it.sql("SET GLOBAL binlog_group_commit_sync_delay = 0")
        for writer in writers:
            writer.result()


def a_busy_table_without_a_key_needs_no_lock(it: Capture) -> None:
    """Every row exists twice, so its presence does not show whether a view includes a commit."""
    if it.is_mariadb:
        return
    it.sql("CREATE TABLE log (id int, n int, doc json, KEY (id))", "CREATE TABLE ticks (n int)")
    document = """'{"a": [1, 2.50, 1e30, "é"]}'"""
    it.sql("INSERT INTO log VALUES " + ",".join(f"({id // 4}, {id % 2}, {document})" for id in range(6000)))
    locks = it.sql(COUNT_LOCKS)
    with ceaseless_commits(it, "INSERT INTO log SELECT * FROM log WHERE id = {id} AND n = 0",
                           "UPDATE log SET n = 2 WHERE id = {id} AND n = 1 LIMIT 1", "INSERT INTO ticks VALUES (0)"):
        it.start()
        # Identical rows are exact only if the commits happen to pause.
        it.wait("the end or a stop", lambda: "snapshot" not in it.offset() or "ticks needs a brief lock" in it.status())
    it.catch_up()
    assert it.sql(COUNT_LOCKS) == locks

    rows: Counter[tuple[int, int]] = Counter()
    for event in it.events("log"):
        for image, difference in (event["before"], -1), (event["after"], 1):
            if image:
                rows[image["id"], image["n"]] += difference
    assert rows == Counter(it.sql("SELECT id, n FROM log"))
    assert f"{it.name}.log" not in it.status()
    assert len(it.events("ticks")) == len(it.sql("SELECT n FROM ticks"))


def commits_in_progress_are_exact_without_gtids(it):
    if it.is_mariadb:
        return
    it.server = it.stack.enter_context(MySql("--gtid-mode=OFF"))
    it.create_database()
    expect_exact_snapshot_under_slow_commits(it, "LIKE items")


def an_xa_commit_that_is_not_visible_yet_is_not_undone(it: Capture) -> None:
    """A wait for a replica holds MariaDB's commit after it is logged. A chunk then sent the old row."""
    if not it.is_mariadb:
        return
    it.fill("items", [1])
    signals = f"{it.name}-signals"
    produce(it.bootstrap, signals, [("another connector", "{}")])
    it.start({"snapshot.mode": "no_data", "signal.enabled.channels": "kafka", "signal.kafka.topic": signals})
    it.catch_up()
    it.sql("XA START 'a', 'b'", "UPDATE items SET n = 1", "XA END 'a', 'b'", "XA PREPARE 'a', 'b'")

    release = "SET GLOBAL rpl_semi_sync_master_enabled = OFF"
    it.stack.callback(it.sql, release)
    it.sql("SET GLOBAL rpl_semi_sync_master_wait_point = AFTER_SYNC, GLOBAL rpl_semi_sync_master_timeout = 120000",
           "SET GLOBAL rpl_semi_sync_master_enabled = ON")
    with ThreadPoolExecutor() as pool:
        commit = pool.submit(it.sql, "XA COMMIT 'a', 'b'")
        it.wait("the update", it.events)
        signal = {"type": "execute-snapshot", "data": {"data-collections": [f"{it.name}.items"]}}
        produce(it.bootstrap, signals, [(it.name, json.dumps(signal))])
        it.wait("a wait or the row", lambda: "not yet visible" in it.status() or it.repairs("items"))
        it.sql(release)
        commit.result()
    it.wait("the row", lambda: it.repairs("items"))
    it.expect_equal("items")


def a_trial_prints_rows(it):
    it.fill("items", [4711])
    path = it.worker.dir / "trial.properties"
    path.write_text("".join(f"{key}={value}\n" for key, value in (it.config() | {"name": it.name}).items()))
    printed = subprocess.check_output([os.environ["HIGHWATER"] + "-connect", "try", path], text=True, timeout=60)
    assert "4711" in printed, printed


def snapshot_modes_are_followed(it):
    it.sql("CREATE TABLE keyless (id int, n int)", "INSERT INTO keyless VALUES (1, 0)")
    it.fill("items", [1])
    it.start({"snapshot.mode": "schema_only"})
    it.expect("")
    with it.stopped():
        it.put({"snapshot.mode": "always", "snapshot.locking.mode": "none"})
    it.wait("rows", it.events)
    it.expect("r1")
    it.expect_exact_history("keyless")

    with it.stopped():
        it.sql("SET sql_log_bin = 0", "ALTER TABLE items ADD unlogged int", "SET sql_log_bin = 1", "DELETE FROM items")
        it.put({"snapshot.mode": "recovery"})
    it.expect("r1 d1")

    for mode in ("initial_only", "never"):
        prefix = f"{it.name}-{mode}"
        it.put({"snapshot.mode": mode, "topic.prefix": prefix, "table.include.list": ".*keyless"})
        events = it.wait(mode, lambda prefix=prefix: it.values(f"{prefix}.{it.name}.keyless"))
        assert [event["op"] for event in events] == ["c" if mode == "never" else "r"]


def an_incremental_snapshot_survives_writes_and_a_kill(it):
    ids = range(3000)
    it.fill("items", ids)
    it.sql("CREATE TABLE shop.signals (id varchar(42) PRIMARY KEY, type varchar(32), data text)")
    it.start({"snapshot.mode": "no_data", "signal.data.collection": "shop.signals",
              "incremental.snapshot.chunk.size": 20})
    with it.load({"items": ids[:-1]}):
        data = json.dumps({"data-collections": [f"{it.name}.items"]})
        it.sql(f"INSERT INTO shop.signals VALUES ('1', 'execute-snapshot', '{data}')")
        it.wait("chunk", lambda: any(event["op"] == "r" for event in it.events()))
        it.crash()
        it.wait("last row", lambda: any(event["after"] == {"id": ids[-1], "n": 0} for event in it.events()))
    it.catch_up()

    rows = {}
    read = set()
    for event in it.events():
        id = (event["after"] or event["before"])["id"]
        if event["op"] == "r":
            assert id not in read and rows.get(id, event["after"]) == event["after"], event
            read.add(id)
        rows[id] = event["after"]
    assert {id: row["n"] for id, row in rows.items() if row} == dict(it.sql("SELECT * FROM items"))


def chunks_follow_keys_of_any_type(it):
    keys = {"enum('z', 'a')": "'z','a'", "datetime(6)": "'2020-01-01 00:00:00.000001','2020-01-01'",
            "varbinary(2)": "0xff,0x0027", "decimal(30, 1)": f"{10**25}.1,{10**25}.2", "float": "0.1,0.2",
            "char(2) CHARACTER SET utf16": "'a''','B'", "bit(9)": "1,256", "time": "'-01:00','99:00'"}
    keys[f"set{tuple(f's{bit}' for bit in range(64))}"] = "'s1','s63'"
    for number, (kind, values) in enumerate(keys.items()):
        rows = ",".join(f"({value}, {n})" for value in values.split(",") for n in range(3))
        it.sql(f"CREATE TABLE t{number} (`a``b` {kind}, n int, PRIMARY KEY (`a``b`, n))",
               f"INSERT INTO t{number} VALUES {rows}")
    it.sql("CREATE TABLE t_keyless (n int)")
    it.start({"snapshot.mode": "no_data", "incremental.snapshot.chunk.size": 1})

    request_snapshot(it, f"{it.name}.t.*", "--where", "n < 2")
    for number, kind in enumerate(keys):
        it.wait(kind, lambda number=number: [event["after"]["n"] for event in it.events(f"t{number}")] == [0, 1, 0, 1])
    it.expect_status("RUNNING", "no primary key")


def a_condition_names_only_published_columns(it):
    """The rows that a condition selects would reveal the values of an excluded column."""
    it.sql("CREATE TABLE t (id int PRIMARY KEY, grade int, salary int)",
           "INSERT INTO t VALUES (1, 1, 900), (2, 2, 100)")
    it.start({"snapshot.mode": "no_data", "column.exclude.list": f"{it.name}.t.salary"})

    request_snapshot(it, f"{it.name}.t", "--where", "salary > 500")
    it.expect_status("RUNNING", "only the columns that the connector publishes")

    request_snapshot(it, f"{it.name}.t", "--where", "grade = 2")
    it.wait("the selected row", lambda: [event["after"] for event in it.events("t")] == [{"id": 2, "grade": 2}])


CHECKS = [tables_of_one_row_have_debeziums_marks,
          the_snapshot_meets_the_stream_across_kills, a_partly_read_table_may_be_migrated, a_trial_prints_rows,
          snapshot_modes_are_followed, an_incremental_snapshot_survives_writes_and_a_kill,
          chunks_follow_keys_of_any_type, a_stalled_snapshot_releases_its_locks,
          an_open_transaction_does_not_delay_the_snapshot, commits_in_progress_need_no_lock,
          commits_in_progress_are_exact_without_a_key, commits_in_progress_are_exact_without_gtids,
          a_condition_names_only_published_columns, a_busy_table_without_a_key_needs_no_lock,
          an_xa_commit_that_is_not_visible_yet_is_not_undone]
