"""Which documents the sink's keys produce."""

import json
import uuid
from datetime import UTC, datetime

import bson
from bson import json_util
from confluent_kafka.admin import AdminClient, NewTopic
from harness import wait_for
from servers import Postgres, consume
from setting import PACKAGE, Setting, ids, tolerant, writes

JSON = {"value.converter": "org.apache.kafka.connect.json.JsonConverter"}
HANDLER = {"change.data.capture.handler": "RdbmsHandler"}
UNAVAILABLE = "__debezium_unavailable_value"


def without(names, documents):
    return [{name: value for name, value in document.items() if name not in names} for document in documents]


def extended_json_and_bson_keep_their_types(it):
    document = {"z": 1, "long": bson.Int64(2**53 + 1), "double": 1.0, "decimal": bson.Decimal128("1.10"),
                "text": "é\0", "oid": bson.ObjectId(), "bytes": b"\xff", "uuid": bson.Binary.from_uuid(uuid.uuid4()),
                "dates": [datetime(year, 1, 2, tzinfo=UTC) for year in (1900, 1970, 2024)], "min": bson.MinKey(),
                "regex": bson.Regex("^a", "i"), "stamp": bson.Timestamp(2**32 - 1, 2), "a.b": {"$x": None}}
    modes = [json_util.CANONICAL_JSON_OPTIONS, json_util.RELAXED_JSON_OPTIONS, json_util.LEGACY_JSON_OPTIONS]
    stored = it.sink("json", [("plain key", json_util.dumps(document, json_options=mode)) for mode in modes])
    stored += it.sink("bson", [(None, bson.encode(document))],
                      {"value.converter": "org.apache.kafka.connect.converters.ByteArrayConverter"})
    assert [type(found.pop("_id")) for found in stored] == [bson.ObjectId] * 4
    for found in stored:
        assert bson.encode(found, codec_options=it.shop.codec_options) == bson.encode(document), found


def schemas_give_decimals_and_dates(it):
    logical = "org.apache.kafka.connect.data"
    fields = [{"field": "_id", "type": "int16"}, {"field": "long", "type": "int64"},
              {"field": "price", "type": "bytes", "name": f"{logical}.Decimal", "parameters": {"scale": "2"}},
              {"field": "days", "type": "array", "items": {"type": "int32", "name": f"{logical}.Date"}}]
    payload = {"_id": 1, "long": 2, "price": "/w==", "days": [-1]}
    value = {"schema": {"type": "struct", "fields": fields}, "payload": payload}
    too_precise = value | {"payload": payload | {"price": "B" * 24}}
    (found,) = it.sink("typed", [(None, value), (None, too_precise)], JSON | tolerant("typed"))
    expected = {"_id": 1, "long": bson.Int64(2), "price": bson.Decimal128("-0.01"),
                "days": [datetime(1969, 12, 31, tzinfo=UTC)]}
    assert bson.encode(found) == bson.encode(expected), found
    it.check_dead_letters("typed", ["price: a decimal"])


def each_topic_has_its_own_strategies(it):
    own = uuid.uuid4()
    partial = {"document.id.strategy.partial.key.projection.type": "BlockList", "key.projection.list": "_id"}
    by_value = ids("PartialValue") | {"value.projection.type": "AllowList", "value.projection.list": "sku"}
    last = {"sku": 7, "b": 2}
    merged = last | {"a": 1}
    cases = {
        "id.full": (ids("FullKey"), [last | {"_id": {"_id": own.hex, "n": 1}}]),
        "id.partial": (ids("PartialKey") | partial, [last | {"_id": {"n": 1}}]),
        "id.uuid": (ids("UuidProvidedInKey"), [last | {"_id": own}]),
        "insert": (ids("KafkaMetaData") | writes("InsertOneDefault"),
                   [{"_id": "insert#0#0", "sku": 7, "a": 1}, last | {"_id": "insert#0#1"}]),
        "update": (ids("ProvidedInKey") | writes("UpdateOneDefault"), [merged | {"_id": own.hex}]),
        "stamps": (by_value | writes("UpdateOneTimestamps"), [merged | {"_id": {"sku": 7}}]),
        "old.update": (by_value | writes("UpdateOneBusinessKeyTimestamp"), [merged | {"_id": own.hex, "n": 1}]),
        "old.delete": (by_value | writes("DeleteOneBusinessKey"), []),
        "old.key": (writes("DeleteOneDefault"), []),
    }
    keys = {"topics": ",".join(cases)}
    for topic, (overrides, _) in cases.items():
        if topic.startswith("old."):
            it.shop[topic].insert_one({"_id": own.hex, "n": 1, "sku": 7})
        it.produce(topic, [({"_id": own.hex, "n": 1}, value) for value in ({"sku": 7, "a": 1}, last)])
        keys |= {f"topic.override.{topic}.{key}": value for key, value in overrides.items()}
    it.put("overrides", keys)
    it.wait_for_offset("overrides", 2 * len(cases))

    for topic, (_, expected) in cases.items():
        found = without(["_insertedTS", "_modifiedTS"], it.shop[topic].find())
        assert found == expected, (topic, found)
    stamped = it.shop.stamps.find_one()
    assert stamped["_insertedTS"] <= stamped["_modifiedTS"]


def tombstones_delete_only_their_document(it):
    patterns = [{"$ne": 0}, {"$regex": ".", "$options": ""}]
    records = [({"_id": name}, {"n": 1}) for name in "abc"]
    records += [({"_id": name}, None) for name in ["a", "b", *patterns]] + [({"_id": "a"}, {"n": 2})]
    found = it.sink("deletes", records, ids("ProvidedInKey") | tolerant("deletes") | {"delete.on.null.values": True})
    it.check_dead_letters("deletes", ["an operator", "a regular expression"])
    assert found == [{"_id": "c", "n": 1}, {"_id": "a", "n": 2}], found

    rows = [{"item": {"sku": sku, "n": n}} for n, sku in enumerate("aba")]
    records = [(row, row) for row in rows] + [({"item": {"sku": sku}}, None) for sku in ["b", *patterns]]
    keys = ids("PartialKey") | writes("ReplaceOneBusinessKey") | tolerant("business")
    keys |= {"key.projection.type": "allowlist", "key.projection.list": "item.sku.**", "delete.on.null.values": True}
    assert without(["_id"], it.sink("business", [*records, ({"other": 1}, None)], keys)) == rows[2:]
    it.check_dead_letters("business", ["an operator", "an empty document"])


def processors_run_after_the_namespace_is_chosen(it):
    chain = ["BlockListValueProjector", "field.renaming.RenameByMapping", "field.renaming.RenameByRegExp",
             "DocumentIdAdder", "NullFieldValueRemover", "KafkaMetaAdder"]
    keys = ids("ProvidedInValue") | tolerant("chain") | {
        "post.processor.chain": ",".join(f"{PACKAGE}.processor.{name}" for name in chain),
        "value.projection.list": "to,user.card",
        "field.renamer.mapping": "[{'oldName': 'value.id', 'newName': '_id'}]",
        "field.renamer.regexp": json.dumps([{"regexp": r"value\.user\..*", "pattern": "(.)-", "replace": "$1_"}]),
        "namespace.mapper": f"{PACKAGE}.namespace.mapping.FieldPathNamespaceMapper",
        "namespace.mapper.key.database.field": "db", "namespace.mapper.value.collection.field": "to.name"}
    records = [({"db": "other"}, {"id": 1, "to": {"name": "users"}, "user": {"card": 4, "a-b-c": 1, "age": None}}),
               ({"db": "admin"}, {"id": 2}), (None, {"id": 3, "to": {"name": "system.js"}}),
               (None, {"id": 4, "_id": 5}), (None, {"id": 6})]
    assert [found["_id"] for found in it.sink("chain", records, keys)] == [6]
    (found,) = it.client.other.users.find()
    assert found.pop("CREATE_TIME") > 0
    assert found == {"_id": 1, "user": {"a_b_c": 1}, "topic-partition-offset": "chain-0-0"}, found
    it.check_dead_letters("chain", ["internal database", "collection's name", "two fields"])


def envelopes_are_applied(it):
    def keyed(op, number, **row):
        return {"id": number}, {"op": op, "after": {"id": number} | row}

    def keyless(op, before, after):
        return None, {"op": op, "before": before and {"n": before}, "after": after and {"n": after}}

    records = [keyed("r", 1, text="long", dropped=1), keyed("c", 2), keyed("u", 1, text=UNAVAILABLE, note="$text"),
               ({"id": 2}, {"op": "d"}), ({"id": 2}, None), keyed("u", 3, text=UNAVAILABLE), keyed("c", 4),
               keyless("c", None, 1), keyless("c", None, 1), keyless("u", 1, 2), keyless("d", 1, None),
               (None, {"ddl": "CREATE"}), keyed("c", 5, text=UNAVAILABLE), keyless("d", None, None),
               keyless("t", None, None), (None, {"id": 1})]
    keys = JSON | tolerant("changes") | {"value.converter.schemas.enable": False, "repair.delete.enabled": False,
                                         "change.data.capture.handler": f"{PACKAGE}.cdc.debezium.rdbms.RdbmsHandler"}
    found = it.sink("changes", records, keys)
    assert found[:3] == [{"_id": {"id": 1}, "text": "long", "note": "$text"}, {"_id": {"id": 3}, "text": UNAVAILABLE},
                         {"_id": {"id": 4}}], found
    assert without(["_id"], found[3:]) == [{"n": 2}], found
    it.check_dead_letters("changes", ["key has changed", "neither a key", "no field op"])


def a_key_with_other_fields_raises_a_warning(it):
    for name, strategy in (("renamed", "ReplaceOneDefault"), ("partial", "ReplaceOneBusinessKey")):
        it.sink(name, [({"a": 1, "b": b}, {"a": 1, "b": b}) for b in (1, 2)], ids("FullKey") | writes(strategy))
        assert "identify" not in str(it.worker.status(name))
        it.produce(name, [({"a": 1}, {"a": 1})])
        it.wait_for_lasting(name, "identify their documents both by")

    it.shop.earlier.insert_many([{"_id": {"new": 1}}, {"_id": {"old": 1}}])
    it.sink("earlier", [({"new": 1}, {"n": 1})], ids("FullKey"))
    it.wait_for_status("earlier", "identify their documents both by")


def a_changed_key_stops_a_copy_before_it_leaves_a_document(it: Setting) -> None:
    """The row got a second document, with a warning."""
    insert = {"op": "c", "after": {"id": 1, "code": 7}}
    by_id, by_code, keyless = [(key, insert) for key in ({"id": 1}, {"code": 7}, None)]
    for name, records in {"rekeyed": [by_id, by_code], "keyed": [keyless, by_id], "unkeyed": [by_id, keyless]}.items():
        it.produce(name, records)
        it.put(name, HANDLER)
        it.wait_for_status(name, f"the key of {name} has changed")
        it.stop(name)
        it.worker.call("PUT", f"/connectors/{name}/resume")
        it.wait_for_status(name, f"the key of {name} has changed")
        assert it.committed(name) == it.shop[name].count_documents({}) == 1

        it.shop[name].delete_many({})
        it.wait_for_offset(name, 2)
        assert it.shop[name].count_documents({}) == 1
        assert not it.lasting_warnings(name)


def a_key_that_is_added_or_dropped_is_reported_once(it: Setting) -> None:
    keys = HANDLER | {"repair.delete.enabled": False}
    keyed = ({"id": 1}, {"op": "c", "after": {"id": 1}})
    keyless = (None, keyed[1])
    it.sink("running", [keyless, keyed], keys)
    it.wait_for_lasting("running", "a random _id")

    for name, before, after in [("added", keyless, keyed), ("dropped", keyed, keyless)]:
        it.sink(name, [before], keys)
        assert not it.lasting_warnings(name)
        for offset, count in [(2, 1), (3, 0)]:
            it.stop(name)
            it.worker.request("DELETE", f"/connectors/{name}/warnings")
            it.produce(name, [after])
            it.worker.call("PUT", f"/connectors/{name}/resume")
            it.wait_for_offset(name, offset)
            assert len(it.lasting_warnings(name)) == count, it.worker.status(name)


def a_truncation_without_a_repair_stops_the_task(it: Setting) -> None:
    first, last = [({"id": n}, {"op": "c", "after": {"id": n}}) for n in (1, 2)]
    records = [first, (None, {"op": "t", "source": {"table": "t"}}), last]
    it.produce("handled", records)
    it.put("handled", HANDLER)
    it.wait_for_status("handled", "offset 1 of handled-0 is a truncation")
    assert it.committed("handled") == 1
    it.put("handled", HANDLER | {"repair.delete.enabled": False})
    it.wait_for_offset("handled", 3)

    assert len(it.sink("undeleting", records, ids("FullKey"))) == 2
    assert len(it.sink("events", records)) == 3
    assert not it.lasting_warnings("events")


def a_reused_offset_is_reported_and_a_replay_is_not(it: Setting) -> None:
    it.sink("reused", [(None, {"n": 1})], ids("KafkaMetaData"))
    it.stop("reused")
    wait_for("the reset", lambda: it.worker.request("DELETE", "/connectors/reused/offsets").ok)
    it.worker.call("PUT", "/connectors/reused/resume")
    it.wait_for_offset("reused", 1)
    assert not it.lasting_warnings("reused")

    it.stop("reused")
    admin = AdminClient({"bootstrap.servers": it.broker.bootstrap})
    admin.delete_topics(["reused"])["reused"].result()
    admin.create_topics([NewTopic("reused", 1)])["reused"].result()
    it.produce("reused", [(None, {"n": 2})])
    it.worker.call("PUT", "/connectors/reused/resume")
    it.wait_for_lasting("reused", "have replaced different documents")


def a_repair_deletes_the_documents_that_its_source_has_lost(it: Setting) -> None:
    """The documents of truncated rows stayed, while both connectors ran."""
    topic = "mall.public.goods"
    keys = JSON | HANDLER | {"key.converter": JSON["value.converter"], "tasks.max": 2}
    deleting = keys | {"repair.delete.enabled": True, "tasks.max": 1}

    def expect(numbers: range | list[int]) -> None:
        wait_for(lambda: f"{numbers} in {it.worker.status(topic)}",
                 lambda: sorted(found["_id"]["id"] for found in it.shop[topic].find()) == list(numbers), interval=1)

    with Postgres() as source:
        source.sql("CREATE TABLE goods (id int PRIMARY KEY); INSERT INTO goods SELECT generate_series(0, 2499)")
        it.worker.put("goods-in", source.capture("mall") | {"topic.creation.default.partitions": 4,
                                                            "topic.creation.default.replication.factor": 1})
        it.put(topic, keys)
        expect(range(2500))

        source.sql("TRUNCATE goods; INSERT INTO goods SELECT generate_series(0, 1199)")
        it.wait_for_status(topic, "set repair.delete.enabled=true")
        expect(range(2500))
        it.put(topic, deleting)
        expect(range(1200))

        # The documents that stay keep ids of the narrower type.
        source.sql("ALTER TABLE goods ALTER id TYPE bigint USING id + 600")
        expect(range(600, 1800))

        # A restart does not apply the repair again, and a replay does.
        wait_for("the receipts", lambda: sum(b" written by " not in record.key()
                                             for record in consume(it.broker.bootstrap, "__connect-repairs")) == 4)
        it.stop(topic)
        it.shop[topic].insert_one({"_id": {"id": 1800}})
        it.worker.call("PUT", f"/connectors/{topic}/resume")
        source.sql("INSERT INTO goods VALUES (1801)")
        expect(range(600, 1802))
        it.stop(topic)
        wait_for("the reset", lambda: it.worker.request("DELETE", f"/connectors/{topic}/offsets").ok)
        it.worker.call("PUT", f"/connectors/{topic}/resume")
        expect([*range(600, 1800), 1801])


def a_repair_stops_a_sink_whose_records_name_their_collection(it: Setting) -> None:
    """The repair looked only into the default collection, and the truncated rows stayed in the others."""
    keys = JSON | HANDLER | {"key.converter": JSON["value.converter"], "topics": "sky.public.kites",
                             "namespace.mapper": "FieldPathNamespaceMapper",
                             "namespace.mapper.value.collection.field": "source.table"}
    with Postgres() as source:
        source.sql("CREATE TABLE kites (id int PRIMARY KEY); INSERT INTO kites VALUES (1)")
        it.worker.put("kites-in", source.capture("sky"))
        it.put("kites", keys)
        wait_for("the document", lambda: it.shop.kites.count_documents({}))

        source.sql("TRUNCATE kites")
        it.wait_for_status("kites", "spread by their content or time")


CHECKS = [a_repair_deletes_the_documents_that_its_source_has_lost,
          a_repair_stops_a_sink_whose_records_name_their_collection,
          a_changed_key_stops_a_copy_before_it_leaves_a_document,
          a_key_with_other_fields_raises_a_warning, a_key_that_is_added_or_dropped_is_reported_once,
          a_truncation_without_a_repair_stops_the_task, a_reused_offset_is_reported_and_a_replay_is_not,
          extended_json_and_bson_keep_their_types, schemas_give_decimals_and_dates, each_topic_has_its_own_strategies,
          tombstones_delete_only_their_document, processors_run_after_the_namespace_is_chosen, envelopes_are_applied]
