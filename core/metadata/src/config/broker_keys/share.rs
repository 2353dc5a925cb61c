//! The defaults and limits of share groups.

use crate::config::key::{Check, Key, Kind};
use crate::config::share::DEAD_LETTER_PREFIX;

pub(super) const KEYS: &[Key] = &[
    Key::new(
        "errors.deadletterqueue.auto.create.topics.enable",
        Kind::Boolean,
        Some("false"),
        Check::Any,
        "Whether a share group's dead-letter topic is created if it does not exist.",
    ),
    Key::new(
        "errors.deadletterqueue.topic.name.prefix",
        Kind::String,
        Some(DEAD_LETTER_PREFIX),
        Check::Any,
        "The prefix that the name of a share group's dead-letter topic must have. If it is empty, any name is \
         allowed.",
    ),
    Key::new(
        "group.share.delivery.count.limit",
        Kind::Int,
        Some("5"),
        Check::Between(1, 10_000),
        "The default of the group key share.delivery.count.limit.",
    )
    .read_only(),
    Key::new(
        "group.share.heartbeat.interval.ms",
        Kind::Int,
        Some("5000"),
        Check::AtLeast(1),
        "The default of the group key share.heartbeat.interval.ms.",
    )
    .read_only(),
    Key::new(
        "group.share.max.delivery.count.limit",
        Kind::Int,
        Some("1000"),
        Check::Between(1, 10_000),
        "The maximum of the group key share.delivery.count.limit.",
    )
    .read_only(),
    Key::new(
        "group.share.max.heartbeat.interval.ms",
        Kind::Int,
        Some("15000"),
        Check::AtLeast(1),
        "The maximum of the group key share.heartbeat.interval.ms.",
    )
    .read_only(),
    Key::new(
        "group.share.max.partition.max.record.locks",
        Kind::Int,
        Some("100000"),
        Check::AtLeast(1),
        "The maximum of the group key share.partition.max.record.locks.",
    )
    .read_only(),
    Key::new(
        "group.share.max.record.lock.duration.ms",
        Kind::Int,
        Some("43200000"),
        Check::AtLeast(1),
        "The maximum of the group key share.record.lock.duration.ms.",
    )
    .read_only(),
    Key::new(
        "group.share.max.session.timeout.ms",
        Kind::Int,
        Some("60000"),
        Check::AtLeast(1),
        "The maximum of the group key share.session.timeout.ms.",
    )
    .read_only(),
    Key::new(
        "group.share.max.share.sessions",
        Kind::Int,
        Some("2000"),
        Check::AtLeast(1),
        "The maximum number of share consumers that fetch from this broker. With an authorizer, one user may have \
         three quarters of them.",
    )
    .read_only(),
    Key::new(
        "group.share.max.size",
        Kind::Int,
        Some("200"),
        Check::AtLeast(1),
        "The maximum number of members of a share group.",
    )
    .read_only(),
    Key::new(
        "group.share.min.delivery.count.limit",
        Kind::Int,
        Some("2"),
        Check::Between(1, 10_000),
        "The minimum of the group key share.delivery.count.limit.",
    )
    .read_only(),
    Key::new(
        "group.share.min.heartbeat.interval.ms",
        Kind::Int,
        Some("5000"),
        Check::AtLeast(1),
        "The minimum of the group key share.heartbeat.interval.ms.",
    )
    .read_only(),
    Key::new(
        "group.share.min.partition.max.record.locks",
        Kind::Int,
        Some("100"),
        Check::AtLeast(1),
        "The minimum of the group key share.partition.max.record.locks.",
    )
    .read_only(),
    Key::new(
        "group.share.min.record.lock.duration.ms",
        Kind::Int,
        Some("15000"),
        Check::AtLeast(1),
        "The minimum of the group key share.record.lock.duration.ms.",
    )
    .read_only(),
    Key::new(
        "group.share.min.session.timeout.ms",
        Kind::Int,
        Some("45000"),
        Check::AtLeast(1),
        "The minimum of the group key share.session.timeout.ms.",
    )
    .read_only(),
    Key::new(
        "group.share.partition.max.record.locks",
        Kind::Int,
        Some("2000"),
        Check::AtLeast(1),
        "The default of the group key share.partition.max.record.locks.",
    )
    .read_only(),
    Key::new(
        "group.share.record.lock.duration.ms",
        Kind::Int,
        Some("30000"),
        Check::AtLeast(1),
        "The default of the group key share.record.lock.duration.ms.",
    )
    .read_only(),
    Key::new(
        "group.share.session.timeout.ms",
        Kind::Int,
        Some("45000"),
        Check::AtLeast(1),
        "The default of the group key share.session.timeout.ms.",
    )
    .read_only(),
    Key::new(
        "internal.group.share.max.runs",
        Kind::Int,
        Some("1000000"),
        Check::AtLeast(1),
        "For tests: the ranges of unfinished records that the share groups of one shard divide among them.",
    )
    .internal(),
];
