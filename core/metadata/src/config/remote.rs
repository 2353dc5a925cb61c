//! The settings of tiered storage, for a broker and for a topic.
//!
//! Sources: KIP-405, KIP-950 (disabling), KIP-956 (quotas), KIP-1241 (copy lag).

use std::time::Duration;

use highwater_keys::{Reader, known};
use highwater_storage::log::AgeLimit;

use super::{BrokerConfig, Configs, Layers, Refusal, TopicConfig, Value, broker_key};

/// The topic key that turns tiering on.
pub const REMOTE_ENABLE: &str = "remote.storage.enable";

/// The broker key that names the store.
pub const REMOTE_URL: &str = "remote.storage.url";

/// The largest segment of a tiered log. Disk space is freed by whole segments, and a new replica starts at one.
pub(super) const TIERED_SEGMENT_BYTES_MAX: u32 = 64 << 20;

/// A broker's settings.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RemoteConfig {
    /// `remote.storage.url`.
    pub url: Option<String>,
    /// `remote.storage.cache.bytes`, for all shards together.
    pub cache_bytes: u64,
    /// `remote.storage.delete.delay.ms`.
    pub delete_delay: Duration,
    /// `remote.storage.drill`.
    pub is_drill: bool,
    /// `remote.storage.extent.bytes`.
    pub extent_bytes: u64,
    /// `remote.storage.page.entries`.
    pub page_entries: usize,
    /// `remote.storage.request.timeout.ms`.
    pub request_timeout: Duration,
    /// `remote.storage.restore.point.interval.ms`, unless restore points are off.
    pub restore_point_interval: Option<Duration>,
    /// `remote.storage.restore.point.keep.daily`.
    pub daily_points: usize,
    /// `remote.storage.restore.point.keep.hourly`.
    pub hourly_points: usize,
    /// `remote.storage.secrets.warning.enable`.
    pub warns_of_secrets: bool,
    /// `remote.storage.restore.replication.factor.max`.
    pub restored_factor_max: usize,
    /// `remote.storage.upload.interval.ms`.
    pub upload_interval: Duration,
    /// `remote.log.manager.copy.max.bytes.per.second`, for all shards together.
    pub copy_bytes_per_s: u64,
    /// `remote.log.manager.fetch.max.bytes.per.second`, for all shards together.
    pub fetch_bytes_per_s: u64,
}

/// A tiered topic's settings.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TierConfig {
    /// When records are deleted from both tiers.
    pub retention: AgeLimit,
    /// When uploaded segments are deleted from the disk.
    pub local_retention: AgeLimit,
    /// When segments are uploaded; `None` is at once.
    pub copy_lag: Option<AgeLimit>,
    /// Both keys of that, which must be valid even if one of them is 0.
    configured_lag: AgeLimit,
    /// `remote.log.copy.disable`.
    pub is_copy_disabled: bool,
}

impl RemoteConfig {
    /// Whether hourly or daily restore points are kept.
    pub fn keeps_points(&self) -> bool {
        self.restore_point_interval.is_some() && self.hourly_points + self.daily_points > 0
    }

    /// The settings that result from these broker values.
    pub fn resolve(layers: &Layers<'_>) -> Self {
        let read = Reader(|name: &str| layers.broker_value(known(broker_key(name), name)));
        let duration = |name| Duration::from_millis(read.integer(name));
        Self {
            url: read.maybe_text(REMOTE_URL).filter(|url| !url.is_empty()),
            cache_bytes: read.integer("remote.storage.cache.bytes"),
            delete_delay: duration("remote.storage.delete.delay.ms"),
            is_drill: read.boolean("remote.storage.drill"),
            extent_bytes: read.integer("remote.storage.extent.bytes"),
            page_entries: read.integer("remote.storage.page.entries"),
            request_timeout: duration("remote.storage.request.timeout.ms"),
            restore_point_interval: Some(duration("remote.storage.restore.point.interval.ms"))
                .filter(|interval| !interval.is_zero()),
            daily_points: read.integer("remote.storage.restore.point.keep.daily"),
            hourly_points: read.integer("remote.storage.restore.point.keep.hourly"),
            warns_of_secrets: read.boolean("remote.storage.secrets.warning.enable"),
            restored_factor_max: read.integer("remote.storage.restore.replication.factor.max"),
            upload_interval: duration("remote.storage.upload.interval.ms"),
            copy_bytes_per_s: read.integer("remote.log.manager.copy.max.bytes.per.second"),
            fetch_bytes_per_s: read.integer("remote.log.manager.fetch.max.bytes.per.second"),
        }
    }
}

impl BrokerConfig {
    /// The static settings of tiered storage.
    pub fn remote(&self) -> RemoteConfig {
        self.with_layers(RemoteConfig::resolve)
    }
}

impl TierConfig {
    /// `None` unless the topic is tiered.
    pub(super) fn read<F: Fn(&str) -> Option<Value>>(read: &Reader<F>) -> Option<Self> {
        if !read.boolean(REMOTE_ENABLE) {
            return None;
        }
        let limit = |name, inherits: i64, inherited| {
            if read.integer::<i64>(name) == inherits { inherited } else { read.limit(name) }
        };

        let total = AgeLimit { ms: read.limit("retention.ms"), bytes: read.limit("retention.bytes") };
        let local_retention = AgeLimit {
            ms: limit("local.retention.ms", -2, total.ms),
            bytes: limit("local.retention.bytes", -2, total.bytes),
        };
        let copy_lag = AgeLimit {
            ms: limit("remote.copy.lag.ms", -1, local_retention.ms),
            bytes: limit("remote.copy.lag.bytes", -1, local_retention.bytes),
        };
        let deletes = read.list("cleanup.policy").iter().any(|policy| policy == "delete");
        Some(Self {
            retention: if deletes { total } else { AgeLimit::default() },
            local_retention,
            copy_lag: Some(copy_lag).filter(|lag| lag.ms != Some(0) && lag.bytes != Some(0)),
            configured_lag: copy_lag,
            is_copy_disabled: read.boolean("remote.log.copy.disable"),
        })
    }
}

/// Checks that the keys of a tiered topic agree with each other.
pub(super) fn check_tiering(topic: &TopicConfig) -> Result<(), Refusal> {
    let Some(tier) = topic.tier else { return Ok(()) };
    if topic.cleanup_policy.compact {
        return Err(Refusal::contradiction(REMOTE_ENABLE, "cleanup.policy", "a compacted topic cannot be tiered"));
    }

    let lag = tier.configured_lag;
    for (unit, total, local, lag) in [
        ("bytes", topic.retention_bytes, tier.local_retention.bytes, lag.bytes),
        ("ms", topic.retention_ms, tier.local_retention.ms, lag.ms),
    ] {
        let conflict = |key: &str, reason| Err(Refusal::contradiction(&format!("local.retention.{unit}"), key, reason));
        if local.unwrap_or(u64::MAX) > total.unwrap_or(u64::MAX) {
            return conflict(&format!("retention.{unit}"), "local retention must not exceed the total");
        }
        if tier.is_copy_disabled && local != total {
            return conflict(
                "remote.log.copy.disable",
                "without uploads, local retention must be -2 or equal the total",
            );
        }
        if local.is_some() && lag > local {
            return conflict(&format!("remote.copy.lag.{unit}"), "the lag must not exceed local retention");
        }
    }
    Ok(())
}

/// Whether a topic's overrides allow its tiered records to be deleted.
pub fn deletes_on_disable(topic: &Configs) -> bool {
    topic.get("remote.log.delete.on.disable").is_some_and(|value| value.trim().eq_ignore_ascii_case("true"))
}
