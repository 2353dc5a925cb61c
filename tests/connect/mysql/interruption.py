"""Initial snapshots that are interrupted, while the application goes on."""

from capture import Capture
from databases import MySql
from servers import SMALL_COMMITS
from snapshot import request_snapshot

ROWS = 25_000


def kill_in_table(it: Capture, table: str, keys: dict | None = None) -> None:
    it.put(SMALL_COMMITS | {"snapshot.slice.ms": 0} | (keys or {}))
    it.wait_for_cursor(table)
    it.worker.kill()
    assert len(it.events(table)) < ROWS, "the table must be partly read"


def a_row_that_comes_and_goes_has_its_records(it: Capture) -> None:
    it.sql("CREATE TABLE outbox LIKE items")
    it.fill("items", range(ROWS))
    kill_in_table(it, "items")
    for table in ("items", "outbox"):
        it.sql(f"INSERT INTO {table} VALUES ({ROWS}, 0)", f"UPDATE {table} SET n = 1 WHERE id = {ROWS}",
               f"DELETE FROM {table} WHERE id = {ROWS}")
    it.worker.start()

    it.catch_up()
    for table in ("items", "outbox"):
        assert [event["op"] for event in it.events(table) if event["op"] != "r"] == ["c", "u", "d"], table
        it.expect_exact_history(table)


def changes(it: Capture, table: str) -> list[tuple[str, int]]:
    return [(event["op"], (event["after"] or event["before"])["id"]) for event in it.events(table)]


def a_keyless_row_that_comes_and_goes_has_its_records(it: Capture) -> None:
    """It left no record. Where only `message.key.columns` gave it a key, a row that stayed had a `c` and an `r`."""
    it.sql("CREATE TABLE log (id int, n int)", "CREATE TABLE named LIKE log")
    it.fill("items", range(ROWS))
    kill_in_table(it, "items", {"message.key.columns": f"{it.name}.named:id"})
    for table in "log", "named":
        it.fill(table, [1, 2])
        it.sql(f"UPDATE {table} SET n = 1", f"DELETE FROM {table} WHERE id = 1")
    it.worker.start()

    it.catch_up()
    for table in "log", "named":
        assert changes(it, table) == [("c", 1), ("d", 1), ("r", 2)], changes(it, table)
        it.expect_exact_history(table)
    assert "weak_delivery" not in it.status()


def a_row_that_is_inserted_ahead_of_the_snapshot_is_sent_once(it: Capture) -> None:
    """An outbox published such an event twice, and still did after any DDL."""
    it.sql("CREATE TABLE outbox (id char(36) PRIMARY KEY, n int)", "INSERT INTO outbox VALUES (uuid(), 0)",
           "CREATE TABLE widened LIKE items", "CREATE TABLE swapped LIKE items", "CREATE TABLE rekeyed LIKE items",
           "INSERT INTO rekeyed VALUES (2, 1)")
    it.fill("items", range(ROWS))
    kill_in_table(it, "items", {"table.exclude.list": ".*_swapped_.*"})
    it.sql("INSERT INTO outbox VALUES (uuid(), 1)",
           "INSERT INTO widened VALUES (1, 0)", "ALTER TABLE widened ADD extra int DEFAULT 7, MODIFY id bigint",
           "INSERT INTO swapped VALUES (1, 0)", "CREATE TABLE _swapped_gho LIKE swapped",
           "INSERT INTO _swapped_gho SELECT * FROM swapped",
           "RENAME TABLE swapped TO _swapped_del, _swapped_gho TO swapped",
           "INSERT INTO rekeyed VALUES (1, 2)", "ALTER TABLE rekeyed DROP PRIMARY KEY, ADD PRIMARY KEY (n)")
    it.worker.start()
    it.wait("the stored key", lambda: "streamed_page" in str(it.worker.call("GET", f"{it.path}/offsets")))
    it.crash()

    it.catch_up()
    assert [(event["op"], event["after"]["n"]) for event in it.events("outbox")] == [("c", 1), ("r", 0)]
    assert changes(it, "widened") == changes(it, "swapped") == [("c", 1)]
    # The old row now has the key under which the new one was sent. The repair for the new key then sends both again.
    it.wait("the repair", lambda: len(changes(it, "rekeyed")) >= 5)
    assert changes(it, "rekeyed") == [("c", 1), ("r", 2), ("r", 1), ("r", 2), ("r", 1)]
    assert "streamed_page" not in str(it.worker.call("GET", f"{it.path}/offsets"))
    assert "weak_delivery" not in it.status()


def too_many_new_rows_stop_the_snapshot_until_the_limit_is_raised(it: Capture) -> None:
    it.sql("CREATE TABLE orders LIKE items")
    it.fill("items", range(ROWS))
    kill_in_table(it, "items", {"snapshot.inserts.max": 128})
    it.fill("orders", range(200))
    it.worker.start()
    it.expect_status("FAILED", "Raise snapshot.inserts.max")

    it.put()
    it.catch_up()
    assert changes(it, "orders") == [("c", id) for id in range(200)]
    it.expect_exact_history()


def the_last_rows_have_their_marks_although_new_rows_follow(it: Capture) -> None:
    """The new rows of `orders` fill more than one query, and `outbox` has no others."""
    it.sql("CREATE TABLE orders LIKE items", "CREATE TABLE outbox LIKE items")
    it.fill("items", range(ROWS))
    it.fill("orders", [1, 2])
    kill_in_table(it, "items")
    it.fill("items", range(ROWS, ROWS + 2000))
    it.fill("orders", [0, *range(3, 21_000)])
    it.fill("outbox", range(20))
    it.worker.start()

    it.catch_up()
    marks = [(event["after"]["id"], event["source"]["snapshot"]) for table in ("items", "orders", "outbox")
             for event in it.events(table) if event["op"] == "r" and event["source"]["snapshot"] != "true"]
    assert marks == [(0, "first"), (ROWS - 1, "last_in_data_collection"), (1, "first_in_data_collection"),
                     (2, "last")], marks
    it.expect_exact_history("orders")


def an_outbox_is_read_again_only_with_consent(it: Capture) -> None:
    """A new key makes the snapshot repeat rows. That harms no copy by key, so `items` just starts over."""
    it.sql("CREATE TABLE outbox (id int PRIMARY KEY, aggregatetype char(20), aggregateid char(9), payload text)")
    it.fill("items", range(ROWS))
    kill_in_table(it, "items", {
        "transforms": "box", "transforms.box.type": "io.debezium.transforms.outbox.EventRouter",
        "transforms.box.predicate": "box", "predicates": "box", "predicates.box.pattern": ".*outbox",
        "predicates.box.type": "org.apache.kafka.connect.transforms.predicates.TopicNameMatches"})
    it.sql("DELETE FROM items WHERE id > 10", "ALTER TABLE items MODIFY id bigint",
           f"INSERT INTO outbox VALUES (1, '{it.name}', 'a', 'event')",
           "ALTER TABLE outbox DROP PRIMARY KEY, ADD PRIMARY KEY (aggregateid, id)")
    it.worker.start()
    it.expect_status("FAILED", f"would repeat events of the outbox {it.name}.outbox")
    assert len(it.values(f"outbox.event.{it.name}")) <= 1

    request_snapshot(it, f"{it.name}.outbox")
    it.expect_equal("items")
    assert set(it.values(f"outbox.event.{it.name}")) == {"event"}
    assert "weak_delivery" not in it.status()


def interrupt_keyless_table(it: Capture, *statements: str) -> None:
    it.sql("CREATE TABLE log (id int, n int)")
    it.fill("log", range(ROWS))
    kill_in_table(it, "log")
    it.sql(*statements)
    it.worker.start()


def a_keyless_table_continues_without_duplicates(it: Capture) -> None:
    interrupt_keyless_table(it, "INSERT INTO log VALUES (-1, 0)", f"DELETE FROM log WHERE id = {ROWS - 1}")
    it.catch_up()
    it.expect_exact_history("log")
    assert "weak_delivery" not in it.status()


def a_keyless_table_whose_sent_rows_change_stops_the_task(it: Capture) -> None:
    interrupt_keyless_table(it, "UPDATE log SET n = 1 WHERE id = 0")
    it.expect_status("FAILED", f"{it.name}.log", "no primary key")
    assert {event["after"]["id"]: event["after"]["n"] for event in it.events("log")} == dict(
        it.sql("SELECT * FROM log"))


def a_snapshot_without_its_lock_is_repaired(it: Capture) -> None:
    if it.is_mariadb:
        return
    it.server = it.stack.enter_context(MySql("--gtid-mode=OFF_PERMISSIVE"))
    it.create_database()
    it.fill("items", [1])
    it.start({"snapshot.locking.mode": "none"})
    it.wait("a repair", lambda: it.repairs("items"))
    it.expect_equal("items")


def an_xa_commit_during_the_snapshot_is_repaired_on_mariadb(it: Capture) -> None:
    if not it.is_mariadb:
        return
    it.sql("CREATE TABLE orders LIKE items")
    it.fill("items", range(ROWS))
    kill_in_table(it, "items")
    it.sql("XA START 'a'", "INSERT INTO orders VALUES (1, 0)", "XA END 'a'", "XA PREPARE 'a'", "XA COMMIT 'a'")
    it.worker.start()
    it.wait("a repair", lambda: it.repairs("orders"))
    it.expect_equal("orders")
    assert not it.repairs("items")


CHECKS = [a_row_that_comes_and_goes_has_its_records, a_keyless_table_continues_without_duplicates,
          a_keyless_table_whose_sent_rows_change_stops_the_task, a_snapshot_without_its_lock_is_repaired,
          a_row_that_is_inserted_ahead_of_the_snapshot_is_sent_once,
          a_keyless_row_that_comes_and_goes_has_its_records, the_last_rows_have_their_marks_although_new_rows_follow,
          too_many_new_rows_stop_the_snapshot_until_the_limit_is_raised,
          an_outbox_is_read_again_only_with_consent, an_xa_commit_during_the_snapshot_is_repaired_on_mariadb]
