"""The source's modes."""

import json

from harness import wait_for
from servers import wait_for_messages
from setting import SOURCE

MODES = {"counter": "incrementing", "time": "timestamp", "both": "timestamp+incrementing"}


def bulk_mode_copies_each_table_again_and_again(it):
    for table in ("bulk_a", "bulk_b"):
        it.sql(f"CREATE TABLE {table} (n int, note text)")
        it.sql(f"INSERT INTO {table} SELECT seq, '{table}' FROM {it.numbers(3)}")
    it.source("bulk", {"mode": "bulk", "table.include.list": r".*\.bulk_.", "topic.prefix": "db.", "tasks.max": 5,
                       "poll.interval.ms": 1000})
    it.worker.wait_for_tasks("bulk", count=2)
    for table in ("bulk_a", "bulk_b"):
        wait_for_messages(it.broker.bootstrap, f"db.{table}", 6)
        assert it.read(f"db.{table}")[:6] == [{"n": n, "note": table} for n in (1, 2, 3)] * 2


def each_mode_reads_a_change_once_across_a_restart(it):
    """All the first rows have one timestamp, and fill several batches."""
    it.create_events("events")
    it.sql(f"INSERT INTO events (note) SELECT 'old' FROM {it.numbers(250)}")
    for name, mode in MODES.items():
        it.source(name, {"mode": mode, "timestamp.column.name": "at", "table.whitelist": "events",
                         "topic.prefix": f"{name}.", "batch.max.rows": 100})
    for name in MODES:
        wait_for_messages(it.broker.bootstrap, f"{name}.events", 250)
        it.worker.call("POST", f"/connectors/{name}/tasks/0/restart")
    it.sql("UPDATE events SET note = 'changed', at = CURRENT_TIMESTAMP(6) WHERE id = 7")
    it.sql("INSERT INTO events (note) VALUES ('last')")
    for name in MODES:
        rows = it.read_until(f"{name}.events", "last")
        assert [row["id"] for row in rows[:250]] == list(range(1, 251))
        assert [row["note"] for row in rows[250:]] == (["last"] if name == "counter" else ["changed", "last"])
    (stored,) = it.worker.call("GET", "/connectors/counter/offsets")["offsets"]
    assert stored == {"partition": {"protocol": "1", "table": it.either("public", "shop") + ".events"},
                      "offset": {"incrementing": rows[-1]["id"]}}, stored


def a_query_may_join_and_filter(it):
    it.create_events("sales")
    it.sql("CREATE TABLE prices (note varchar(10), price int)")
    it.sql("INSERT INTO prices VALUES ('tea', 3), ('gold', 900), ('last', 1)")
    it.sql("INSERT INTO sales (note) VALUES ('tea'), ('gold')")
    it.source("query", {"mode": "timestamp+incrementing", "incrementing.column.name": "id",
                        "timestamp.column.name": "at", "topic.prefix": "cheap",
                        "query": "SELECT s.*, price FROM sales s JOIN prices USING (note) WHERE price < 10;"})
    it.read_until("cheap", "tea")
    it.sql("INSERT INTO sales (note) VALUES ('gold'), ('last')")
    assert [(row["id"], row["price"]) for row in it.read_until("cheap", "last")] == [(1, 3), (4, 1)]


def a_row_that_commits_late_is_not_lost(it):
    """The connectors that ignore open transactions show that the row was late enough to be lost."""
    it.create_events("late")
    it.sql("INSERT INTO late (note) VALUES ('first')")
    names = [f"{name}-{policy}" for policy in ("wait", "ignore") for name in MODES]
    for name in names:
        mode, policy = name.split("-")
        it.source(name, {"mode": MODES[mode], "timestamp.column.name": "at", "table.whitelist": "late",
                         "topic.prefix": f"{name}.", "open.transactions": policy})
    for name in names:
        it.read_until(f"{name}.late", "first")
    with it.session() as slow:
        slow.cursor().execute("INSERT INTO late (note) VALUES ('late')")
        it.sql("INSERT INTO late (note) VALUES ('prompt')")
        for name in MODES:
            it.read_until(f"{name}-ignore.late", "prompt")
        wait_for("lag in the status", lambda: it.worker.status("counter-wait")["tasks"][0]["lag"]["ms"])
        slow.commit()
    it.sql("INSERT INTO late (note) VALUES ('last')")
    for name in names:
        notes = [row["note"] for row in it.read_until(f"{name}.late", "last")]
        assert notes == ["first", *["late"] * name.endswith("wait"), "prompt", "last"], (name, notes)


def a_pasted_configuration_with_a_chain_of_transforms_runs(it):
    it.sql("CREATE TABLE accounts (number varchar(10) PRIMARY KEY, owner text, "
           "changed timestamp NOT NULL DEFAULT CURRENT_TIMESTAMP)")
    it.sql("INSERT INTO accounts (number, owner) VALUES ('a', 'Ada'), ('b', 'Bo')")
    transforms = "org.apache.kafka.connect.transforms"
    it.worker.call("POST", "/connectors", {"name": "accounts", "config": it.login | {
        "connector.class": SOURCE, "mode": "timestamp", "timestamp.column.name": "changed",
        "table.whitelist": "accounts", "topic.prefix": "", "validate.non.null": False,
        "key.converter": "org.apache.kafka.connect.storage.StringConverter",
        "value.converter": "org.apache.kafka.connect.json.JsonConverter", "value.converter.schemas.enable": False,
        "transforms": "key,unwrap,trim",
        "transforms.key.type": f"{transforms}.ValueToKey", "transforms.key.fields": "number",
        "transforms.unwrap.type": f"{transforms}.ExtractField$Key", "transforms.unwrap.field": "number",
        "transforms.trim.type": f"{transforms}.ReplaceField$Value", "transforms.trim.blacklist": "number,changed"}})
    messages = wait_for_messages(it.broker.bootstrap, "accounts", 2)
    assert sorted((message.key(), json.loads(message.value())) for message in messages) == [
        (b"a", {"owner": "Ada"}), (b"b", {"owner": "Bo"})]


CHECKS = [bulk_mode_copies_each_table_again_and_again, each_mode_reads_a_change_once_across_a_restart,
          a_query_may_join_and_filter, a_row_that_commits_late_is_not_lost,
          a_pasted_configuration_with_a_chain_of_transforms_runs]
