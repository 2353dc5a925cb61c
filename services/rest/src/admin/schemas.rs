//! The JSON Schemas of the requests and responses.

use highwater_http::NamedSchema;

/// The text of a JSON Schema, from a shorter notation.
///
/// `{a: T, b: T; c: T}` is an object whose fields after the semicolon are optional, `[T]` an array, `(T?)` a `T` or
/// null, `("A" | "B")` one of these strings, and a string the name of another schema.
macro_rules! json_schema {
    (text) => { r#"{"type": "string"}"# };
    (bool) => { r#"{"type": "boolean"}"# };
    (scalar) => { r#"{"type": ["string", "number", "boolean", "null"]}"# };
    (i16) => { r#"{"type": "integer", "minimum": -32768, "maximum": 32767}"# };
    (i32) => { r#"{"type": "integer", "format": "int32", "minimum": -2147483648, "maximum": 2147483647}"# };
    (i64) => { r#"{"type": "integer", "format": "int64"}"# };
    (link) => { json_schema!("Link") };
    ($name:literal) => { concat!(r##"{"$ref": "#/components/schemas/"##, $name, r#""}"#) };
    ([$item:tt]) => { concat!(r#"{"type": "array", "items": "#, json_schema!($item), "}") };
    (($inner:tt?)) => { concat!(r#"{"anyOf": ["#, json_schema!($inner), r#", {"type": "null"}]}"#) };
    ((map $value:tt)) => { concat!(r#"{"type": "object", "additionalProperties": "#, json_schema!($value), "}") };
    (($first:literal $(| $other:literal)*)) => {
        concat!(r#"{"type": "string", "enum": ["#, stringify!($first), $(", ", stringify!($other),)* "]}")
    };
    ({$first:ident: $first_type:tt $(, $field:ident: $type:tt)* $(; $($optional:ident: $optional_type:tt),+)?}) => {
        concat!(
            r#"{"type": "object", "required": [""#, stringify!($first), $(r#"", ""#, stringify!($field),)*
            r#""], "properties": {""#, stringify!($first), r#"": "#, json_schema!($first_type),
            $(r#", ""#, stringify!($field), r#"": "#, json_schema!($type),)*
            $($(r#", ""#, stringify!($optional), r#"": "#, json_schema!($optional_type),)+)?
            "}}",
        )
    };
}

/// `resources` are those of v3, with their own fields. Each also gets the schema of its list, after `in`.
macro_rules! schemas {
    (
        resources { $($name:literal $(in $list:literal)? { $($fields:tt)+ })+ }
        others { $($other:literal $schema:tt)+ }
    ) => {
        &[
            $(
                NamedSchema {
                    name: $name,
                    json: json_schema!({kind: text, metadata: "ResourceMetadata", cluster_id: text, $($fields)+}),
                },
                $(NamedSchema {
                    name: $list,
                    json: json_schema!({kind: text, metadata: "ListMetadata", data: [$name]}),
                },)?
            )+
            $(NamedSchema { name: $other, json: json_schema!($schema) },)+
        ]
    };
}

pub(crate) const SCHEMAS: &[NamedSchema] = schemas! {
    resources {
        "Cluster" in "ClusterList" {
            controller: (link?), acls: link, brokers: link, broker_configs: link, consumer_groups: link, topics: link,
            partition_reassignments: link
        }
        "Acl" in "AclList" {
            resource_type: "AclResourceType", resource_name: text, pattern_type: "AclPatternType", principal: text,
            host: text, operation: "AclOperation", permission: "AclPermission"
        }
        "Broker" in "BrokerList" {
            broker_id: i32, host: (text?), port: (i32?), rack: (text?), configs: link, partition_replicas: link
        }
        "ClusterConfig" in "ClusterConfigList" {
            config_type: ("BROKER"), name: text, value: (text?), is_default: bool, is_read_only: bool,
            is_sensitive: bool, source: text, synonyms: ["ConfigSynonym"]
        }
        "BrokerConfig" in "BrokerConfigList" {
            broker_id: i32, name: text, value: (text?), is_default: bool, is_read_only: bool, is_sensitive: bool,
            source: text, synonyms: ["ConfigSynonym"]
        }
        "TopicConfig" in "TopicConfigList" {
            topic_name: text, name: text, value: (text?), is_default: bool, is_read_only: bool, is_sensitive: bool,
            source: text, synonyms: ["ConfigSynonym"]
        }
        "ConsumerGroup" in "ConsumerGroupList" {
            consumer_group_id: text, is_simple: bool, partition_assignor: text, state: text,
            type: ("CLASSIC" | "CONSUMER"), is_mixed_consumer_group: bool, coordinator: link, consumers: link,
            lag_summary: link
        }
        "Consumer" in "ConsumerList" {
            consumer_group_id: text, consumer_id: text, instance_id: (text?), client_id: text, assignments: link
        }
        "ConsumerAssignment" in "ConsumerAssignmentList" {
            consumer_group_id: text, consumer_id: text, topic_name: text, partition_id: i32, partition: link, lag: link
        }
        "ConsumerLag" in "ConsumerLagList" {
            consumer_group_id: text, topic_name: text, partition_id: i32, consumer_id: text, instance_id: (text?),
            client_id: text, current_offset: i64, log_end_offset: i64, lag: i64
        }
        "ConsumerGroupLagSummary" {
            consumer_group_id: text, max_lag: i64, total_lag: i64, max_lag_consumer_id: text,
            max_lag_instance_id: (text?), max_lag_client_id: text, max_lag_topic_name: text, max_lag_partition_id: i32,
            max_lag_consumer: link, max_lag_partition: link
        }
        "Topic" in "TopicList" {
            topic_name: text, is_internal: bool, replication_factor: i32, partitions_count: i32,
            authorized_operations: ["AclOperation"], partitions: link, configs: link, partition_reassignments: link
        }
        "Partition" in "PartitionList" {
            topic_name: text, partition_id: i32, leader: (link?), replicas: link, reassignment: link
        }
        "Replica" in "ReplicaList" {
            topic_name: text, partition_id: i32, broker_id: i32, is_leader: bool, is_in_sync: bool, broker: link
        }
        "Reassignment" in "ReassignmentList" {
            topic_name: text, partition_id: i32, adding_replicas: [i32], removing_replicas: [i32], replicas: link
        }
    }
    others {
        "Link" {related: text}
        "ResourceMetadata" {self: text; resource_name: text}
        "ListMetadata" {self: text, next: (text?)}

        "AclResourceType" ("TOPIC" | "GROUP" | "CLUSTER" | "TRANSACTIONAL_ID" | "DELEGATION_TOKEN" | "USER")
        "AclPatternType" ("LITERAL" | "PREFIXED")
        "AclOperation" (
            "ALL" | "READ" | "WRITE" | "CREATE" | "DELETE" | "ALTER" | "DESCRIBE" | "CLUSTER_ACTION"
            | "DESCRIBE_CONFIGS" | "ALTER_CONFIGS" | "IDEMPOTENT_WRITE" | "CREATE_TOKENS" | "DESCRIBE_TOKENS"
            | "TWO_PHASE_COMMIT"
        )
        "AclPermission" ("ALLOW" | "DENY")
        "AclCreation" {
            resource_type: "AclResourceType", resource_name: text, pattern_type: "AclPatternType", principal: text,
            host: text, operation: "AclOperation", permission: "AclPermission"
        }
        "AclCreations" {data: ["AclCreation"]}
        "DeletedAcls" {data: ["Acl"]}

        "ConfigSynonym" {name: text, value: (text?), source: text}
        "ConfigUpdate" {value: scalar}
        "ConfigChanges" {data: [{name: text; value: scalar, operation: (("SET" | "DELETE")?)}]; validate_only: (bool?)}

        "TopicCreation" {
            topic_name: text;
            partitions_count: (i32?), replication_factor: (i16?),
            replicas_assignments: ([{partition_id: i32, broker_ids: [i32]}]?),
            configs: ([{name: text; value: scalar}]?), validate_only: (bool?)
        }
        "TopicGrowth" {partitions_count: i32}

        "V2Brokers" {brokers: [i32]}
        "V2TopicNames" [text]
        "V2Topic" {name: text, configs: (map (text?)), partitions: "V2Partitions"}
        "V2Partitions" ["V2Partition"]
        "V2Partition" {partition: i32, leader: i32, replicas: [{broker: i32, leader: bool, in_sync: bool}]}
        "V2OffsetRange" {beginning_offset: i64, end_offset: i64}
    }
};
