//! The keys of a group.
//!
//! Deliberately absent: the keys of streams groups, which do not exist here, and
//! `consumer.assignment.interval.ms`: an assignment is computed as soon as it is needed.

use highwater_keys::{Check, INT_MAX, Key, KeyType, Synonym};

use super::share::{OffsetReset, WAIT_MS_MAX, check_dead_letter_topic};

/// All keys of a group, sorted by name.
pub const GROUP_KEYS: &[Key] = &[
    Key::new(
        "consumer.heartbeat.interval.ms",
        KeyType::Integer(1, INT_MAX),
        "The heartbeat interval in milliseconds that the coordinator gives to the members of a group that uses the \
         consumer protocol (KIP-848). It must be less than consumer.session.timeout.ms.",
    )
    .default("5000")
    .from(&[Synonym::same("group.consumer.heartbeat.interval.ms")]),
    Key::new(
        "consumer.session.timeout.ms",
        KeyType::Integer(1, INT_MAX),
        "The time in milliseconds without a heartbeat after which a member is removed from a group that uses the \
         consumer protocol (KIP-848).",
    )
    .default("45000")
    .from(&[Synonym::same("group.consumer.session.timeout.ms")]),
    Key::new(
        "errors.deadletterqueue.copy.record.enable",
        KeyType::Boolean,
        "Whether a share group's dead letters have the key, value, headers and timestamp of their records.",
    )
    .default("false"),
    Key::new(
        "errors.deadletterqueue.topic.name",
        KeyType::String,
        "The topic that gets a dead letter for each record that a share group rejects or gives up on. If it is \
         not set, the group keeps the records that it gives up on for a redrive. If it is set to the empty string, \
         they are discarded.",
    )
    .default("")
    .check(Check::With(check_dead_letter_topic)),
    Key::new(
        "share.assignment.interval.ms",
        KeyType::Integer(0, INT_MAX),
        "In Kafka, the minimum time between two assignments of a share group. Highwater assigns at each heartbeat.",
    )
    .default("1000")
    .without_effect(),
    Key::new(
        "share.auto.offset.reset",
        KeyType::String,
        "Where a share group starts in a topic that is new to it: latest, earliest, or by_duration: with an ISO \
         8601 duration such as PT1H.",
    )
    .default("latest")
    .check(Check::With(|text| OffsetReset::parse(text).map(drop))),
    Key::new(
        "share.delivery.count.limit",
        KeyType::Integer(1, 10_000),
        "The number of deliveries after which a share group gives up on a record.",
    )
    .default("5")
    .from(&[Synonym::same("group.share.delivery.count.limit")]),
    Key::new(
        "share.delivery.delay.ms",
        KeyType::Long(0, WAIT_MS_MAX),
        "The time in milliseconds after a record's timestamp before a share group gets it. Highwater's own key.",
    )
    .default("0"),
    Key::new(
        "share.heartbeat.interval.ms",
        KeyType::Integer(1, INT_MAX),
        "The heartbeat interval in milliseconds that the coordinator gives to the members of a share group.",
    )
    .default("5000")
    .from(&[Synonym::same("group.share.heartbeat.interval.ms")]),
    Key::new(
        "share.isolation.level",
        KeyType::Choice(&["read_uncommitted", "read_committed"]),
        "Whether a share group gets the records of open and aborted transactions.",
    )
    .default("read_committed"),
    Key::new(
        "share.ordering",
        KeyType::Choice(&["none", "key"]),
        "With key, a share group gets a record only when all earlier records with its key in the partition are \
         finished. Highwater's own key.",
    )
    .default("none"),
    Key::new(
        "share.partition.max.record.locks",
        KeyType::Integer(1, INT_MAX),
        "The number of records of one partition that the members of a share group may have locked at a time.",
    )
    .default("2000")
    .from(&[Synonym::same("group.share.partition.max.record.locks")]),
    Key::new(
        "share.partition.max.unfinished.records",
        KeyType::Integer(1, 500_000),
        "The number of unfinished records that a share group tracks in one partition: those that are locked, or \
         wait for a time, their key or their dead letter. Consecutive dead records count as one. Later records are \
         not delivered until some of these finish. Highwater's own key.",
    )
    .default("120000"),
    Key::new(
        "share.record.lock.duration.ms",
        KeyType::Integer(1, INT_MAX),
        "The time in milliseconds for which a delivered record is locked for a member of a share group.",
    )
    .default("30000")
    .from(&[Synonym::same("group.share.record.lock.duration.ms")]),
    Key::new(
        "share.renew.acknowledge.enable",
        KeyType::Boolean,
        "Whether the members of a share group may renew their locks.",
    )
    .default("true"),
    Key::new(
        "share.retry.backoff.max.ms",
        KeyType::Long(0, WAIT_MS_MAX),
        "The time in milliseconds beyond which share.retry.backoff.ms stops doubling. Highwater's own key.",
    )
    .default("900000"),
    Key::new(
        "share.retry.backoff.ms",
        KeyType::Long(0, WAIT_MS_MAX),
        "The time in milliseconds between a record's first failed delivery to a share group and the second. It \
         doubles with each further failure. Highwater's own key.",
    )
    .default("1000"),
    Key::new(
        "share.session.timeout.ms",
        KeyType::Integer(1, INT_MAX),
        "The time in milliseconds without a heartbeat after which a member is removed from a share group.",
    )
    .default("45000")
    .from(&[Synonym::same("group.share.session.timeout.ms")]),
];

/// A group key, and the broker keys for its default, its minimum and its maximum.
pub(super) struct Bounds {
    pub key: &'static str,
    pub default: &'static str,
    pub min: &'static str,
    pub max: &'static str,
}

pub(super) const HEARTBEAT_INTERVAL: Bounds = Bounds {
    key: "consumer.heartbeat.interval.ms",
    default: "group.consumer.heartbeat.interval.ms",
    min: "group.consumer.min.heartbeat.interval.ms",
    max: "group.consumer.max.heartbeat.interval.ms",
};

pub(super) const SESSION_TIMEOUT: Bounds = Bounds {
    key: "consumer.session.timeout.ms",
    default: "group.consumer.session.timeout.ms",
    min: "group.consumer.min.session.timeout.ms",
    max: "group.consumer.max.session.timeout.ms",
};

/// The bounds of the keys of a consumer group, in the order of [`GROUP_KEYS`].
pub(super) const BOUNDS: [Bounds; 2] = [HEARTBEAT_INTERVAL, SESSION_TIMEOUT];

/// The key with this name.
pub fn group_key(name: &str) -> Option<&'static Key> {
    Key::find_sorted(GROUP_KEYS, name)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::broker_key;

    #[test]
    fn every_consumer_key_has_the_brokers_default_and_bounds() {
        assert!(GROUP_KEYS.is_sorted_by(|left, right| left.name < right.name));
        assert_eq!(GROUP_KEYS.iter().filter(|key| key.name.starts_with("consumer.")).count(), BOUNDS.len());
        for (key, bounds) in GROUP_KEYS.iter().zip(BOUNDS) {
            assert_eq!((key.name, key.synonyms[0].key), (bounds.key, bounds.default));
            let broker = [bounds.default, bounds.min, bounds.max].map(|name| broker_key(name).unwrap());
            assert_eq!((broker[0].ty.in_kafka(), broker[0].default), (key.ty.in_kafka(), key.default));
            assert!(key.documentation().ends_with('.'), "{}", key.name);
        }
    }
}
