"""The object-store sink through a worker."""

import base64
import gzip
import io
import json
import os
import random
import socket
import sys
import tempfile
import threading
import time
from datetime import UTC, date, datetime
from decimal import Decimal
from pathlib import Path
from urllib.parse import unquote

import confluent_kafka
import duckdb
import fastavro
import pyarrow.parquet
from confluent_kafka.admin import AdminClient, NewTopic
from harness import Broker, wait_for
from servers import Minio, Worker, produce, wait_for_messages
from stores import LEDGER, Bucket, Folder, json_lines

FORMATS = {"json": "io.confluent.connect.s3.format.json.JsonFormat",
           "avro": "io.confluent.connect.s3.format.avro.AvroFormat",
           "parquet": "io.confluent.connect.s3.format.parquet.ParquetFormat"}
PARTITIONERS = "io.confluent.connect.storage.partitioner"
SCHEMALESS = {"value.converter": "org.apache.kafka.connect.json.JsonConverter", "value.converter.schemas.enable": False}
ORDER = {"type": "struct", "name": "shop.Order", "fields": [
    {"field": "id", "type": "int64"},
    {"field": "note", "type": "string", "optional": True},
    {"field": "paid", "type": "boolean"},
    {"field": "weight", "type": "double"},
    {"field": "raw", "type": "bytes"},
    {"field": "price", "type": "bytes", "name": "org.apache.kafka.connect.data.Decimal", "parameters": {"scale": "2"}},
    {"field": "day", "type": "int32", "name": "org.apache.kafka.connect.data.Date"},
    {"field": "placed", "type": "int64", "name": "org.apache.kafka.connect.data.Timestamp"},
    {"field": "tags", "type": "array", "items": {"type": "string", "optional": True}},
    {"field": "counts", "type": "map", "keys": {"type": "string"}, "values": {"type": "int32"}},
    {"field": "address", "type": "struct", "name": "shop.Address", "optional": True,
     "fields": [{"field": "city", "type": "string"}]},
]}


def order(n):
    """An order as Python's readers return it."""
    return {"id": n, "note": None if n % 2 else f"né \"{n}\"\n東京", "paid": n % 3 == 0, "weight": n / 4,
            "raw": bytes([n, 255]), "price": Decimal(n * 1001 - 5000) / 100, "day": date(2024, 2, 1 + n % 29),
            "placed": datetime(2024, 3, 1, n % 24, 0, 0, 123000, UTC), "tags": ["a", None, "c"][:n % 4],
            "counts": {f"k{index}": index for index in range(n % 3)}, "address": {"city": "Oslo"} if n % 5 else None}


def as_json(row):
    def encoded(raw):
        return base64.b64encode(raw).decode()
    unscaled = int(row["price"] * 100)
    width = (unscaled if unscaled >= 0 else ~unscaled).bit_length() // 8 + 1
    return row | {"raw": encoded(row["raw"]), "price": encoded(unscaled.to_bytes(width, signed=True)),
                  "day": (row["day"] - date(1970, 1, 1)).days, "placed": round(row["placed"].timestamp() * 1000)}


def write(broker, topic, values):
    produce(broker.bootstrap, topic, [(None, json.dumps(value)) for value in values])


def sink(store, name, topics, form="json"):
    return store.keys | {"connector.class": "io.confluent.connect.s3.S3SinkConnector", "topics": topics,
                         "topics.dir": name, "format.class": FORMATS[form], "rotate.schedule.interval.ms": 200}


def run_sink(worker, store, name, config, ends):
    worker.put(name, config)
    objects = store.wait_for_objects(worker, name, ends)
    worker.call("DELETE", f"/connectors/{name}")
    return objects


def query(objects, statement):
    """Runs a statement on a copy of the objects. `{files}` stands for all of them."""
    with tempfile.TemporaryDirectory() as folder, duckdb.connect(config={"autoinstall_known_extensions": False}) as db:
        for path, content in objects.items():
            Path(folder, path).parent.mkdir(parents=True, exist_ok=True)
            Path(folder, path).write_bytes(content)
        return db.sql(statement.format(files=f"'{folder}/**/*.*'")).fetchall()


def a_pasted_configuration_runs(broker, worker, minio):
    bucket = Bucket(minio, "pasted")
    write(broker, "clicks", [{"n": n, "page": "/"} for n in range(7)])
    pasted = {"connector.class": "io.confluent.connect.s3.S3SinkConnector", "tasks.max": "1", "topics": "clicks",
              "s3.region": "eu-west-2", "s3.bucket.name": "pasted", "flush.size": "3", "topics.dir": "raw",
              "storage.class": "io.confluent.connect.s3.storage.S3Storage", "format.class": FORMATS["json"],
              "schema.compatibility": "NONE", "key.converter": "org.apache.kafka.connect.storage.StringConverter"}
    worker.call("POST", "/connectors", {"name": "pasted", "config": pasted | SCHEMALESS | minio.keys})
    wait_for("two objects", lambda: len(bucket.objects("raw")) >= 2)
    assert worker.status("pasted")["delivery"] == "exactly_once"
    # A task that stops writes what it has buffered.
    worker.call("PUT", "/connectors/pasted/stop")
    objects = wait_for("three objects", lambda: len(found := bucket.objects("raw")) >= 3 and found)
    assert {path: json_lines(content) for path, content in objects.items()} == {
        f"clicks/partition=0/clicks+0+{first:010}.json": [{"n": n, "page": "/"} for n in range(7)[first:first + 3]]
        for first in (0, 3, 6)}, objects


def other_programs_read_every_format(broker, worker, store, label):
    orders, topic = [order(n) for n in range(40)], f"{label}-orders"
    write(broker, topic, [{"schema": ORDER, "payload": as_json(row)} for row in orders])

    def avro(content):
        return list(fastavro.reader(io.BytesIO(content)))

    def parquet(content):
        return pyarrow.parquet.ParquetFile(io.BytesIO(content)).read().to_pylist(maps_as_pydicts="strict")
    cases = [("json", "s3.compression.type", "none", ".json", json_lines),
             ("json", "s3.compression.type", "gzip", ".json.gz", lambda content: json_lines(gzip.decompress(content))),
             ("avro", "avro.codec", "null", ".avro", avro), ("avro", "avro.codec", "deflate", ".avro", avro),
             ("parquet", "parquet.codec", "snappy", ".snappy.parquet", parquet),
             ("parquet", "parquet.codec", "zstd", ".zstd.parquet", parquet)]
    for form, key, codec, _, _ in cases:
        name = f"{label}-{form}-{codec}"
        worker.put(name, sink(store, name, topic, form) | {key: codec})
    for form, _, codec, extension, read in cases:
        name = f"{label}-{form}-{codec}"
        objects = store.wait_for_objects(worker, name, len(orders))
        worker.call("DELETE", f"/connectors/{name}")
        assert f"{topic}/partition=0/{topic}+0+0000000000{extension}" in objects, list(objects)
        rows = [row for content in objects.values() for row in read(content)]
        assert rows == ([as_json(row) for row in orders] if form == "json" else orders), (name, rows[:3])
        if form == "parquet":
            found = query(objects, "SELECT id, price, day, epoch_ms(placed), tags, counts, address.city "
                                   "FROM read_parquet({files}) ORDER BY id")
            assert found == [(it["id"], it["price"], it["day"], as_json(it)["placed"], it["tags"], it["counts"],
                              it["address"] and "Oslo") for it in orders], found[:3]


def a_quiet_topic_is_flushed_into_folders_by_time(broker, worker, store, label):
    name = f"{label}-hours"
    times = ["2024-03-31T00:59:59Z", "2024-03-31T01:00:00Z", 1711846799000, "2024-12-31T23:30:00Z"]
    write(broker, name, [{"n": n, "at": at} for n, at in enumerate(times)])
    objects = run_sink(worker, store, name, sink(store, name, name) | SCHEMALESS | {
        "partitioner.class": f"{PARTITIONERS}.TimeBasedPartitioner", "path.format": "'day'=YYYY-MM-dd/'hour'=HH",
        "partition.duration.ms": 3600000, "timezone": "Europe/Berlin", "locale": "en-GB", "flush.size": 100000,
        "timestamp.extractor": "RecordField", "timestamp.field": "at"}, len(times))
    found = query(objects, "SELECT day::text, hour::int FROM read_json({files}, hive_partitioning=true) ORDER BY n")
    assert found == [("2024-03-31", 1), ("2024-03-31", 3), ("2024-03-31", 1), ("2025-01-01", 0)], found


def hostile_names_stay_inside_their_folder(broker, worker, store, label):
    name, before = f"{label}-hostile", set(store.paths())
    texts = ["plain", "São Paulo", "..", ".", "../../escaped", "/escaped", "a/b", "a\\..\\b", "%2e%2e%2f", "a=b&c?d#e",
             "line\nbreak\0", " ", "trailing ", f"../{LEDGER}", "", "é/" * 400]
    write(broker, name, [{"n": n, "text": text} for n, text in enumerate(texts)] + [{"n": "without the field"}])
    config = sink(store, name, name) | SCHEMALESS | {
        "partitioner.class": f"{PARTITIONERS}.FieldPartitioner", "partition.field.name": "text",
        "errors.tolerance": "all", "errors.deadletterqueue.topic.name": f"{name}-dead",
        "transforms": "up", "transforms.up.type": "org.apache.kafka.connect.transforms.RegexRouter",
        "transforms.up.regex": ".*", "transforms.up.replacement": "../../up"}
    objects = run_sink(worker, store, name, config, len(texts) + 1)
    folders = {}
    for path, content in objects.items():
        topic, folder, _ = path.split("/")
        assert topic == "..%2F..%2Fup", path
        folders |= {row["n"]: unquote(folder.removeprefix("text=")) for row in json_lines(content)}
    *plain, empty, long = [folders[n] for n in range(len(texts))]
    assert (plain, empty, long[:4]) == (texts[:-2], "__HIVE_DEFAULT_PARTITION__", "é/é/"), folders
    assert all(path.startswith(f"{name}/") for path in set(store.paths()) - before)
    (letter,) = wait_for_messages(broker.bootstrap, f"{name}-dead", 1)
    assert json.loads(letter.value()) == {"n": "without the field"}


def wait_for_trace(worker, name, *words):
    def has_words():
        traces = [task.get("trace", "") for task in worker.status(name)["tasks"]]
        return any(all(word in trace for word in words) for trace in traces)
    wait_for(lambda: f"{words} in {worker.status(name)}", has_words)


def wrong_settings_give_cause_and_remedy_and_lose_nothing(broker, worker, minio):
    bucket = Bucket(minio, "right")
    write(broker, "patient", [{"n": n} for n in range(5)])
    config = sink(bucket, "patient", "patient") | SCHEMALESS
    for wrong, words in [
        ({"aws.access.key.id": "nobody"}, ["InvalidAccessKeyId", "Check aws.access.key.id"]),
        ({"aws.secret.access.key": "wrongsecret"}, ["SignatureDoesNotMatch", "Check", "aws.secret.access.key"]),
        ({"store.url": worker.url}, ["Check store.url"]),
        ({"s3.bucket.name": "later"}, ["bucket later", "NoSuchBucket", "Create the bucket"]),
    ]:
        worker.put("patient", config | wrong)
        wait_for_trace(worker, "patient", *words)
    assert "wrongsecret" not in worker.log() and "testsecret" not in worker.log()
    objects = Bucket(minio, "later").wait_for_objects(worker, "patient", 5)
    assert [row["n"] for content in objects.values() for row in json_lines(content)] == list(range(5))
    worker.call("DELETE", "/connectors/patient")


def without_credentials_nothing_is_contacted(worker, silent):
    """The worker's environment has keys, which are not for callers of the REST API, and names `silent` as the metadata
    service."""
    worker.put("keyless", {"connector.class": "S3Sink", "topics": "patient", "format.class": FORMATS["json"],
                           "s3.bucket.name": "lake", "store.url": f"http://127.0.0.1:{silent.getsockname()[1]}"})
    wait_for_trace(worker, "keyless", "no credentials", "Set aws.access.key.id")
    worker.call("DELETE", "/connectors/keyless")
    silent.setblocking(False)
    try:
        silent.accept()
    except BlockingIOError:
        return
    raise AssertionError("the worker has connected")


class Load(threading.Thread):
    """Writes numbered records to three partitions until it is stopped."""

    def __init__(self, broker, topic):
        super().__init__(daemon=True)
        admin = AdminClient({"bootstrap.servers": broker.bootstrap})
        admin.create_topics([NewTopic(topic, 3)])[topic].result()
        self.producer = confluent_kafka.Producer({"bootstrap.servers": broker.bootstrap, "enable.idempotence": True})
        self.topic, self.count, self.stopped = topic, 0, threading.Event()
        self.start()

    def run(self):
        schema = {"type": "struct", "fields": [{"field": "n", "type": "int64"}, {"field": "kind", "type": "int32"}]}
        while not self.stopped.wait(0.05):
            for n in range(self.count, self.count + 9):
                value = json.dumps({"schema": schema, "payload": {"n": n, "kind": n % 2}})
                self.producer.produce(self.topic, value, partition=n % 3)
            self.count += 9

    def stop(self):
        self.stopped.set()
        self.join()
        assert self.producer.flush(60) == 0


def each_offset_is_stored_once_despite_crashes(broker, worker, minio, stores, seed):
    chance, load = random.Random(seed), Load(broker, "load")
    for label, store in stores.items():
        worker.put(f"{label}-crashes", sink(store, f"{label}-crashes", "load", "parquet") | {
            "tasks.max": 2, "flush.size": 50, "kafka.columns": "partition,offset",
            "partitioner.class": f"{PARTITIONERS}.FieldPartitioner", "partition.field.name": "kind"})

    def published(label):
        return sum(path.startswith(f"{label}-crashes/load/") for path in stores[label].paths())

    def is_committing(label):
        staged = f"{label}-crashes/{LEDGER}/{label}-crashes/staged/"
        return any(path.startswith(staged) for path in stores[label].paths())
    for victims in ([worker], [minio], [worker], [worker, minio], [minio], [worker]):
        for label in stores:
            before = published(label)
            wait_for(lambda label=label: f"progress: {worker.status(f'{label}-crashes')}",
                     lambda label=label, before=before: published(label) > before, 120)
        time.sleep(chance.random() * 0.2)
        wait_for("a commit in progress", lambda: is_committing("s3"))
        for victim in victims:
            victim.kill()
        for victim in victims[::-1]:
            victim.start()
    load.stop()
    for label, store in stores.items():
        objects = store.wait_for_objects(worker, f"{label}-crashes", load.count)
        found = query(objects, "SELECT n, _kafka_partition, _kafka_offset FROM read_parquet({files}) ORDER BY n")
        assert found == [(n, n % 3, n // 3) for n in range(load.count)], f"{label}: {len(found)} of {load.count} rows"
        wait_for("no staged object", lambda label=label: not is_committing(label))
        print(f"objects: {label}: {load.count} records once each in {len(objects)} objects")


def check(function, *arguments):
    started = time.monotonic()
    function(*arguments)
    print(f"objects: {function.__name__} passed in {time.monotonic() - started:.0f} s", flush=True)


def main():
    seed = int(os.environ.get("SEED") or random.randrange(2 ** 32))
    print(f"objects: SEED={seed} {Path(sys.argv[0]).resolve().with_name('run')}", flush=True)
    with Broker("group.min.session.timeout.ms=1000") as broker, Minio() as minio, \
            socket.create_server(("127.0.0.1", 0)) as silent:
        worker = Worker(broker.bootstrap, {"session.timeout.ms": 3000, "heartbeat.interval.ms": 500,
                                           "connect.allowed.hosts": "127.0.0.1"})
        worker.environment = {"AWS_ACCESS_KEY_ID": "testkey", "AWS_SECRET_ACCESS_KEY": "testsecret",
                              "AWS_EC2_METADATA_SERVICE_ENDPOINT": f"http://127.0.0.1:{silent.getsockname()[1]}"}
        with worker:
            stores = {"s3": Bucket(minio, "lake"), "folder": Folder(worker.dir / "lake")}
            check(a_pasted_configuration_runs, broker, worker, minio)
            for label, store in stores.items():
                for function in (other_programs_read_every_format, a_quiet_topic_is_flushed_into_folders_by_time,
                                 hostile_names_stay_inside_their_folder):
                    check(function, broker, worker, store, label)
            check(wrong_settings_give_cause_and_remedy_and_lose_nothing, broker, worker, minio)
            check(without_credentials_nothing_is_contacted, worker, silent)
            check(each_offset_is_stored_once_despite_crashes, broker, worker, minio, stores, seed)


if __name__ == "__main__":
    main()
