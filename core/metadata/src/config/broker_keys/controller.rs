//! The broker keys for the controller: the metadata quorum, broker sessions and leader balancing.

use crate::config::key::{Check, Key, Kind};

pub(super) const KEYS: &[Key] = &[
    Key::new(
        "auto.leader.rebalance.enable",
        Kind::Boolean,
        Some("true"),
        Check::Any,
        "Whether preferred leaders that are in sync again get their leadership back by and by.",
    )
    .read_only(),
    Key::new(
        "broker.heartbeat.interval.ms",
        Kind::Int,
        Some("500"),
        Check::AtLeast(1),
        "How often a broker tells the controller that it lives.",
    )
    .read_only(),
    Key::new(
        "broker.session.timeout.ms",
        Kind::Int,
        Some("2000"),
        Check::AtLeast(1),
        "After how long without a word from a broker others lead what it led.",
    )
    .read_only(),
    Key::new(
        "controller.quorum.bootstrap.servers",
        Kind::List,
        Some(""),
        Check::Any,
        "The internal listeners of brokers of the cluster that an empty data directory is to join, as HOST:PORT. Without \
         any, it founds a cluster of its own.",
    )
    .read_only(),
    Key::new(
        "controller.quorum.election.timeout.ms",
        Kind::Int,
        Some("1000"),
        Check::AtLeast(100),
        "After how long without word from the controller a voter wants to become it, twice that at most. A fifth of it is \
         the time between two heartbeats.",
    )
    .read_only(),
    Key::new(
        "controller.quorum.founding.delay.ms",
        Kind::Int,
        Some("2000"),
        Check::AtLeast(0),
        "Highwater's own: how long a node with a cluster.id, an empty data directory and no bootstrap servers listens before it \
         founds the cluster. If it belongs to that cluster and has lost its disk, others call it meanwhile, and it joins them.",
    )
    .read_only(),
    Key::new(
        "controller.quorum.voter.count",
        Kind::Int,
        Some("3"),
        Check::With(voter_count),
        "Highwater's own: how many nodes are to vote about the metadata, 1, 3 or 5. Nodes that join get a vote until there \
         are so many, and never so that an even number votes.",
    )
    .read_only(),
    Key::new(
        "controller.quorum.voter.silence.max.ms",
        Kind::Int,
        Some("600000"),
        Check::AtLeast(100),
        "Highwater's own: after how long without word from a voter its vote goes to another node. When it is back it follows, and \
         votes again where there is room. A value below the election time-out counts as that.",
    )
    .read_only(),
    Key::new(
        "leader.imbalance.check.interval.seconds",
        Kind::Long,
        Some("10"),
        Check::AtLeast(1),
        "How often preferred leaders get their leadership back.",
    )
    .read_only(),
];

fn voter_count(text: &str) -> Result<(), String> {
    if matches!(text, "1" | "3" | "5") { Ok(()) } else { Err("must be 1, 3 or 5".into()) }
}
