//! The broker keys for creating and deleting topics.

use crate::config::key::{Check, Key, Kind};

pub(super) const KEYS: &[Key] = &[
    Key::new(
        "auto.create.topics.enable",
        Kind::Boolean,
        Some("true"),
        Check::Any,
        "Whether the broker creates a missing topic when a Metadata request names it and allows automatic creation.",
    )
    .read_only(),
    Key::new(
        "default.replication.factor",
        Kind::Int,
        Some("-1"),
        Check::BetweenOr(1, 32767, -1),
        "The replication factor of a topic that is created without one. -1 means three replicas, or one on each broker \
         in a smaller cluster.",
    )
    .read_only(),
    Key::new(
        "delete.topic.enable",
        Kind::Boolean,
        Some("true"),
        Check::Any,
        "Whether topics can be deleted. If false, DeleteTopics fails with TOPIC_DELETION_DISABLED.",
    )
    .read_only(),
    Key::new(
        "num.partitions",
        Kind::Int,
        Some("1"),
        Check::AtLeast(1),
        "The number of partitions of a topic that is created without a partition count.",
    )
    .read_only(),
];
