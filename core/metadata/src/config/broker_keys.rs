//! The keys of a broker as a node, and the look-up of a key in all tables of a broker.

use super::SecurityProtocol;
use super::TLS_KEYS;
use super::access_keys::ACCESS_KEYS;
use super::coordinator_keys::COORDINATOR_KEYS;
use super::encryption::ENCRYPTION_KEYS;
use super::kept_keys::KEPT_KEYS;
use super::key::{self, Check, Key, Kind, MAX_INT, MAX_LONG};
use super::log_keys::LOG_KEYS;

const LEADER_SELECTOR: &str = "org.apache.kafka.common.replica.LeaderSelector";

/// The `replica.selector.class` by which consumers read from replicas in their rack.
pub(super) const RACK_AWARE_SELECTOR: &str = "org.apache.kafka.common.replica.RackAwareReplicaSelector";

/// The tables of the keys that Highwater acts on.
const TABLES: [&[Key]; 6] = [BROKER_KEYS, LOG_KEYS, COORDINATOR_KEYS, TLS_KEYS, ACCESS_KEYS, ENCRYPTION_KEYS];

/// The keys of a broker as a node of its cluster, sorted by name.
pub const BROKER_KEYS: &[Key] = &[
    Key::new(
        "advertised.listeners",
        Kind::List,
        None,
        Check::Any,
        "The addresses that clients are told, as NAME://HOST:PORT for each listener whose own address they cannot use.",
    )
    .read_only(),
    Key::new(
        "auto.create.topics.enable",
        Kind::Boolean,
        Some("true"),
        Check::Any,
        "Whether a topic comes into being when a client asks for its metadata.",
    )
    .read_only(),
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
    Key::new("broker.rack", Kind::String, None, Check::Any, "Where the broker stands: replicas spread over racks.")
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
        "cluster.id",
        Kind::String,
        None,
        Check::With(cluster_id),
        "Highwater's own: the cluster to found, or the only one that the data directory may belong to.",
    )
    .read_only(),
    Key::new(
        "connections.max.idle.ms",
        Kind::Long,
        Some("600000"),
        Check::Any,
        "After how long a connection without requests is closed; a negative number is never.",
    )
    .read_only(),
    Key::new(
        "controller.listener.names",
        Kind::List,
        None,
        Check::Any,
        "The listener on which nodes of the cluster talk among themselves; stronger than inter.broker.listener.name.",
    )
    .internal()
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
        "fetch.backlog.disk.percent",
        Kind::Int,
        Some("50"),
        Check::Between(1, 100),
        "Highwater's own: how much of the time consumers may spend reading records that are not in memory, while the disk is busy \
         with syncs for producers. Raise it if a consumer does not catch up; 100 holds nobody back.",
    )
    .read_only(),
    Key::new(
        "fetch.max.bytes",
        Kind::Int,
        Some("57671680"),
        Check::AtLeast(1024),
        "The most that one fetch is answered with, whatever the client asks for.",
    )
    .read_only(),
    Key::new(
        "follower.replication.throttled.rate",
        Kind::Long,
        Some(MAX_LONG),
        Check::AtLeast(0),
        "How many bytes a second the followers of throttled replicas may fetch, all of them on this broker together.",
    ),
    Key::new(
        "inter.broker.listener.name",
        Kind::String,
        None,
        Check::Any,
        "Which of the listeners is for the cluster's other brokers; the one called INTERNAL if this is not set. A broker \
         without one cannot be in a cluster with others.",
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
    Key::new(
        "leader.replication.throttled.rate",
        Kind::Long,
        Some(MAX_LONG),
        Check::AtLeast(0),
        "How many bytes a second the leaders of throttled replicas may give to followers, all of them on this broker \
         together.",
    ),
    Key::new(
        "listener.security.protocol.map",
        Kind::String,
        Some("PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT,SASL_SSL:SASL_SSL,INTERNAL:PLAINTEXT"),
        Check::Any,
        "What is spoken on each listener, as NAME:PROTOCOL pairs: PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL.",
    )
    .read_only(),
    Key::new(
        "listeners",
        Kind::List,
        Some("PLAINTEXT://127.0.0.1:9092"),
        Check::Any,
        "Where the broker listens, as NAME://HOST:PORT; an empty host is every address, port 0 any free one.",
    )
    .read_only(),
    Key::new(
        "log.dirs",
        Kind::List,
        Some("highwater-data"),
        Check::With(one_directory),
        "The data directory. Highwater has one; log.dir is another name for it.",
    )
    .read_only(),
    Key::new(
        "log.format",
        Kind::String,
        Some("text"),
        Check::OneOf(&["json", "text"]),
        "Highwater's own: whether the process writes its log for people or as JSON.",
    )
    .read_only(),
    Key::new(
        "log.level",
        Kind::String,
        Some("info"),
        Check::OneOf(&["error", "warn", "info", "debug", "trace"]),
        "Highwater's own: how much the process writes to its log.",
    )
    .read_only(),
    Key::new(
        "max.connections",
        Kind::Int,
        Some(MAX_INT),
        Check::AtLeast(0),
        "How many connections the broker holds at once; more are closed as they come.",
    )
    .read_only(),
    Key::new(
        "max.connections.per.ip",
        Kind::Int,
        Some(MAX_INT),
        Check::AtLeast(0),
        "How many connections the broker holds at once from one address.",
    )
    .read_only(),
    Key::new(
        "max.incremental.fetch.session.cache.slots",
        Kind::Int,
        Some("1000"),
        Check::AtLeast(0),
        "How many fetch sessions the broker remembers.",
    )
    .read_only(),
    Key::new(
        "metrics.listener",
        Kind::String,
        Some("127.0.0.1:9404"),
        Check::With(metrics_listener),
        "Highwater's own: the IP address and port at which /metrics, /ready and /health are served, to anybody who reaches it; \
         empty for nowhere. If the default is taken, the broker runs without.",
    )
    .read_only(),
    Key::new(
        "min.insync.replicas",
        Kind::Int,
        Some("1"),
        Check::AtLeast(1),
        "The default of the topics' min.insync.replicas. Where nobody sets it, it is 2 for a partition with three replicas.",
    ),
    Key::new(
        "node.id",
        Kind::Int,
        Some("1"),
        Check::AtLeast(0),
        "The broker's number, unique in its cluster; broker.id is another name for it.",
    )
    .read_only(),
    Key::new(
        "num.partitions",
        Kind::Int,
        Some("1"),
        Check::AtLeast(1),
        "How many partitions a topic gets whose creator does not say.",
    )
    .read_only(),
    Key::new(
        "num.shards",
        Kind::Int,
        Some("0"),
        Check::Between(0, 1024),
        "Highwater's own: over how many threads the partitions are spread; 0 is one for each core.",
    )
    .read_only(),
    Key::new(
        "process.roles",
        Kind::List,
        Some("broker,controller"),
        Check::OneOf(&["broker", "controller"]),
        "What the node does. A controller may vote on the cluster's metadata, and decides if it leads the vote; a broker \
         holds partitions and serves clients. A node keeps the part in the vote that it had when it joined.",
    )
    .read_only(),
    Key::new(
        "queued.max.unsynced.bytes",
        Kind::Long,
        Some("67108864"),
        Check::AtLeast(1024 * 1024),
        "Highwater's own: how many bytes a shard accepts ahead of the disk; past them producers are not read.",
    )
    .read_only(),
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
        "replica.selector.class",
        Kind::String,
        None,
        Check::OneOf(&[LEADER_SELECTOR, RACK_AWARE_SELECTOR]),
        "From whom consumers read that say where they stand: with RackAwareReplicaSelector, from a replica in their rack.",
    )
    .read_only(),
    Key::new(
        "request.slow.ms",
        Kind::Int,
        Some("1000"),
        Check::AtLeast(1),
        "Highwater's own: a client's request that takes longer is logged, with where its time went. Fetches and rebalances, which \
         wait on purpose, are not.",
    )
    .read_only(),
    Key::new(
        "security.inter.broker.protocol",
        Kind::String,
        Some("PLAINTEXT"),
        Check::OneOf(&SecurityProtocol::NAMES),
        "What brokers speak among themselves. Their listener decides that; a stronger wish here that it does not meet is refused.",
    )
    .internal()
    .read_only(),
    Key::new(
        "socket.request.max.bytes",
        Kind::Int,
        Some("104857600"),
        Check::AtLeast(1),
        "The largest request that is read.",
    )
    .read_only(),
    Key::new(
        "unclean.leader.election.enable",
        Kind::Boolean,
        Some("false"),
        Check::Any,
        "The default of the topics' unclean.leader.election.enable.",
    ),
    Key::new(
        "unsafe.allow.unauthenticated.nodes",
        Kind::Boolean,
        Some("false"),
        Check::Any,
        "Whether whoever reaches the listener between nodes may be taken for a node. Without it, a new cluster refuses such a \
         listener beyond loopback. With it, an SSL listener between nodes also takes and makes connections without TLS, so that a \
         cluster can move to TLS node by node. Highwater's own key.",
    )
    .read_only(),
];

/// Other names, and the key that each stands for.
pub(super) const ALIASES: &[(&str, &str)] = &[("broker.id", "node.id"), ("log.dir", "log.dirs")];

/// The key with this name.
pub fn broker_key(name: &str) -> Option<&'static Key> {
    TABLES.into_iter().chain([KEPT_KEYS]).find_map(|keys| key::find(keys, name))
}

/// The keys that Highwater acts on, table by table.
pub(super) fn acted_on() -> impl Iterator<Item = &'static Key> {
    TABLES.into_iter().flatten()
}

fn metrics_listener(text: &str) -> Result<(), String> {
    let is_valid = text.is_empty() || text.parse::<std::net::SocketAddr>().is_ok();
    if is_valid {
        Ok(())
    } else {
        Err("is not an IP address with a port, such as 127.0.0.1:9404 or [::]:9404".to_owned())
    }
}

fn cluster_id(text: &str) -> Result<(), String> {
    let is_base64url = text.bytes().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_'));
    if text.len() == 22 && is_base64url {
        Ok(())
    } else {
        Err("must be 22 characters of letters, digits, - and _".into())
    }
}

fn voter_count(text: &str) -> Result<(), String> {
    if matches!(text, "1" | "3" | "5") { Ok(()) } else { Err("must be 1, 3 or 5".into()) }
}

fn one_directory(text: &str) -> Result<(), String> {
    match text {
        "" => Err("must name a directory".into()),
        _ if text.contains(',') => Err("must name a single directory: several are not supported".into()),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_sorted_and_defaults_are_valid() {
        for keys in TABLES {
            assert!(keys.is_sorted_by(|left, right| left.name < right.name));
        }
        for key in acted_on() {
            assert!(key.default.is_none_or(|default| key.parse(default).is_ok()), "{}", key.name);
            assert!(key.documentation().ends_with('.'), "{}", key.name);
        }
        for (alias, name) in ALIASES {
            assert!(broker_key(alias).is_none() && broker_key(name).is_some(), "{alias}");
        }
    }
}
