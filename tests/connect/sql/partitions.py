"""Changes that concern several partitions of a topic are applied in their source's order."""

import json
import time

from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient, NewPartitions, NewTopic
from harness import wait_for
from repairs import PARTITIONED, expect_copies, expect_warning, stop
from replicas import REPLICA
from servers import Postgres, consume
from setting import SCHEMALESS, Setting
from sink import UPSERT
from surroundings import command, warnings

UNAVAILABLE = "__debezium_unavailable_value"


class Topic:
    """Two partitions of envelopes, as a source without LSNs writes them."""

    def __init__(self, it: Setting, name: str) -> None:
        self.name = name
        self.producer = Producer({"bootstrap.servers": it.broker.bootstrap})
        admin = AdminClient({"bootstrap.servers": it.broker.bootstrap})
        admin.create_topics([NewTopic(name, 2)])[name].result()

    def write(self, partition: int, key: dict, row: dict | None, headers: dict | None = None) -> None:
        value = {"op": "c" if row else "d", "source": {}, "before": None, "after": row}
        encoded = {name: json.dumps(content) for name, content in (headers or {}).items()}
        self.producer.produce(self.name, json.dumps(value), json.dumps(key), partition=partition, headers=encoded)
        assert self.producer.flush(60) == 0
        time.sleep(0.002)  # The next record gets a later timestamp.


def columns(*names: str) -> dict:
    ids = {name: number for number, name in enumerate(names, 1)}
    return {"__highwater.columns": {"table": 1, "ids": ids, "types": dict.fromkeys(names, (20, -1))}}


def a_migration_waits_for_the_older_records_of_other_partitions(it: Setting) -> None:
    """The late record gave the table its old key or column again, and the row its old value."""
    for name, key, column in ("rekeyed", "code", "n"), ("renamed", "id", "amount"):
        topic = Topic(it, name)
        topic.write(1, {"id": 1}, {"id": 1, "code": 7, "n": 0}, columns("id", "code", "n"))
        it.sink(name, UPSERT | SCHEMALESS)
        it.expect(f"SELECT n FROM {name}", [(0,)])
        stop(it, name)

        # A task takes partition 0 first.
        topic.write(1, {"id": 1}, {"id": 1, "code": 7, "n": 1}, columns("id", "code", "n"))
        row = {"id": 1, "code": 7, column: 2}
        topic.write(0, {key: row[key]}, row, columns(*row))
        command(it, "resume", name)
        expect_offsets(it, name, 3)
        assert it.rows(f"SELECT id, code, {column} FROM {name}") == [(1, 7, 2)]
        assert not warnings(it, name)


def a_partition_that_has_overtaken_a_new_key_is_repaired(it: Setting) -> None:
    """The key changes and changes back, so the newest records fit the table as it is."""
    with Postgres() as source:
        source.sql("CREATE TABLE reverted (id int PRIMARY KEY, code int NOT NULL);"
                   "INSERT INTO reverted SELECT n, n FROM generate_series(1, 40) n")
        it.worker.put("reverted-in", source.capture("back") | PARTITIONED)
        wait_for("topic", lambda: it.read("back.public.reverted"), interval=1)
        it.sink("reverted", UPSERT | {"topics": "back.public.reverted", "table.name.format": "reverted"})
        query = "SELECT id, code FROM {} ORDER BY id"
        expect_copies(it, source, query, "reverted", ["reverted"])
        stop(it, "reverted")

        rekey = "ALTER TABLE reverted DROP CONSTRAINT reverted_pkey, ADD PRIMARY KEY ({})".format
        for change in (rekey("code"), "UPDATE reverted SET id = 100 WHERE code = 1", rekey("id"),
                       "DELETE FROM reverted WHERE id = 100", "UPDATE reverted SET code = -code"):
            source.sql(change)
        expect_warning(it, "reverted-in", "it has a new key")
        command(it, "resume", "reverted")
        expect_copies(it, source, query, "reverted", ["reverted"])
        wait_for("no warning", lambda: not warnings(it, "reverted"))


def no_record_overtakes_one_under_an_earlier_key(it: Setting) -> None:
    """The key's schema decides a row's partition, so the copy ended with older values and with deleted rows."""
    rekey = "ALTER TABLE {{0}} DROP CONSTRAINT {{0}}_pkey, ADD PRIMARY KEY ({})".format
    migrations = {
        "defaulted": ["ALTER TABLE {} ALTER id SET DEFAULT 5"],
        "widened": ["ALTER TABLE {} ALTER id TYPE bigint"],
        "returned": [rekey("code"), "UPDATE {} SET v = 9", rekey("id")],
    }
    query = "SELECT code, v FROM {} ORDER BY code"
    with Postgres() as source:
        for table in migrations:
            source.sql(f"CREATE TABLE {table} (id int PRIMARY KEY, code int NOT NULL, v int);"
                       f"INSERT INTO {table} SELECT n, n, 0 FROM generate_series(1, 1500) n")
        it.worker.put("epochs-in", source.capture("epochs") | PARTITIONED)

        for table, statements in migrations.items():
            wait_for("topic", lambda: it.read(f"epochs.public.{table}"), interval=1)  # noqa: B023
            later = ["UPDATE {} SET v = 2", "DELETE FROM {} WHERE id < 99"]
            for statement in ["UPDATE {} SET v = 1", *statements, *later]:
                source.sql(statement.format(table))
        wait_for("the repairs", lambda: {f"epochs.public.{table}".encode() for table in migrations}
                 <= {message.key() for message in consume(it.broker.bootstrap, "__connect-repairs")}, interval=1)

        for table in migrations:
            it.sink(table, UPSERT | {"topics": f"epochs.public.{table}", "table.name.format": table, "tasks.max": 2})
        for table in migrations:
            expect_copies(it, source, query, table, [table])
        it.worker.call("DELETE", "/connectors/epochs-in")


def no_record_overtakes_one_from_before_partitions_were_added(it: Setting) -> None:
    """A key's newer records were in the new partitions, which a sink that lagged read first."""
    for name, is_reset in ("widened_live", False), ("widened_reset", True):
        topic = f"{name}.public.{name}"

        def expect_records(count: int, topic: str = topic) -> None:
            wait_for(f"{count} records", lambda: len(consume(it.broker.bootstrap, topic)) >= count, interval=1)

        with Postgres() as source:
            source.sql(f"CREATE TABLE {name} (id int PRIMARY KEY, v text);"
                       f"INSERT INTO {name} SELECT n, repeat('old', 300) FROM generate_series(1, 3000) n")
            it.worker.put(f"{name}-in", source.capture(name))
            expect_records(3000)

            stop(it, f"{name}-in")
            admin = AdminClient({"bootstrap.servers": it.broker.bootstrap})
            admin.create_partitions([NewPartitions(topic, 4)])[topic].result()
            if is_reset:
                it.worker.call("DELETE", f"/connectors/{name}-in/offsets")
            source.sql(f"UPDATE {name} SET v = 'new'; DELETE FROM {name} WHERE id > 2900")
            command(it, "resume", f"{name}-in")
            expect_records(5900)

            it.sink(name, UPSERT | {"topics": topic, "table.name.format": name, "tasks.max": 2})
            it.expect(f"SELECT max(v), count(*) FROM {name}", [("new", 2900)])
            it.worker.call("DELETE", f"/connectors/{name}-in")


def a_large_value_waits_for_its_old_key(it: Setting) -> None:
    """The insert overtook the last update of the old key, and copied the older value."""
    topic = Topic(it, "drafts")
    topic.write(1, {"id": 1}, {"id": 1, "body": "old"})
    it.sink("drafts", UPSERT | SCHEMALESS)
    it.expect("SELECT body FROM drafts", [("old",)])
    stop(it, "drafts")

    topic.write(1, {"id": 1}, {"id": 1, "body": "new"})
    topic.write(1, {"id": 1}, None, {"__debezium.newkey": {"id": 2}})
    topic.write(0, {"id": 2}, {"id": 2, "body": UNAVAILABLE}, {"__debezium.oldkey": {"id": 1}})
    command(it, "resume", "drafts")
    it.expect("SELECT id, body FROM drafts", [(2, "new")])
    assert not warnings(it, "drafts")

    # The row got null if the copy lacked it.
    topic.write(1, {"id": 3}, None, {"__debezium.newkey": {"id": 4}})
    topic.write(0, {"id": 4}, {"id": 4, "body": UNAVAILABLE}, {"__debezium.oldkey": {"id": 3}})
    it.expect_failure("drafts", "offset 1 of drafts-0", "lacks its large values")


def tasks_that_lag_follow_changes_that_span_partitions(it: Setting) -> None:
    with Postgres() as source:
        source.sql("CREATE TABLE pages (id int PRIMARY KEY, code int NOT NULL, body text);"
                   "ALTER TABLE pages ALTER body SET STORAGE EXTERNAL;"
                   "INSERT INTO pages SELECT n, n, repeat('x', 3000) FROM generate_series(1, 12) n")
        it.worker.put("pages-in", source.capture("site") | PARTITIONED)
        wait_for("topic", lambda: it.read("site.public.pages"), interval=1)
        it.sink("pages", REPLICA | {"topics": "site.public.pages", "tasks.max": 2})
        query = "SELECT id, code, length(body) FROM pages ORDER BY id"
        it.expect(query, source.sql(query))

        # Each row takes the key that its neighbour has just left.
        stop(it, "pages")
        source.sql("UPDATE pages SET body = repeat('x', 3000 + id)")
        source.sql("".join(f"UPDATE pages SET id = id + 1 WHERE id = {number};" for number in range(12, 0, -1)))
        command(it, "resume", "pages")
        it.expect(query, source.sql(query))

        # The values were saved under the column's old name, and looked for under its new one.
        stop(it, "pages")
        source.sql("UPDATE pages SET id = id + 100")
        source.sql("ALTER TABLE pages RENAME body TO content; UPDATE pages SET code = code + 100")
        command(it, "resume", "pages")
        renamed = query.replace("body", "content")
        it.expect(renamed, source.sql(renamed))
        source.sql("ALTER TABLE pages RENAME content TO body; UPDATE pages SET code = code + 100")
        it.expect(query, source.sql(query))

        stop(it, "pages")
        source.sql("UPDATE pages SET body = 'old'")
        time.sleep(1)  # Records in the same transaction of the topic can cause a needless warning.
        source.sql("ALTER TABLE pages DROP CONSTRAINT pages_pkey, ADD PRIMARY KEY (code); UPDATE pages SET body = 'y'")
        command(it, "resume", "pages")
        it.expect(query, source.sql(query))
        assert "may differ" not in str(it.worker.status("pages"))


def expect_offsets(it: Setting, name: str, total: int) -> None:
    def committed() -> int:
        offsets = it.worker.call("GET", f"/connectors/{name}/offsets")["offsets"]
        return sum(entry["offset"]["kafka_offset"] for entry in offsets)
    wait_for(f"{total} committed records of {name}", lambda: committed() == total)


CHECKS = [
    a_migration_waits_for_the_older_records_of_other_partitions,
    a_partition_that_has_overtaken_a_new_key_is_repaired,
    no_record_overtakes_one_under_an_earlier_key,
    no_record_overtakes_one_from_before_partitions_were_added,
    a_large_value_waits_for_its_old_key,
    tasks_that_lag_follow_changes_that_span_partitions,
]
