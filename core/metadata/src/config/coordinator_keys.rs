//! The broker keys for group and transaction coordinators.

use super::key::{Check, Key, Kind};

/// Sorted by name.
pub const COORDINATOR_KEYS: &[Key] = &[
    Key::new(
        "group.consumer.heartbeat.interval.ms",
        Kind::Int,
        Some("5000"),
        Check::AtLeast(1),
        "The default of the groups' consumer.heartbeat.interval.ms.",
    )
    .read_only(),
    Key::new(
        "group.consumer.max.heartbeat.interval.ms",
        Kind::Int,
        Some("15000"),
        Check::AtLeast(1),
        "The longest consumer.heartbeat.interval.ms that a group may have.",
    )
    .read_only(),
    Key::new(
        "group.consumer.max.session.timeout.ms",
        Kind::Int,
        Some("60000"),
        Check::AtLeast(1),
        "The longest consumer.session.timeout.ms that a group may have.",
    )
    .read_only(),
    Key::new(
        "group.consumer.max.size",
        Kind::Int,
        Some("2147483647"),
        Check::AtLeast(1),
        "How many members a consumer group may have.",
    )
    .read_only(),
    Key::new(
        "group.consumer.migration.policy",
        Kind::String,
        Some("bidirectional"),
        Check::OneOf(&["disabled", "upgrade", "downgrade", "bidirectional"]),
        "Whether groups that have members may change from the classic to the consumer protocol, or back.",
    )
    .read_only(),
    Key::new(
        "group.consumer.min.heartbeat.interval.ms",
        Kind::Int,
        Some("5000"),
        Check::AtLeast(1),
        "The shortest consumer.heartbeat.interval.ms that a group may have.",
    )
    .read_only(),
    Key::new(
        "group.consumer.min.session.timeout.ms",
        Kind::Int,
        Some("45000"),
        Check::AtLeast(1),
        "The shortest consumer.session.timeout.ms that a group may have.",
    )
    .read_only(),
    Key::new(
        "group.consumer.session.timeout.ms",
        Kind::Int,
        Some("45000"),
        Check::AtLeast(1),
        "The default of the groups' consumer.session.timeout.ms.",
    )
    .read_only(),
    Key::new(
        "group.initial.rebalance.delay.ms",
        Kind::Int,
        Some("0"),
        Check::AtLeast(0),
        "How long the first rebalance of an empty group waits for more members. Kafka waits for 3000.",
    )
    .read_only(),
    Key::new(
        "group.max.session.timeout.ms",
        Kind::Int,
        Some("1800000"),
        Check::AtLeast(0),
        "The longest session that a member of a classic group may ask for.",
    )
    .read_only(),
    Key::new(
        "group.max.size",
        Kind::Int,
        Some("2147483647"),
        Check::AtLeast(1),
        "How many members a classic group may have.",
    )
    .read_only(),
    Key::new(
        "group.min.session.timeout.ms",
        Kind::Int,
        Some("6000"),
        Check::AtLeast(0),
        "The shortest session that a member of a classic group may ask for.",
    )
    .read_only(),
    Key::new(
        "offset.metadata.max.bytes",
        Kind::Int,
        Some("4096"),
        Check::AtLeast(0),
        "How many bytes the note on a committed offset may have.",
    )
    .read_only(),
    Key::new(
        "offsets.commit.timeout.ms",
        Kind::Int,
        Some("5000"),
        Check::AtLeast(1),
        "How long a group's coordinator waits for the replicas of what it has decided, before it lets clients try again.",
    )
    .read_only(),
    Key::new(
        "offsets.retention.check.interval.ms",
        Kind::Long,
        Some("600000"),
        Check::AtLeast(1),
        "How often offsets that have expired are looked for.",
    )
    .read_only(),
    Key::new(
        "offsets.retention.minutes",
        Kind::Int,
        Some("10080"),
        Check::AtLeast(1),
        "How long offsets are kept after their group has lost its last member.",
    )
    .read_only(),
    Key::new(
        "offsets.topic.num.partitions",
        Kind::Int,
        Some("16"),
        Check::AtLeast(1),
        "How many partitions __consumer_offsets gets when it is made; groups are spread over them. Kafka makes 50.",
    )
    .read_only(),
    Key::new(
        "offsets.topic.replication.factor",
        Kind::Short,
        Some("3"),
        Check::AtLeast(1),
        "How many replicas __consumer_offsets has, or as many as there are brokers: when brokers come, it gets more.",
    )
    .read_only(),
    Key::new(
        "offsets.topic.segment.bytes",
        Kind::Int,
        Some("104857600"),
        Check::AtLeast(1),
        "The segment.bytes of __consumer_offsets when it is made.",
    )
    .read_only(),
    Key::new(
        "transaction.max.timeout.ms",
        Kind::Int,
        Some("900000"),
        Check::AtLeast(1),
        "The longest transaction.timeout.ms that a producer may ask for.",
    )
    .read_only(),
    Key::new(
        "transaction.state.log.num.partitions",
        Kind::Int,
        Some("50"),
        Check::AtLeast(1),
        "How many partitions __transaction_state has when it is made.",
    )
    .read_only(),
    Key::new(
        "transaction.state.log.replication.factor",
        Kind::Short,
        Some("3"),
        Check::AtLeast(1),
        "How many replicas __transaction_state has, or as many as there are brokers: when brokers come, it gets more.",
    )
    .read_only(),
    Key::new(
        "transaction.state.log.segment.bytes",
        Kind::Int,
        Some("104857600"),
        Check::AtLeast(1),
        "The segment.bytes of __transaction_state when it is made.",
    )
    .read_only(),
    Key::new(
        "transactional.id.expiration.ms",
        Kind::Int,
        Some("604800000"),
        Check::AtLeast(1),
        "After how long a transactional id without an open transaction is forgotten.",
    )
    .read_only(),
];
