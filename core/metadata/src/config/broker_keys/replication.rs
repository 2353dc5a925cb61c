//! The broker keys for replication: replica fetchers, the ISR, throttles and unclean elections.

use crate::config::key::{Check, Key, Kind, MAX_LONG};

pub(super) const KEYS: &[Key] = &[
    Key::new(
        "follower.replication.throttled.rate",
        Kind::Long,
        Some(MAX_LONG),
        Check::AtLeast(0),
        "How many bytes a second the followers of throttled replicas may fetch, all of them on this broker together.",
    ),
    Key::new(
        "leader.replication.throttled.rate",
        Kind::Long,
        Some(MAX_LONG),
        Check::AtLeast(0),
        "How many bytes a second the leaders of throttled replicas may give to followers, all of them on this broker \
         together.",
    ),
    Key::new(
        "min.insync.replicas",
        Kind::Int,
        Some("1"),
        Check::AtLeast(1),
        "The default of the topics' min.insync.replicas. Where nobody sets it, it is 2 for a partition with three replicas.",
    ),
    Key::new(
        "replica.fetch.backoff.ms",
        Kind::Int,
        Some("100"),
        Check::AtLeast(0),
        "How long a follower leaves a partition or a leader alone that it could not fetch from.",
    )
    .read_only(),
    Key::new(
        "replica.fetch.max.bytes",
        Kind::Int,
        Some("1048576"),
        Check::AtLeast(0),
        "How many bytes of one partition a follower asks for; a first batch that is larger comes all the same.",
    )
    .read_only(),
    Key::new(
        "replica.fetch.min.bytes",
        Kind::Int,
        Some("1"),
        Check::Any,
        "How many bytes a leader waits for before it answers a follower.",
    )
    .read_only(),
    Key::new(
        "replica.fetch.response.max.bytes",
        Kind::Int,
        Some("10485760"),
        Check::AtLeast(0),
        "How many bytes a follower asks for in all.",
    )
    .read_only(),
    Key::new(
        "replica.fetch.wait.max.ms",
        Kind::Int,
        Some("500"),
        Check::Any,
        "How long a leader waits at most before it answers a follower; less than replica.lag.time.max.ms.",
    )
    .read_only(),
    Key::new(
        "replica.lag.time.max.ms",
        Kind::Long,
        Some("30000"),
        Check::AtLeast(1),
        "After how long a follower that has not caught up leaves the ISR.",
    )
    .read_only(),
    Key::new(
        "unclean.leader.election.enable",
        Kind::Boolean,
        Some("false"),
        Check::Any,
        "The default of the topics' unclean.leader.election.enable.",
    ),
];
