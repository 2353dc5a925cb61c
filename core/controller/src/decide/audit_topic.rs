//! Keeps the audit topic intact, whoever asks: it cannot be deleted, and its settings are the controller's.
//!
//! Deliberately absent: a guard against reassignments, which rebalancing needs. `growth` adds missing replicas again.

use highwater_metadata::config::{AUDIT_PARTITIONS, Configs, ENCRYPTION, KEY_VERSION};
use highwater_metadata::record::{ConfigOwner, ConfigRecord, Record};
use highwater_metadata::{Image, Partition, Topic};
use highwater_security::acl::reserved::AUDIT_TOPIC;
use highwater_wire::ErrorCode;

use super::draft::Draft;
use super::placement::{Load, replacement};
use super::reassignment::towards;
use super::transition::Transition;
use crate::error::ApiError;

/// The keys that clients may change. None of them loses or blocks a record.
const ALTERABLE_KEYS: [&str; 4] =
    [ENCRYPTION, KEY_VERSION, "follower.replication.throttled.replicas", "leader.replication.throttled.replicas"];

/// Checks the deletion of a topic.
pub(super) fn check_deletion(name: &str) -> Result<(), ApiError> {
    if name == AUDIT_TOPIC { Err(violation("it cannot be deleted")) } else { Ok(()) }
}

/// Checks the number of partitions that a topic is about to have.
pub(super) fn check_partitions(name: &str, count: usize) -> Result<(), ApiError> {
    if name == AUDIT_TOPIC && count != usize::from(AUDIT_PARTITIONS) {
        return Err(violation("its number of partitions is fixed"));
    }
    Ok(())
}

/// Checks a change of a topic's overrides.
pub(super) fn check_configs(name: &str, before: &Configs, after: &Configs) -> Result<(), ApiError> {
    let is_fixed = |(key, _): &(&String, &String)| !ALTERABLE_KEYS.contains(&key.as_str());
    if name == AUDIT_TOPIC && !before.iter().filter(is_fixed).eq(after.iter().filter(is_fixed)) {
        return Err(violation("its settings come from the brokers' audit.topic.* keys"));
    }
    Ok(())
}

/// Applies this controller's retention, and takes the topic off brokers that leave. Called after every decision.
pub(super) fn advance(draft: &mut Draft) {
    let image = draft.image();
    let Some(topic) = image.topic(AUDIT_TOPIC) else { return };

    let mut records = Vec::new();
    for (key, value) in &image.broker_config().audit.topic_configs {
        if key.starts_with("retention.") && topic.configs.get(key) != Some(value) {
            let owner = Some(ConfigOwner::Topic(topic.id.into()));
            records.push(Record::Config(ConfigRecord { owner, key: key.clone(), value: Some(value.clone()) }));
        }
    }
    for (index, partition) in topic.partitions() {
        records
            .extend(shrink(image, topic, partition).map(|after| Record::Partition(after.to_record(topic.id, index))));
    }

    for record in records {
        draft.push(record);
    }
}

/// Drops replicas on unregistered brokers, and on drained ones if no other broker can take them. The operator has not
/// asked for this topic, so it must not keep a cluster from shrinking.
fn shrink(image: &Image, topic: &Topic, partition: &Partition) -> Option<Partition> {
    if partition.is_reassigning() || partition.leader.is_none() {
        return None;
    }

    let is_movable = || replacement(image, &partition.replicas, &Load::of(image)).is_some();
    let mut target = partition.replicas.clone();
    target.retain(|id| image.broker(*id).is_some_and(|broker| !broker.is_drained || is_movable()));
    if target.is_empty() || target == partition.replicas {
        return None;
    }
    towards(Transition::new(image, topic, partition), target).ok()?.finish()
}

fn violation(consequence: &str) -> ApiError {
    ApiError::new(ErrorCode::PolicyViolation, format!("{AUDIT_TOPIC} holds the audit log, so {consequence}"))
}
