"""The Elasticsearch sink through a worker, against OpenSearch and Elasticsearch."""

import base64
import json
import random
import sys
import time

import repairs
import requests
from confluent_kafka import Producer, TopicPartition
from confluent_kafka.admin import AdminClient
from databases import Elasticsearch, OpenSearch
from harness import Broker, wait_for
from proxy import BODY_BYTES_MAX, Proxy
from servers import Worker
from setting import Setting, tolerant

AIVEN = {"connector.class": "io.aiven.kafka.connect.opensearch.OpensearchSinkConnector"}
POSITIONS = "highwater-connect-positions"
WORKER = {"session.timeout.ms": 6000, "heartbeat.interval.ms": 1000}


def a_schema_becomes_the_mapping_unless_a_template_has_one(it):
    def logical(name, kind):
        return {"type": kind, "name": f"org.apache.kafka.connect.data.{name}"}

    types = {"small": {"type": "int16", "optional": True, "default": 7}, "day": logical("Date", "int32"),
             "at": logical("Timestamp", "int64"), "price": logical("Decimal", "bytes") | {"parameters": {"scale": "2"}},
             "raw": {"type": "bytes"}, "tags": {"type": "array", "items": {"type": "string"}},
             "names": {"type": "map", "keys": {"type": "string"}, "values": {"type": "boolean"}},
             "pairs": {"type": "map", "keys": {"type": "int32"}, "values": {"type": "double"}}}
    schema = {"type": "struct", "fields": [{"field": name} | kind for name, kind in types.items()]}
    payload = {"small": None, "day": 19_000, "at": -1500, "price": base64.b64encode((10**20 + 1).to_bytes(9)).decode(),
               "raw": "AAE=", "tags": ["a\nb"], "names": {"key": True}, "pairs": [[1, 0.5]]}
    own = {"dynamic": "false", "properties": {"tags": {"type": "keyword"}}}
    it.search.call("PUT", "/_index_template/own", {"index_patterns": ["own"], "template": {"mappings": own}})
    for topic in ("Typed", "templated"):
        it.write(topic, [("k", {"schema": schema, "payload": payload})])
    it.start("typed", {"topics": "Typed,templated", "topic.index.map": "templated:own",
                       "value.converter.schemas.enable": True, "value.converter.replace.null.with.default": False})

    it.expect("typed", 2, {"k": payload | {"day": "2022-01-08", "price": 1e18, "pairs": [{"key": 1, "value": 0.5}]}})
    assert "1000000000000000000.01" in requests.get(f"{it.search.url}/typed/_doc/k", timeout=60).text
    mappings = it.search.call("GET", "/typed,own/_mapping")
    found = {name: field.get("type") for name, field in mappings["typed"]["mappings"]["properties"].items()}
    assert found == {"small": "short", "day": "date", "at": "date", "price": "double", "raw": "binary", "tags": "text",
                     "names": None, "pairs": None}, found
    assert mappings["typed"]["mappings"]["properties"]["at"]["format"].startswith("epoch_millis||")
    assert mappings["own"]["mappings"] == own


def debeziums_dates_are_searched_as_dates(it: Setting) -> None:
    """They were numbers or text. An index that has them so, or that a user has mapped, still gets them unchanged."""
    ms = 1_700_000_000_000
    # For each type: its kind, a value in November 2023, and the values for -infinity and infinity.
    types = {"Date": ("int32", 19_675, -2**31, 2**31 - 1),
             "Timestamp": ("int64", ms, -9_223_372_036_832_400_000, 9_223_372_036_825_200_000),
             "MicroTimestamp": ("int64", ms * 1000 + 1, -2**63, 2**63 - 1),
             "NanoTimestamp": ("int64", ms * 10**6 + 1, -2**63, 2**63 - 1),
             "ZonedTimestamp": ("string", "2023-11-14T22:13:20.000001Z", "-infinity", "infinity"),
             "IsoDate": ("string", "2023-11-14Z", "-5877611-06-22Z", "+5877611-06-21Z"),
             "IsoTimestamp": ("string", "2023-11-14T22:13:20Z", "-292275055-05-16T23:00:00Z",
                              "+292278994-08-16T23:00:00Z")}
    fields = [{"field": name, "type": kind, "name": f"io.debezium.time.{name}"} for name, (kind, *_) in types.items()]
    schema = {"type": "struct", "fields": [{"field": "row", "type": "struct", "fields": fields}]}
    documents = {key: {"row": {name: values[position] for name, values in types.items()}}
                 for position, key in enumerate(["finite", "least", "greatest"], 1)}
    records = [(key, {"schema": schema, "payload": document}) for key, document in documents.items()]

    numeric = {"properties": {"row": {"properties": {"Date": {"type": "integer"}}}}}
    it.search.call("PUT", "/dates-own", {"mappings": numeric | {"dynamic": False}})
    it.search.call("PUT", "/dates-old", {"mappings": numeric | {"_meta": {"generated_by": "highwater-connect"}}})
    for name in "dates", "dates-own", "dates-old":
        it.create_topic(name)
        it.write(name, [("absent", None), *records])
        it.start(name, {"value.converter.schemas.enable": True, "behavior.on.null.values": "delete"})
    it.expect("dates-old", 4, documents)
    it.expect("dates-own", 4, documents)

    it.wait_for_commit("dates", 4)
    assert it.search.documents("dates")["finite"]["row"]["MicroTimestamp"] == "2023-11-14T22:13:20.000001Z"
    ranges = {"least": {"lt": "2023-11-14"}, "finite": {"gte": "2023-11-14", "lt": "2023-11-15"},
              "greatest": {"gte": "2023-11-15"}}
    for name in types:
        for key, bounds in ranges.items():
            found = it.search.call("POST", "/dates/_search", {"query": {"range": {f"row.{name}": bounds}}})
            assert [hit["_id"] for hit in found["hits"]["hits"]] == [key], (name, found)


def the_mapping_follows_the_schema_and_a_deleted_index_is_reported(it):
    def write(**types):
        row = {"type": "struct", "field": "row", "fields": [{"field": name, "type": types[name]} for name in types]}
        value = {"schema": {"type": "struct", "fields": [row]}, "payload": {"row": dict.fromkeys(types, 1)}}
        it.write("evolving", [("k", value)])

    write(price="float")
    write(price="double", added="int16")
    it.start("evolving", {"value.converter.schemas.enable": True})
    it.wait_for_commit("evolving", 2)
    it.wait_for_status("evolving", "row.price of the index evolving has become a double")
    fields = it.search.call("GET", "/evolving/_mapping")["evolving"]["mappings"]["properties"]["row"]["properties"]
    assert fields == {"price": {"type": "float"}, "added": {"type": "short", "coerce": False}}, fields

    it.search.call("DELETE", "/evolving")
    wait_for("a warning", lambda: write(price="float") or "was deleted" in str(it.worker.status("evolving")))


def fractions_without_a_schema_keep_their_digits(it: Setting) -> None:
    it.write("fractions", [("k", {"price": 12345678.91})])
    it.start("fractions")
    it.expect("fractions", 1, {"k": {"price": 12345678.91}})
    found = it.search.call("POST", "/fractions/_search", {"aggs": {"total": {"sum": {"field": "price"}}}})
    assert found["aggregations"]["total"]["value"] == 12345678.91, found

    it.write("fractions", [("k", {"count": 1}), ("l", {"count": 9.99})])
    it.wait_for_status("fractions", "failed to parse field [count]")


def a_replay_never_writes_an_older_value(it):
    odd = 'a"}}\n{"b/\\ \N{SNOWMAN}\N{ROCKET}'
    it.create_topic("replay")
    it.write("replay", [(odd, {"n": 0}), (odd, {"n": 1}), ("gone", {"n": 2}), ("gone", None), ("absent", None)])
    it.search.call("PUT", "/replay", {"settings": {"gc_deletes": "0s"}})
    with Proxy(it.search.url, it.worker.dir) as proxy:
        keys = {"behavior.on.null.values": "DELETE", "consumer.override.max.poll.records": 1}
        it.start("replay", proxy.keys | keys)
        it.expect("replay", 5, {odd: {"n": 1}})

        seen = []
        proxy.fault = lambda _: seen.append(it.search.documents("replay")[odd])
        it.replay("replay")
        it.expect("replay", 5, {odd: {"n": 1}})
        assert seen == [{"n": 1}] * 5, seen
        assert not it.lasting_warnings("replay")


def a_topic_that_is_created_again_loses_no_record(it):
    it.create_topic("again")
    it.write("again", [("a", {"n": 0}), ("a", {"n": 1}), ("b", None)])
    it.start("again", {"behavior.on.null.values": "delete"})
    it.start("events", AIVEN | {"topics": "again", "key.ignore": True, "topic.index.map": "again:events"})
    events = {"again+0+0": {"n": 0}, "again+0+1": {"n": 1}}
    it.expect("again", 3, {"a": {"n": 1}})
    it.expect("events", 3, events)

    it.create_topic("again", again=True)
    it.write("again", [("a", {"n": 2}), ("b", {"n": 3})])
    it.expect("again", 2, {"a": {"n": 2}, "b": {"n": 3}})
    it.expect("events", 2, events | {"again+0+0+1": {"n": 2}, "again+0+1+1": {"n": 3}})
    it.wait_for_lasting("again", "are used again")


def a_connector_with_a_new_name_continues_the_positions(it: Setting) -> None:
    """It wrote the older values again, and gave new events the ids of those from a deleted topic."""
    events = {"topics": "renamed", "key.ignore": True, "topic.index.map": "renamed:renamed-events"}
    it.create_topic("renamed")
    it.write("renamed", [("a", {"n": 0}), ("a", {"n": 1})])
    for name, keys in {"first-rows": {"topics": "renamed"}, "first-events": events}.items():
        it.start(name, keys)
        it.wait_for_commit(name, 2)
        it.stop(name)

    seen = []
    with Proxy(it.search.url, it.worker.dir) as proxy:
        proxy.fault = lambda _: seen.append(it.search.documents("renamed")["a"])
        it.start("second-rows", proxy.keys | {"topics": "renamed", "consumer.override.max.poll.records": 1})
        it.expect("second-rows", 2, {"a": {"n": 1}}, "renamed")
        assert seen == [{"n": 1}] * 2, seen
        assert not it.lasting_warnings("second-rows")
        it.stop("second-rows")

    it.create_topic("renamed", again=True)
    it.write("renamed", [("a", {"n": 2})])
    it.start("second-events", events)
    expected = {"renamed+0+0": {"n": 0}, "renamed+0+1": {"n": 1}, "renamed+0+0+1": {"n": 2}}
    it.expect("second-events", 1, expected, "renamed-events")

    it.stop("second-events")
    it.search.call("DELETE", "/renamed-events")
    it.start("third-events", events)
    it.expect("third-events", 1, {"renamed+0+0": {"n": 2}}, "renamed-events")


def a_new_name_finds_the_positions_through_any_index(it: Setting) -> None:
    """Only the index of a run's first record led to its position, so the older values were written again."""
    keys = {"topics": "routed", "consumer.override.max.poll.records": 1, "transforms": "day",
            "transforms.day.type": "org.apache.kafka.connect.transforms.TimestampRouter"}
    now_ms = int(time.time() * 1000)
    producer = Producer({"bootstrap.servers": it.broker.bootstrap})
    for number, timestamp_ms in enumerate([now_ms - 86_400_000, now_ms, now_ms]):
        producer.produce("routed", key="a", value=json.dumps({"n": number}), timestamp=timestamp_ms)
    assert producer.flush(60) == 0
    it.start("routed-1", keys)
    it.wait_for_commit("routed-1", 3)
    it.stop("routed-1")

    admin = AdminClient({"bootstrap.servers": it.broker.bootstrap})
    for deletion in admin.delete_records([TopicPartition("routed", 0, 1)]).values():
        deletion.result()
    check_no_older_value(it, "routed-2", keys, time.strftime("routed-%Y%m%d", time.gmtime(now_ms / 1000)))


def a_new_name_finds_the_positions_of_an_idle_connector(it: Setting) -> None:
    """A connector of 0.1.6 has no links, and stored them only with its next record."""
    it.write("idle", [("a", {"n": number}) for number in range(3)])
    it.start("idle")
    it.wait_for_commit("idle", 3)
    it.stop("idle")

    def links() -> list[str]:
        return [name for name, stored in it.search.documents(POSITIONS).items() if "position_id" in stored]

    for name in links():
        it.search.call("DELETE", f"/{POSITIONS}/_doc/{name}")
    it.worker.call("PUT", "/connectors/idle/resume")
    wait_for("a link", links)
    it.stop("idle")
    check_no_older_value(it, "idle-2", {"topics": "idle", "consumer.override.max.poll.records": 1}, "idle")


def check_no_older_value(it: Setting, name: str, keys: dict, index: str) -> None:
    """A new connector reads up to the offset 3, and the document of the last record stays."""
    seen = []
    with Proxy(it.search.url, it.worker.dir) as proxy:
        proxy.fault = lambda _: seen.append(it.search.documents(index)["a"])
        it.start(name, proxy.keys | keys)
        it.expect(name, 3, {"a": {"n": 2}}, index)
    assert all(document == {"n": 2} for document in seen), seen


def a_new_index_keeps_deleted_versions_unless_a_template_decides(it: Setting) -> None:
    """After a minute, a late request brought a deleted document back."""
    template = {"index_patterns": ["brief"], "template": {"settings": {"gc_deletes": "5s"}}}
    it.search.call("PUT", "/_index_template/brief", template)
    for name, expected in {"lasting": "15m", "brief": "5s"}.items():
        it.write(name, [("k", {})])
        it.start(name)
        it.wait_for_commit(name, 1)
        assert it.search.call("GET", f"/{name}/_settings")[name]["settings"]["index"].get("gc_deletes") == expected


def a_second_topic_with_lower_offsets_changes_the_same_documents(it):
    it.create_topic("high")
    it.create_topic("low")
    it.write("high", [("a", {"n": 0})] * 9 + [("b", {"n": 0}), ("c", None)])
    it.start("both", {"topics": "high,low", "topic.index.map": "high:both,low:both",
                      "behavior.on.null.values": "delete"})
    it.expect("both", 11, {"a": {"n": 0}, "b": {"n": 0}})

    it.write("low", [("a", {"n": 1}), ("a", {"n": 2}), ("b", None), ("c", {"n": 3})])
    it.expect("both", 15, {"a": {"n": 2}, "c": {"n": 3}})
    it.wait_for_lasting("both", "the last to arrive wins")


def a_header_can_supply_the_version(it):
    producer = Producer({"bootstrap.servers": it.broker.bootstrap})
    for version in (5, 9, 7):
        producer.produce("header", key="k", value=json.dumps({"n": version}), headers={"version": str(version)})
    assert producer.flush(60) == 0
    it.start("header", {"external.version.header": "version"})
    it.expect("header", 3, {"k": {"n": 9}})


def upserts_merge_through_an_alias(it):
    it.write("merge", [("a", {"x": "long", "y": 1}), ("a", {"x": "__debezium_unavailable_value", "z": 2}),
                       ("b", {"y": 1}), ("b", None), ("b", {"z": 3})])
    it.start("merge", {"write.method": "UPSERT", "behavior.on.null.values": "delete",
                       "external.resource.usage": "ALIAS_INDEX", "topic.to.external.resource.mapping": "merge:front"})
    it.wait_for_status("merge", "it does not exist")
    it.search.call("PUT", "/back", {"aliases": {"front": {}}})
    it.expect("merge", 5, {"a": {"x": "long", "y": 1, "z": 2}, "b": {"z": 3}}, "back")


def a_deleted_index_behind_an_alias_stops_the_task_until_a_replay(it: Setting) -> None:
    """The next write created an index of the alias's name, which lacked the earlier records."""
    it.search.call("PUT", "/aliased-1", {"aliases": {"aliased": {}}})
    it.write("aliased", [("a", {"n": 1})])
    it.start("aliased")
    it.expect("aliased", 1, {"a": {"n": 1}}, "aliased-1")

    it.stop("aliased")
    it.search.call("DELETE", "/aliased-1")
    it.write("aliased", [("b", {"n": 2})])
    it.worker.call("PUT", "/connectors/aliased/resume")
    it.wait_for_status("aliased", "was deleted, and lacks")
    it.replay("aliased")
    it.expect("aliased", 2, {"a": {"n": 1}, "b": {"n": 2}})

    # A reindex ends with an alias in the place of the index, which is no deletion.
    it.stop("aliased")
    it.search.call("PUT", "/aliased-2", {})
    it.search.call("POST", "/_aliases", {"actions": [{"remove_index": {"index": "aliased"}},
                                                     {"add": {"index": "aliased-2", "alias": "aliased"}}]})
    it.write("aliased", [("c", {"n": 3})])
    it.worker.call("PUT", "/connectors/aliased/resume")
    it.expect("aliased", 3, {"c": {"n": 3}}, "aliased-2")


def a_deleted_index_of_events_stops_the_task(it: Setting) -> None:
    """The new index got only the later records."""
    it.write("clicks", [(None, {"n": 0})])
    it.start("clicks", {"key.ignore": True})
    it.wait_for_commit("clicks", 1)

    delete_while_stopped(it, "clicks", "/clicks")
    it.wait_for_status("clicks", "was deleted, and lacks")
    it.replay("clicks")
    it.expect("clicks", 2, {"clicks+0+0": {"n": 0}, "clicks+0+1": {"n": 1}})

    delete_while_stopped(it, "clicks", "/clicks")
    it.wait_for_status("clicks", "was deleted, and lacks")
    it.start("clicks", {"key.ignore": True, "behavior.on.deleted.index": "ignore"})
    it.expect("clicks", 3, {"clicks+0+2": {"n": 1}})


def a_late_event_for_an_expired_index_stops_nothing(it: Setting) -> None:
    producer = Producer({"bootstrap.servers": it.broker.bootstrap})
    yesterday_ms = int(time.time() * 1000) - 86_400_000

    def write(timestamp_ms: int) -> None:
        producer.produce("daily", value="{}", timestamp=timestamp_ms)
        assert producer.flush(60) == 0

    # The partition has had only this index.
    write(yesterday_ms)
    it.start("daily", {"key.ignore": True, "transforms": "day",
                       "transforms.day.type": "org.apache.kafka.connect.transforms.TimestampRouter"})
    it.wait_for_commit("daily", 1)
    it.stop("daily")
    it.search.call("DELETE", time.strftime("/daily-%Y%m%d", time.gmtime(yesterday_ms / 1000)))
    write(yesterday_ms)
    it.worker.call("PUT", "/connectors/daily/resume")
    it.wait_for_commit("daily", 2)


def a_deleted_data_stream_stops_the_task_but_its_retention_does_not(it: Setting) -> None:
    """Only a running task noticed the deletion."""
    it.write("traces", [(None, {"n": 0})])
    it.start("traces", AIVEN | {"key.ignore": True, "data.stream.enabled": True})
    it.wait_for_commit("traces", 1)

    expired = it.search.call("POST", "/traces/_rollover")["old_index"]
    delete_while_stopped(it, "traces", f"/{expired}")
    it.wait_for_commit("traces", 2)

    delete_while_stopped(it, "traces", "/_data_stream/traces")
    it.wait_for_status("traces", "was deleted, and lacks")
    it.replay("traces")
    it.wait_for_commit("traces", 3)
    assert len(it.search.documents("traces")) == 3


def delete_while_stopped(it: Setting, name: str, path: str) -> None:
    """The connector resumes with one more record."""
    it.stop(name)
    it.search.call("DELETE", path)
    it.write(name, [(None, {"n": 1})])
    it.worker.call("PUT", f"/connectors/{name}/resume")


def bad_records_stop_the_task_until_they_are_tolerated(it):
    bad = [("conflict", {"n": "private"}), ("text", "no object"), ("k" * 513, {}), ("tombstone", None),
           ("meta", {"_id": 1}), ("unnamed", {"": 1}), ("toast", {"x": "__debezium_unavailable_value"})]
    it.create_topic("bad")
    it.write("bad", [("first", {"n": 1}), *bad, ("last", {"n": 2})])
    it.start("bad")
    it.wait_for_status("bad", "failed to parse field [n]")
    assert "private" not in json.dumps(it.worker.status("bad")) + it.worker.log()

    good = {"first": {"n": 1}, "last": {"n": 2}}
    it.start("bad", tolerant("bad"))
    it.expect("bad", 9, good)
    assert it.dead_keys("bad", len(bad)) == {key.encode() for key, _ in bad}

    lenient = AIVEN | {"topics": "bad", "topic.index.map": "bad:lenient", "drop.invalid.message": True,
                       "behavior.on.malformed.documents": "warn"}
    it.start("lenient", lenient)
    it.wait_for_status("lenient", "offset 4 of bad-0 is a tombstone")
    it.start("lenient", lenient | {"behavior.on.null.values": "ignore"})
    it.expect("lenient", 9, good)
    it.wait_for_lasting("lenient", "is skipped")


def a_blocked_or_closed_index_skips_nothing(it):
    it.search.call("PUT", "/blocked", {"settings": {"blocks.write": True}})
    it.write("blocked", [("k", {"n": 1})])
    it.start("blocked", {"errors.tolerance": "all"})
    it.wait_for_status("blocked", "Remove the block")
    it.search.call("POST", "/blocked/_close")
    it.search.call("PUT", "/blocked/_settings", {"blocks.write": False})
    it.wait_for_status("blocked", "Open the index")
    it.search.call("POST", "/blocked/_open")
    it.expect("blocked", 1, {"k": {"n": 1}})


def an_alias_without_a_write_index_skips_nothing(it):
    it.search.call("PUT", "/behind", {"aliases": {"readonly": {"is_write_index": False}}})
    it.write("readonly", [("k", {"n": 1})])
    it.start("readonly", {"errors.tolerance": "all"})
    it.wait_for_status("readonly", "no write index")
    it.search.call("PUT", "/behind/_alias/readonly", {"is_write_index": True})
    it.expect("readonly", 1, {"k": {"n": 1}})


def a_data_stream_tells_a_repetition_from_a_repeated_key(it):
    it.write("stream", [("a", {"at": 1000}), ("b", {"at": 2000}), ("b", {"at": 3000})])
    with Proxy(it.search.url, it.worker.dir) as proxy:
        faults = iter(["lose"])
        proxy.fault = lambda _: next(faults, None)
        keys = {"data.stream.type": "LOGS", "data.stream.dataset": "shop", "data.stream.timestamp.field": "none,at"}
        it.start("stream", proxy.keys | tolerant("stream") | keys)
        expected = {"a": {"at": 1000, "@timestamp": 1000}, "b": {"at": 2000, "@timestamp": 2000}}
        it.expect("stream", 3, expected, "logs-shop-stream")
        assert it.dead_keys("stream", 1) == {b"b"}

    it.start("prefixed", AIVEN | {"topics": "stream", "key.ignore": True, "data.stream.enabled": True,
                                  "data.stream.prefix": "p", "data.stream.timestamp.field": "seen"})
    it.wait_for_commit("prefixed", 3)
    ages = [time.time() - document["seen"] / 1000 for document in it.search.documents("p-stream").values()]
    assert len(ages) == 3 and all(0 < age < 600 for age in ages), ages
    assert len(it.search.call("GET", "/_data_stream/p-stream,logs-shop-stream")["data_streams"]) == 2


def a_rejection_by_a_pipeline_is_a_bad_record(it: Setting) -> None:
    processors = [{"fail": {"if": "ctx.line == null", "message": "no line"}},
                  {"dissect": {"field": "line", "pattern": "%{a}-%{b}"}},
                  {"sort": {"if": "ctx.list != null", "field": "list"}}]
    it.search.call("PUT", "/_ingest/pipeline/piped", {"processors": processors})
    it.search.call("PUT", "/piped", {"settings": {"default_pipeline": "piped"}})
    it.write("piped", [("fail", {}), ("dissect", {"line": "x"}), ("good", {"line": "x-y"}),
                       ("sort", {"line": "x-y", "list": [1, "a"]})])
    it.start("piped", tolerant("piped"))
    it.expect("piped", 4, {"good": {"line": "x-y", "a": "x", "b": "y"}})
    assert it.dead_keys("piped", 3) == {b"fail", b"dissect", b"sort"}


def a_time_series_index_tells_a_repetition_from_another_sample(it: Setting) -> None:
    fields = {"@timestamp": {"type": "date"}, "host": {"type": "keyword", "time_series_dimension": True}}
    it.search.call("PUT", "/series", {"settings": {"mode": "time_series", "routing_path": ["host"]},
                                      "mappings": {"properties": fields}})
    sample = {"@timestamp": "2026-01-01T01:00:00+01:00", "host": "a", "cpu.load": 0.123456789, "cores": [2, 1]}
    it.create_topic("series")
    it.write("series", [("a", sample), ("b", sample | {"host": "b"}), ("other", sample | {"cpu.load": 2.5})])
    with Proxy(it.search.url, it.worker.dir) as proxy:
        faults = iter(["lose"])
        proxy.fault = lambda _: next(faults, None)
        it.start("series", proxy.keys | tolerant("series") | {"use.autogenerated.ids": True})
        it.wait_for_commit("series", 3)

    assert it.dead_keys("series", 1) == {b"other"}
    it.search.call("POST", "/series/_refresh")
    assert it.search.call("GET", "/series/_count")["count"] == 2


def wrong_credentials_show_in_the_status(it):
    it.create_topic("denied")
    with Proxy(it.search.url, it.worker.dir) as proxy:
        it.start("denied", proxy.keys | {"connection.password": "mistyped"})
        it.wait_for_status("denied", "Check connection.username")
        assert "mistyped" not in json.dumps(it.worker.status("denied")) + it.worker.log()
        it.start("denied", {"connection.url": proxy.keys["connection.url"]})
        it.wait_for_status("denied", "TLS handshake")


def the_index_equals_the_topic_despite_overload_a_crash_and_late_requests(it):
    generator = random.Random(1)
    records = [(str(generator.randrange(200)), {"n": n} if generator.random() < 0.8 else None) for n in range(3000)]
    expected = {key: value for key, value in dict(records).items() if value}
    it.create_topic("churn", 3)
    it.write("churn", [("large", {"text": "x" * BODY_BYTES_MAX}), *records])
    it.search.call("PUT", "/churn", {"settings": {"gc_deletes": "1h"}})
    bodies = []

    def fault(body):
        bodies.append(body)
        if len(bodies) == 12:
            it.worker.kill()
        return generator.choice([429, 503, "lose", *[None] * 9])

    with Proxy(it.search.url, it.worker.dir) as proxy:
        proxy.fault = fault
        keys = {"tasks.max": 2, "behavior.on.null.values": "delete", "retry.backoff.ms": 10}
        it.start("churn", proxy.keys | tolerant("churn") | keys)
        it.worker.process.wait(60)
        it.worker.start()
        it.expect("churn", 3001, expected)
    assert it.dead_keys("churn", 1) == {b"large"}

    # The requests of the killed worker arrive again, as a zombie's would.
    requests.post(f"{it.search.url}/_bulk", data=b"".join(bodies[:12]), timeout=60,
                  headers={"Content-Type": "application/x-ndjson"}).raise_for_status()
    assert it.search.documents("churn") == expected


TESTS = [
    a_schema_becomes_the_mapping_unless_a_template_has_one,
    debeziums_dates_are_searched_as_dates,
    the_mapping_follows_the_schema_and_a_deleted_index_is_reported,
    fractions_without_a_schema_keep_their_digits,
    *repairs.TESTS,
    a_replay_never_writes_an_older_value,
    a_topic_that_is_created_again_loses_no_record,
    a_connector_with_a_new_name_continues_the_positions,
    a_new_name_finds_the_positions_through_any_index,
    a_new_name_finds_the_positions_of_an_idle_connector,
    a_new_index_keeps_deleted_versions_unless_a_template_decides,
    a_second_topic_with_lower_offsets_changes_the_same_documents,
    a_header_can_supply_the_version,
    upserts_merge_through_an_alias,
    a_deleted_index_behind_an_alias_stops_the_task_until_a_replay,
    a_deleted_index_of_events_stops_the_task,
    a_late_event_for_an_expired_index_stops_nothing,
    bad_records_stop_the_task_until_they_are_tolerated,
    a_blocked_or_closed_index_skips_nothing,
    an_alias_without_a_write_index_skips_nothing,
    wrong_credentials_show_in_the_status,
    the_index_equals_the_topic_despite_overload_a_crash_and_late_requests,
]
# This build of Elasticsearch lacks data streams and ingest processors, and OpenSearch has no time series indices.
OWN_TESTS = {
    OpenSearch: [a_data_stream_tells_a_repetition_from_a_repeated_key, a_rejection_by_a_pipeline_is_a_bad_record,
                 a_deleted_data_stream_stops_the_task_but_its_retention_does_not],
    Elasticsearch: [a_time_series_index_tells_a_repetition_from_another_sample],
}


def main() -> None:
    words = sys.argv[1:] or [""]
    passed = 0
    for server, own in OWN_TESTS.items():
        tests = [test for test in own + TESTS if any(word in f"{server.__name__}:{test.__name__}" for word in words)]
        if not tests:
            continue

        with server() as search, Broker() as broker, Worker(broker.bootstrap, WORKER) as worker:
            for test in tests:
                test(Setting(broker, worker, search))
                for name in worker.call("GET", "/connectors"):
                    worker.call("DELETE", f"/connectors/{name}")
                print(f"ok {search.name}:{test.__name__}", flush=True)
                passed += 1
    assert passed, f"no test matches {words}"


if __name__ == "__main__":
    main()
