"""Comparisons with Java's Debezium, and taking over from it."""

import itertools
import json
import time
from collections import Counter
from pathlib import Path

from capture import WORKER
from envelopes import differences
from harness import wait_for
from servers import JavaWorker, Worker, consume, wait_for_messages

JSON = "org.apache.kafka.connect.json.JsonConverter"
COMMON = {"plugin.name": "pgoutput", "skipped.operations": "none", "key.converter": JSON, "value.converter": JSON,
          "value.converter.replace.null.with.default": False, "extended.headers.enabled": False,
          "include.unknown.datatypes": False}
MODES = {
    "usual": {},
    "texts": {"decimal.handling.mode": "string", "interval.handling.mode": "string", "binary.handling.mode": "hex",
              "hstore.handling.mode": "map", "include.unknown.datatypes": True, "provide.transaction.metadata": True},
    "plain": {"decimal.handling.mode": "double", "time.precision.mode": "connect", "tombstones.on.delete": False,
              "column.exclude.list": r"public\.every\.a_.*", "message.key.columns": "public.without_key:a"},
    "isostring": {"time.precision.mode": "isostring"},
    # The first column has the year 1, which is out of range. Debezium fails at a delete that lacks the others.
    "nanoseconds": {"time.precision.mode": "nanoseconds",
                    "column.exclude.list": "public.every.ts,public.required.(day|d_ts)"},
}
TOPICS = ["public.every", "public.required", "public.Wide_Key", "public.with_before", "public.without_key", "message",
          "transaction"]
TIMES_AND_POSITIONS = {"ts_ms", "ts_us", "ts_ns", "lsn", "sequence"}
# The differences that the manual lists. Each must occur.
KNOWN = ["fields[a_mood].items.optional: True", "after.time: 0, not 86400000", "data_collection: message,"]


def normalized(message, prefix):
    """The record without its connector's name, times and positions."""
    def parse(data):
        return data and json.loads(data.decode().replace(prefix, "PREFIX"))

    key, value = parse(message.key()), parse(message.value())
    payload = value["payload"] if value else {}
    source, block = payload.get("source", {}), payload.get("transaction") or {}
    for fields in (payload, source):
        fields.update({name: fields[name] is not None for name in TIMES_AND_POSITIONS & set(fields)})
    if payload.get("op") == "r":
        # Which mark a table's first or last row has depends on the order of the tables.
        source.update(txId=None, snapshot=source["snapshot"] != "true")
    for fields in (block, payload, key["payload"]) if "status" in payload else (block,):
        fields.update({"id": fields["id"].split(":")[0]} if fields else {})
    if payload.get("data_collections"):
        payload["data_collections"].sort(key=str)
    headers = {name: parse(data) for name, data in message.headers() or [] if not name.startswith("__highwater.")}
    return {"key": key, "value": value, "headers": headers}


def envelopes_equal_debeziums(it):
    def wait_for_all(count):
        for prefix in prefixes:
            wait_for_messages(it.bootstrap, f"{prefix}.public.the_end", count, 180)

    it.sql(Path("types.sql").read_text())
    it.sql("CALL fill(0); CREATE TABLE the_end (id int PRIMARY KEY)")
    java, prefixes = it.enter(JavaWorker(it.bootstrap, group="java")), []
    for mode, (side, worker) in itertools.product(MODES, [("ours", it.worker), ("java", java)]):
        prefixes.append(name := f"{side}_{mode}")
        own = {"slot.name": name, "publication.name": name}
        worker.put(name, it.database.capture(name) | COMMON | MODES[mode] | own)
        it.wait_for_streams(len(prefixes))
        wait_for_messages(it.bootstrap, f"{name}.public.without_key", 2)
    for statement in ("CALL fill(10)", "CALL change()", "INSERT INTO the_end VALUES (1)"):
        it.sql(statement)
    wait_for_all(1)
    # An END may follow its transaction's last record by a moment.
    for prefix in ("ours_texts", "java_texts"):
        wait_for_messages(it.bootstrap, f"{prefix}.transaction", 6)
    found, count = [], 0
    for mode, topic in itertools.product(MODES, TOPICS):
        ours, javas = ([normalized(message, prefix) for message in consume(it.bootstrap, f"{prefix}.{topic}")]
                       for prefix in (f"ours_{mode}", f"java_{mode}"))
        assert ours or topic == "transaction", f"{topic} is empty"
        found += differences(ours, javas, f"{mode} {topic}")
        count += len(ours)
    unknown = [line for line in dict.fromkeys(found) if not any(known in line for known in KNOWN)]
    assert not unknown, "\n".join(unknown)
    assert all(any(known in line for line in found) for known in KNOWN), found
    print(f"postgres: {count} records equal Debezium's")


def take_over(it, settings, is_time_to_kill):
    """Kills a Java worker that captures `items`. Returns the count of each id, and that of Java's records."""
    it.sql("CREATE TABLE items (id serial PRIMARY KEY); INSERT INTO items VALUES (0)")
    java = it.enter(JavaWorker(it.bootstrap, WORKER | settings, "old"))
    java.put("db", it.database.capture("db") | {"plugin.name": "pgoutput"})
    it.expect("items", [("r", 0)])
    it.wait_for_streams()
    with it.load(lambda connection: connection.execute("INSERT INTO items SELECT FROM generate_series(1, 3)")):
        wait_for("offset", lambda: "lsn_commit" in str(java.call("GET", "/connectors/db/offsets")))
        wait_for("moment to kill", lambda: is_time_to_kill(java))
        java.kill()
        it.worker = it.enter(Worker(it.bootstrap, WORKER, "old"))
        time.sleep(1)
    it.sql("INSERT INTO items VALUES (-1)")
    wait_for(lambda: f"last row: {it.worker.status('db')}", lambda: it.events("items")[-1]["after"]["id"] == -1, 180)
    messages = consume(it.bootstrap, "db.public.items")
    events = [json.loads(message.value()) for message in messages]
    ids = Counter(event["after"]["id"] for event in events)
    assert set(ids) == {id for (id,) in it.sql("SELECT id FROM items")}, "rows are lost"
    assert [event["op"] for event in events].count("r") == 1, "the snapshot was repeated"
    javas = sum("__highwater.columns" not in dict(message.headers()) for message in messages)
    print(f"postgres: Debezium wrote {javas} of {len(messages)} records, and {len(messages) - len(ids)} are repeated")
    return ids, javas


def a_killed_debezium_is_continued_from_its_offsets(it):
    take_over(it, {"offset.flush.interval.ms": 1000}, lambda _: len(it.events("items")) > 1000)


def an_exactly_once_debezium_is_continued_inside_a_copy(it):
    def is_inside_copy(java):
        if not it.sql("SELECT 1 FROM items WHERE id = 1000001"):
            it.sql(f"COPY items FROM PROGRAM 'seq 1000001 {1_000_000 + count}'")
        [offset] = java.call("GET", "/connectors/db/offsets")["offsets"]
        return offset["offset"].get("lsn_events_processed", 0) > 3

    count = 100_000
    ids, javas = take_over(it, {"exactly.once.source.support": "enabled"}, is_inside_copy)
    assert javas < count, "the kill has missed the COPY"
    assert max(ids.values()) == 1, ids.most_common(3)


CHECKS = [envelopes_equal_debeziums, a_killed_debezium_is_continued_from_its_offsets,
          an_exactly_once_debezium_is_continued_inside_a_copy]
