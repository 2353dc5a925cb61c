"""Schemas of each type with references, deletions, an import and a context."""

import json
from urllib.request import ProxyHandler, Request, build_opener

from workload import SECONDS, Workload

AVRO_MONEY = {"type": "record", "name": "Money", "fields": [{"name": "cents", "type": "long"}]}
AVRO_ORDER = {"type": "record", "name": "Order", "fields": [{"name": "total", "type": "Money"}]}
AVRO_NOTE = {"name": "note", "type": ["null", "string"], "default": None}
AVRO_ORDER_WITH_NOTE = AVRO_ORDER | {"fields": [*AVRO_ORDER["fields"], AVRO_NOTE]}
PROTOBUF_MONEY = 'syntax = "proto3";\npackage shop;\nmessage Money { int64 cents = 1; }\n'
PROTOBUF_ORDER = 'syntax = "proto3";\npackage shop;\nimport "money.proto";\nmessage Order { Money total = 1; }\n'
JSON_MONEY = {"type": "object", "properties": {"cents": {"type": "integer"}}}
JSON_ORDER = {"type": "object", "properties": {"total": {"$ref": "money.json"}}}
IMPORTED_ID = 40


def schema(kind: str, text: object, reference: tuple[str, str] | None = None) -> dict:
    body = {"schemaType": kind, "schema": text if kind == "PROTOBUF" else json.dumps(text)}
    if reference:
        name, subject = reference
        body["references"] = [{"name": name, "subject": subject, "version": 1}]
    return body


# In the order of their ids.
SCHEMAS = [
    ("avro-money", schema("AVRO", AVRO_MONEY)),
    ("avro-value", schema("AVRO", AVRO_ORDER, ("Money", "avro-money"))),
    ("avro-value", schema("AVRO", AVRO_ORDER_WITH_NOTE, ("Money", "avro-money"))),
    ("protobuf-money", schema("PROTOBUF", PROTOBUF_MONEY)),
    ("protobuf-value", schema("PROTOBUF", PROTOBUF_ORDER, ("money.proto", "protobuf-money"))),
    ("json-money", schema("JSON", JSON_MONEY)),
    ("json-value", schema("JSON", JSON_ORDER, ("money.json", "json-money"))),
]


def write(workload: Workload, url: str) -> None:
    def call(method: str, path: str, body: object = None) -> object:
        data = None if body is None else json.dumps(body).encode()
        request = Request(url + path, data, {"Content-Type": "application/json"}, method=method)
        with build_opener(ProxyHandler({})).open(request, timeout=SECONDS) as response:
            return json.load(response)

    def register(subject: str, body: dict) -> int:
        return call("POST", f"/subjects/{subject}/versions", body)["id"]

    for schema_id, (subject, body) in enumerate(SCHEMAS, 1):
        assert register(subject, body) == schema_id
    call("PUT", "/config", {"compatibility": "FORWARD"})
    call("PUT", "/config/avro-value", {"compatibility": "FULL_TRANSITIVE"})
    call("PUT", "/mode/json-value", {"mode": "READONLY"})
    register(":.staging:orders", schema("AVRO", "boolean"))

    register("retired", schema("AVRO", "int"))
    call("DELETE", "/subjects/retired")

    call("PUT", "/mode/imported", {"mode": "IMPORT"})
    register("imported", schema("AVRO", "string") | {"id": IMPORTED_ID, "version": 7})

    # The highest id stays in use after its permanent deletion.
    assert register("erased", schema("AVRO", "double")) == IMPORTED_ID + 1
    call("DELETE", "/subjects/erased")
    call("DELETE", "/subjects/erased?permanent=true")

    paths = ["/subjects", "/subjects?deleted=true", "/contexts", "/config", "/config/avro-value", "/mode/json-value",
             "/subjects/avro-value/versions", "/subjects/avro-money/versions/1/referencedby",
             "/subjects/imported/versions/7", "/subjects/retired/versions/1?deleted=true",
             "/subjects/:.staging:orders/versions/1",
             *(f"/schemas/ids/{schema_id}" for schema_id in range(1, len(SCHEMAS) + 1))]
    reads = [("GET", path, None) for path in paths]
    lookups = [("POST", f"/subjects/{subject}", body) for subject, body in SCHEMAS]
    workload.written["registry"] = {
        "requests": [{"line": f"{method} {path}", "body": body, "response": call(method, path, body)}
                     for method, path, body in reads + lookups],
        "next_id": IMPORTED_ID + 2,
    }
