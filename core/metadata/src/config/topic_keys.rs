//! The keys of a topic.

use highwater_keys::{Check, INT_MAX, Key, KeyType, Synonym};

use super::encryption::{ENCRYPTION, KEY_VERSION};
use super::schema_validation::{
    KEY_STRATEGY, KEY_VALIDATION, PAYLOAD_VALIDATION, STRATEGIES, VALUE_STRATEGY, VALUE_VALIDATION,
};
use crate::config::DEFAULT_LONG_MAX;

const HOUR_MS: i64 = 3_600_000;
const MINUTE_MS: i64 = 60_000;

/// All keys of a topic, sorted by name.
pub const TOPIC_KEYS: &[Key] = &[
    Key::new(
        "cleanup.policy",
        KeyType::Choices(&["compact", "delete"]),
        "The retention policy: delete removes old segments by time and size, and compact enables log compaction, which \
         retains the latest record of each key. Both can be listed.",
    ).default("delete")
    .from(&[Synonym::same("log.cleanup.policy")]),
    Key::new(
        "compression.gzip.level",
        KeyType::Integer(1, 9),
        "The compression level for compression.type=gzip. -1 selects the codec's default.",
    ).default("-1").check(Check::Or(-1))
    .from(&[Synonym::same("compression.gzip.level")]),
    Key::new(
        "compression.lz4.level",
        KeyType::Integer(1, 17),
        "In Kafka, the compression level for compression.type=lz4. Highwater's lz4 codec has a single level.",
    ).default("9")
    .without_effect()
    .from(&[Synonym::same("compression.lz4.level")]),
    Key::new(
        "compression.type",
        KeyType::Choice(&["uncompressed", "zstd", "lz4", "snappy", "gzip", "producer"]),
        "The compression codec with which batches are stored. The value producer keeps the codec that the producer \
         used.",
    ).default("producer")
    .from(&[Synonym::same("compression.type")]),
    Key::new(
        "compression.zstd.level",
        KeyType::Integer(-131_072, 22),
        "The compression level for compression.type=zstd.",
    ).default("3")
    .from(&[Synonym::same("compression.zstd.level")]),
    Key::new(
        KEY_VALIDATION,
        KeyType::Boolean,
        "Whether the broker rejects a record whose key does not name a schema that is registered under the topic's \
         subject. A null key is accepted. Highwater's own key, with Confluent's name.",
    ).default("false"),
    Key::new(
        KEY_STRATEGY,
        KeyType::Choice(&STRATEGIES),
        "How the subject of a key is named, for confluent.key.schema.validation. Highwater's own key, with \
         Confluent's name.",
    ).default(STRATEGIES[0]),
    Key::new(
        VALUE_VALIDATION,
        KeyType::Boolean,
        "Whether the broker rejects a record whose value does not name a schema that is registered under the topic's \
         subject. A null value is accepted. Highwater's own key, with Confluent's name.",
    ).default("false"),
    Key::new(
        VALUE_STRATEGY,
        KeyType::Choice(&STRATEGIES),
        "How the subject of a value is named, for confluent.value.schema.validation. Highwater's own key, with \
         Confluent's name.",
    ).default(STRATEGIES[0]),
    Key::new(
        "delete.retention.ms",
        KeyType::Long(0, i64::MAX),
        "The time in milliseconds for which a compacted topic retains tombstones (delete markers), measured from the \
         first compaction that processes them. A tombstone is retained longer while a replica has not yet fetched it.",
    ).default("86400000")
    .from(&[Synonym::same("log.cleaner.delete.retention.ms")]),
    Key::new(
        ENCRYPTION,
        KeyType::Choice(&["off", "on"]),
        "Whether the topic's records are encrypted on disk (encryption at rest). It is set when the topic is created \
         and cannot be changed. Highwater's own key.",
    ).default("off"),
    Key::new(
        KEY_VERSION,
        KeyType::Integer(1, 10_000),
        "The version of an encrypted topic's data key. Increase it to rotate the key: records written from then on are \
         encrypted with a new data key. Highwater's own key.",
    ).default("1"),
    Key::new(
        "errors.deadletterqueue.group.enable",
        KeyType::Boolean,
        "Whether share groups may write their dead letters to the topic.",
    ).default("false"),
    Key::new(
        "file.delete.delay.ms",
        KeyType::Long(0, i64::MAX),
        "In Kafka, the delay before the file of a deleted segment is removed. Highwater removes the file immediately, \
         and reads in progress still complete.",
    ).default("60000")
    .without_effect()
    .from(&[Synonym::same("log.segment.delete.delay.ms")]),
    Key::new(
        "flush",
        KeyType::Choice(&["sync", "page-cache"]),
        "The fsync policy: when a replica counts a record as written. With sync, the record must be on disk, by an \
         fsync of its segment or a write to the WAL, so an acknowledged record survives power loss. With page-cache, \
         as in Apache Kafka, it only has to be in the operating system's page cache. Highwater's own key.",
    ).default("sync")
    .from(&[Synonym::same("log.flush")]),
    Key::new(
        "flush.messages",
        KeyType::Long(1, i64::MAX),
        "In Kafka, the number of records after which the log is fsynced. Use the topic key flush instead: with \
         flush=sync, every record is on disk before it is acknowledged.",
    ).default(DEFAULT_LONG_MAX)
    .without_effect()
    .from(&[Synonym::same("log.flush.interval.messages")]),
    Key::new(
        "flush.ms",
        KeyType::Long(0, i64::MAX),
        "In Kafka, the time in milliseconds after which the log is fsynced. Use the topic key flush instead: with \
         flush=sync, every record is on disk before it is acknowledged.",
    ).default(DEFAULT_LONG_MAX)
    .without_effect()
    .from(&[Synonym::same("log.flush.interval.ms")]),
    Key::new(
        "follower.replication.throttled.replicas",
        KeyType::List,
        "The replicas to which follower.replication.throttled.rate applies while they are outside the ISR, for example \
         during a reassignment: a list of partition:broker pairs, or * for all.",
    ).default("").check(Check::With(throttled_replicas)),
    Key::new(
        "index.interval.bytes",
        KeyType::Integer(0, INT_MAX),
        "The number of bytes of records between two entries in a segment's index.",
    ).default("4096")
    .from(&[Synonym::same("log.index.interval.bytes")]),
    Key::new(
        "internal.segment.bytes",
        KeyType::Integer(0, INT_MAX),
        "For tests: overrides segment.bytes, without its lower bound.",
    )
    .internal()
    .from(&[Synonym::same("internal.log.segment.bytes")]),
    Key::new(
        "leader.replication.throttled.replicas",
        KeyType::List,
        "The replicas to which leader.replication.throttled.rate applies when they serve followers outside the ISR, \
         for example during a reassignment: a list of partition:broker pairs, or * for all.",
    ).default("").check(Check::With(throttled_replicas)),
    Key::new(
        "local.retention.bytes",
        KeyType::Long(-2, i64::MAX),
        "The size in bytes above which a tiered partition's oldest uploaded segments are deleted from the disk. -2 \
         means retention.bytes, and -1 no limit.",
    ).default("-2")
    .from(&[Synonym::same("log.local.retention.bytes")]),
    Key::new(
        "local.retention.ms",
        KeyType::Long(-2, i64::MAX),
        "The age in milliseconds at which a tiered partition's uploaded segments are deleted from the disk. -2 means \
         retention.ms, and -1 no limit.",
    ).default("-2")
    .from(&[Synonym::same("log.local.retention.ms")]),
    Key::new(
        "max.compaction.lag.ms",
        KeyType::Long(1, i64::MAX),
        "The age in milliseconds at which a record is due for compaction regardless of min.cleanable.dirty.ratio. The \
         active segment is rolled if necessary.",
    ).default(DEFAULT_LONG_MAX)
    .from(&[Synonym::same("log.cleaner.max.compaction.lag.ms")]),
    Key::new(
        "max.decompressed.message.bytes",
        KeyType::INT,
        "In Kafka, the maximum size of one record after decompression. Highwater instead limits a whole batch to \
         256 MiB after decompression.",
    ).default("2147483639").check(Check::Only("2147483639")),
    Key::new(
        "max.message.bytes",
        KeyType::Integer(0, INT_MAX),
        "The maximum size of a record batch in bytes, after compression. A larger batch fails with MESSAGE_TOO_LARGE.",
    ).default("1048588")
    .from(&[Synonym::same("message.max.bytes")]),
    Key::new(
        "message.timestamp.after.max.ms",
        KeyType::Long(0, i64::MAX),
        "The maximum time in milliseconds by which a record's timestamp may be ahead of the broker's clock. A batch \
         that exceeds it is rejected. It applies only with message.timestamp.type=CreateTime.",
    ).default("3600000")
    .from(&[Synonym::same("log.message.timestamp.after.max.ms")]),
    Key::new(
        "message.timestamp.before.max.ms",
        KeyType::Long(0, i64::MAX),
        "The maximum time in milliseconds by which a record's timestamp may be behind the broker's clock. A batch that \
         exceeds it is rejected. It applies only with message.timestamp.type=CreateTime.",
    ).default(DEFAULT_LONG_MAX)
    .from(&[Synonym::same("log.message.timestamp.before.max.ms")]),
    Key::new(
        "message.timestamp.type",
        KeyType::Choice(&["CreateTime", "LogAppendTime"]),
        "Whether a record keeps the producer's timestamp (CreateTime) or gets the time at which the leader appends it \
         (LogAppendTime).",
    ).default("CreateTime")
    .from(&[Synonym::same("log.message.timestamp.type")]),
    Key::new(
        "min.cleanable.dirty.ratio",
        KeyType::Fraction,
        "The fraction of a log that must be uncompacted (dirty) before the log cleaner compacts it.",
    ).default("0.5")
    .from(&[Synonym::same("log.cleaner.min.cleanable.ratio")]),
    Key::new(
        "min.compaction.lag.ms",
        KeyType::Long(0, i64::MAX),
        "The minimum time in milliseconds for which a record remains uncompacted.",
    ).default("0")
    .from(&[Synonym::same("log.cleaner.min.compaction.lag.ms")]),
    Key::new(
        "min.insync.replicas",
        KeyType::Integer(1, INT_MAX),
        "The minimum number of in-sync replicas (ISR). While the ISR is smaller, writes with acks=all are rejected and \
         the high watermark does not advance. If it is set neither on the topic nor on the broker, it is 2 for a \
         partition with three or more replicas, and 1 otherwise. A value above the replication factor is capped at it.",
    ).default("1")
    .from(&[Synonym::same("min.insync.replicas")]),
    Key::new(
        "preallocate",
        KeyType::Boolean,
        "In Kafka, whether the file of a new segment is preallocated at its full size.",
    ).default("false")
    .without_effect()
    .from(&[Synonym::same("log.preallocate")]),
    Key::new(
        "remote.copy.lag.bytes",
        KeyType::Long(-1, i64::MAX),
        "The bytes of newer records after which a segment is uploaded, unless remote.copy.lag.ms is reached first. -1 \
         means local.retention.bytes.",
    ).default("-1"),
    Key::new(
        "remote.copy.lag.ms",
        KeyType::Long(-1, i64::MAX),
        "The age in milliseconds at which a segment is uploaded, unless remote.copy.lag.bytes is reached first. -1 \
         means local.retention.ms.",
    ).default("0"),
    Key::new(
        "remote.log.copy.disable",
        KeyType::Boolean,
        "Stops the uploads of a tiered topic. Its uploaded records stay readable.",
    ).default("false"),
    Key::new(
        "remote.log.delete.on.disable",
        KeyType::Boolean,
        "Allows remote.storage.enable to be turned off, which deletes the records in the bucket.",
    ).default("false"),
    Key::new(
        "remote.storage.enable",
        KeyType::Boolean,
        "Whether records are uploaded to the broker's remote.storage.url, so that retention can exceed the disks.",
    ).default("false"),
    Key::new(
        "retention.bytes",
        KeyType::LONG,
        "The size of a partition in bytes above which its oldest segments are deleted, if cleanup.policy includes \
         delete. -1 means no size limit.",
    ).default("-1")
    .from(&[Synonym::same("log.retention.bytes")]),
    Key::new(
        "retention.ms",
        KeyType::Long(-1, i64::MAX),
        "The retention time in milliseconds, if cleanup.policy includes delete. A segment is deleted when its newest \
         record is older than this. -1 means no time limit.",
    ).default("604800000")
    .from(&[
        Synonym::same("log.retention.ms"),
        Synonym::scaled("log.retention.minutes", MINUTE_MS),
        Synonym::scaled("log.retention.hours", HOUR_MS),
    ]),
    Key::new(
        PAYLOAD_VALIDATION,
        KeyType::Boolean,
        "Whether schema validation also checks that the payload is valid in its schema. Otherwise only the schema id is \
         checked. Highwater's own key.",
    ).default("false"),
    Key::new(
        "segment.bytes",
        KeyType::Integer(1024 * 1024, INT_MAX),
        "The size in bytes at which the active segment is closed and a new one is started (rolled).",
    ).default("1073741824")
    .from(&[Synonym::same("log.segment.bytes")]),
    Key::new(
        "segment.index.bytes",
        KeyType::Integer(4, INT_MAX),
        "In Kafka, the maximum size of a segment's index. Highwater does not preallocate indexes, so they need no \
         limit.",
    ).default("10485760")
    .without_effect()
    .from(&[Synonym::same("log.index.size.max.bytes")]),
    Key::new(
        "segment.jitter.ms",
        KeyType::Long(0, i64::MAX),
        "In Kafka, the maximum random time that is subtracted from segment.ms, so that segments do not all roll at \
         once.",
    ).default("0")
    .without_effect()
    .from(&[Synonym::same("log.roll.jitter.ms"), Synonym::scaled("log.roll.jitter.hours", HOUR_MS)]),
    Key::new(
        "segment.ms",
        KeyType::Long(1, i64::MAX),
        "The age in milliseconds at which the active segment is closed and a new one is started (rolled).",
    ).default("604800000")
    .from(&[Synonym::same("log.roll.ms"), Synonym::scaled("log.roll.hours", HOUR_MS)]),
    Key::new(
        "unclean.leader.election.enable",
        KeyType::Boolean,
        "Whether a replica that may lack acknowledged records can be elected leader when no in-sync or eligible leader \
         replica is available. This restores availability at the risk of data loss.",
    ).default("false")
    .from(&[Synonym::same("unclean.leader.election.enable")]),
];

/// The key with this name.
pub fn topic_key(name: &str) -> Option<&'static Key> {
    Key::find_sorted(TOPIC_KEYS, name)
}

/// Checks a list of `partition:broker` pairs, or `*`.
fn throttled_replicas(text: &str) -> Result<(), String> {
    let is_pair = |pair: &str| {
        let Some((partition, broker)) = pair.trim().split_once(':') else { return false };
        partition.parse::<u32>().is_ok() && broker.parse::<u32>().is_ok()
    };
    if text.is_empty() || text == "*" || text.split(',').all(is_pair) {
        Ok(())
    } else {
        Err("must be * or a list of partition:broker pairs".into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{Value, broker_key};

    #[test]
    fn names_are_sorted_and_defaults_are_valid() {
        assert!(TOPIC_KEYS.is_sorted_by(|left, right| left.name < right.name));
        for key in TOPIC_KEYS {
            assert!(key.default.is_none_or(|default| key.parse(default).is_ok()), "{}", key.name);
            assert!(key.documentation().ends_with('.'), "{}", key.name);
        }
    }

    #[test]
    fn a_broker_synonym_has_the_same_type_and_default() {
        for key in TOPIC_KEYS {
            for synonym in key.synonyms {
                let broker = broker_key(synonym.key).unwrap_or_else(|| panic!("{} is in no table", synonym.key));
                let Some(default) = broker.default else { continue };
                if synonym.scale == 1 {
                    assert_eq!(
                        (broker.ty.in_kafka(), Some(default)),
                        (key.ty.in_kafka(), key.default),
                        "{}",
                        synonym.key
                    );
                } else {
                    let Ok(Value::Integer(number)) = broker.parse(default) else { panic!("{}", synonym.key) };
                    assert_eq!(Some((number * synonym.scale).to_string().as_str()), key.default, "{}", synonym.key);
                }
            }
        }
    }

    #[test]
    fn throttled_replicas_are_pairs_or_all() {
        for (text, valid) in
            [("", true), ("*", true), ("0:1, 1:2", true), ("0", false), ("0:x", false), ("*,0:1", false)]
        {
            assert_eq!(throttled_replicas(text).is_ok(), valid, "{text:?}");
        }
    }
}
