//! The parts of the broker configuration that individual state machines receive.

use std::time::Duration;

/// The settings of a shard's log cleaner.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct CleanerConfig {
    /// How long to wait when there was nothing to compact (`log.cleaner.backoff.ms`).
    pub backoff: Duration,
    /// Bytes of the map from keys to offsets (`log.cleaner.dedupe.buffer.size`, this shard's share).
    pub dedupe_buffer_bytes: u64,
    /// About how many bytes one step reads (`log.cleaner.io.buffer.size`).
    pub io_buffer_bytes: u64,
    /// Bytes read and written in a second (`log.cleaner.io.max.bytes.per.second`).
    pub io_bytes_per_second_max: f64,
}

impl CleanerConfig {
    /// The share of each of a broker's `shards`.
    pub(crate) fn per_shard(self, shards: u16) -> Self {
        Self {
            dedupe_buffer_bytes: self.dedupe_buffer_bytes / u64::from(shards),
            io_bytes_per_second_max: self.io_bytes_per_second_max / f64::from(shards),
            ..self
        }
    }

    /// The pause that keeps the cleaner within its rate after it has processed `bytes`.
    pub fn pause(&self, bytes: u64) -> Duration {
        Duration::try_from_secs_f64(bytes as f64 / self.io_bytes_per_second_max).unwrap_or(Duration::MAX)
    }
}

/// The settings of replica fetchers.
#[derive(Clone, Copy, Debug)]
pub struct FetcherConfig {
    /// How long a leader may wait for bytes (`replica.fetch.wait.max.ms`).
    pub wait_max: Duration,
    /// How many bytes it waits for (`replica.fetch.min.bytes`).
    pub min_bytes: i32,
    /// The maximum bytes per partition in a response (`replica.fetch.max.bytes`).
    pub partition_bytes_max: i32,
    /// The maximum bytes in a response (`replica.fetch.response.max.bytes`).
    pub response_bytes_max: i32,
    /// The delay before a failed fetch is retried (`replica.fetch.backoff.ms`).
    pub backoff: Duration,
}

/// The settings of group coordinators. Fields are named after their keys.
#[derive(Clone, Debug, PartialEq)]
pub struct GroupConfig {
    /// `group.min.session.timeout.ms`.
    pub min_session_timeout: Duration,
    /// `group.max.session.timeout.ms`.
    pub max_session_timeout: Duration,
    /// `group.initial.rebalance.delay.ms`.
    pub initial_rebalance_delay: Duration,
    /// `group.max.size`.
    pub max_size: usize,
    /// `offset.metadata.max.bytes`.
    pub offset_metadata_max_bytes: usize,
    /// `offsets.commit.timeout.ms`: how long any response waits for its commit.
    pub offsets_commit_timeout: Duration,
    /// `offsets.retention.minutes`.
    pub offsets_retention: Duration,
    /// How many idle groups a coordinator keeps; `None` if `offsets.retention.minutes` is set, which then holds for all.
    pub idle_groups_max: Option<usize>,
    /// `offsets.retention.check.interval.ms`.
    pub offsets_retention_check_interval: Duration,
    /// The keys that begin with `group.consumer`.
    pub consumer: ConsumerGroupConfig,
}

/// The settings of groups that use the consumer protocol. Fields are named after their keys, without `group.consumer`.
#[derive(Clone, Debug, PartialEq)]
pub struct ConsumerGroupConfig {
    /// The defaults for a group without overrides.
    pub times: MemberTimes,
    /// `max.size`.
    pub max_size: usize,
    /// `migration.policy`.
    pub migration: MigrationPolicy,
}

/// The session timeout and heartbeat interval of a group that uses the consumer protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MemberTimes {
    /// `session.timeout.ms`.
    pub session_timeout: Duration,
    /// `heartbeat.interval.ms`.
    pub heartbeat_interval: Duration,
}

/// Which groups may change their protocol while they have members.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MigrationPolicy {
    /// None.
    Disabled,
    /// Classic groups become consumer groups.
    Upgrade,
    /// Consumer groups become classic groups.
    Downgrade,
    /// Both.
    Bidirectional,
}

impl MigrationPolicy {
    /// Whether a classic group may become a consumer group.
    pub fn allows_upgrade(self) -> bool {
        matches!(self, Self::Upgrade | Self::Bidirectional)
    }

    /// Whether a consumer group may become a classic group.
    pub fn allows_downgrade(self) -> bool {
        matches!(self, Self::Downgrade | Self::Bidirectional)
    }
}

impl Default for ConsumerGroupConfig {
    /// Kafka's defaults.
    fn default() -> Self {
        Self {
            times: MemberTimes { session_timeout: Duration::from_secs(45), heartbeat_interval: Duration::from_secs(5) },
            max_size: i32::MAX as usize,
            migration: MigrationPolicy::Bidirectional,
        }
    }
}

impl GroupConfig {
    /// How many idle groups a coordinator keeps by default.
    pub const IDLE_GROUPS_MAX: usize = 1000;
}

impl Default for GroupConfig {
    /// Kafka's defaults, except for the retention of offsets, and for the initial rebalance delay: a single node need
    /// not wait for others to start.
    fn default() -> Self {
        Self {
            min_session_timeout: Duration::from_secs(6),
            max_session_timeout: Duration::from_secs(30 * 60),
            initial_rebalance_delay: Duration::ZERO,
            max_size: i32::MAX as usize,
            offset_metadata_max_bytes: 4096,
            offsets_commit_timeout: Duration::from_secs(5),
            offsets_retention: Duration::from_secs(365 * 24 * 60 * 60),
            idle_groups_max: Some(Self::IDLE_GROUPS_MAX),
            offsets_retention_check_interval: Duration::from_secs(10 * 60),
            consumer: ConsumerGroupConfig::default(),
        }
    }
}

/// The settings of transaction coordinators.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TransactionConfig {
    /// `transaction.max.timeout.ms`.
    pub timeout_ms_max: i32,
    /// `transactional.id.expiration.ms`.
    pub id_expiration_ms: i32,
}

/// The settings with which a coordinator's internal topic is created.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CoordinatorTopicConfig {
    /// The key that ends in `num.partitions`.
    pub partitions: i32,
    /// The one that ends in `replication.factor`.
    pub replication_factor: i16,
    /// The one that ends in `segment.bytes`.
    pub segment_bytes: i32,
}
