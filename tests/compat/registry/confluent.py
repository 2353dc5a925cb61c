"""confluent-kafka's registry client and serializers, in all three formats: confluent.py URL."""

import json
import os
import sys

from confluent_kafka.schema_registry import (
    Metadata,
    MetadataProperties,
    Rule,
    RuleKind,
    RuleMode,
    RuleSet,
    Schema,
    SchemaReference,
    SchemaRegistryClient,
    header_schema_id_serializer,
)
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.error import SchemaRegistryError
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import descriptor_pb2, descriptor_pool, message_factory, text_format

ORDER = {"customer": {"name": "Zoë"}, "amount": 5}


def connect(login="CLIENT"):
    """A client with an empty cache."""
    config = {"url": sys.argv[1]}
    if "CLIENT_CA" in os.environ:
        config["ssl.ca.location"] = os.environ["CLIENT_CA"]
        config["basic.auth.user.info"] = f"{os.environ[f'{login}_USER']}:{os.environ[f'{login}_PASSWORD']}"
    return SchemaRegistryClient(config)


def rejected(code, words, call, *arguments):
    try:
        call(*arguments)
    except SchemaRegistryError as error:
        assert error.error_code == code and words in error.error_message, error
    else:
        raise AssertionError(f"{call.__name__}{arguments} must fail with {code}")


def round_trip(topic, serializer, deserializer, value):
    """Returns the id in the payload."""
    context = SerializationContext(topic, MessageField.VALUE)
    payload = serializer(value, context)
    assert deserializer(payload, context) == value
    return int.from_bytes(payload[1:5])


def evolve(subject, allowed, broken):
    client = connect()
    assert client.test_compatibility(subject, allowed)
    assert not client.test_compatibility(subject, broken, verbose=True)
    schema_id = client.register_schema(subject, allowed)
    rejected(409, "Schema being registered is incompatible", client.register_schema, subject, broken)
    assert client.get_versions(subject) == [1, 2]
    assert connect().lookup_schema(subject, allowed).schema_id == schema_id
    return schema_id


def avro():
    customer = {"type": "record", "name": "py.Customer", "fields": [{"name": "name", "type": "string"}]}
    connect().register_schema("python-avro-customer", Schema(json.dumps(customer), "AVRO"))

    def order(*more):
        fields = [{"name": "customer", "type": "py.Customer"}, {"name": "amount", "type": "int"}, *more]
        text = json.dumps({"type": "record", "name": "py.Order", "fields": fields}, indent=2)
        return Schema(text, "AVRO", [SchemaReference("py.Customer", "python-avro-customer", 1)])

    reader = AvroDeserializer(connect())
    first = round_trip("python-avro", AvroSerializer(connect(), order()), reader, ORDER)
    # The same with the GUID in a header instead of the id in the payload.
    context = SerializationContext("python-avro", MessageField.VALUE, {})
    writer = AvroSerializer(connect(), order(), conf={"schema.id.serializer": header_schema_id_serializer})
    assert AvroDeserializer(connect())(writer(ORDER, context), context) == ORDER and context.headers
    note = {"name": "note", "type": "string"}
    second = evolve("python-avro-value", order(note | {"default": ""}), order(note | {"name": "required"}))
    assert connect().get_referenced_by("python-avro-customer", 1) == [first, second]
    rejected(42206, "One or more references exist", connect().delete_subject, "python-avro-customer")
    return first, second


def json_schema():
    customer = {"type": "object", "properties": {"name": {"type": "string"}}}
    connect().register_schema("python-json-customer", Schema(json.dumps(customer), "JSON"))

    def order(**changes):
        properties = {"customer": {"$ref": "customer.json"}, "amount": {"type": "integer"}} | changes
        text = json.dumps({"title": "Order", "type": "object", "properties": properties, "additionalProperties": False})
        return Schema(text, "JSON", [SchemaReference("customer.json", "python-json-customer", 1)])

    reader = JSONDeserializer(None, schema_registry_client=connect())
    first = round_trip("python-json", JSONSerializer(order(), connect()), reader, ORDER)
    return first, evolve("python-json-value", order(note={"type": "string"}), order(amount={"type": "string"}))


def protobuf():
    """The serializer registers descriptors, and each import under a subject of its own."""
    pool = descriptor_pool.DescriptorPool()
    for file in [
        """name: "py/customer.proto" package: "py" syntax: "proto3" message_type { name: "Customer"
           field { name: "name" number: 1 label: LABEL_OPTIONAL type: TYPE_STRING } }""",
        """name: "py/order.proto" package: "py" syntax: "proto3" dependency: "py/customer.proto"
           message_type { name: "Order"
           field { name: "customer" number: 1 label: LABEL_OPTIONAL type: TYPE_MESSAGE type_name: ".py.Customer" }
           field { name: "amount" number: 2 label: LABEL_OPTIONAL type: TYPE_INT32 } }""",
    ]:
        pool.Add(text_format.Parse(file, descriptor_pb2.FileDescriptorProto()))
    kind = message_factory.GetMessageClass(pool.FindMessageTypeByName("py.Order"))

    def order(fields):
        text = f'syntax = "proto3"; package py; import "py/customer.proto"; message Order {{ {fields} }}'
        return Schema(text, "PROTOBUF", [SchemaReference("py/customer.proto", "py/customer.proto", 1)])

    reader = ProtobufDeserializer(kind, schema_registry_client=connect())
    first = round_trip("python-protobuf", ProtobufSerializer(kind, connect()), reader, kind(**ORDER))
    respelled = order("int32 amount = 2; .py.Customer customer = 1;")
    assert connect().register_schema("python-protobuf-value", respelled, normalize_schemas=True) == first
    allowed = order("Customer customer = 1; int32 amount = 2; string note = 3;")
    return first, evolve("python-protobuf-value", allowed, order("Customer customer = 1; string amount = 2;"))


def contract():
    rule = Rule("positive", None, RuleKind.CONDITION, RuleMode.WRITE, "CEL", None, None, "true", None, None, False)
    metadata = Metadata(None, MetadataProperties({"owner": "shop"}), None)
    schema = Schema('"int"', "AVRO", [], metadata, RuleSet(None, [rule]))
    schema_id = connect().register_schema("python-contract-value", schema)
    found = connect().get_latest_with_metadata("python-contract-value", {"owner": "shop"})
    assert (found.schema_id, found.schema.rule_set.domain_rules) == (schema_id, [rule]), found
    return schema_id


ids = [*avro(), *json_schema(), *protobuf(), contract()]
if "DENIED_USER" in os.environ:
    denied = connect("DENIED")
    rejected(40301, "denied", denied.get_schema, ids[0])
    rejected(40301, "denied", denied.register_schema, "python-avro-value", Schema('"int"', "AVRO"))
    assert denied.get_subjects() == []
print(*ids)
