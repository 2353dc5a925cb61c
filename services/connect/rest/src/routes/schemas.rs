//! The JSON Schemas of the bodies.

use highwater_http::NamedSchema;

const fn schema(name: &'static str, json: &'static str) -> NamedSchema {
    NamedSchema { name, json }
}

pub(super) const SCHEMAS: &[NamedSchema] = &[
    schema("Object", r#"{"type": "object"}"#),
    schema("Names", r#"{"type": "array", "items": {"type": "string"}}"#),
    schema("Message", r#"{"type": "object", "required": ["message"], "properties": {"message": {"type": "string"}}}"#),
    schema(
        "Error",
        r#"{"type": "object", "required": ["error_code", "message"],
            "properties": {"error_code": {"type": "integer"}, "message": {"type": "string"}}}"#,
    ),
    schema(
        "Worker",
        r#"{"type": "object", "required": ["version", "commit", "kafka_cluster_id"], "properties": {
            "version": {"type": "string", "description": "The version of Kafka Connect whose API this is."},
            "commit": {"type": "string"}, "kafka_cluster_id": {"type": ["string", "null"]}}}"#,
    ),
    schema(
        "Health",
        r#"{"type": "object", "required": ["status", "message"],
            "properties": {"status": {"enum": ["healthy", "starting", "unhealthy"]}, "message": {"type": "string"}}}"#,
    ),
    schema(
        "Config",
        r#"{"type": "object", "additionalProperties": {"type": "string"},
            "description": "A configuration, with `[hidden]` in the place of each secret."}"#,
    ),
    schema(
        "Changes",
        r#"{"type": "object", "additionalProperties": {"type": ["string", "number", "boolean", "null"]},
            "description": "Keys of a configuration. A value that is masked as it was returned keeps its secret.",
            "examples": [{"connector.class": "FileStreamSink", "topics": "lines", "file": "lines.txt"}]}"#,
    ),
    schema(
        "NewConnector",
        r##"{"type": "object", "required": ["name", "config"], "properties": {
            "name": {"type": "string"}, "config": {"$ref": "#/components/schemas/Changes"},
            "initial_state": {"enum": ["RUNNING", "PAUSED", "STOPPED"]}}}"##,
    ),
    schema(
        "Transfer",
        r##"{"type": "object", "required": ["owner"], "description": "`config` has keys that change with the owner.",
            "properties": {"owner": {"type": ["string", "null"]}, "config": {"$ref": "#/components/schemas/Changes"}},
            "examples": [{"owner": "User:alice"}]}"##,
    ),
    schema("User", r#"{"type": "string", "description": "`User:NAME`. Absent if there is none."}"#),
    schema(
        "Warnings",
        r#"{"type": "array", "description": "The keys that are unknown or have no effect. Absent if there is none.",
            "items": {"type": "object", "required": ["key", "message"],
                      "properties": {"key": {"type": "string"}, "message": {"type": "string"}}}}"#,
    ),
    schema("Type", r#"{"enum": ["source", "sink", "unknown"]}"#),
    schema(
        "TaskId",
        r#"{"type": "object", "required": ["connector", "task"],
            "properties": {"connector": {"type": "string"}, "task": {"type": "integer"}}}"#,
    ),
    schema(
        "Info",
        r##"{"type": "object", "required": ["name", "config", "tasks", "type"], "properties": {
            "name": {"type": "string"}, "config": {"$ref": "#/components/schemas/Config"},
            "owner": {"$ref": "#/components/schemas/User"}, "editor": {"$ref": "#/components/schemas/User"},
            "tasks": {"type": "array", "items": {"$ref": "#/components/schemas/TaskId"}},
            "revision": {"type": "integer"},
            "type": {"$ref": "#/components/schemas/Type"}, "warnings": {"$ref": "#/components/schemas/Warnings"}}}"##,
    ),
    schema(
        "Connectors",
        r##"{"oneOf": [{"$ref": "#/components/schemas/Names"}, {"type": "object", "additionalProperties": {
            "type": "object", "properties": {"info": {"$ref": "#/components/schemas/Info"},
                                             "status": {"$ref": "#/components/schemas/Status"}}}}]}"##,
    ),
    schema(
        "Tasks",
        r##"{"type": "array", "items": {"type": "object", "required": ["id", "config"], "properties": {
            "id": {"$ref": "#/components/schemas/TaskId"}, "config": {"$ref": "#/components/schemas/Config"}}}}"##,
    ),
    schema(
        "State",
        r#"{"type": "object", "required": ["state", "worker_id", "version", "failures"], "properties": {
            "state": {"enum": ["UNASSIGNED", "RUNNING", "PAUSED", "STOPPED", "FAILED", "RESTARTING"]},
            "worker_id": {"type": "string"}, "version": {"type": "string"},
            "trace": {"type": "string", "description": "The cause and the remedy, while it is failed."},
            "failures": {"type": "integer", "description": "How often it has failed on this worker."},
            "last_failure": {"type": ["string", "null"], "description": "The last cause, also once it runs again."},
            "warnings": {"type": "array", "description": "What it does not deliver. Absent if there is nothing.",
                         "items": {"type": "object", "required": ["kind", "subject", "message"],
                                   "properties": {"until": {"type": "string", "enum": ["resolved", "acknowledged"]}},
                                   "additionalProperties": {"type": "string"}}},
            "restart_at_ms": {"type": ["integer", "null"], "description": "When it is restarted, in Unix time."}}}"#,
    ),
    schema(
        "TaskStatus",
        r##"{"allOf": [{"$ref": "#/components/schemas/State"}], "required": ["id", "lag", "records"], "properties": {
            "id": {"type": "integer"},
            "last_progress_ms": {"type": ["integer", "null"], "description": "When its offsets moved, in Unix time."},
            "lag": {"type": "object", "required": ["records", "bytes", "ms"],
                    "additionalProperties": {"type": ["integer", "null"]}},
            "records": {"type": "object", "required": ["total", "filtered", "skipped", "ignored"],
                        "additionalProperties": {"type": "integer"}}}}"##,
    ),
    schema(
        "Status",
        r##"{"type": "object", "required": ["name", "type", "connector", "tasks"], "properties": {
            "name": {"type": "string"}, "type": {"$ref": "#/components/schemas/Type"},
            "owner": {"$ref": "#/components/schemas/User"}, "editor": {"$ref": "#/components/schemas/User"},
            "delivery": {"enum": ["exactly_once", "at_least_once", null]},
            "connector": {"$ref": "#/components/schemas/State"},
            "tasks": {"type": "array", "items": {"$ref": "#/components/schemas/TaskStatus"}}}}"##,
    ),
    schema(
        "Topics",
        r##"{"type": "object", "additionalProperties": {"type": "object", "required": ["topics"],
            "properties": {"topics": {"$ref": "#/components/schemas/Names"}}}}"##,
    ),
    schema(
        "Offsets",
        r#"{"type": "object", "required": ["offsets"], "properties": {"offsets": {"type": "array", "items": {
                "type": "object", "required": ["partition", "offset"],
                "properties": {"partition": {"type": "object"}, "offset": {"type": ["object", "null"]}}}}},
            "examples": [{"offsets": [{"partition": {"kafka_topic": "lines", "kafka_partition": 0},
                                       "offset": {"kafka_offset": 1}}]}]}"#,
    ),
    schema(
        "Plugins",
        r#"{"type": "array", "items": {"type": "object", "required": ["class", "type", "version"], "properties": {
            "class": {"type": "string"}, "version": {"type": "string"},
            "type": {"enum": ["source", "sink", "converter", "header_converter", "transformation", "predicate"]}}}}"#,
    ),
    schema(
        "Definition",
        r##"{"type": "object", "required": ["name", "type", "required", "default_value"], "properties": {
            "name": {"type": "string"},
            "type": {"enum": ["STRING", "PASSWORD", "BOOLEAN", "INT", "LONG", "LIST", "CLASS"]},
            "required": {"type": "boolean"}, "default_value": {"type": ["string", "null"]},
            "importance": {"enum": ["HIGH", "MEDIUM", "LOW"]}, "documentation": {"type": "string"},
            "group": {"type": "string"}, "order_in_group": {"type": "integer"}, "width": {"type": "string"},
            "display_name": {"type": "string"}, "dependents": {"$ref": "#/components/schemas/Names"}}}"##,
    ),
    schema("Definitions", r##"{"type": "array", "items": {"$ref": "#/components/schemas/Definition"}}"##),
    schema(
        "Value",
        r##"{"type": "object", "required": ["name", "value", "errors"], "properties": {
            "name": {"type": "string"}, "value": {"type": ["string", "null"]}, "visible": {"type": "boolean"},
            "recommended_values": {"$ref": "#/components/schemas/Names"},
            "errors": {"$ref": "#/components/schemas/Names"}}}"##,
    ),
    schema(
        "Validation",
        r##"{"type": "object", "required": ["name", "error_count", "groups", "configs"], "properties": {
            "name": {"type": "string"}, "error_count": {"type": "integer"},
            "groups": {"$ref": "#/components/schemas/Names"}, "warnings": {"$ref": "#/components/schemas/Warnings"},
            "configs": {"type": "array", "items": {"type": "object", "properties": {
                "definition": {"$ref": "#/components/schemas/Definition"},
                "value": {"$ref": "#/components/schemas/Value"}}}}}}"##,
    ),
    schema(
        "Level",
        r#"{"type": "object", "required": ["level"],
            "properties": {"level": {"enum": ["OFF", "FATAL", "ERROR", "WARN", "INFO", "DEBUG", "TRACE"]}}}"#,
    ),
    schema(
        "Logger",
        r##"{"allOf": [{"$ref": "#/components/schemas/Level"}],
            "properties": {"last_modified": {"type": ["integer", "null"]}}}"##,
    ),
    schema("Loggers", r##"{"type": "object", "additionalProperties": {"$ref": "#/components/schemas/Logger"}}"##),
];
