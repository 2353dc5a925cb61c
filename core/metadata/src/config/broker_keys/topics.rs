//! The broker keys for creating and deleting topics.

use crate::config::key::{Check, Key, Kind};

pub(super) const KEYS: &[Key] = &[
    Key::new(
        "auto.create.topics.enable",
        Kind::Boolean,
        Some("true"),
        Check::Any,
        "Whether a topic comes into being when a client asks for its metadata.",
    )
    .read_only(),
    Key::new(
        "default.replication.factor",
        Kind::Int,
        Some("-1"),
        Check::BetweenOr(1, 32767, -1),
        "How many replicas a topic gets whose creator does not say; -1 is three, or as many as there are brokers.",
    )
    .read_only(),
    Key::new("delete.topic.enable", Kind::Boolean, Some("true"), Check::Any, "Whether topics can be deleted.")
        .read_only(),
    Key::new(
        "num.partitions",
        Kind::Int,
        Some("1"),
        Check::AtLeast(1),
        "How many partitions a topic gets whose creator does not say.",
    )
    .read_only(),
];
