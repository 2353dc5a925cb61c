//! The defaults and limits of share groups.

use highwater_keys::{INT_MAX, Key, KeyType};

use crate::config::share::DEAD_LETTER_PREFIX;

pub(super) const KEYS: &[Key] = &[
    Key::new(
        "errors.deadletterqueue.auto.create.topics.enable",
        KeyType::Boolean,
        "Whether a share group's dead-letter topic is created if it does not exist.",
    )
    .default("false"),
    Key::new(
        "errors.deadletterqueue.topic.name.prefix",
        KeyType::String,
        "The prefix that the name of a share group's dead-letter topic must have. If it is empty, any name is \
         allowed.",
    )
    .default(DEAD_LETTER_PREFIX),
    Key::new(
        "group.share.delivery.count.limit",
        KeyType::Integer(1, 10_000),
        "The default of the group key share.delivery.count.limit.",
    )
    .default("5")
    .read_only(),
    Key::new(
        "group.share.heartbeat.interval.ms",
        KeyType::Integer(1, INT_MAX),
        "The default of the group key share.heartbeat.interval.ms.",
    )
    .default("5000")
    .read_only(),
    Key::new(
        "group.share.max.delivery.count.limit",
        KeyType::Integer(1, 10_000),
        "The maximum of the group key share.delivery.count.limit.",
    )
    .default("1000")
    .read_only(),
    Key::new(
        "group.share.max.heartbeat.interval.ms",
        KeyType::Integer(1, INT_MAX),
        "The maximum of the group key share.heartbeat.interval.ms.",
    )
    .default("15000")
    .read_only(),
    Key::new(
        "group.share.max.partition.max.record.locks",
        KeyType::Integer(1, INT_MAX),
        "The maximum of the group key share.partition.max.record.locks.",
    )
    .default("100000")
    .read_only(),
    Key::new(
        "group.share.max.record.lock.duration.ms",
        KeyType::Integer(1, INT_MAX),
        "The maximum of the group key share.record.lock.duration.ms.",
    )
    .default("43200000")
    .read_only(),
    Key::new(
        "group.share.max.session.timeout.ms",
        KeyType::Integer(1, INT_MAX),
        "The maximum of the group key share.session.timeout.ms.",
    )
    .default("60000")
    .read_only(),
    Key::new(
        "group.share.max.share.sessions",
        KeyType::Integer(1, INT_MAX),
        "The maximum number of share consumers that fetch from this broker. With an authorizer, one user may have \
         three quarters of them.",
    )
    .default("2000")
    .read_only(),
    Key::new("group.share.max.size", KeyType::Integer(1, INT_MAX), "The maximum number of members of a share group.")
        .default("200")
        .read_only(),
    Key::new(
        "group.share.min.delivery.count.limit",
        KeyType::Integer(1, 10_000),
        "The minimum of the group key share.delivery.count.limit.",
    )
    .default("2")
    .read_only(),
    Key::new(
        "group.share.min.heartbeat.interval.ms",
        KeyType::Integer(1, INT_MAX),
        "The minimum of the group key share.heartbeat.interval.ms.",
    )
    .default("5000")
    .read_only(),
    Key::new(
        "group.share.min.partition.max.record.locks",
        KeyType::Integer(1, INT_MAX),
        "The minimum of the group key share.partition.max.record.locks.",
    )
    .default("100")
    .read_only(),
    Key::new(
        "group.share.min.record.lock.duration.ms",
        KeyType::Integer(1, INT_MAX),
        "The minimum of the group key share.record.lock.duration.ms.",
    )
    .default("15000")
    .read_only(),
    Key::new(
        "group.share.min.session.timeout.ms",
        KeyType::Integer(1, INT_MAX),
        "The minimum of the group key share.session.timeout.ms.",
    )
    .default("45000")
    .read_only(),
    Key::new(
        "group.share.partition.max.record.locks",
        KeyType::Integer(1, INT_MAX),
        "The default of the group key share.partition.max.record.locks.",
    )
    .default("2000")
    .read_only(),
    Key::new(
        "group.share.record.lock.duration.ms",
        KeyType::Integer(1, INT_MAX),
        "The default of the group key share.record.lock.duration.ms.",
    )
    .default("30000")
    .read_only(),
    Key::new(
        "group.share.session.timeout.ms",
        KeyType::Integer(1, INT_MAX),
        "The default of the group key share.session.timeout.ms.",
    )
    .default("45000")
    .read_only(),
    Key::new(
        "internal.group.share.max.runs",
        KeyType::Integer(1, INT_MAX),
        "For tests: the ranges of unfinished records that the share groups of one shard divide among them.",
    )
    .default("1000000")
    .internal(),
];
