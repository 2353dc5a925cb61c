//! The broker keys for the controller: the metadata quorum, broker sessions and leader balancing.

use highwater_keys::{Check, INT_MAX, Key, KeyType};

pub(super) const KEYS: &[Key] = &[
    Key::new(
        "auto.leader.rebalance.enable",
        KeyType::Boolean,
        "Whether the controller periodically returns leadership to the preferred replica of each partition, once that \
         replica is back in the ISR. See leader.imbalance.check.interval.seconds.",
    )
    .default("true")
    .read_only(),
    Key::new(
        "broker.heartbeat.interval.ms",
        KeyType::Integer(1, INT_MAX),
        "The interval in milliseconds between a broker's heartbeats to the controller.",
    )
    .default("500")
    .read_only(),
    Key::new(
        "broker.session.timeout.ms",
        KeyType::Integer(1, INT_MAX),
        "The time in milliseconds without a heartbeat after which a broker is fenced and its partitions fail over to \
         new leaders. If the broker's connection to the controller breaks, the timeout is shortened to 1.5 heartbeat \
         intervals.",
    )
    .default("2000")
    .read_only(),
    Key::new(
        "controller.quorum.bootstrap.servers",
        KeyType::List,
        "The inter-broker listeners of the cluster's nodes, as HOST:PORT. A node with an empty data directory joins \
         their cluster, and a node that has lost contact looks for the others there. If all listed nodes are new and \
         have the same list, the first of them bootstraps a cluster. Without this key and controller.quorum.voters, a \
         new node bootstraps a cluster alone.",
    )
    .default("")
    .read_only(),
    Key::new(
        "controller.quorum.election.timeout.ms",
        KeyType::Integer(100, INT_MAX),
        "The Raft election timeout in milliseconds. A voter that receives nothing from the active controller starts an \
         election after a random time between this value and twice this value. The Raft heartbeat interval is a fifth \
         of it.",
    )
    .default("1000")
    .read_only(),
    Key::new(
        "controller.quorum.founding.delay.ms",
        KeyType::Integer(0, INT_MAX),
        "The time in milliseconds that a node with an empty data directory waits before it bootstraps a new cluster, \
         if it has an inter-broker listener and either a cluster.id or a list of nodes. If the node has lost its disk \
         and the cluster still exists, the other nodes contact it during this time and it rejoins them instead. \
         The default is 0 for a node that is the only entry of controller.quorum.voters and has \
         offsets.topic.replication.factor=1. Highwater's own key.",
    )
    .default("2000")
    .read_only(),
    Key::new(
        "controller.quorum.voter.count",
        KeyType::INT,
        "The target number of voters in the metadata quorum: 1, 3 or 5. Nodes that join are promoted to voters until \
         the target is reached, and only in steps that keep the number of voters odd. The default is 5 if \
         controller.quorum.voters lists five nodes or more. Highwater's own key.",
    )
    .default("3")
    .check(Check::With(voter_count))
    .read_only(),
    Key::new(
        "controller.quorum.voter.silence.max.ms",
        KeyType::Integer(100, INT_MAX),
        "The time in milliseconds without contact after which a voter of the metadata quorum is replaced by another \
         node. The former voter returns as a non-voting member, and is promoted again when the quorum is short of \
         voters. A value below controller.quorum.election.timeout.ms is raised to that timeout. Highwater's own key.",
    )
    .default("600000")
    .read_only(),
    Key::new(
        "controller.quorum.voters",
        KeyType::List,
        "The controllers that form a new cluster, as ID@HOST:PORT. It is used like \
         controller.quorum.bootstrap.servers, and the lowest id bootstraps the cluster. Unlike in Kafka, it does not \
         fix the voters: see controller.quorum.voter.count.",
    )
    .default("")
    .read_only(),
    Key::new(
        "leader.imbalance.check.interval.seconds",
        KeyType::Long(1, i64::MAX),
        "The interval in seconds at which the controller returns leadership to preferred replicas, if \
         auto.leader.rebalance.enable is true.",
    )
    .default("10")
    .read_only(),
];

fn voter_count(text: &str) -> Result<(), String> {
    if matches!(text, "1" | "3" | "5") { Ok(()) } else { Err("must be 1, 3 or 5".into()) }
}
