"""Wrong configurations, outages and crashes."""

import itertools
import json
import threading
from concurrent.futures import ThreadPoolExecutor

from harness import wait_for
from setting import SCHEMALESS


def a_wrong_password_is_explained_and_loses_nothing(it):
    it.create_events("locked")
    it.sql("INSERT INTO locked (note) VALUES ('kept')")
    it.write("unlocked", [(None, {"note": "kept"})])
    source, sink = {"mode": "incrementing", "table.whitelist": "locked"}, SCHEMALESS | {"auto.create": True}
    it.source("locked", source | {"connection.password": "hunter2"})
    it.sink("unlocked", sink | {"connection.password": "hunter2"})
    for name in ("locked", "unlocked"):
        status = it.expect_failure(name, it.either("password authentication failed", "Access denied"),
                                   f"127.0.0.1:{it.database.port}", "Check the user and the password")
        assert "hunter2" not in json.dumps(status) + it.worker.log()
    it.source("locked", source)
    it.sink("unlocked", sink)
    assert len(it.read_until("locked", "kept")) == 1
    it.expect("SELECT * FROM unlocked", [("kept",)])


def a_missing_table_is_explained_and_used_once_it_exists(it):
    """The sink tolerates errors, and must not take this for a bad record."""
    it.write("absent_out", [(None, {"note": "kept"})])
    it.source("absent_in", {"mode": "incrementing", "table.whitelist": "absent_in"})
    it.sink("absent_out", SCHEMALESS | {"errors.tolerance": "all"})
    it.expect_failure("absent_in", "absent_in", "does not exist", "Create it")
    it.expect_failure("absent_out", "absent_out", "does not exist", "auto.create=true")
    for table in ("absent_in", "absent_out"):
        it.create_events(table)
    it.sql("INSERT INTO absent_in (note) VALUES ('kept')")
    it.read_until("absent_in", "kept")
    it.expect("SELECT note FROM absent_out", [("kept",)])
    for table in ("absent_in", "absent_out"):
        it.sql(f"ALTER TABLE {table} RENAME TO {table}_away")
    it.write("absent_out", [(None, {"note": "last"})])
    for table in ("absent_in", "absent_out"):
        it.expect_failure(table, table, "exist", "Create")
        it.sql(f"ALTER TABLE {table}_away RENAME TO {table}")
    it.sql("INSERT INTO absent_in (note) VALUES ('last')")
    assert len(it.read_until("absent_in", "last")) == 2
    it.expect("SELECT note FROM absent_out ORDER BY id", [("kept",), ("last",)])


def each_record_is_inserted_and_read_once_across_kills(it):
    """Records flow from a topic into a table without a key, and from there into another topic. The sink tolerates
    errors, and must not take an outage for a bad record."""
    def feed():
        for start in itertools.count(0, 100):
            it.write("stream", [(n, {"note": str(n)}) for n in range(start, start + 100)])
            if is_done.wait(0.1):
                return start + 100

    def wait_for_progress():
        for count in (lambda: it.sql("SELECT count(*) FROM stream")[0][0], lambda: len(it.read("back.stream"))):
            before = count()
            wait_for("progress", lambda count=count, before=before: count() > before)

    it.create_events("stream")
    it.sink("stream", SCHEMALESS | {"errors.tolerance": "all"})
    it.source("back", {"mode": "incrementing", "table.whitelist": "stream", "topic.prefix": "back."})
    is_done = threading.Event()
    with ThreadPoolExecutor() as pool:
        fed = pool.submit(feed)
        try:
            for victim in (it.worker, it.database) * 2:
                wait_for_progress()
                victim.kill()
                for name in ("stream", "back") if victim is it.database else ():
                    it.expect_failure(name, f"127.0.0.1:{it.database.port}", "Check")
                victim.start()
            wait_for_progress()
        finally:
            is_done.set()
    it.write("stream", [(None, {"note": "last"})])
    expected = [*map(str, range(fed.result())), "last"]
    assert [row["note"] for row in it.read_until("back.stream", "last")] == expected
    assert [note for note, in it.sql("SELECT note FROM stream ORDER BY id")] == expected


CHECKS = [a_wrong_password_is_explained_and_loses_nothing, a_missing_table_is_explained_and_used_once_it_exists,
          each_record_is_inserted_and_read_once_across_kills]
