"""Python's serializers and the registry converters read each other's records, through a worker.

The worker gets its records from connector-one-record.py, and writes them with the file sink.
"""

import base64
import datetime
import decimal
import importlib
import json
from pathlib import Path

from confluent_kafka.schema_registry import Schema, SchemaReference, SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import descriptor_pb2, descriptor_pool, json_format, message_factory, text_format
from harness import Broker, free_ports, wait_for
from servers import Worker, consume, produce, wait_for_messages

CLASSES = {"avro": "io.confluent.connect.avro.AvroConverter", "json": "io.confluent.connect.json.JsonSchemaConverter",
           "protobuf": "io.confluent.connect.protobuf.ProtobufConverter"}
DATA = "org.apache.kafka.connect.data."
ROW = {"type": "struct", "optional": True, "name": "my-db.public.Value", "fields": [
    {"field": "id", "type": "int16"},
    {"field": "first name", "type": "string", "optional": True},
    {"field": "price", "type": "bytes", "name": DATA + "Decimal", "version": 1, "parameters": {"scale": "2"}},
    {"field": "day", "type": "int32", "name": DATA + "Date", "version": 1},
    {"field": "at", "type": "int64", "name": "io.debezium.time.MicroTimestamp", "version": 1},
    {"field": "tags", "type": "array", "items": {"type": "string"}},
    {"field": "rates", "type": "map", "keys": {"type": "string"}, "values": {"type": "double"}}]}
ENVELOPE = {"type": "struct", "name": "my-db.public.Envelope", "version": 2,
            "fields": [ROW | {"field": "before"}, ROW | {"field": "after"}, {"field": "op", "type": "string"}]}
AFTER = {"id": 7, "first name": "Zoë", "price": -12.25, "day": 31, "at": 5, "tags": ["a"], "rates": {"x": 0.5}}
CHANGE = {"before": None, "after": AFTER, "op": "c"}

CARDS = [{"suit": "HEARTS", "owner": {"name": "Zoë"}, "rank": 2**40},
         {"suit": "CLUBS", "owner": {"name": ""}, "rank": 1}]
OWNER_PROTO = """name: "owner.proto" package: "p" syntax: "proto3"
    message_type { name: "Owner" field { name: "name" number: 1 type: TYPE_STRING label: LABEL_OPTIONAL } }"""
CARD_PROTO = """name: "card.proto" package: "p" syntax: "proto3" dependency: "owner.proto"
    enum_type { name: "Suit" value { name: "CLUBS" number: 0 } value { name: "HEARTS" number: 1 } }
    message_type { name: "Other" }
    message_type { name: "Card"
        field { name: "suit" number: 1 type: TYPE_ENUM type_name: ".p.Suit" label: LABEL_OPTIONAL }
        field { name: "owner" number: 2 type: TYPE_MESSAGE type_name: ".p.Owner" label: LABEL_OPTIONAL }
        field { name: "rank" number: 3 type: TYPE_SINT64 label: LABEL_OPTIONAL } }"""


def context(topic):
    return SerializationContext(topic, MessageField.VALUE)


def converter(broker, language, **more):
    keys = {"schema.registry.url": broker.registry} | {key.replace("_", "."): value for key, value in more.items()}
    return {"value.converter": CLASSES[language]} | {f"value.converter.{key}": value for key, value in keys.items()}


def start_source(worker, topic, keys, schema, payload):
    envelope = json.dumps({"schema": schema, "payload": payload})
    worker.put(f"{topic}-source", {"connector.class": "test.OneRecord", "topic": topic, "envelope": envelope} | keys)


def sunk(worker, topic, keys, count):
    """The values of a topic as a sink gets them."""
    path = worker.dir / f"{topic}.out"
    worker.put(f"{topic}-sink", {"connector.class": "FileStreamSink", "file": path.name, "topics": topic,
                                 "format": "jsonl"} | keys)
    wait_for(lambda: f"{count} lines from {worker.status(f'{topic}-sink')}",
             lambda: path.exists() and path.read_text().count("\n") >= count, 30)
    return [json.loads(line) for line in path.read_text().splitlines()]


def message_class(client, topic):
    """The class of the first message in the topic's latest schema, which may import only well-known files."""
    file = client.get_latest_version(f"{topic}-value", fmt="serialized").schema.schema_str
    proto = descriptor_pb2.FileDescriptorProto.FromString(base64.b64decode(file))
    proto.name = f"{topic}.proto"
    for name in proto.dependency:
        module = name.removesuffix(".proto").replace("confluent/type/", "confluent/types/").replace("/", ".")
        importlib.import_module(("confluent_kafka.schema_registry." if "confluent" in name else "") + module + "_pb2")
    pool = descriptor_pool.Default()
    pool.Add(proto)
    return message_factory.GetMessageClass(pool.FindMessageTypeByName(f"{proto.package}.{proto.message_type[0].name}"))


def python_reads_ours(broker, worker, client):
    for language in CLASSES:
        start_source(worker, f"ours-{language}", converter(broker, language), ENVELOPE,
                     CHANGE | {"after": AFTER | {"price": "+zc="}})
    written = {name: wait_for_messages(broker.bootstrap, f"ours-{name}", 1, 30)[0].value() for name in CLASSES}
    scrubbed = {key.replace(" ", "_"): value for key, value in AFTER.items()}

    read = AvroDeserializer(client)(written["avro"], context("ours-avro"))
    assert read == CHANGE | {"after": scrubbed | {"price": decimal.Decimal("-12.25"), "day": datetime.date(1970, 2, 1)}}
    read = JSONDeserializer(None, schema_registry_client=client)(written["json"], context("ours-json"))
    assert read == CHANGE, read
    deserializer = ProtobufDeserializer(message_class(client, "ours-protobuf"))
    read = json_format.MessageToDict(deserializer(written["protobuf"], context("ours-protobuf")), False, True)
    assert read == {"op": "c", "after": scrubbed | {"price": {"value": "+zc=", "precision": 4, "scale": 2}, "at": "5",
                                                    "day": {"year": 1970, "month": 2, "day": 1}}}, read
    for language in CLASSES:
        assert sunk(worker, f"ours-{language}", converter(broker, language), 1) == [CHANGE]


def serializers(client):
    """Each for a schema with an enum, which refers to another schema."""
    def referring(language, name, owner, card):
        client.register_schema(f"owner-{language}", Schema(json.dumps(owner), language))
        return Schema(json.dumps(card), language, [SchemaReference(name, f"owner-{language}", 1)])

    suit = {"type": "enum", "name": "Suit", "symbols": ["CLUBS", "HEARTS"]}
    fields = [{"name": "suit", "type": suit}, {"name": "owner", "type": "p.Owner"}, {"name": "rank", "type": "long"}]
    avro = referring("AVRO", "p.Owner",
                     {"type": "record", "name": "p.Owner", "fields": [{"name": "name", "type": "string"}]},
                     {"type": "record", "name": "p.Card", "fields": fields})
    properties = {"suit": {"enum": suit["symbols"]}, "owner": {"$ref": "owner.json"}, "rank": {"type": "integer"}}
    draft = {"$schema": "http://json-schema.org/draft-07/schema#", "type": "object"}
    schema = referring("JSON", "owner.json", draft | {"properties": {"name": {"type": "string"}}},
                       draft | {"title": "Card", "properties": properties})
    pool = descriptor_pool.DescriptorPool()
    for text in (OWNER_PROTO, CARD_PROTO):
        pool.Add(text_format.Parse(text, descriptor_pb2.FileDescriptorProto()))
    card = message_factory.GetMessageClass(pool.FindMessageTypeByName("p.Card"))
    protobuf = ProtobufSerializer(card, client)
    return {"avro": AvroSerializer(client, avro), "json": JSONSerializer(schema, client),
            "protobuf": lambda value, where: protobuf(json_format.ParseDict(value, card()), where)}


def ours_reads_python(broker, worker, client):
    for language, serialize in serializers(client).items():
        topic = f"python-{language}"
        first, second = (serialize(card, context(topic)) for card in CARDS)
        unreadable = [b"{}", b"\0\0\0\x7f\0" + first[5:], first[:-1]]
        produce(broker.bootstrap, topic, [(None, value) for value in [first, *unreadable, second]])
        tolerant = {"errors.tolerance": "all", "errors.deadletterqueue.topic.name": f"{topic}-dead"}
        assert sunk(worker, topic, converter(broker, language) | tolerant, 2) == CARDS
        assert [message.value() for message in consume(broker.bootstrap, f"{topic}-dead")] == unreadable


def plain_json_takes_the_latest_schema(broker, worker, client):
    keys = converter(broker, "avro", auto_register_schemas="false", use_latest_version="true")
    start_source(worker, "python-avro", keys, None, CARDS[0])
    messages = wait_for_messages(broker.bootstrap, "python-avro", 6, 30)
    assert messages[5].value() == messages[0].value()
    assert client.get_versions("python-avro-value") == [1]


def an_outage_skips_no_record(broker, worker, _):
    keys = converter(broker, "avro") | {"value.converter.schema.registry.url": f"http://127.0.0.1:{free_ports(1)[0]}"}
    worker.put("ours-avro-late", {"connector.class": "FileStreamSink", "file": "late.out", "topics": "ours-avro",
                                  "format": "jsonl", "errors.tolerance": "all"} | keys)
    wait_for("the outage in the status", lambda: "cannot connect" in json.dumps(worker.status("ours-avro-late")), 30)
    worker.call("PATCH", "/connectors/ours-avro-late/config", converter(broker, "avro"))
    wait_for("the record", lambda: (worker.dir / "late.out").read_text().endswith("\n"), 30)
    assert json.loads((worker.dir / "late.out").read_text()) == CHANGE


def main():
    settings = {"key.converter": "org.apache.kafka.connect.storage.StringConverter", "plugin.path": Path.cwd()}
    with Broker() as broker, Worker(broker.bootstrap, settings) as worker:
        client = SchemaRegistryClient({"url": broker.registry})
        for check in (python_reads_ours, ours_reads_python, plain_json_takes_the_latest_schema,
                      an_outage_skips_no_record):
            check(broker, worker, client)
            print(f"registry: {check.__name__} passed")


if __name__ == "__main__":
    main()
