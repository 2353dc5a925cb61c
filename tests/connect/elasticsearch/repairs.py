"""Resets of the offsets, and the events after which an index needs a repair."""

import json

from confluent_kafka import Producer
from harness import wait_for
from servers import Postgres
from setting import Setting

MASK = {"transforms": "drop", "transforms.drop.type": "org.apache.kafka.connect.transforms.ReplaceField$Value",
        "transforms.drop.exclude": "phone"}


def a_reset_overwrites_the_edits_of_other_clients(it: Setting) -> None:
    """Each edit raises a version by one, as a write by query does, so it looks like that of the next record."""
    records = [(key, {"n": n, "phone": 5}) for n, key in enumerate("aabcbd")]
    it.create_topic("edited")
    it.write("edited", records)
    it.start("edited")
    it.expect("edited", 6, dict(records))

    it.stop("edited")
    for key in "aacd":
        it.search.call("PUT", f"/edited/_doc/{key}", {"n": -1})
    it.search.call("DELETE", "/edited/_doc/b")
    it.start("edited", MASK | {"consumer.override.max.poll.records": 1})
    it.replay("edited")
    it.expect("edited", 6, {key: {"n": value["n"]} for key, value in records})
    it.wait_for_lasting("edited", "another writer had changed")


def move_key(it: Setting, name: str, records: list[tuple[str, int]]) -> None:
    """Starts a connector, and has it write these keys of two partitions one by one."""
    it.create_topic(name, 2)
    it.start(name)
    producer = Producer({"bootstrap.servers": it.broker.bootstrap})
    for count, (key, partition) in enumerate(records, 1):
        producer.produce(name, key=key, value=json.dumps({"n": count, "phone": 5}), partition=partition)
        assert producer.flush(60) == 0
        it.wait_for_commit(name, count)


def rewind(it: Setting, name: str, partition: int) -> None:
    offset = {"partition": {"kafka_topic": name, "kafka_partition": partition}, "offset": {"kafka_offset": 0}}
    it.stop(name)
    wait_for("the reset", lambda: it.worker.request("PATCH", f"/connectors/{name}/offsets", {"offsets": [offset]}).ok)
    it.worker.call("PUT", f"/connectors/{name}/resume")


def a_moved_key_keeps_its_newest_record_in_any_order_of_replay(it: Setting) -> None:
    move_key(it, "moved", [("k", 0), ("k", 0), ("k", 0), ("k", 1)])
    it.start("moved", MASK)
    for partition, document in [(0, {"n": 4, "phone": 5}), (1, {"n": 4}), (0, {"n": 4})]:
        rewind(it, "moved", partition)
        it.expect("moved", 4, {"k": document})


def a_reset_stops_if_the_order_of_a_moved_key_was_deleted(it: Setting) -> None:
    """The record with the higher offset won, although it was the older one."""
    for name, path in ("dropped", "/dropped"), ("emptied", "/emptied/_doc/k"):
        move_key(it, name, [("k", 0), ("k", 0), ("k", 1)])
        it.stop(name)
        it.search.call("DELETE", path)
        it.replay(name)
        for _ in range(2):
            it.wait_for_status(name, "does not have their order")
            it.worker.call("POST", f"/connectors/{name}/tasks/0/restart")

        it.start(name, {"behavior.on.version.conflict": "ignore"})
        it.wait_for_commit(name, 3)


def a_reset_stops_if_its_index_never_had_the_order_of_a_moved_key(it: Setting) -> None:
    """Equal offsets claim nothing, and another index has no claims."""
    for name, partitions, keys in ("tied", [1, 0], {}), ("mapped", [0, 0, 1], {"topic.index.map": "mapped:other"}):
        move_key(it, name, [("k", partition) for partition in partitions])
        it.start(name, keys)
        it.replay(name)
        it.wait_for_status(name, "does not have their order")


def a_reset_tells_a_moved_key_from_an_edit_or_stops(it: Setting) -> None:
    """The other partition's slightly higher offset was taken for an edit, and overwritten with the older record."""
    move_key(it, "near", [("k", 0), ("edited", 0), ("a", 0), ("b", 1), ("b", 1), ("k", 1)])
    for key in "edited", "k":
        it.search.call("PUT", f"/near/_doc/{key}", {"n": -1})
    it.start("near", MASK)
    it.replay("near")
    documents = {"k": {"n": 6}, "edited": {"n": 2}, "a": {"n": 3}, "b": {"n": 5}}
    it.expect("near", 6, documents)

    rewind(it, "near", 0)
    it.wait_for_status("near", "may have a later record of another partition")
    it.start("near", MASK | {"behavior.on.version.conflict": "ignore"})
    it.expect("near", 6, documents)


def a_reset_stops_at_a_document_with_too_many_edits(it: Setting) -> None:
    it.write("counted", [("k", {"n": 0})])
    it.start("counted")
    it.wait_for_commit("counted", 1)
    for count in range(70):
        it.search.call("PUT", "/counted/_doc/k", {"n": count})
    it.replay("counted")
    it.wait_for_status("counted", "its document has many edits")


def an_index_that_is_deleted_stops_the_task_until_a_replay(it: Setting) -> None:
    it.create_topic("deleted")
    it.write("deleted", [("a", {})])
    it.start("deleted")
    it.wait_for_commit("deleted", 1)

    it.stop("deleted")
    it.search.call("DELETE", "/deleted")
    it.write("deleted", [("b", {})])
    it.worker.call("PUT", "/connectors/deleted/resume")
    it.wait_for_status("deleted", "was deleted, and lacks")

    it.replay("deleted")
    it.expect("deleted", 2, {"a": {}, "b": {}})
    assert not it.lasting_warnings("deleted")


def a_truncation_without_a_repair_stops_the_task(it: Setting) -> None:
    it.create_topic("truncated")
    it.write("truncated", [("a", {}), (None, {"op": "t", "source": {"table": "t"}}), ("b", {})])
    it.start("truncated")
    it.wait_for_status("truncated", "offset 1 of truncated-0 is a truncation")
    it.start("truncated", {"repair.delete.enabled": False})
    it.expect("truncated", 3, {"a": {}, "b": {}})


def a_repair_deletes_the_documents_that_its_source_has_lost(it: Setting) -> None:
    """The documents of truncated rows stayed, while both connectors ran."""
    topic = "mall.public.goods"
    keys = {"behavior.on.null.values": "delete", "value.converter.schemas.enable": True,
            "key.converter": "org.apache.kafka.connect.json.JsonConverter", "transforms": "row,id",
            "transforms.row.type": "io.debezium.transforms.ExtractNewRecordState",
            "transforms.id.type": "org.apache.kafka.connect.transforms.ExtractField$Key", "transforms.id.field": "id"}

    def expect(ids: range) -> None:
        wait_for(lambda: f"{ids} in {it.worker.status(topic)}",
                 lambda: it.search.documents(topic) == {str(n): {"id": n} for n in ids}, interval=1)

    with Postgres() as source:
        source.sql("CREATE TABLE goods (id int PRIMARY KEY); INSERT INTO goods SELECT generate_series(0, 2499)")
        it.create_topic(topic, 3)
        it.worker.put("goods-in", source.capture("mall") | {"skipped.operations": "none"})
        it.start(topic, keys)
        wait_for("a commit", lambda: it.worker.call("GET", f"/connectors/{topic}/offsets")["offsets"])
        expect(range(2500))

        source.sql("TRUNCATE goods; INSERT INTO goods SELECT generate_series(0, 1199)")
        it.wait_for_status(topic, "set repair.delete.enabled=true")
        expect(range(2500))
        it.start(topic, keys | {"repair.delete.enabled": True})
        expect(range(1200))

        source.sql("ALTER TABLE goods ALTER id TYPE int USING id + 600")
        expect(range(600, 1800))
        assert not it.lasting_warnings(topic)


TESTS = [
    a_repair_deletes_the_documents_that_its_source_has_lost,
    a_reset_overwrites_the_edits_of_other_clients,
    a_moved_key_keeps_its_newest_record_in_any_order_of_replay,
    a_reset_stops_if_the_order_of_a_moved_key_was_deleted,
    a_reset_stops_if_its_index_never_had_the_order_of_a_moved_key,
    a_reset_tells_a_moved_key_from_an_edit_or_stops,
    a_reset_stops_at_a_document_with_too_many_edits,
    an_index_that_is_deleted_stops_the_task_until_a_replay,
    a_truncation_without_a_repair_stops_the_task,
]
