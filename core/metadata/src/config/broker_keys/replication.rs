//! The broker keys for replication: replica fetchers, the ISR, throttles and unclean elections.

use crate::config::key::{Check, Key, Kind, MAX_LONG};

pub(super) const KEYS: &[Key] = &[
    Key::new(
        "follower.replication.throttled.rate",
        Kind::Long,
        Some(MAX_LONG),
        Check::AtLeast(0),
        "The maximum rate in bytes per second at which the throttled follower replicas on this broker fetch, in total. \
         The topic key follower.replication.throttled.replicas selects the replicas.",
    ),
    Key::new(
        "leader.replication.throttled.rate",
        Kind::Long,
        Some(MAX_LONG),
        Check::AtLeast(0),
        "The maximum rate in bytes per second at which the throttled leader replicas on this broker send records to \
         followers, in total. The topic key leader.replication.throttled.replicas selects the replicas.",
    ),
    Key::new(
        "min.insync.replicas",
        Kind::Int,
        Some("1"),
        Check::AtLeast(1),
        "The default for the topic key min.insync.replicas: the minimum ISR size for writes with acks=all. If it is \
         set neither here nor on the topic, it is 2 for a partition with three or more replicas, and 1 otherwise.",
    ),
    Key::new(
        "replica.fetch.backoff.ms",
        Kind::Int,
        Some("100"),
        Check::AtLeast(0),
        "The time in milliseconds that a follower waits before it retries a partition or a leader after a failed \
         fetch.",
    )
    .read_only(),
    Key::new(
        "replica.fetch.max.bytes",
        Kind::Int,
        Some("1048576"),
        Check::AtLeast(0),
        "The maximum number of bytes that a follower requests per partition. A larger first batch is still returned, \
         so that replication makes progress.",
    )
    .read_only(),
    Key::new(
        "replica.fetch.min.bytes",
        Kind::Int,
        Some("1"),
        Check::Any,
        "The number of bytes that a leader waits for before it responds to a follower's fetch, for at most \
         replica.fetch.wait.max.ms.",
    )
    .read_only(),
    Key::new(
        "replica.fetch.response.max.bytes",
        Kind::Int,
        Some("10485760"),
        Check::AtLeast(0),
        "The maximum number of bytes that a follower requests in one fetch, across all partitions.",
    )
    .read_only(),
    Key::new(
        "replica.fetch.wait.max.ms",
        Kind::Int,
        Some("500"),
        Check::Any,
        "The maximum time in milliseconds that a leader waits for new records before it responds to a follower's \
         fetch. Keep it below replica.lag.time.max.ms.",
    )
    .read_only(),
    Key::new(
        "replica.lag.time.max.ms",
        Kind::Long,
        Some("30000"),
        Check::AtLeast(1),
        "The time in milliseconds after which a follower that has not caught up with its leader is removed from the \
         ISR.",
    )
    .read_only(),
    Key::new(
        "unclean.leader.election.enable",
        Kind::Boolean,
        Some("false"),
        Check::Any,
        "The default for the topic key unclean.leader.election.enable: whether a replica that may lack acknowledged \
         records can be elected leader, at the risk of data loss.",
    ),
];
