//! The JSON Schemas of the bodies.

use highwater_http::NamedSchema;

pub(crate) const SCHEMAS: &[NamedSchema] = &[
    NamedSchema {
        name: "ProduceInteger",
        json: r##"{"type": ["integer", "null"], "minimum": -2147483648, "maximum": 2147483647}"##,
    },
    NamedSchema {
        name: "ProduceRecord",
        json: r##"{
            "type": "object",
            "additionalProperties": false,
            "properties": {
                "partition_id": {"$ref": "#/components/schemas/ProduceInteger"},
                "headers": {"type": ["array", "null"], "items": {"$ref": "#/components/schemas/ProduceHeader"}},
                "key": {"$ref": "#/components/schemas/ProduceData"},
                "value": {"$ref": "#/components/schemas/ProduceData"},
                "timestamp": {"type": ["string", "null"], "format": "date-time"}
            }
        }"##,
    },
    NamedSchema {
        name: "ProduceHeader",
        json: r##"{
            "type": "object",
            "required": ["name"],
            "additionalProperties": false,
            "properties": {
                "name": {"type": "string"},
                "value": {"type": ["string", "null"], "contentEncoding": "base64"}
            }
        }"##,
    },
    NamedSchema {
        name: "ProduceData",
        json: r##"{
            "type": ["object", "null"],
            "additionalProperties": false,
            "properties": {
                "type": {"enum": ["BINARY", "STRING", "JSON", "AVRO", "JSONSCHEMA", "PROTOBUF", null]},
                "subject": {"type": ["string", "null"]},
                "subject_name_strategy": {"enum": ["TOPIC_NAME", "RECORD_NAME", "TOPIC_RECORD_NAME", null]},
                "schema_id": {"$ref": "#/components/schemas/ProduceInteger"},
                "schema_version": {"$ref": "#/components/schemas/ProduceInteger"},
                "schema": {"type": ["string", "null"]},
                "message": {"type": ["string", "null"]},
                "data": {}
            }
        }"##,
    },
    NamedSchema {
        name: "ProduceReceipt",
        json: r##"{
            "anyOf": [{"$ref": "#/components/schemas/ProduceSuccess"}, {"$ref": "#/components/schemas/Error"}]
        }"##,
    },
    NamedSchema {
        name: "ProduceSuccess",
        json: r##"{
            "type": "object",
            "required": ["error_code", "cluster_id", "topic_name", "partition_id", "offset", "timestamp"],
            "properties": {
                "error_code": {"const": 200},
                "cluster_id": {"type": "string"},
                "topic_name": {"type": "string"},
                "partition_id": {"type": "integer"},
                "offset": {"type": ["integer", "null"]},
                "timestamp": {"type": "string", "format": "date-time"},
                "key": {"$ref": "#/components/schemas/ProduceDataSummary"},
                "value": {"$ref": "#/components/schemas/ProduceDataSummary"}
            }
        }"##,
    },
    NamedSchema {
        name: "ProduceDataSummary",
        json: r##"{
            "type": "object",
            "required": ["type", "size"],
            "properties": {
                "type": {"enum": ["BINARY", "STRING", "JSON", "AVRO", "JSONSCHEMA", "PROTOBUF"]},
                "size": {"type": "integer"},
                "subject": {"type": "string"},
                "schema_id": {"type": "integer"},
                "schema_version": {"type": "integer"}
            }
        }"##,
    },
    NamedSchema {
        name: "ProduceBatchRequest",
        json: r##"{
            "type": "object",
            "required": ["entries"],
            "additionalProperties": false,
            "properties": {
                "entries": {
                    "type": "array",
                    "minItems": 1,
                    "maxItems": 50000,
                    "items": {"$ref": "#/components/schemas/ProduceBatchEntry"}
                }
            }
        }"##,
    },
    NamedSchema {
        name: "ProduceBatchEntry",
        json: r##"{
            "type": "object",
            "required": ["id"],
            "additionalProperties": false,
            "properties": {
                "id": {"type": "string", "minLength": 1, "maxLength": 80},
                "partition_id": {"$ref": "#/components/schemas/ProduceInteger"},
                "headers": {"type": ["array", "null"], "items": {"$ref": "#/components/schemas/ProduceHeader"}},
                "key": {"$ref": "#/components/schemas/ProduceData"},
                "value": {"$ref": "#/components/schemas/ProduceData"},
                "timestamp": {"type": ["string", "null"], "format": "date-time"}
            }
        }"##,
    },
    NamedSchema {
        name: "ProduceBatchResponse",
        json: r##"{
            "type": "object",
            "required": ["successes", "failures"],
            "properties": {
                "successes": {"type": "array", "items": {"$ref": "#/components/schemas/ProduceBatchSuccess"}},
                "failures": {"type": "array", "items": {"$ref": "#/components/schemas/ProduceBatchFailure"}}
            }
        }"##,
    },
    NamedSchema {
        name: "ProduceBatchSuccess",
        json: r##"{
            "allOf": [{"$ref": "#/components/schemas/ProduceSuccess"}],
            "type": "object",
            "required": ["id"],
            "properties": {"id": {"type": "string"}}
        }"##,
    },
    NamedSchema {
        name: "ProduceBatchFailure",
        json: r##"{
            "allOf": [{"$ref": "#/components/schemas/Error"}],
            "type": "object",
            "required": ["id"],
            "properties": {"id": {"type": "string"}}
        }"##,
    },
    NamedSchema {
        name: "ProduceV2Request",
        json: r##"{
            "type": "object",
            "required": ["records"],
            "additionalProperties": false,
            "properties": {
                "key_schema": {"type": ["string", "null"]},
                "key_schema_id": {"$ref": "#/components/schemas/ProduceInteger"},
                "value_schema": {"type": ["string", "null"]},
                "value_schema_id": {"$ref": "#/components/schemas/ProduceInteger"},
                "records": {
                    "type": "array",
                    "minItems": 1,
                    "maxItems": 50000,
                    "items": {"$ref": "#/components/schemas/ProduceV2Record"}
                }
            }
        }"##,
    },
    NamedSchema {
        name: "ProduceV2Record",
        json: r##"{
            "type": "object",
            "additionalProperties": false,
            "properties": {"key": {}, "value": {}, "partition": {"$ref": "#/components/schemas/ProduceInteger"}}
        }"##,
    },
    NamedSchema {
        name: "ProduceV2Response",
        json: r##"{
            "type": "object",
            "required": ["offsets", "key_schema_id", "value_schema_id"],
            "properties": {
                "offsets": {"type": "array", "items": {"$ref": "#/components/schemas/ProduceV2Offset"}},
                "key_schema_id": {"type": ["integer", "null"]},
                "value_schema_id": {"type": ["integer", "null"]}
            }
        }"##,
    },
    NamedSchema {
        name: "ProduceV2Offset",
        json: r##"{
            "type": "object",
            "required": ["partition", "offset", "error_code", "error"],
            "properties": {
                "partition": {"type": ["integer", "null"]},
                "offset": {"type": ["integer", "null"]},
                "error_code": {"enum": [1, 2, null]},
                "error": {"type": ["string", "null"]}
            }
        }"##,
    },
];
