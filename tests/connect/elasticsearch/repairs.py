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


def a_moved_key_keeps_its_newest_record_in_any_order_of_replay(it: Setting) -> None:
    it.create_topic("moved", 2)
    it.start("moved")
    producer = Producer({"bootstrap.servers": it.broker.bootstrap})
    for count, partition in enumerate([0, 0, 0, 1], 1):
        producer.produce("moved", key="k", value=json.dumps({"n": count, "phone": 5}), partition=partition)
        assert producer.flush(60) == 0
        it.wait_for_commit("moved", count)

    def rewind(partition: int) -> None:
        offset = {"partition": {"kafka_topic": "moved", "kafka_partition": partition}, "offset": {"kafka_offset": 0}}
        it.stop("moved")
        wait_for("the reset", lambda: it.worker.request("PATCH", "/connectors/moved/offsets", {"offsets": [offset]}).ok)
        it.worker.call("PUT", "/connectors/moved/resume")

    it.start("moved", MASK)
    for partition, document in [(0, {"n": 4, "phone": 5}), (1, {"n": 4}), (0, {"n": 4})]:
        rewind(partition)
        it.expect("moved", 4, {"k": document})
    it.wait_for_lasting("moved", "their order is lost")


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
    an_index_that_is_deleted_stops_the_task_until_a_replay,
    a_truncation_without_a_repair_stops_the_task,
]
