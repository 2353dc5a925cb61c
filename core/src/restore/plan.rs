//! What a restore makes of each topic: its records, and the settings that it would otherwise lose.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::{Founder, RestoreError, bucket};
use crate::config::{BrokerConfig, Configs, Layers, TopicConfig};
use crate::ids::PartitionId;
use crate::log::AgeLimit;
use crate::metadata::remote::RemoteLog;
use crate::metadata::{Image, TRANSACTIONS_TOPIC, Topic, is_internal};
use crate::remote::point::{LogCopy, RETENTION_KEYS, RestorePoint, retains_longer};
use crate::time::WallMs;

const RETENTION_MS: &str = "retention.ms";
const UNLIMITED: &str = "-1";

/// The outcome of a restore, as far as the point alone shows it. Topics are in order.
pub struct Plan {
    /// The point, with logs for the truncated topics too.
    pub point: RestorePoint,
    /// The topics that are empty afterwards.
    pub uncovered: Vec<String>,
    /// The topics that end with their last upload, since their uploads were paused or delayed.
    pub truncated: Vec<String>,
    /// The keys that are set on each topic, since the new node's defaults would change it.
    pub overrides: BTreeMap<String, Configs>,
    /// The topics that have records whose retention has passed by now.
    pub expiring: Vec<String>,
    /// The point's metadata.
    pub(super) image: Image,
}

impl Plan {
    /// Plans the restore of a point.
    ///
    /// # Errors
    /// The node lacks a role, a master key or authorization, or the point is of a newer version.
    pub fn new(point: &RestorePoint, founder: &Founder) -> Result<Self, RestoreError> {
        let image = check_node(point, &founder.config)?;
        let mut plan = Self {
            point: point.clone(),
            uncovered: Vec::new(),
            truncated: Vec::new(),
            overrides: BTreeMap::new(),
            expiring: Vec::new(),
            image: image.clone(),
        };

        for topic in image.topics().filter(|topic| !is_covered(point, topic) && *topic.name != *TRANSACTIONS_TOPIC) {
            if topic.partition_ids().any(|id| image.remote_log(id).is_some_and(|pointer| pointer.has_records())) {
                plan.point.logs.extend(topic.partition_ids().map(|id| uploaded_part(&image, id)));
                plan.truncated.push(topic.name.to_string());
            } else {
                plan.uncovered.push(topic.name.to_string());
            }
        }
        plan.point.logs.sort_by_key(LogCopy::partition);

        let changed = changed_defaults(point, &image);
        for topic in image.topics().filter(|topic| !is_internal(&topic.name)) {
            plan.keep_settings(topic, changed.clone(), founder);
        }
        Ok(plan)
    }

    fn keep_settings(&mut self, topic: &Topic, mut overrides: Configs, founder: &Founder) {
        // Such a point does not say what the retention was. But it was long enough for the records that it has.
        if self.point.cluster.inherited.is_empty()
            && self.has_expired(topic, &topic.config, WallMs(self.point.taken_ms))
        {
            overrides.extend(RETENTION_KEYS.map(|key| (key.to_owned(), UNLIMITED.to_owned())));
        }
        overrides.retain(|key, _| !topic.configs.contains_key(key));

        let mut configs = Configs::clone(&topic.configs);
        configs.extend(overrides.clone());
        let config = self.image.topic_defaults().resolve(&configs);
        if founder.options.keeps_expired {
            if config.cleanup_policy.delete && is_covered(&self.point, topic) {
                overrides.insert(RETENTION_MS.to_owned(), UNLIMITED.to_owned());
            }
        } else if self.has_expired(topic, &config, founder.now.wall) {
            self.expiring.push(topic.name.to_string());
        }

        if !overrides.is_empty() {
            self.overrides.insert(topic.name.to_string(), overrides);
        }
    }

    /// Whether retention would delete the oldest object of one of a topic's partitions at this time.
    fn has_expired(&self, topic: &Topic, config: &TopicConfig, now: WallMs) -> bool {
        let limit = AgeLimit { ms: config.retention_ms, bytes: config.retention_bytes };
        let has_expired = |log: &LogCopy| {
            let manifest =
                log.pointer.as_ref().filter(|pointer| pointer.has_records()).map(|pointer| &pointer.manifest);
            let oldest = manifest.map(|manifest| manifest.oldest).or(log.pieces.first().map(|piece| piece.span));
            let bytes = manifest.map_or(0, |manifest| manifest.total.bytes);
            oldest.is_some_and(|oldest| limit.is_reached(now, oldest.newest_ms, bytes.saturating_sub(oldest.bytes)))
        };
        config.cleanup_policy.delete && topic.partition_ids().filter_map(|id| self.point.log(id)).any(has_expired)
    }
}

pub(super) fn is_covered(point: &RestorePoint, topic: &Topic) -> bool {
    topic.partition_ids().all(|id| point.log(id).is_some())
}

fn uploaded_part(image: &Image, id: PartitionId) -> LogCopy {
    let pointer = image.remote_log(id).map(|pointer| RemoteLog::clone(pointer));
    let end = pointer.as_ref().map_or(0, |pointer| pointer.end().0);
    LogCopy { topic_id: id.topic.into(), index: id.index.0, start: end, end, pointer, ..LogCopy::default() }
}

/// What topics inherited from the lost brokers, and would not from the new node. Its retention may be longer.
fn changed_defaults(point: &RestorePoint, image: &Image) -> Configs {
    let new = image.with_layers(|layers| Layers { dynamic: &Configs::new(), ..*layers }.inherited_by_topics());
    let mut changed = point.cluster.inherited.clone();
    changed.retain(|key, old| match new.get(key) {
        Some(new) if RETENTION_KEYS.contains(&key.as_str()) => retains_longer(old, new),
        new => new != Some(old),
    });
    changed
}

/// Checks that a node with this configuration can be restored from a point, and returns the point's metadata.
fn check_node(point: &RestorePoint, config: &Arc<BrokerConfig>) -> Result<Image, RestoreError> {
    let refuse = |reason: &str| Err(RestoreError::Refused(reason.to_owned()));
    if !config.is_broker || !config.is_controller {
        return refuse("the first node of a restored cluster needs process.roles=broker,controller");
    }
    if point.cluster.has_authorizer && config.access.policy.is_none() && !config.access.allows_downgrade {
        return refuse(
            "the cluster enforced ACLs, and this configuration does not; pass the flags that its nodes had, such as \
             --secure, or --set unsafe.allow.security.downgrade=true",
        );
    }

    let image = bucket::image_of(point, Arc::clone(config))?;
    for topic in image.topics() {
        if let Some(key) = topic.keys.as_ref().and_then(|keys| keys.missing_master_key()) {
            let name = &topic.name;
            return refuse(&format!("topic {name} needs the master key {key}; add it to encryption.master.keys"));
        }
    }
    Ok(image)
}
