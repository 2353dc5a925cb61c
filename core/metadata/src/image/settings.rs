//! The dynamic broker keys that every shard reads from every image. They are parsed only when a broker key changes.

use std::sync::Arc;

use highwater_storage::log::AgeLimit;

use super::Image;
use crate::config::{CleanerConfig, Layers, RemoteConfig, ShareSettings};
use crate::{OFFSETS_TOPIC, features};

/// Their effective values on this broker.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Settings {
    replication_rates: (u64, u64),
    producer_id_expiration_ms: i64,
    /// For all shards together.
    cleaner: CleanerConfig,
    remote: Arc<RemoteConfig>,
    share: Arc<ShareSettings>,
}

impl Settings {
    pub(super) fn new(layers: &Layers<'_>) -> Self {
        let rate = |name| u64::try_from(layers.integer(name)).expect("a rate passed its check");
        Self {
            replication_rates: (rate("leader.replication.throttled.rate"), rate("follower.replication.throttled.rate")),
            producer_id_expiration_ms: layers.integer("producer.id.expiration.ms"),
            cleaner: layers.cleaner(),
            remote: Arc::new(RemoteConfig::resolve(layers)),
            share: Arc::new(ShareSettings::resolve(layers)),
        }
    }
}

impl Image {
    /// This broker's replication throttles for leaders and for followers, in bytes per second.
    pub fn replication_rates(&self) -> (u64, u64) {
        self.settings.replication_rates
    }

    /// The effective `producer.id.expiration.ms` on this broker.
    pub fn producer_id_expiration_ms(&self) -> i64 {
        self.settings.producer_id_expiration_ms
    }

    /// This broker's settings for tiered storage.
    pub fn remote_config(&self) -> &RemoteConfig {
        &self.settings.remote
    }

    /// This broker's settings for all share groups.
    pub fn share_settings(&self) -> &ShareSettings {
        &self.settings.share
    }

    /// Why a topic takes no dead letters of any group.
    pub fn obstacle_to_letters(&self, name: &str) -> Option<&'static str> {
        match self.topic(name).map(|topic| &topic.config) {
            None if self.share_settings().creates_dead_letter_topics => None,
            None => Some("it does not exist; create it with errors.deadletterqueue.group.enable=true"),
            Some(config) if !config.takes_dead_letters => Some("it needs errors.deadletterqueue.group.enable=true"),
            Some(config) if config.cleanup_policy.compact => Some("it is compacted, which would remove letters"),
            Some(config) if config.schema_validation.is_some() => {
                Some("it validates schemas, which would reject letters")
            }
            Some(_) => None,
        }
    }

    /// How long a topic keeps the records that a share group has not processed. `None` unless its retention waits for
    /// share groups: one that a user has set does not, since it may be a legal duty.
    pub fn retention_for_jobs(&self, topic: &str) -> Option<AgeLimit> {
        const JOB_AGE_MS_MAX: u64 = 28 * 24 * 3600 * 1000;
        let config = &self.topic(topic)?.config;
        let can_survey = self.topic(OFFSETS_TOPIC).is_some() && features::is_upgrade_complete(self);
        let waits = config.cleanup_policy.delete && !config.is_retention_set && can_survey;

        // A rule limits the wait, but does not shorten the retention of a topic that is older than the rule.
        let allowed_ms = self.rules.retention_ms_max(topic).map(|limit| limit.max(config.retention_ms.unwrap_or(0)));
        let ms = allowed_ms.map_or(JOB_AGE_MS_MAX, |allowed_ms| allowed_ms.min(JOB_AGE_MS_MAX));
        waits.then_some(AgeLimit { ms: Some(ms), bytes: config.retention_bytes })
    }

    /// The log cleaner settings for each of this broker's `shards`.
    pub fn cleaner(&self, shards: u16) -> CleanerConfig {
        self.settings.cleaner.per_shard(shards)
    }
}
