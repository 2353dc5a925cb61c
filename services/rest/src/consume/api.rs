//! The routes for consuming, and the schemas of their bodies.

use highwater_http::{Content, Method, NamedSchema, Parameter, ParameterType, Reply, Route};

use super::{consumers, partition};
use crate::routes::{JSON, Operation, PARTITION, TOPIC, operation};

pub(super) const EVENT_STREAM: &str = "text/event-stream";

/// Every media type of v2. Clients send those of records on the other routes too.
const MEDIA_TYPES: &[&str] = &[
    "application/vnd.kafka.v2+json",
    "application/vnd.kafka+json",
    JSON,
    "application/vnd.kafka.binary.v2+json",
    "application/vnd.kafka.json.v2+json",
    "application/vnd.kafka.avro.v2+json",
    "application/vnd.kafka.jsonschema.v2+json",
    "application/vnd.kafka.protobuf.v2+json",
];
/// The media types that name a record format.
pub(super) const RECORD_MEDIA_TYPES: &[&str] = MEDIA_TYPES.split_at(3).1;

const GROUP: Parameter = Parameter::new("group_name", ParameterType::Text, "The name of the consumer group.");
const INSTANCE: Parameter = Parameter::new("instance", ParameterType::Text, "The name of the consumer instance.");

const DONE: Reply = Reply::status(204, "Done.");
const NOT_FOUND: Reply =
    Reply::status(404, "The instance (40403), a topic (40401) or a partition (40402) does not exist.");
const CONFLICT: Reply = Reply::status(409, "The state of the instance or of its group does not allow this.");
const INVALID: Reply = Reply::status(422, "The body is not valid.");
const UNDECODABLE: Reply = Reply::status(422, "The next record does not have the format, or is too large.");
const BROKEN: Reply = Reply::status(500, "A broker or the schema registry has failed.");
const CHANGE_REPLIES: &[Reply] = &[DONE, NOT_FOUND, CONFLICT, INVALID, BROKEN];

const fn v2(schema: &'static str) -> Content {
    Content { media_types: MEDIA_TYPES, schema }
}

/// A route below an instance.
macro_rules! instance_route {
    ($method:ident, $path:literal, $handler:path, $summary:literal) => {
        Route::new(
            Method::$method,
            concat!("/consumers/{group_name}/instances/{instance}", $path),
            operation!($handler),
            $summary,
        )
        .parameters(&[GROUP, INSTANCE])
    };
}

pub(crate) const ROUTES: &[Route<Operation>] = &[
    Route::new(Method::Post, "/consumers/{group_name}", operation!(consumers::create), "Creates a consumer instance.")
        .parameters(&[GROUP])
        .body(v2("ConsumerSettings"))
        .replies(&[
            Reply::ok("The instance, which lives on this broker.", v2("ConsumerInstance")),
            Reply::status(409, "The name is taken (40902)."),
            Reply::status(422, "The configuration is not valid (42204)."),
            BROKEN,
        ]),
    instance_route!(Delete, "", consumers::delete, "Deletes a consumer instance.").replies(&[DONE, NOT_FOUND, BROKEN]),
    instance_route!(Post, "/subscription", consumers::subscribe, "Subscribes to topics, or to a pattern.")
        .body(v2("ConsumerSubscription"))
        .replies(CHANGE_REPLIES),
    instance_route!(Get, "/subscription", consumers::subscription, "Lists the subscribed topics.").replies(&[
        Reply::ok("The topics.", v2("ConsumerTopics")),
        NOT_FOUND,
        BROKEN,
    ]),
    instance_route!(Delete, "/subscription", consumers::unsubscribe, "Ends the subscription or the assignment.")
        .replies(&[DONE, NOT_FOUND, BROKEN]),
    instance_route!(Post, "/assignments", consumers::assign, "Assigns partitions without joining the group.")
        .body(v2("ConsumerPartitions"))
        .replies(CHANGE_REPLIES),
    instance_route!(Get, "/assignments", consumers::assignment, "Lists the assigned partitions.").replies(&[
        Reply::ok("The partitions.", v2("ConsumerPartitions")),
        NOT_FOUND,
        BROKEN,
    ]),
    instance_route!(Get, "/records", consumers::records, "Returns the next records.")
        .parameters(&[
            GROUP,
            INSTANCE,
            Parameter::new("timeout", ParameterType::Long, "How many milliseconds to wait, up to 30000."),
            Parameter::new("max_bytes", ParameterType::Long, "The most bytes of keys and values, or one record."),
        ])
        .replies(&[
            Reply::ok("The records, possibly none.", v2("ConsumerRecords")),
            NOT_FOUND,
            Reply::status(406, "Accept names another format than that of the instance (40601)."),
            UNDECODABLE,
            BROKEN,
        ]),
    instance_route!(
        Post,
        "/offsets",
        consumers::commit,
        "Commits these records, or without a body all returned so far."
    )
    .body(v2("ConsumerOffsets"))
    .replies(&[Reply::ok("The committed offsets.", v2("ConsumerOffsets")), NOT_FOUND, CONFLICT, INVALID, BROKEN]),
    instance_route!(Get, "/offsets", consumers::committed, "Returns the group's committed offsets.")
        .body(v2("ConsumerPartitions"))
        .replies(&[Reply::ok("The offsets that exist.", v2("ConsumerOffsets")), NOT_FOUND, INVALID, BROKEN]),
    instance_route!(Post, "/positions", consumers::seek, "Sets the offsets of the next records.")
        .body(v2("ConsumerOffsets"))
        .replies(CHANGE_REPLIES),
    instance_route!(Post, "/positions/beginning", consumers::seek_to_beginning, "Seeks to the first offsets.")
        .body(v2("ConsumerPartitions"))
        .replies(CHANGE_REPLIES),
    instance_route!(Post, "/positions/end", consumers::seek_to_end, "Seeks to the end offsets.")
        .body(v2("ConsumerPartitions"))
        .replies(CHANGE_REPLIES),
    Route::new(
        Method::Get,
        "/topics/{topic_name}/partitions/{partition_id}/records",
        operation!(streamed partition::records),
        "Reads a range of a partition, or follows it.",
    )
    .parameters(&[
        TOPIC,
        PARTITION,
        Parameter::new("offset", ParameterType::Long, "The first offset; if negative, that many before the end."),
        Parameter::new("timestamp", ParameterType::Long, "Starts at this time, in milliseconds since the epoch."),
        Parameter::new("end_offset", ParameterType::Long, "Stops before this offset."),
        Parameter::new("count", ParameterType::Long, "The most records; by default 100, unless following."),
        Parameter::new("format", ParameterType::Text, "auto, binary, string, json, avro, jsonschema or protobuf."),
        Parameter::new("isolation", ParameterType::Text, "read_committed, the default, or read_uncommitted."),
        Parameter::new("follow", ParameterType::Boolean, "Sends server-sent events, and waits for new records."),
    ])
    .replies(&[
        Reply::ok(
            "The records, as an array or as one event each. A failure after the first is the last element or event.",
            Content { media_types: &[JSON, EVENT_STREAM], schema: "PartitionRecords" },
        ),
        Reply::status(404, "The topic (40401) or the partition (40402) does not exist."),
        Reply::status(409, "The next record's schema id is ambiguous."),
        Reply::status(416, "The offset is out of range."),
        UNDECODABLE,
        BROKEN,
    ]),
];

pub(crate) const SCHEMAS: &[NamedSchema] = &[
    NamedSchema {
        name: "ConsumerSettings",
        json: r##"{"type": "object", "properties": {
            "name": {"type": ["string", "null"], "minLength": 1, "maxLength": 255},
            "format": {"enum": ["binary", "json", "avro", "jsonschema", "protobuf", null]},
            "key.format": {"enum": ["binary", "string", "json", "avro", "jsonschema", "protobuf", null]},
            "auto.offset.reset": {"enum": ["earliest", "latest", "smallest", "largest", null]},
            "auto.commit.enable": {"enum": [true, false, "true", "false", null]},
            "ignore.connection.resets": {"enum": [true, false, "true", "false", null]},
            "fetch.min.bytes": {"$ref": "#/components/schemas/ConsumerNumber"},
            "consumer.request.timeout.ms": {"$ref": "#/components/schemas/ConsumerNumber"},
            "isolation.level": {"enum": ["read_uncommitted", "read_committed", null]}}}"##,
    },
    NamedSchema {
        name: "ConsumerNumber",
        json: r#"{"type": ["integer", "string", "null"], "pattern": "^-?[0-9]{1,9}$",
            "minimum": -2147483648, "maximum": 2147483647}"#,
    },
    NamedSchema {
        name: "ConsumerInstance",
        json: r#"{"type": "object", "required": ["instance_id", "base_uri"],
            "properties": {"instance_id": {"type": "string"}, "base_uri": {"type": "string"}}}"#,
    },
    NamedSchema {
        name: "ConsumerSubscription",
        json: r#"{"type": "object", "anyOf": [{"required": ["topics"]}, {"required": ["topic_pattern"]}], "properties": {
            "topics": {"type": ["array", "null"], "items": {"type": "string"}, "maxItems": 1000},
            "topic_pattern": {"type": ["string", "null"]}}}"#,
    },
    NamedSchema {
        name: "ConsumerTopics",
        json: r#"{"type": "object", "required": ["topics"],
            "properties": {"topics": {"type": "array", "items": {"type": "string"}}}}"#,
    },
    NamedSchema {
        name: "ConsumerPartitions",
        json: r#"{"type": "object", "required": ["partitions"], "properties": {"partitions": {"type": "array", "items": {
            "type": "object", "required": ["topic", "partition"],
            "properties": {"topic": {"type": "string"}, "partition": {"type": "integer", "format": "int32"}}}}}}"#,
    },
    NamedSchema {
        name: "ConsumerOffsets",
        json: r#"{"type": "object", "additionalProperties": false,
            "properties": {"offsets": {"type": ["array", "null"], "items": {
                "type": "object", "required": ["topic", "partition", "offset"], "properties": {
                    "topic": {"type": "string"}, "partition": {"type": "integer", "format": "int32"},
                    "offset": {"type": "integer", "format": "int64"}, "metadata": {"type": ["string", "null"]}}}}}}"#,
    },
    NamedSchema {
        name: "ConsumerRecords",
        json: r#"{"type": "array", "items": {
            "type": "object", "required": ["topic", "key", "value", "partition", "offset"], "properties": {
                "topic": {"type": "string"}, "key": {}, "value": {},
                "partition": {"type": "integer"}, "offset": {"type": "integer"}}}}"#,
    },
    NamedSchema {
        name: "PartitionRecords",
        json: r##"{"type": "array", "items": {"anyOf": [
            {"$ref": "#/components/schemas/PartitionRecord"}, {"$ref": "#/components/schemas/Error"}]}}"##,
    },
    NamedSchema {
        name: "PartitionRecord",
        json: r##"{"type": "object",
            "required": ["topic", "partition", "offset", "timestamp", "key", "value",
                "key_format", "value_format", "headers"],
            "properties": {
                "topic": {"type": "string"}, "partition": {"type": "integer"}, "offset": {"type": "integer"},
                "timestamp": {"type": "integer"}, "key": {}, "value": {},
                "key_format": {"$ref": "#/components/schemas/PartitionRecordFormat"},
                "value_format": {"$ref": "#/components/schemas/PartitionRecordFormat"},
                "headers": {"type": "array", "items": {
                    "type": "object", "required": ["name", "value", "format"], "properties": {
                        "name": {"type": "string"}, "value": {"type": ["string", "null"]},
                        "format": {"enum": ["string", "binary", null]}}}}}}"##,
    },
    NamedSchema {
        name: "PartitionRecordFormat",
        json: r#"{"enum": ["binary", "string", "json", "avro", "jsonschema", "protobuf", null]}"#,
    },
];
