"""Snapshots that the worker OLD_CONNECT has begun continue exactly, also where this version would sort otherwise."""

import os
import sys
from collections import Counter
from functools import partial

import incremental
import keys
from capture import Capture
from harness import wait_for
from main import has_passed
from servers import SMALL_COMMITS
from snapshot import position, replay

ROWS = 20_000
# What follows the creation of the table, for each order of the old version.
ORDERS = {
    "key": "ALTER TABLE t ADD PRIMARY KEY (id)",
    "hashed_key": "CREATE DOMAIN code AS int; ALTER TABLE t ALTER id TYPE code, ADD PRIMARY KEY (id)",
    "hashed_row": "SELECT 1",
}


def use_program(it: Capture, program: str) -> None:
    it.worker.command = lambda: [program, "run", "worker.properties"]
    it.worker.start()


def begin_with_old_worker(it: Capture, config: dict) -> None:
    it.worker.stop()
    use_program(it, os.environ["OLD_CONNECT"])
    it.start(config)


def a_first_snapshot_continues(order: str, it: Capture) -> None:
    it.sql(f"CREATE TABLE t AS SELECT generate_series(1, {ROWS}) id, 0 AS version; {ORDERS[order]};"
           "ALTER TABLE t REPLICA IDENTITY FULL; CREATE TABLE the_end AS SELECT 1 id")
    begin_with_old_worker(it, SMALL_COMMITS)
    wait_for("the first rows", lambda: position(it))
    it.worker.kill()

    it.sql("UPDATE t SET version = 1 WHERE id % 50 = 0; DELETE FROM t WHERE id % 50 = 1;"
           f"UPDATE t SET id = -id WHERE id % 50 = 2; INSERT INTO t VALUES (0, 0), ({ROWS + 1}, 0)")
    use_program(it, os.environ["HIGHWATER"] + "-connect")
    it.expect("the_end", [("r", 1)])

    events = it.events("t")
    assert replay("t", events) == Counter(it.sql("SELECT * FROM t"))
    assert len({event["source"]["lsn"] for event in events if event["op"] == "r"}) > 1, "it was not interrupted"
    it.expect_warnings("snapshot_needed", set())


def both_snapshots_continue_against_the_order_of_the_index(it: Capture) -> None:
    def upgrade(rows_before: int) -> None:
        it.worker.kill()
        assert rows_before < len(it.events("mixed")) < rows_before + ROWS, "it was not interrupted"
        use_program(it, os.environ["HIGHWATER"] + "-connect")

    keys.create_table(it, "mixed", ROWS)
    it.sql(f"{incremental.SIGNALS}; CREATE TABLE the_end AS SELECT 1 id")
    config = incremental.KEYS | SMALL_COMMITS | {"snapshot.mode": "initial"}
    begin_with_old_worker(it, config)
    wait_for("the first rows", lambda: position(it))
    upgrade(0)
    it.expect("the_end", [("r", 1)])

    begin_with_old_worker(it, config)
    incremental.signal(it, "execute", "mixed")
    incremental.wait_for_rows(it, 1)
    upgrade(ROWS)
    incremental.wait_for_end(it)
    assert Counter(event["after"]["n"] for event in it.events("mixed")) == dict.fromkeys(range(1, ROWS + 1), 2)


def main() -> None:
    checks = [both_snapshots_continue_against_the_order_of_the_index]
    for order in ORDERS:
        check = partial(a_first_snapshot_continues, order)
        check.__name__ = f"a_first_snapshot_continues_by_{order}"
        checks.append(check)
    sys.exit([has_passed(check) for check in checks].count(False))


if __name__ == "__main__":
    main()
