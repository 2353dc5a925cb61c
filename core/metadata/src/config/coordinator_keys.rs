//! The broker keys for group and transaction coordinators.

use highwater_keys::{INT_MAX, Key, KeyType, SHORT_MAX};

/// Sorted by name.
pub const COORDINATOR_KEYS: &[Key] = &[
    Key::new(
        "group.consumer.heartbeat.interval.ms",
        KeyType::Integer(1, INT_MAX),
        "The default for the group key consumer.heartbeat.interval.ms: the heartbeat interval in groups that use the \
         consumer protocol (KIP-848).",
    )
    .default("5000")
    .read_only(),
    Key::new(
        "group.consumer.max.heartbeat.interval.ms",
        KeyType::Integer(1, INT_MAX),
        "The upper bound for the group key consumer.heartbeat.interval.ms.",
    )
    .default("15000")
    .read_only(),
    Key::new(
        "group.consumer.max.session.timeout.ms",
        KeyType::Integer(1, INT_MAX),
        "The upper bound for the group key consumer.session.timeout.ms.",
    )
    .default("60000")
    .read_only(),
    Key::new(
        "group.consumer.max.size",
        KeyType::Integer(1, INT_MAX),
        "The maximum number of members of a group that uses the consumer protocol (KIP-848).",
    )
    .default("2147483647")
    .read_only(),
    Key::new(
        "group.consumer.migration.policy",
        KeyType::Choice(&["disabled", "upgrade", "downgrade", "bidirectional"]),
        "Whether a group with members can migrate online from the classic protocol to the consumer protocol (upgrade), \
         back (downgrade), in both directions (bidirectional) or in neither (disabled).",
    )
    .default("bidirectional")
    .read_only(),
    Key::new(
        "group.consumer.min.heartbeat.interval.ms",
        KeyType::Integer(1, INT_MAX),
        "The lower bound for the group key consumer.heartbeat.interval.ms.",
    )
    .default("5000")
    .read_only(),
    Key::new(
        "group.consumer.min.session.timeout.ms",
        KeyType::Integer(1, INT_MAX),
        "The lower bound for the group key consumer.session.timeout.ms.",
    )
    .default("45000")
    .read_only(),
    Key::new(
        "group.consumer.session.timeout.ms",
        KeyType::Integer(1, INT_MAX),
        "The default for the group key consumer.session.timeout.ms: the session timeout in groups that use the \
         consumer protocol (KIP-848).",
    )
    .default("45000")
    .read_only(),
    Key::new(
        "group.initial.rebalance.delay.ms",
        KeyType::Integer(0, INT_MAX),
        "The time in milliseconds that the first rebalance of an empty classic group waits for more members to join. \
         The wait is extended while new members arrive, up to the rebalance timeout. Kafka's default is 3000.",
    )
    .default("0")
    .read_only(),
    Key::new(
        "group.max.session.timeout.ms",
        KeyType::Integer(0, INT_MAX),
        "The maximum session timeout in milliseconds that a member of a classic group can request.",
    )
    .default("1800000")
    .read_only(),
    Key::new("group.max.size", KeyType::Integer(1, INT_MAX), "The maximum number of members of a classic group.")
        .default("2147483647")
        .read_only(),
    Key::new(
        "group.min.session.timeout.ms",
        KeyType::Integer(0, INT_MAX),
        "The minimum session timeout in milliseconds that a member of a classic group can request.",
    )
    .default("6000")
    .read_only(),
    Key::new(
        "offset.metadata.max.bytes",
        KeyType::Integer(0, INT_MAX),
        "The maximum size in bytes of the metadata string of a committed offset.",
    )
    .default("4096")
    .read_only(),
    Key::new(
        "offsets.commit.timeout.ms",
        KeyType::Integer(1, INT_MAX),
        "The time in milliseconds that the group coordinator waits for a write, such as an offset commit, to be \
         replicated. After this timeout the client receives a retriable error.",
    )
    .default("5000")
    .read_only(),
    Key::new(
        "offsets.retention.check.interval.ms",
        KeyType::Long(1, i64::MAX),
        "The interval in milliseconds at which the group coordinator deletes expired offsets.",
    )
    .default("600000")
    .read_only(),
    Key::new(
        "offsets.retention.minutes",
        KeyType::Integer(1, INT_MAX),
        "The time in minutes for which committed offsets are retained after their group becomes empty. For a consumer \
         with manual assignment, and for a topic that the group no longer subscribes to, the time runs from the last \
         commit. Unless the key is set, each partition of __consumer_offsets keeps at most 1,000 groups that have been \
         unused for more than 7 days. Kafka's default is 10080.",
    )
    .default("525600")
    .read_only(),
    Key::new(
        "offsets.topic.num.partitions",
        KeyType::Integer(1, INT_MAX),
        "The number of partitions with which __consumer_offsets is created. Groups are distributed over them by a hash \
         of the group id. Kafka's default is 50.",
    )
    .default("16")
    .read_only(),
    Key::new(
        "offsets.topic.replication.factor",
        KeyType::Short(1, SHORT_MAX),
        "The replication factor of __consumer_offsets. In a cluster with fewer brokers, the topic has one replica on \
         each broker, and gains replicas automatically as brokers join.",
    )
    .default("3")
    .read_only(),
    Key::new(
        "offsets.topic.segment.bytes",
        KeyType::Integer(1, INT_MAX),
        "The segment.bytes with which __consumer_offsets is created.",
    )
    .default("104857600")
    .read_only(),
    Key::new(
        "transaction.max.timeout.ms",
        KeyType::Integer(1, INT_MAX),
        "The maximum transaction.timeout.ms that a producer can request. A larger value fails with \
         INVALID_TRANSACTION_TIMEOUT.",
    )
    .default("900000")
    .read_only(),
    Key::new(
        "transaction.state.log.num.partitions",
        KeyType::Integer(1, INT_MAX),
        "The number of partitions with which __transaction_state is created.",
    )
    .default("50")
    .read_only(),
    Key::new(
        "transaction.state.log.replication.factor",
        KeyType::Short(1, SHORT_MAX),
        "The replication factor of __transaction_state. In a cluster with fewer brokers, the topic has one replica on \
         each broker, and gains replicas automatically as brokers join.",
    )
    .default("3")
    .read_only(),
    Key::new(
        "transaction.state.log.segment.bytes",
        KeyType::Integer(1, INT_MAX),
        "The segment.bytes with which __transaction_state is created.",
    )
    .default("104857600")
    .read_only(),
    Key::new(
        "transactional.id.expiration.ms",
        KeyType::Integer(1, INT_MAX),
        "The time in milliseconds after which an inactive transactional id expires. An id with an open transaction \
         does not expire.",
    )
    .default("604800000")
    .read_only(),
];
