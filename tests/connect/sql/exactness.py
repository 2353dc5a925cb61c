"""The source sends each row, and sends it as it is, or else waits or stops."""

import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

from databases import BinlogMariaDb
from harness import wait_for
from servers import SMALL_COMMITS, Standby
from setting import SOURCE, Setting


def start(it: Setting, table: str, keys: dict[str, object] | None = None) -> None:
    """A connector for one table, with nothing but defaults."""
    it.worker.put(table, {"connector.class": SOURCE, "mode": "incrementing", "table.whitelist": table,
                          "poll.interval.ms": 200} | it.login | (keys or {}))


def a_value_that_its_field_cannot_hold_is_an_error(it: Setting) -> None:
    """Such a date was sent as null."""
    it.sql("CREATE TABLE days (id int PRIMARY KEY, note text, day date)")
    odd = it.either("infinity", "0000-00-00")
    it.sql(f"INSERT INTO days VALUES (1, 'corrected', '{odd}')")
    start(it, "days")
    it.expect_failure("days", "the column day", odd)

    it.sql("UPDATE days SET day = '1970-01-02'")
    it.sql(f"INSERT INTO days VALUES (2, 'skipped', '{odd}'), (3, 'last', NULL)")
    start(it, "days", {"errors.tolerance": "all", "batch.max.rows": 1})
    assert [(row["id"], row["day"]) for row in it.read_until("days", "last")] == [(1, 1), (3, None)]


def microseconds_are_dropped_only_on_request(it: Setting) -> None:
    it.sql(f"CREATE TABLE moments (id int PRIMARY KEY, note text, at {it.either('timestamp', 'datetime')}(6))")
    it.sql("INSERT INTO moments VALUES (1, 'whole', '1970-01-01 00:00:01.001')")
    start(it, "moments")
    it.read_until("moments", "whole")

    it.sql("INSERT INTO moments VALUES (2, 'last', '1970-01-01 00:00:02.002002')")
    it.expect_failure("moments", "the column at", "timestamp.granularity")
    start(it, "moments", {"timestamp.granularity": "connect_logical"})
    assert [row["at"] for row in it.read_until("moments", "last")] == [1001, 2002]


def expect_late_row(it: Setting, table: str) -> None:
    it.sql(f"INSERT INTO {table} (note) VALUES ('last')")
    notes = [row["note"] for row in it.read_until(table, "last")]
    assert notes == ["first", "late", "prompt", "last"], notes


def wait_until_held_back(it: Setting, table: str) -> None:
    """Without a wait, the source reads the prompt row instead."""
    def has_decided() -> bool:
        lag_ms = it.worker.status(table)["tasks"][0].get("lag", {}).get("ms") or 0
        return lag_ms > 3000 or len(it.read(table)) > 1
    wait_for("lag in the status", has_decided)


def a_statement_that_has_not_written_yet_is_awaited(it: Setting) -> None:
    """MariaDB lists no transaction for it, although it has read the clock."""
    if it.is_postgres:
        return
    it.create_events("slow")
    it.sql("INSERT INTO slow (note) VALUES ('first')")
    it.source("slow", {"mode": "timestamp", "timestamp.column.name": "at", "table.whitelist": "slow"})
    it.read_until("slow", "first")

    with ThreadPoolExecutor() as pool, it.session() as holder:
        holder.query("DO GET_LOCK('slow', 0)")
        late = pool.submit(it.sql, "INSERT INTO slow (note) VALUES (IF(GET_LOCK('slow', 120), 'late', NULL))")
        wait_for("the statement", lambda: "User lock" in str(it.sql("SHOW PROCESSLIST")))
        it.sql("INSERT INTO slow (note) VALUES ('prompt')")
        wait_until_held_back(it, "slow")
    late.result()
    expect_late_row(it, "slow")


def an_outdated_list_of_transactions_is_not_trusted(it: Setting) -> None:
    """InnoDB does not refresh the list while it is read more than ten times a second."""
    def monitor() -> None:
        with it.session() as session:
            while not is_over.wait(0.01):
                session.query("SELECT count(*) FROM information_schema.innodb_trx")
                has_begun.set()

    if it.is_postgres:
        return
    it.create_events("watched")
    it.sql("INSERT INTO watched (note) VALUES ('first')")
    it.source("watched", {"mode": "incrementing", "table.whitelist": "watched"})
    it.read_until("watched", "first")

    has_begun = threading.Event()
    is_over = threading.Event()
    with ThreadPoolExecutor() as pool, it.session() as slow:
        monitoring = pool.submit(monitor)
        try:
            wait_for("the monitor", has_begun.is_set)
            slow.query("INSERT INTO watched (note) VALUES ('late')")
            it.sql("INSERT INTO watched (note) VALUES ('prompt')")
            wait_until_held_back(it, "watched")
            slow.commit()
        finally:
            is_over.set()
    monitoring.result()
    expect_late_row(it, "watched")


def a_written_row_is_awaited_without_a_privilege(it: Setting) -> None:
    """The user sees no transactions. All rows but the last have one timestamp."""
    if it.is_postgres:
        return
    it.sql("GRANT SELECT ON shop.* TO plain@'127.0.0.1' IDENTIFIED BY 'secret'")
    for mode in ("incrementing", "timestamp"):
        table = f"plain_{mode}"
        insert = f"INSERT INTO {table} (note, at) VALUES ('{{}}', '2020-01-01')".format
        it.create_events(table)
        it.sql(insert("first"))
        with it.session() as slow:
            slow.query(insert("late"))
            it.sql(insert("prompt"))
            it.source(table, {"connection.user": "plain", "mode": mode, "timestamp.column.name": "at",
                              "table.whitelist": table})
            it.read_until(table, "first")
            wait_until_held_back(it, table)
            slow.commit()
        expect_late_row(it, table)


def expect_notes(it: Setting, table: str, notes: list[str]) -> None:
    def found() -> list[str]:
        return [row["note"] for row in it.read(table)]
    wait_for(lambda: f"{notes} in {table}, but {found()}", lambda: found() == notes)


def a_row_that_appears_behind_the_offset_is_sent(it: Setting) -> None:
    """Its transaction has read the clock and has not written, which a standby and a user without PROCESS cannot see."""
    it.create_events("unseen")
    it.sql("INSERT INTO unseen (note) VALUES ('first')")
    keys = {"mode": "timestamp", "timestamp.column.name": "at", "table.whitelist": "unseen"}

    with ExitStack() as stack:
        pool = stack.enter_context(ThreadPoolExecutor())
        if it.is_postgres:
            keys["connection.url"] = stack.enter_context(Standby(it.database)).jdbc
        else:
            it.sql("GRANT SELECT ON shop.* TO plain@'127.0.0.1' IDENTIFIED BY 'secret'")
            keys["connection.user"] = "plain"
        it.source("unseen", keys)
        it.read_until("unseen", "first")

        # These rows have no key.
        query = {"query": "SELECT note, at FROM unseen", "topic.prefix": "stamped"}
        it.source("stamped", {key: value for key, value in keys.items() if key != "table.whitelist"} | query)
        it.read_until("stamped", "first")

        lock = it.either("pg_advisory_lock(1)", "GET_LOCK('unseen', 120)")
        insert = it.either(f"SELECT {lock}; INSERT INTO unseen (note) VALUES ('late')",
                           f"INSERT INTO unseen (note) VALUES (IF({lock}, 'late', NULL))")
        waiters = it.either("SELECT 1 FROM pg_locks WHERE NOT granted",
                            "SELECT 1 FROM information_schema.processlist WHERE state = 'User lock'")
        with it.session() as holder:
            holder.cursor().execute(f"SELECT {lock}")
            late = pool.submit(it.sql, insert)
            wait_for("the statement", lambda: it.sql(waiters))
            it.sql("INSERT INTO unseen (note) VALUES ('prompt')")
            it.read_until("unseen", "prompt")
            it.read_until("stamped", "prompt")
        late.result()
        it.read_until("unseen", "late")
        it.read_until("stamped", "late")
        expect_notes(it, "stamped", ["first", "prompt", "late"])

        # Neither a restart nor another column repeats a row.
        it.worker.call("POST", "/connectors/unseen/tasks/0/restart")
        it.sql("INSERT INTO unseen (note) VALUES ('next')")
        it.read_until("unseen", "next")
        it.sql("ALTER TABLE unseen ADD n int")
        it.sql("INSERT INTO unseen (note) VALUES ('last')")
        expect_notes(it, "unseen", ["first", "prompt", "late", "next", "last"])


def a_late_row_without_a_key_is_sent_once(it: Setting) -> None:
    """A neighbour that had moved on hid it. So did one that was deleted while the task was down."""
    if it.is_postgres:
        return
    it.create_events("crowded")
    it.sql("GRANT SELECT ON shop.* TO plain@'127.0.0.1' IDENTIFIED BY 'secret'")
    it.sql("INSERT INTO crowded (note, at) VALUES ('first', '2020-01-01')")
    it.source("crowded", {"mode": "timestamp", "timestamp.column.name": "at", "connection.user": "plain",
                          "query": "SELECT * FROM crowded", "topic.prefix": "crowded"})
    it.read_until("crowded", "first")
    it.sql("INSERT INTO crowded (note) VALUES ('prompt')")
    it.read_until("crowded", "prompt")
    it.sql("REPLACE INTO crowded SELECT id, 'late', at FROM crowded WHERE note = 'first'")
    expect_notes(it, "crowded", ["first", "prompt", "late"])

    it.worker.call("PUT", "/connectors/crowded/stop")
    it.worker.wait_for_tasks("crowded", count=0)
    it.sql("DELETE FROM crowded WHERE note = 'late'")
    it.sql("ALTER TABLE crowded ADD n int")
    it.sql("INSERT INTO crowded (note, at) VALUES ('later', '2020-01-01')")
    it.worker.call("PUT", "/connectors/crowded/resume")
    expect_notes(it, "crowded", ["first", "prompt", "late", "later"])


def a_late_row_with_the_place_of_a_sent_one_is_sent(it: Setting) -> None:
    """An update within the second of the insert was lost, and so was a row whose counter another one had."""
    if it.is_postgres:
        return
    it.sql("GRANT SELECT ON shop.* TO plain@'127.0.0.1' IDENTIFIED BY 'secret'")
    it.sql("CREATE TABLE coarse (id int PRIMARY KEY, note text, at datetime NOT NULL)")
    it.sql("CREATE TABLE parted (id int NOT NULL, line int, note text, PRIMARY KEY (id, line))")
    it.sql("INSERT INTO coarse VALUES (1, 'new', '2020-01-01')")
    it.sql("INSERT INTO parted VALUES (1, 2, 'prompt')")
    keys = {"connection.user": "plain", "incrementing.column.name": "id"}
    start(it, "coarse", keys | {"mode": "timestamp+incrementing", "timestamp.column.name": "at"})
    start(it, "parted", keys)
    it.source("joined", keys | {"mode": "incrementing", "query": "SELECT * FROM parted", "topic.prefix": "joined"})
    for topic, note in ("coarse", "new"), ("parted", "prompt"), ("joined", "prompt"):
        it.read_until(topic, note)

    it.sql("UPDATE coarse SET note = 'paid'")
    it.sql("INSERT INTO parted VALUES (1, 1, 'late')")
    expect_notes(it, "coarse", ["new", "paid"])
    expect_notes(it, "parted", ["prompt", "late"])
    it.read_until("joined", "late")


def a_move_to_the_primary_loses_no_late_row(it: Setting) -> None:
    """The search for late rows ended while a transaction that the standby had hidden was still open."""
    if not it.is_postgres:
        return
    it.create_events("promoted")
    keys = {"mode": "timestamp", "timestamp.column.name": "at", "table.whitelist": "promoted"}
    with Standby(it.database) as standby, it.session() as slow:
        slow.cursor().execute("SELECT 1")
        it.sql("INSERT INTO promoted (note) VALUES ('prompt')")
        it.source("promoted", keys | {"connection.url": standby.jdbc})
        it.read_until("promoted", "prompt")

        it.source("promoted", keys)
        polls = set()

        def has_polled() -> bool:
            polls.update(it.sql("SELECT query_start FROM pg_stat_activity WHERE datname = current_database() "
                                "AND state = 'idle'"))
            return len(polls) > 5
        wait_for("polls of the primary", has_polled)
        slow.cursor().execute("INSERT INTO promoted (note) VALUES ('late')")
        slow.commit()
    expect_notes(it, "promoted", ["prompt", "late"])


def volatile_rows_without_a_key_stop_where_transactions_are_hidden(it: Setting) -> None:
    """A late row repeated its neighbours, or was taken for one of them and lost."""
    if it.is_postgres:
        return
    it.create_events("ticking")
    it.sql("GRANT SELECT ON shop.* TO plain@'127.0.0.1' IDENTIFIED BY 'secret'")
    it.sql("INSERT INTO ticking (note, at) VALUES ('first', '2020-01-01')")
    it.sql("CREATE VIEW ticks AS SELECT id, note, at, NOW() AS loaded FROM ticking")
    keys = {"mode": "timestamp", "timestamp.column.name": "at", "connection.user": "plain"}

    for name, query in ("aged", "SELECT *, NOW(6) AS seen FROM ticking"), ("viewed", "SELECT * FROM ticks"):
        it.source(name, keys | {"query": query, "topic.prefix": name})
        for _ in range(2):
            wait_for("a stop", lambda name=name: "change with the time" in str(it.worker.status(name)))
            it.worker.call("POST", f"/connectors/{name}/tasks/0/restart")
        expect_notes(it, name, ["first"])

    it.sql("INSERT INTO ticking (note) VALUES ('next')")
    counted = {"mode": "timestamp+incrementing", "incrementing.column.name": "id", "query": "SELECT * FROM ticks"}
    it.source("aged", keys | counted | {"topic.prefix": "aged"})
    expect_notes(it, "aged", ["first", "next"])
    expect_notes(it, "viewed", ["first"])
    it.source("viewed", keys | it.login | {"query": "SELECT * FROM ticks", "topic.prefix": "viewed"})
    expect_notes(it, "viewed", ["first", "next"])


def a_view_that_changes_slowly_with_the_time_stops(it: Setting) -> None:
    """Each of its rows was sent again whenever its age had changed. A larger factor stands for the passing of a day."""
    it.create_events("aging")
    it.sql("INSERT INTO aging (note, at) VALUES ('first', '2020-01-01')")
    days = it.either("CURRENT_DATE - at::date", "DATEDIFF(NOW(), at)")
    it.sql(f"CREATE VIEW ages AS SELECT note, at, ({days}) * 1 AS days FROM aging")
    keys = {"mode": "timestamp", "timestamp.column.name": "at", "query": "SELECT * FROM ages", "topic.prefix": "ages"}

    with ExitStack() as stack:
        if it.is_postgres:
            keys["connection.url"] = stack.enter_context(Standby(it.database)).jdbc
        else:
            it.sql("GRANT SELECT ON shop.* TO plain@'127.0.0.1' IDENTIFIED BY 'secret'")
            keys["connection.user"] = "plain"
        it.source("ages", keys)
        it.read_until("ages", "first")

        it.sql(f"CREATE OR REPLACE VIEW ages AS SELECT note, at, ({days}) * 2 AS days FROM aging")
        for _ in range(2):
            wait_for("a stop", lambda: "change with the time" in str(it.worker.status("ages")))
            it.worker.call("POST", "/connectors/ages/tasks/0/restart")
        expect_notes(it, "ages", ["first"])


def a_volatile_column_neither_repeats_nor_skips_a_row(it: Setting) -> None:
    """The rows of one timestamp were ordered by a digest of all columns, which was another in each query."""
    it.create_events("noisy")
    keys = {"mode": "timestamp", "timestamp.column.name": "at", "batch.max.rows": 2,
            "query": "SELECT note, at, CURRENT_TIMESTAMP(6) AS loaded FROM noisy"}
    it.source("noisy", keys | {"topic.prefix": "noisy"})

    notes = []
    for turn in range(3):
        added = [f"{turn} {number}" for number in range(20)]
        it.sql("INSERT INTO noisy (note) VALUES " + ", ".join(f"('{note}')" for note in added))
        it.sql(f"INSERT INTO noisy (note) VALUES ('end {turn}')")
        notes += [*added, f"end {turn}"]
        it.read_until("noisy", f"end {turn}")
        it.worker.call("POST", "/connectors/noisy/tasks/0/restart")
    it.sql("INSERT INTO noisy (note) VALUES ('last')")
    it.read_until("noisy", "last")
    assert sorted(row["note"] for row in it.read("noisy")) == sorted([*notes, "last"])

    # A limit had cut these rows off from their equals.
    if not it.is_postgres:
        it.sql("GRANT SELECT ON shop.* TO plain@'127.0.0.1' IDENTIFIED BY 'secret'")
        keys["connection.user"] = "plain"
    limited = {"query": "SELECT LEFT(note, 1) AS note, at FROM noisy", "query.suffix": "LIMIT 7"}
    counted = {"query": "SELECT LEFT(note, 1) AS note, CASE WHEN note = 'last' THEN 2 ELSE 1 END AS turn FROM noisy",
               "mode": "incrementing", "incrementing.column.name": "turn"}
    for name, more in (("limited", {}), ("tied", counted)):
        it.source(name, keys | limited | more | {"topic.prefix": name})
        it.read_until(name, "l")
        assert sorted(row["note"] for row in it.read(name)) == sorted(note[0] for note in [*notes, "last"])


def a_timestamp_that_has_changed_since_its_offset_stops_the_task(it: Setting) -> None:
    """A joined column gave all its rows another order, so that some were skipped and others repeated."""
    rows = 60_000
    numbers = it.either(f"generate_series(1, {rows}) seq", f"seq_1_to_{rows}")
    it.create_events("facts")
    it.sql(f"INSERT INTO facts (note) SELECT seq FROM {numbers}")
    it.sql("CREATE TABLE labels AS SELECT 'old' AS label")
    it.source("facts", SMALL_COMMITS | {"mode": "timestamp", "timestamp.column.name": "at", "topic.prefix": "facts",
                                        "query": "SELECT note, at, label FROM facts, labels"})

    def offsets():
        return it.worker.call("GET", "/connectors/facts/offsets")["offsets"]

    def stop():
        it.worker.call("PUT", "/connectors/facts/stop")
        it.worker.wait_for_tasks("facts", count=0)

    def status():
        return str(it.worker.call("GET", "/connectors/facts/status"))

    wait_for("an offset", offsets, interval=0.01)
    stop()
    assert "rows_checksum" in offsets()[0]["offset"], offsets()

    it.sql("UPDATE labels SET label = 'new'")
    it.worker.call("PUT", "/connectors/facts/resume")
    wait_for("a stop", lambda: "read in part, have changed" in status())

    stop()
    it.sql("UPDATE labels SET label = 'old'")
    it.worker.call("PUT", "/connectors/facts/resume")
    wait_for("the last row", lambda: "row_digest" not in offsets()[0]["offset"])
    assert sorted(int(row["note"]) for row in it.read("facts")) == list(range(1, rows + 1))


def a_replica_loses_no_row_that_commits_late(it: Setting) -> None:
    """It shows no transaction of its primary. A neighbour that was deleted while the task was down hid a late row."""
    if it.is_postgres:
        return
    with BinlogMariaDb() as primary, BinlogMariaDb() as replica:
        replica.sql(f"CHANGE MASTER TO master_host = '127.0.0.1', master_port = {primary.port}, "
                    "master_user = 'connect', master_password = 'secret', master_use_gtid = slave_pos")
        replica.sql("START SLAVE")
        primary.sql("CREATE TABLE applied (id int AUTO_INCREMENT PRIMARY KEY, note text)")
        primary.sql("INSERT INTO applied (note) SELECT 'old' FROM seq_1_to_31")
        wait_for("replication", lambda: replica.sql("SHOW TABLES"))
        start(it, "applied", {"connection.url": replica.jdbc})
        notes = ["old"] * 31

        with primary.connect(autocommit=False) as slow:
            slow.query("INSERT INTO applied (note) VALUES ('late')")
            primary.sql("INSERT INTO applied (note) VALUES ('prompt')")
            it.read_until("applied", "prompt")
            slow.commit()
            notes += ["prompt", "late"]
            expect_notes(it, "applied", notes)

            slow.query("INSERT INTO applied (note) VALUES ('later')")
            primary.sql("INSERT INTO applied (note) VALUES ('last')")
            it.read_until("applied", "last")
            it.worker.call("PUT", "/connectors/applied/stop")
            it.worker.wait_for_tasks("applied", count=0)
            primary.sql("DELETE FROM applied WHERE id = 31")
            slow.commit()
        wait_for("replication", lambda: replica.sql("SELECT 1 FROM applied WHERE note = 'later'"))
        it.worker.call("PUT", "/connectors/applied/resume")
        expect_notes(it, "applied", [*notes, "last", "later"])


CHECKS = [a_value_that_its_field_cannot_hold_is_an_error, microseconds_are_dropped_only_on_request,
          a_statement_that_has_not_written_yet_is_awaited, an_outdated_list_of_transactions_is_not_trusted,
          a_written_row_is_awaited_without_a_privilege, a_row_that_appears_behind_the_offset_is_sent,
          a_volatile_column_neither_repeats_nor_skips_a_row, a_replica_loses_no_row_that_commits_late,
          a_timestamp_that_has_changed_since_its_offset_stops_the_task,
          a_late_row_with_the_place_of_a_sent_one_is_sent, a_move_to_the_primary_loses_no_late_row,
          a_late_row_without_a_key_is_sent_once, a_view_that_changes_slowly_with_the_time_stops,
          volatile_rows_without_a_key_stop_where_transactions_are_hidden]
