//! A topic's configuration, resolved and typed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use highwater_base::ids::{BrokerId, KeyVersion, Offset, PartitionIndex};
use highwater_keys::{Key, Reader, Refusal, Value, known};
use highwater_storage::log::{CompressionPolicy, LogConfig};
use highwater_wire::records::{Compression, TimestampType};

use super::Configs;
use super::encryption::{ENCRYPTION, KEY_VERSION};
use super::layers::{Layers, effective};
use super::remote::{TIERED_SEGMENT_BYTES_MAX, TierConfig, check_tiering};
use super::schema_validation::SchemaValidation;
use super::topic_keys::{TOPIC_KEYS, topic_key};

/// The fsync policy: when bytes count towards the high watermark.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum Flush {
    /// When they are durable.
    #[default]
    Sync,
    /// When they are in the page cache, as in Apache Kafka.
    PageCache,
}

/// The retention policy. If neither flag is set, segments are retained forever.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CleanupPolicy {
    /// Only the newest record of each key is kept.
    pub compact: bool,
    /// They are removed by age and size.
    pub delete: bool,
}

/// How batches are compressed on disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CompressionType {
    /// With the producer's codec.
    Producer,
    /// Not at all.
    Uncompressed,
    /// gzip.
    Gzip,
    /// snappy.
    Snappy,
    /// lz4.
    Lz4,
    /// zstd.
    Zstd,
}

/// The replicas of a topic to which their broker's replication throttle applies.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ThrottledReplicas {
    /// All of them.
    All,
    /// These.
    Some(BTreeSet<(PartitionIndex, BrokerId)>),
}

impl ThrottledReplicas {
    fn read(elements: &[String]) -> Self {
        if elements.iter().any(|element| element == "*") {
            return Self::All;
        }
        let pair = |element: &String| {
            let (partition, broker) = element.split_once(':')?;
            Some((PartitionIndex(partition.parse().ok()?), BrokerId(broker.parse().ok()?)))
        };
        Self::Some(elements.iter().filter_map(pair).collect())
    }

    /// Whether the replica of a partition on a broker is one of them.
    pub fn contains(&self, partition: PartitionIndex, broker: BrokerId) -> bool {
        match self {
            Self::All => true,
            Self::Some(replicas) => replicas.contains(&(partition, broker)),
        }
    }
}

/// The effective configuration of one topic: its overrides, then the broker's values, then the built-in defaults.
///
/// Times are milliseconds; `None` is "no limit".
#[derive(Clone, Debug, PartialEq)]
pub struct TopicConfig {
    /// `cleanup.policy`.
    pub cleanup_policy: CleanupPolicy,
    /// `compression.gzip.level`, -1 for the codec's default.
    pub compression_gzip_level: i32,
    /// `compression.lz4.level`.
    pub compression_lz4_level: i32,
    /// `compression.type`.
    pub compression_type: CompressionType,
    /// `compression.zstd.level`.
    pub compression_zstd_level: i32,
    /// `delete.retention.ms`.
    pub delete_retention_ms: u64,
    /// `encryption.key.version`, if `encryption` is on.
    pub key_version: Option<KeyVersion>,
    /// `errors.deadletterqueue.group.enable`.
    pub takes_dead_letters: bool,
    /// `flush`.
    pub flush: Flush,
    /// `follower.replication.throttled.replicas`.
    pub follower_replication_throttled_replicas: ThrottledReplicas,
    /// `index.interval.bytes`.
    pub index_interval_bytes: u32,
    /// `leader.replication.throttled.replicas`.
    pub leader_replication_throttled_replicas: ThrottledReplicas,
    /// `max.compaction.lag.ms`.
    pub max_compaction_lag_ms: u64,
    /// `max.message.bytes`.
    pub max_message_bytes: u32,
    /// `message.timestamp.after.max.ms`.
    pub message_timestamp_after_max_ms: i64,
    /// `message.timestamp.before.max.ms`.
    pub message_timestamp_before_max_ms: i64,
    /// Whether `message.timestamp.type` is `LogAppendTime`.
    pub log_append_time: bool,
    /// `min.cleanable.dirty.ratio`.
    pub min_cleanable_dirty_ratio: f64,
    /// `min.compaction.lag.ms`.
    pub min_compaction_lag_ms: u64,
    /// `retention.bytes`.
    pub retention_bytes: Option<u64>,
    /// `retention.ms`.
    pub retention_ms: Option<u64>,
    /// Whether the topic or the broker sets that, instead of leaving it at its built-in default.
    pub is_retention_set: bool,
    /// `confluent.value.schema.validation` and its siblings, if any validation is on.
    pub schema_validation: Option<SchemaValidation>,
    /// `internal.segment.bytes`, else `segment.bytes`.
    pub segment_bytes: u32,
    /// `segment.ms`.
    pub segment_ms: u64,
    /// `remote.storage.enable` and its siblings, if the topic is tiered.
    pub tier: Option<TierConfig>,
    /// `unclean.leader.election.enable`.
    pub unclean_leader_election_enable: bool,
}

const MIN_ISR: &str = "min.insync.replicas";

/// A broker's defaults for topic keys.
#[derive(Clone, Debug, PartialEq)]
pub struct TopicDefaults {
    values: BTreeMap<&'static str, Option<Value>>,
    is_retention_set: bool,
    is_min_isr_set: bool,
    config: Arc<TopicConfig>,
}

impl TopicDefaults {
    /// The defaults that result from these broker values.
    pub fn new(broker: &Layers<'_>) -> Self {
        let none = Configs::new();
        let value = |key: &'static Key| (key.name, effective(key, &broker.topic_settings(&none, key)));
        let values: BTreeMap<_, _> = TOPIC_KEYS.iter().map(value).collect();
        let is_set = |name| broker.set_for_topic(&none, known(topic_key(name), name)).is_some();
        let is_retention_set = is_set("retention.ms");
        let config = Arc::new(TopicConfig::read(is_retention_set, |key| values[key.name].clone()));
        Self { values, is_retention_set, is_min_isr_set: is_set(MIN_ISR), config }
    }

    /// The `min.insync.replicas` of a topic with these overrides, if it was set anywhere.
    pub fn min_insync_replicas(&self, topic: &Configs) -> Option<usize> {
        let own = topic.get(MIN_ISR).and_then(|value| known(topic_key(MIN_ISR), MIN_ISR).parse(value).ok());
        match own.or_else(|| self.values[MIN_ISR].clone().filter(|_| self.is_min_isr_set))? {
            Value::Integer(count) => usize::try_from(count).ok(),
            other => unreachable!("{MIN_ISR} is a number, not {other:?}"),
        }
    }

    /// The effective configuration of a topic without overrides.
    pub fn config(&self) -> &Arc<TopicConfig> {
        &self.config
    }

    /// The effective configuration of a topic with these overrides.
    pub fn resolve(&self, topic: &Configs) -> Arc<TopicConfig> {
        if topic.is_empty() {
            return Arc::clone(&self.config);
        }
        Arc::new(TopicConfig::read(self.is_retention_set || topic.contains_key("retention.ms"), |key| {
            let own = topic.get(key.name).and_then(|value| key.parse(value).ok());
            own.or_else(|| self.values[key.name].clone())
        }))
    }
}

impl TopicConfig {
    fn read(is_retention_set: bool, value: impl Fn(&'static Key) -> Option<Value>) -> Self {
        let read = Reader(|name: &str| value(known(topic_key(name), name)));
        let cleanup_policy = read.list("cleanup.policy");
        Self {
            cleanup_policy: CleanupPolicy {
                compact: cleanup_policy.iter().any(|policy| policy == "compact"),
                delete: cleanup_policy.iter().any(|policy| policy == "delete"),
            },
            compression_gzip_level: read.integer("compression.gzip.level"),
            compression_lz4_level: read.integer("compression.lz4.level"),
            compression_type: compression_type(&read.text("compression.type")),
            compression_zstd_level: read.integer("compression.zstd.level"),
            delete_retention_ms: read.integer("delete.retention.ms"),
            key_version: (read.text(ENCRYPTION) == "on").then(|| KeyVersion(read.integer(KEY_VERSION))),
            flush: if read.text("flush") == "sync" { Flush::Sync } else { Flush::PageCache },
            follower_replication_throttled_replicas: ThrottledReplicas::read(
                &read.list("follower.replication.throttled.replicas"),
            ),
            index_interval_bytes: read.integer("index.interval.bytes"),
            leader_replication_throttled_replicas: ThrottledReplicas::read(
                &read.list("leader.replication.throttled.replicas"),
            ),
            max_compaction_lag_ms: read.integer("max.compaction.lag.ms"),
            max_message_bytes: read.integer("max.message.bytes"),
            message_timestamp_after_max_ms: read.integer("message.timestamp.after.max.ms"),
            message_timestamp_before_max_ms: read.integer("message.timestamp.before.max.ms"),
            log_append_time: read.text("message.timestamp.type") == "LogAppendTime",
            min_cleanable_dirty_ratio: read.double("min.cleanable.dirty.ratio"),
            min_compaction_lag_ms: read.integer("min.compaction.lag.ms"),
            retention_bytes: read.limit("retention.bytes"),
            retention_ms: read.limit("retention.ms"),
            is_retention_set,
            schema_validation: SchemaValidation::read(&read),
            segment_bytes: match read.maybe_integer("internal.segment.bytes") {
                Some(bytes) => u32::try_from(bytes).expect("internal.segment.bytes passed its check"),
                None => read.integer("segment.bytes"),
            },
            segment_ms: read.integer("segment.ms"),
            takes_dead_letters: read.boolean(super::DEAD_LETTERS_ENABLE),
            tier: TierConfig::read(&read),
            unclean_leader_election_enable: read.boolean("unclean.leader.election.enable"),
        }
    }

    /// The configuration of the topic's logs on a broker with this `producer.id.expiration.ms`.
    pub fn log(&self, producer_id_expiration_ms: i64) -> LogConfig {
        let fixed = |codec, level| CompressionPolicy::Fixed { codec, level };
        LogConfig {
            direct_bytes_min: None,
            offset_floor: Offset(0),
            segment_bytes: self.segment_bytes.min(self.tier.map_or(u32::MAX, |_| TIERED_SEGMENT_BYTES_MAX)),
            segment_ms: millis(self.segment_ms),
            index_interval_bytes: self.index_interval_bytes,
            retention_ms: self.retention_ms.map(millis),
            // A dead letter has the timestamp of its record.
            takes_dead_letters: self.takes_dead_letters,
            retention_bytes: self.retention_bytes,
            delete: self.cleanup_policy.delete,
            compact: self.cleanup_policy.compact,
            delete_retention_ms: millis(self.delete_retention_ms),
            min_compaction_lag_ms: millis(self.min_compaction_lag_ms),
            max_compaction_lag_ms: millis(self.max_compaction_lag_ms),
            min_cleanable_dirty_ratio: self.min_cleanable_dirty_ratio,
            max_message_bytes: self.max_message_bytes,
            compression: match self.compression_type {
                CompressionType::Producer => CompressionPolicy::Producer,
                CompressionType::Uncompressed => fixed(Compression::None, None),
                CompressionType::Gzip => fixed(Compression::Gzip, Some(self.compression_gzip_level)),
                CompressionType::Snappy => fixed(Compression::Snappy, None),
                CompressionType::Lz4 => fixed(Compression::Lz4, Some(self.compression_lz4_level)),
                CompressionType::Zstd => fixed(Compression::Zstd, Some(self.compression_zstd_level)),
            },
            timestamp_type: match self.log_append_time {
                true => TimestampType::LogAppendTime,
                false => TimestampType::CreateTime,
            },
            timestamp_before_max_ms: self.message_timestamp_before_max_ms,
            timestamp_after_max_ms: self.message_timestamp_after_max_ms,
            producer_id_expiration_ms,
        }
    }
}

fn millis(value: u64) -> i64 {
    i64::try_from(value).unwrap_or(i64::MAX)
}

/// Checks one key and value.
///
/// # Errors
/// If the key is unknown or the value is invalid.
pub fn check_topic_value(name: &str, value: &str) -> Result<(), Refusal> {
    Key::parse_in(TOPIC_KEYS, name, value).map(drop)
}

/// Checks that a topic's overrides are consistent with each other and with `defaults`.
///
/// # Errors
/// The two keys that conflict.
pub fn check_topic_configs(topic: &Configs, defaults: &TopicDefaults) -> Result<(), Refusal> {
    let resolved = defaults.resolve(topic);
    if resolved.min_compaction_lag_ms > resolved.max_compaction_lag_ms {
        return Err(Refusal::contradiction(
            "min.compaction.lag.ms",
            "max.compaction.lag.ms",
            "the minimum must not be larger than the maximum",
        ));
    }
    if resolved.key_version.is_none() && topic.get(KEY_VERSION).is_some_and(|version| version.trim() != "1") {
        return Err(Refusal::contradiction(KEY_VERSION, ENCRYPTION, "only an encrypted topic has a key version"));
    }
    check_tiering(&resolved)
}

fn compression_type(name: &str) -> CompressionType {
    match name {
        "producer" => CompressionType::Producer,
        "uncompressed" => CompressionType::Uncompressed,
        "gzip" => CompressionType::Gzip,
        "snappy" => CompressionType::Snappy,
        "lz4" => CompressionType::Lz4,
        "zstd" => CompressionType::Zstd,
        other => unreachable!("compression.type {other} passed its check"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn configs(pairs: &[(&str, &str)]) -> Configs {
        pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
    }

    fn resolve(topic: &[(&str, &str)], dynamic: &[(&str, &str)], fixed: &[(&str, &str)]) -> Arc<TopicConfig> {
        let (dynamic, fixed, none) = (configs(dynamic), configs(fixed), Configs::new());
        let layers = Layers { dynamic: &dynamic, dynamic_default: &none, fixed: &fixed };
        TopicDefaults::new(&layers).resolve(&configs(topic))
    }

    #[test]
    fn defaults_are_kafkas() {
        let config = resolve(&[], &[], &[]);
        assert_eq!(config.retention_ms, Some(604_800_000));
        assert_eq!(config.retention_bytes, None);
        assert_eq!(config.segment_bytes, 1 << 30);
        assert_eq!(config.max_message_bytes, 1_048_588);
        assert_eq!(config.cleanup_policy, CleanupPolicy { compact: false, delete: true });
        assert_eq!(config.flush, Flush::Sync);
    }

    #[test]
    fn precedence_is_topic_then_dynamic_then_static_then_default() {
        let fixed = [("log.retention.hours", "1")];
        let dynamic = [("log.retention.ms", "2000")];
        let topic = [("retention.ms", "-1")];
        assert_eq!(resolve(&[], &[], &fixed).retention_ms, Some(3_600_000));
        assert_eq!(resolve(&[], &dynamic, &fixed).retention_ms, Some(2000));
        assert_eq!(resolve(&topic, &dynamic, &fixed).retention_ms, None);
    }

    #[test]
    fn the_finer_unit_takes_precedence() {
        let fixed = [("log.retention.hours", "1"), ("log.retention.minutes", "1")];
        assert_eq!(resolve(&[], &[], &fixed).retention_ms, Some(60_000));
        assert_eq!(resolve(&[], &[], &[("log.retention.hours", "-1")]).retention_ms, None);
    }

    #[test]
    fn a_stored_value_that_is_no_longer_valid_is_treated_as_unset() {
        let config = resolve(&[("segment.bytes", "14"), ("compression.type", "lzma")], &[], &[]);
        assert_eq!(config.segment_bytes, 1 << 30);
        assert_eq!(config.compression_type, CompressionType::Producer);
    }

    #[test]
    fn throttled_replicas_are_those_that_are_named_or_all() {
        let contains = |value: &str, partition, broker| {
            let config = resolve(&[("leader.replication.throttled.replicas", value)], &[], &[]);
            config.leader_replication_throttled_replicas.contains(PartitionIndex(partition), BrokerId(broker))
        };
        assert!(!contains("", 0, 1));
        assert!(contains("*", 7, 9));
        assert!(contains("0:1, 2:3", 2, 3) && contains("0:1,2:3", 0, 1) && !contains("0:1,2:3", 0, 3));
    }

    #[test]
    fn internal_segment_bytes_goes_below_the_bound() {
        assert_eq!(resolve(&[("internal.segment.bytes", "500")], &[], &[]).segment_bytes, 500);
    }

    #[test]
    fn bad_topic_configs_are_rejected_with_a_reason() {
        let check = |pairs: &[(&str, &str)], expected: &str| {
            let none = Configs::new();
            let layers = Layers { dynamic: &none, dynamic_default: &none, fixed: &none };
            let configs = configs(pairs);
            let each = configs.iter().try_for_each(|(key, value)| check_topic_value(key, value));
            let refusal =
                each.and_then(|()| check_topic_configs(&configs, &TopicDefaults::new(&layers))).expect_err(expected);
            assert_eq!(refusal.to_string(), expected);
        };
        check(&[("retention.msec", "1")], "unknown key retention.msec: did you mean retention.ms?");
        check(&[("no.such.thing", "1")], "unknown key no.such.thing");
        check(
            &[("retention.ms", "soon")],
            "invalid value \"soon\" for retention.ms: it must be a whole number of milliseconds",
        );
        check(
            &[("min.compaction.lag.ms", "10"), ("max.compaction.lag.ms", "5")],
            "min.compaction.lag.ms and max.compaction.lag.ms contradict each other: \
             the minimum must not be larger than the maximum",
        );
    }
}
