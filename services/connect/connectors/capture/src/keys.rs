//! The configuration keys that all of Debezium's connectors have.

use highwater_connect_api::{Importance, Key, KeyType};

const INT_MAX: i64 = i32::MAX as i64;
const MASKS: &str = "Use `column.exclude.list`, or a transform such as MaskField.";
const QUEUES: &str = "Batches are bounded by their size, and nothing is queued.";

/// The keys that this crate reads or rejects.
pub const COMMON: &[Key] = &[
    Key::new("topic.prefix", KeyType::String, "Starts the name of each topic, and identifies the offset.")
        .aliases(&["database.server.name"])
        .required(),
    Key::new("topic.delimiter", KeyType::String, "Separates the parts of a topic's name.").default("."),
    Key::new("table.include.list", KeyType::List, "Patterns for the tables to capture, as `SCHEMA.TABLE`.")
        .aliases(&["table.whitelist"])
        .importance(Importance::High),
    Key::new("table.exclude.list", KeyType::List, "Patterns for the tables to leave out.")
        .aliases(&["table.blacklist"]),
    Key::new("column.include.list", KeyType::List, "Patterns for the columns to capture, as `SCHEMA.TABLE.COLUMN`.")
        .aliases(&["column.whitelist"]),
    Key::new("column.exclude.list", KeyType::List, "Patterns for the columns to leave out of values.")
        .aliases(&["column.blacklist"]),
    Key::new(
        "column.publish.list",
        KeyType::List,
        "Patterns for the columns that only look like copies of excluded ones.",
    ),
    Key::new("message.key.columns", KeyType::String, "Keys other than the primary, as `TABLE:COLUMN,COLUMN;...`."),
    Key::new("snapshot.include.collection.list", KeyType::List, "Patterns for the tables of the snapshot."),
    Key::new(
        "snapshot.slice.ms",
        KeyType::Integer(0, INT_MAX),
        "How long the snapshot reads in one database transaction before the stream catches up.",
    )
    .default("30000"),
    Key::new(
        "snapshot.inserts.max",
        KeyType::Integer(1, INT_MAX),
        "How many new rows the first snapshot remembers, so that it does not send them again.",
    )
    .default("4000000"),
    Key::new("skipped.operations", KeyType::List, "Some of `c`, `u`, `d` and `t`, or `none`.").default("t"),
    Key::new("tombstones.on.delete", KeyType::Boolean, "Whether a tombstone follows a delete.").default("true"),
    Key::new("provide.transaction.metadata", KeyType::Boolean, "Whether transactions' ends and counts are sent."),
    Key::new("heartbeat.interval.ms", KeyType::Integer(0, INT_MAX), "The time between heartbeats, or 0.").default("0"),
    Key::new("heartbeat.action.query", KeyType::String, "A statement to run with each heartbeat."),
    Key::new("topic.heartbeat.prefix", KeyType::String, "Starts the name of the heartbeats' topic.")
        .default("__debezium-heartbeat"),
    Key::new("topic.transaction", KeyType::String, "Ends the name of the transactions' topic.").default("transaction"),
    Key::new("decimal.handling.mode", KeyType::Choice(&["precise", "double", "string"]), "The type of decimals.")
        .default("precise"),
    Key::new(
        "binary.handling.mode",
        KeyType::Choice(&["bytes", "base64", "base64-url-safe", "hex"]),
        "The type of binary values.",
    )
    .default("bytes"),
    Key::new("schema.name.adjustment.mode", KeyType::Choice(&["none", "avro"]), "Makes schemas' names valid in Avro.")
        .default("none"),
    Key::new("field.name.adjustment.mode", KeyType::Choice(&["none", "avro"]), "Makes fields' names valid in Avro.")
        .default("none"),
    Key::new("extended.headers.enabled", KeyType::Boolean, "Whether records have the header `__highwater.columns`.")
        .default("true"),
    Key::new("signal.enabled.channels", KeyType::List, "Where signals are read: `source`, `kafka`, or both.")
        .default("source"),
    Key::new("signal.data.collection", KeyType::String, "The signalling table, as `SCHEMA.TABLE`."),
    Key::new("signal.kafka.topic", KeyType::String, "The topic with signals. The default is `PREFIX-signal`."),
    Key::new("signal.kafka.bootstrap.servers", KeyType::String, "Its cluster, if that is not the worker's."),
    Key::new("signal.consumer.*", KeyType::String, "Client keys for that cluster."),
    Key::new(
        "signal.request.*",
        KeyType::String,
        "A signal as JSON. `highwater connect snapshot` sets and removes it.",
    ),
    Key::new(
        "incremental.snapshot.chunk.size",
        KeyType::Integer(1, INT_MAX),
        "The rows that an incremental snapshot reads at once, up to 16,384.",
    )
    .default("8192"),
    Key::new(
        "repair.exclude.list",
        KeyType::List,
        "Patterns for the tables that are not repaired automatically, so that their copies may differ.",
    ),
    Key::ignored("read.only", "An incremental snapshot writes to no table.")
        .aliases(&["incremental.snapshot.watermarking.strategy"]),
    Key::ignored("incremental.snapshot.allow.schema.changes", "Each chunk is read with the current columns."),
    Key::ignored("signal.kafka.groupId", "The position in the signals' topic is in the connector's offsets."),
    Key::ignored("signal.poll.interval.ms", "Signals are read as they arrive.")
        .aliases(&["signal.kafka.poll.timeout.ms"]),
    Key::ignored("max.batch.size", QUEUES),
    Key::ignored("max.queue.size", QUEUES).aliases(&["max.queue.size.in.bytes"]),
    Key::ignored("snapshot.fetch.size", QUEUES),
    Key::ignored("poll.interval.ms", "Changes are read as they arrive."),
    Key::unsupported("column.mask.*", MASKS),
    Key::unsupported("column.truncate.*", MASKS),
    Key::unsupported("post.processors*", MASKS),
    Key::unsupported(
        "snapshot.select.*",
        "Use an incremental snapshot with a condition, or a row filter of PostgreSQL.",
    ),
];

/// A connector's table of keys: a constant slice of its own, followed by [`COMMON`].
#[macro_export]
macro_rules! with_common_keys {
    ($own:expr) => {
        &$crate::keys::join::<{ $own.len() + $crate::keys::COMMON.len() }>($own)
    };
}

/// `own` followed by [`COMMON`]. `N` is the sum of their lengths.
pub const fn join<const N: usize>(own: &[Key]) -> [Key; N] {
    let mut keys = [COMMON[0]; N];
    let (first, rest) = keys.split_at_mut(own.len());
    first.copy_from_slice(own);
    rest.copy_from_slice(COMMON);
    keys
}
