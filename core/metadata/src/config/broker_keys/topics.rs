//! The broker keys for creating and deleting topics.

use highwater_keys::{Check, INT_MAX, Key, KeyType};

pub(super) const KEYS: &[Key] = &[
    Key::new(
        "auto.create.topics.enable",
        KeyType::Boolean,
        "Whether the broker creates a missing topic when a Metadata request names it and allows automatic creation.",
    )
    .default("true")
    .read_only(),
    Key::new(
        "default.replication.factor",
        KeyType::Integer(1, 32767),
        "The replication factor of a topic that is created without one. -1 means three replicas, or one on each broker \
         in a smaller cluster.",
    )
    .default("-1")
    .check(Check::Or(-1))
    .read_only(),
    Key::new(
        "delete.topic.enable",
        KeyType::Boolean,
        "Whether topics can be deleted. If false, DeleteTopics fails with TOPIC_DELETION_DISABLED.",
    )
    .default("true")
    .read_only(),
    Key::new(
        "num.partitions",
        KeyType::Integer(1, INT_MAX),
        "The number of partitions of a topic that is created without a partition count.",
    )
    .default("1")
    .read_only(),
];
