"""What the sink does to tables."""

import json
from datetime import datetime
from decimal import Decimal

from confluent_kafka import Producer
from harness import wait_for
from servers import wait_for_messages
from setting import SCHEMALESS, struct

UPSERT = {"insert.mode": "upsert", "pk.mode": "record_key", "delete.enabled": True, "auto.create": True,
          "auto.evolve": True}


def item(number, name):
    return struct({"id": number}, id="int32"), name and struct({"id": number, "name": name}, id="int32", name="string")


def parsed(value):
    """MariaDB's JSON is text."""
    return json.loads(value) if isinstance(value, str) else value


def records_insert_upsert_update_and_delete_rows(it):
    it.write("items", [item(1, "a"), item(2, "b"), item(1, "c"), item(2, None), item(3, "d"), item(2, "e"),
                       item(3, None), item(4, "f")])
    it.sql("CREATE TABLE items_updated (id int PRIMARY KEY, name text)")
    it.sql("INSERT INTO items_updated VALUES (3, 'x'), (4, 'x'), (5, 'x')")
    it.sink("items", UPSERT)
    it.sink("log", {"topics": "items", "table.name.format": "${topic}_log", "auto.create": True, "pk.mode": "kafka"})
    it.sink("updated", {"topics": "items", "table.name.format": "items_updated", "insert.mode": "update",
                        "pk.mode": "record_value", "pk.fields": "id"})
    it.expect("SELECT * FROM items ORDER BY id", [(1, "c"), (2, "e"), (4, "f")])
    it.expect("SELECT __connect_offset, name FROM items_log ORDER BY 1",
              [(0, "a"), (1, "b"), (2, "c"), (4, "d"), (5, "e"), (7, "f")])
    it.expect("SELECT * FROM items_updated ORDER BY id", [(3, "d"), (4, "f"), (5, "x")])


def keys_that_differ_in_case_accents_or_spaces_stay_apart(it):
    keys = ["a", "A", "á", "a ", "a\\", "a'"]
    it.write("words", [(key, {"n": n}) for n, key in enumerate(keys)] + [("A", None), ("a", {"n": 9})])
    it.sink("words", UPSERT | SCHEMALESS | {"pk.fields": "word"})
    it.expect("SELECT word, n FROM words ORDER BY n", [("á", 2), ("a ", 3), ("a\\", 4), ("a'", 5), ("a", 9)])


def a_new_field_adds_a_column_once_that_is_allowed(it):
    size = {"type": "int32", "optional": False, "default": 7}
    it.write("grown", [item(1, "a")])
    it.sink("grown", UPSERT | {"auto.evolve": False})
    it.expect("SELECT * FROM grown", [(1, "a")])
    it.write("grown", [(item(2, None)[0], struct({"size": 8, "tag": "t"}, size=size, tag="string"))])
    it.expect_failure("grown", "has no column", "size", "auto.evolve=true")
    it.sink("grown", UPSERT)
    it.expect("SELECT * FROM grown ORDER BY id", [(1, "a", 7, None), (2, None, 8, "t")])


def nested_values_become_json_or_arrays(it):
    address = {"type": "struct", "fields": [{"field": "city", "type": "string"}, {"field": "zip", "type": "int32"}]}
    value = {"home": {"city": "Köln", "zip": 50667}, "earlier": [{"city": "O'Fallon \\", "zip": 1}],
             "tags": ["a,b", 'c"', "NULL", None], "scores": {"x": 1.5}}
    it.write("nested", [(None, struct(
        value, home=address, earlier={"type": "array", "items": address},
        tags={"type": "array", "items": {"type": "string", "optional": True}},
        scores={"type": "map", "keys": {"type": "string"}, "values": {"type": "double"}}))])
    it.sink("nested", {"auto.create": True})
    it.expect("SELECT count(*) FROM nested", [(1,)])
    assert [parsed(column) for column in it.sql("SELECT * FROM nested")[0]] == list(value.values())


def json_without_schemas_creates_and_extends_a_table(it):
    it.write("loose", [({"id": 1}, {"name": "a", "later": None, "ok": True}),
                       ({"id": 2}, {"name": "b", "later": 2**40, "ratio": 0.25, "more": {"list": [1, None]}})])
    it.sink("loose", UPSERT | SCHEMALESS)
    it.expect("SELECT id, name, ok, later, ratio FROM loose ORDER BY id",
              [(1, "a", True, None, None), (2, "b", None, 2**40, 0.25)])
    assert parsed(it.sql("SELECT more FROM loose WHERE id = 2")[0][0]) == {"list": [1, None]}


def json_without_schemas_takes_the_types_of_existing_columns(it):
    it.sql(f"CREATE TABLE typed (id int, at {it.either('timestamp', 'datetime')}(3), price decimal(6, 2))")
    it.write("typed", [(None, {"ID": 1, "at": "2024-03-01T01:00:00.5+01:00", "price": 19.99}),
                       (None, {"id": "2", "at": 1709251200500, "price": "19.99"})])
    it.sink("typed", SCHEMALESS)
    it.expect("SELECT * FROM typed ORDER BY id",
              [(n, datetime(2024, 3, 1, 0, 0, 0, 500_000), Decimal("19.99")) for n in (1, 2)])


def a_refused_record_follows_the_error_tolerance(it):
    it.sql("CREATE TABLE picky (id int PRIMARY KEY, name varchar(3) NOT NULL, CHECK (id <> 13))")
    refused = {5: {"id": 4, "name": "dup"}, 9: {"id": 9, "name": "too long"}, 13: {"id": 13, "name": "ok"},
               14: {"id": 14, "name": None}, 20: {"id": "twenty", "name": "ok"}, 21: [21]}
    it.write("picky", [(None, refused.get(n, {"id": n, "name": "ok"})) for n in range(30)])
    it.sink("picky", SCHEMALESS)
    it.expect_failure("picky", "offset")
    it.sink("picky", SCHEMALESS | {"errors.tolerance": "all", "errors.deadletterqueue.topic.name": "refused"})
    it.expect("SELECT id FROM picky ORDER BY id", [(n,) for n in range(30) if n not in refused])
    letters = wait_for_messages(it.broker.bootstrap, "refused", len(refused))
    assert sorted(letter.value().decode() for letter in letters) == sorted(map(json.dumps, refused.values()))


def offsets_that_are_changed_over_rest_reach_the_target(it):
    def rewind(method, body=None):
        it.worker.call("PUT", "/connectors/again/stop")
        wait_for("the change of offsets", lambda: it.worker.request(method, "/connectors/again/offsets", body).ok)
        it.worker.call("PUT", "/connectors/again/resume")

    it.write("again", [(None, {"n": n}) for n in range(3)])
    it.sink("again", SCHEMALESS | {"auto.create": True})
    counts = "SELECT count(*) FROM again GROUP BY n ORDER BY n"
    it.expect(counts, [(1,), (1,), (1,)])
    rewind("PATCH", {"offsets": [{"partition": {"kafka_topic": "again", "kafka_partition": 0},
                                  "offset": {"kafka_offset": 2}}]})
    it.expect(counts, [(1,), (1,), (2,)])
    rewind("DELETE")
    it.expect(counts, [(2,), (2,), (3,)])


def a_header_keeps_its_text(it):
    producer = Producer({"bootstrap.servers": it.broker.bootstrap})
    producer.produce("headed", value='{"n": 1}', headers=[("agent", "007")])
    assert producer.flush(30) == 0

    it.sink("headed", SCHEMALESS | {"auto.create": True, "pk.mode": "record_header", "pk.fields": "agent"})
    it.expect("SELECT agent, n FROM headed", [("007", 1)])


CHECKS = [records_insert_upsert_update_and_delete_rows, keys_that_differ_in_case_accents_or_spaces_stay_apart,
          a_new_field_adds_a_column_once_that_is_allowed, nested_values_become_json_or_arrays,
          json_without_schemas_creates_and_extends_a_table, json_without_schemas_takes_the_types_of_existing_columns,
          a_refused_record_follows_the_error_tolerance, offsets_that_are_changed_over_rest_reach_the_target,
          a_header_keeps_its_text]
