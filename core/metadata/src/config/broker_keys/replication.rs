//! The broker keys for replication: replica fetchers, the ISR, throttles and unclean elections.

use highwater_keys::{INT_MAX, Key, KeyType};

use crate::config::DEFAULT_LONG_MAX;

pub(super) const KEYS: &[Key] = &[
    Key::new(
        "follower.replication.throttled.rate",
        KeyType::Long(0, i64::MAX),
        "The maximum rate in bytes per second at which the throttled follower replicas on this broker fetch, in total. \
         The topic key follower.replication.throttled.replicas selects the replicas.",
    )
    .default(DEFAULT_LONG_MAX),
    Key::new(
        "leader.replication.throttled.rate",
        KeyType::Long(0, i64::MAX),
        "The maximum rate in bytes per second at which the throttled leader replicas on this broker send records to \
         followers, in total. The topic key leader.replication.throttled.replicas selects the replicas.",
    )
    .default(DEFAULT_LONG_MAX),
    Key::new(
        "min.insync.replicas",
        KeyType::Integer(1, INT_MAX),
        "The default for the topic key min.insync.replicas: the minimum ISR size for writes with acks=all. If it is \
         set neither here nor on the topic, it is 2 for a partition with three or more replicas, and 1 otherwise.",
    )
    .default("1"),
    Key::new(
        "replica.fetch.backoff.ms",
        KeyType::Integer(0, INT_MAX),
        "The time in milliseconds that a follower waits before it retries a partition or a leader after a failed \
         fetch.",
    )
    .default("100")
    .read_only(),
    Key::new(
        "replica.fetch.max.bytes",
        KeyType::Integer(0, INT_MAX),
        "The maximum number of bytes that a follower requests per partition. A larger first batch is still returned, \
         so that replication makes progress.",
    )
    .default("1048576")
    .read_only(),
    Key::new(
        "replica.fetch.min.bytes",
        KeyType::INT,
        "The number of bytes that a leader waits for before it responds to a follower's fetch, for at most \
         replica.fetch.wait.max.ms.",
    )
    .default("1")
    .read_only(),
    Key::new(
        "replica.fetch.response.max.bytes",
        KeyType::Integer(0, INT_MAX),
        "The maximum number of bytes that a follower requests in one fetch, across all partitions.",
    )
    .default("10485760")
    .read_only(),
    Key::new(
        "replica.fetch.wait.max.ms",
        KeyType::INT,
        "The maximum time in milliseconds that a leader waits for new records before it responds to a follower's \
         fetch. Keep it below replica.lag.time.max.ms.",
    )
    .default("500")
    .read_only(),
    Key::new(
        "replica.lag.time.max.ms",
        KeyType::Long(1, i64::MAX),
        "The time in milliseconds after which a follower that has not caught up with its leader is removed from the \
         ISR.",
    )
    .default("30000")
    .read_only(),
    Key::new(
        "unclean.leader.election.enable",
        KeyType::Boolean,
        "The default for the topic key unclean.leader.election.enable: whether a replica that may lack acknowledged \
         records can be elected leader, at the risk of data loss.",
    )
    .default("false"),
];
