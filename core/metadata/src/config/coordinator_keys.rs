//! The broker keys for group and transaction coordinators.

use super::key::{Check, Key, Kind};

/// Sorted by name.
pub const COORDINATOR_KEYS: &[Key] = &[
    Key::new(
        "group.consumer.heartbeat.interval.ms",
        Kind::Int,
        Some("5000"),
        Check::AtLeast(1),
        "The default for the group key consumer.heartbeat.interval.ms: the heartbeat interval in groups that use the \
         consumer protocol (KIP-848).",
    )
    .read_only(),
    Key::new(
        "group.consumer.max.heartbeat.interval.ms",
        Kind::Int,
        Some("15000"),
        Check::AtLeast(1),
        "The upper bound for the group key consumer.heartbeat.interval.ms.",
    )
    .read_only(),
    Key::new(
        "group.consumer.max.session.timeout.ms",
        Kind::Int,
        Some("60000"),
        Check::AtLeast(1),
        "The upper bound for the group key consumer.session.timeout.ms.",
    )
    .read_only(),
    Key::new(
        "group.consumer.max.size",
        Kind::Int,
        Some("2147483647"),
        Check::AtLeast(1),
        "The maximum number of members of a group that uses the consumer protocol (KIP-848).",
    )
    .read_only(),
    Key::new(
        "group.consumer.migration.policy",
        Kind::String,
        Some("bidirectional"),
        Check::OneOf(&["disabled", "upgrade", "downgrade", "bidirectional"]),
        "Whether a group with members can migrate online from the classic protocol to the consumer protocol (upgrade), \
         back (downgrade), in both directions (bidirectional) or in neither (disabled).",
    )
    .read_only(),
    Key::new(
        "group.consumer.min.heartbeat.interval.ms",
        Kind::Int,
        Some("5000"),
        Check::AtLeast(1),
        "The lower bound for the group key consumer.heartbeat.interval.ms.",
    )
    .read_only(),
    Key::new(
        "group.consumer.min.session.timeout.ms",
        Kind::Int,
        Some("45000"),
        Check::AtLeast(1),
        "The lower bound for the group key consumer.session.timeout.ms.",
    )
    .read_only(),
    Key::new(
        "group.consumer.session.timeout.ms",
        Kind::Int,
        Some("45000"),
        Check::AtLeast(1),
        "The default for the group key consumer.session.timeout.ms: the session timeout in groups that use the \
         consumer protocol (KIP-848).",
    )
    .read_only(),
    Key::new(
        "group.initial.rebalance.delay.ms",
        Kind::Int,
        Some("0"),
        Check::AtLeast(0),
        "The time in milliseconds that the first rebalance of an empty classic group waits for more members to join. \
         The wait is extended while new members arrive, up to the rebalance timeout. Kafka's default is 3000.",
    )
    .read_only(),
    Key::new(
        "group.max.session.timeout.ms",
        Kind::Int,
        Some("1800000"),
        Check::AtLeast(0),
        "The maximum session timeout in milliseconds that a member of a classic group can request.",
    )
    .read_only(),
    Key::new(
        "group.max.size",
        Kind::Int,
        Some("2147483647"),
        Check::AtLeast(1),
        "The maximum number of members of a classic group.",
    )
    .read_only(),
    Key::new(
        "group.min.session.timeout.ms",
        Kind::Int,
        Some("6000"),
        Check::AtLeast(0),
        "The minimum session timeout in milliseconds that a member of a classic group can request.",
    )
    .read_only(),
    Key::new(
        "offset.metadata.max.bytes",
        Kind::Int,
        Some("4096"),
        Check::AtLeast(0),
        "The maximum size in bytes of the metadata string of a committed offset.",
    )
    .read_only(),
    Key::new(
        "offsets.commit.timeout.ms",
        Kind::Int,
        Some("5000"),
        Check::AtLeast(1),
        "The time in milliseconds that the group coordinator waits for a write, such as an offset commit, to be \
         replicated. After this timeout the client receives a retriable error.",
    )
    .read_only(),
    Key::new(
        "offsets.retention.check.interval.ms",
        Kind::Long,
        Some("600000"),
        Check::AtLeast(1),
        "The interval in milliseconds at which the group coordinator deletes expired offsets.",
    )
    .read_only(),
    Key::new(
        "offsets.retention.minutes",
        Kind::Int,
        Some("10080"),
        Check::AtLeast(1),
        "The time in minutes for which committed offsets are retained after their group becomes empty. For a consumer \
         with manual assignment, and for a topic that the group no longer subscribes to, the time runs from the last \
         commit.",
    )
    .read_only(),
    Key::new(
        "offsets.topic.num.partitions",
        Kind::Int,
        Some("16"),
        Check::AtLeast(1),
        "The number of partitions with which __consumer_offsets is created. Groups are distributed over them by a hash \
         of the group id. Kafka's default is 50.",
    )
    .read_only(),
    Key::new(
        "offsets.topic.replication.factor",
        Kind::Short,
        Some("3"),
        Check::AtLeast(1),
        "The replication factor of __consumer_offsets. In a cluster with fewer brokers, the topic has one replica on \
         each broker, and gains replicas automatically as brokers join.",
    )
    .read_only(),
    Key::new(
        "offsets.topic.segment.bytes",
        Kind::Int,
        Some("104857600"),
        Check::AtLeast(1),
        "The segment.bytes with which __consumer_offsets is created.",
    )
    .read_only(),
    Key::new(
        "transaction.max.timeout.ms",
        Kind::Int,
        Some("900000"),
        Check::AtLeast(1),
        "The maximum transaction.timeout.ms that a producer can request. A larger value fails with \
         INVALID_TRANSACTION_TIMEOUT.",
    )
    .read_only(),
    Key::new(
        "transaction.state.log.num.partitions",
        Kind::Int,
        Some("50"),
        Check::AtLeast(1),
        "The number of partitions with which __transaction_state is created.",
    )
    .read_only(),
    Key::new(
        "transaction.state.log.replication.factor",
        Kind::Short,
        Some("3"),
        Check::AtLeast(1),
        "The replication factor of __transaction_state. In a cluster with fewer brokers, the topic has one replica on \
         each broker, and gains replicas automatically as brokers join.",
    )
    .read_only(),
    Key::new(
        "transaction.state.log.segment.bytes",
        Kind::Int,
        Some("104857600"),
        Check::AtLeast(1),
        "The segment.bytes with which __transaction_state is created.",
    )
    .read_only(),
    Key::new(
        "transactional.id.expiration.ms",
        Kind::Int,
        Some("604800000"),
        Check::AtLeast(1),
        "The time in milliseconds after which an inactive transactional id expires. An id with an open transaction \
         does not expire.",
    )
    .read_only(),
];
