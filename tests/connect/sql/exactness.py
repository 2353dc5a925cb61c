"""The source sends each row as it is, or stops."""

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


CHECKS = [a_value_that_its_field_cannot_hold_is_an_error, microseconds_are_dropped_only_on_request]
