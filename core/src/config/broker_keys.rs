//! The keys of a broker.

use super::access_keys::ACCESS_KEYS;
use super::encryption::ENCRYPTION_KEYS;
use super::kept_keys::KEPT_KEYS;
use super::key::{self, Check, Key, Kind};
use super::listener::SecurityProtocol;
use super::tls_keys::TLS_KEYS;
use crate::limits;

const MAX_INT: &str = "2147483647";
const MAX_LONG: &str = "9223372036854775807";
const LEADER_SELECTOR: &str = "org.apache.kafka.common.replica.LeaderSelector";

/// The `replica.selector.class` by which consumers read from replicas in their rack.
pub(super) const RACK_AWARE_SELECTOR: &str = "org.apache.kafka.common.replica.RackAwareReplicaSelector";

/// All keys of a broker that Highwater acts on, and some more, sorted by name.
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
        "compression.gzip.level",
        Kind::Int,
        Some("-1"),
        Check::BetweenOr(1, 9, -1),
        "The default of the topics' compression.gzip.level.",
    ),
    Key::new(
        "compression.lz4.level",
        Kind::Int,
        Some("9"),
        Check::Between(1, 17),
        "The default of the topics' compression.lz4.level.",
    )
    .only_kept(),
    Key::new(
        "compression.type",
        Kind::String,
        Some("producer"),
        Check::OneOf(&["uncompressed", "zstd", "lz4", "snappy", "gzip", "producer"]),
        "The default of the topics' compression.type.",
    ),
    Key::new(
        "compression.zstd.level",
        Kind::Int,
        Some("3"),
        Check::Between(-131_072, 22),
        "The default of the topics' compression.zstd.level.",
    ),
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
        "inter.broker.listener.name",
        Kind::String,
        None,
        Check::Any,
        "Which of the listeners is for the cluster's other brokers; the one called INTERNAL if this is not set. A broker \
         without one cannot be in a cluster with others.",
    )
    .read_only(),
    Key::new(
        "internal.log.segment.bytes",
        Kind::Int,
        None,
        Check::AtLeast(0),
        "As log.segment.bytes and before it, without its lower bound: for tests.",
    )
    .internal(),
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
        "log.cleaner.backoff.ms",
        Kind::Long,
        Some("15000"),
        Check::AtLeast(0),
        "How long a shard waits before it looks again for a log to compact, where it found none.",
    ),
    Key::new(
        "log.cleaner.dedupe.buffer.size",
        Kind::Long,
        Some("134217728"),
        Check::AtLeast(0),
        "How much memory compaction may use, in all shards together, to remember the newest offset of each key. A log with \
         more keys is compacted in several rounds.",
    ),
    Key::new(
        "log.cleaner.delete.retention.ms",
        Kind::Long,
        Some("86400000"),
        Check::AtLeast(0),
        "The default of the topics' delete.retention.ms.",
    ),
    Key::new(
        "log.cleaner.io.buffer.size",
        Kind::Int,
        Some("524288"),
        Check::AtLeast(0),
        "How many bytes one step of a compaction reads.",
    ),
    Key::new(
        "log.cleaner.io.max.bytes.per.second",
        Kind::Double,
        Some("1.7976931348623157E308"),
        Check::With(positive),
        "How many bytes compaction reads and writes in a second at most, in all shards together.",
    ),
    Key::new(
        "log.cleaner.max.compaction.lag.ms",
        Kind::Long,
        Some(MAX_LONG),
        Check::AtLeast(1),
        "The default of the topics' max.compaction.lag.ms.",
    ),
    Key::new(
        "log.cleaner.min.cleanable.ratio",
        Kind::Double,
        Some("0.5"),
        Check::Fraction,
        "The default of the topics' min.cleanable.dirty.ratio.",
    ),
    Key::new(
        "log.cleaner.min.compaction.lag.ms",
        Kind::Long,
        Some("0"),
        Check::AtLeast(0),
        "The default of the topics' min.compaction.lag.ms.",
    ),
    Key::new(
        "log.cleanup.policy",
        Kind::List,
        Some("delete"),
        Check::OneOf(&["compact", "delete"]),
        "The default of the topics' cleanup.policy.",
    ),
    Key::new(
        "log.dirs",
        Kind::List,
        Some("highwater-data"),
        Check::With(one_directory),
        "The data directory. Highwater has one; log.dir is another name for it.",
    )
    .read_only(),
    Key::new(
        "log.flush",
        Kind::String,
        Some("sync"),
        Check::OneOf(&["sync", "page-cache"]),
        "Highwater's own: the default of the topics' flush.",
    ),
    Key::new(
        "log.flush.interval.messages",
        Kind::Long,
        Some(MAX_LONG),
        Check::AtLeast(1),
        "The default of the topics' flush.messages.",
    )
    .only_kept(),
    Key::new("log.flush.interval.ms", Kind::Long, None, Check::AtLeast(0), "The default of the topics' flush.ms.")
        .only_kept(),
    Key::new(
        "log.format",
        Kind::String,
        Some("text"),
        Check::OneOf(&["json", "text"]),
        "Highwater's own: whether the process writes its log for people or as JSON.",
    )
    .read_only(),
    Key::new(
        "log.index.interval.bytes",
        Kind::Int,
        Some("4096"),
        Check::AtLeast(0),
        "The default of the topics' index.interval.bytes.",
    ),
    Key::new(
        "log.index.size.max.bytes",
        Kind::Int,
        Some("10485760"),
        Check::AtLeast(4),
        "The default of the topics' segment.index.bytes.",
    )
    .only_kept(),
    Key::new(
        "log.level",
        Kind::String,
        Some("info"),
        Check::OneOf(&["error", "warn", "info", "debug", "trace"]),
        "Highwater's own: how much the process writes to its log.",
    )
    .read_only(),
    Key::new(
        "log.message.timestamp.after.max.ms",
        Kind::Long,
        Some("3600000"),
        Check::AtLeast(0),
        "The default of the topics' message.timestamp.after.max.ms.",
    ),
    Key::new(
        "log.message.timestamp.before.max.ms",
        Kind::Long,
        Some(MAX_LONG),
        Check::AtLeast(0),
        "The default of the topics' message.timestamp.before.max.ms.",
    ),
    Key::new(
        "log.message.timestamp.type",
        Kind::String,
        Some("CreateTime"),
        Check::OneOf(&["CreateTime", "LogAppendTime"]),
        "The default of the topics' message.timestamp.type.",
    ),
    Key::new("log.preallocate", Kind::Boolean, Some("false"), Check::Any, "The default of the topics' preallocate.")
        .only_kept(),
    Key::new("log.retention.bytes", Kind::Long, Some("-1"), Check::Any, "The default of the topics' retention.bytes."),
    Key::new(
        "log.retention.check.interval.ms",
        Kind::Long,
        Some("300000"),
        Check::AtLeast(1),
        "How often the broker looks for segments that are to be deleted.",
    )
    .read_only(),
    Key::new(
        "log.retention.hours",
        Kind::Int,
        Some("168"),
        Check::AtLeast(-1),
        "The default of the topics' retention.ms, in hours.",
    )
    .read_only(),
    Key::new(
        "log.retention.minutes",
        Kind::Int,
        None,
        Check::AtLeast(-1),
        "The default of the topics' retention.ms, in minutes.",
    )
    .read_only(),
    Key::new("log.retention.ms", Kind::Long, None, Check::AtLeast(-1), "The default of the topics' retention.ms."),
    Key::new(
        "log.roll.hours",
        Kind::Int,
        Some("168"),
        Check::AtLeast(1),
        "The default of the topics' segment.ms, in hours.",
    )
    .read_only(),
    Key::new(
        "log.roll.jitter.hours",
        Kind::Int,
        Some("0"),
        Check::AtLeast(0),
        "The default of the topics' segment.jitter.ms, in hours.",
    )
    .read_only()
    .only_kept(),
    Key::new(
        "log.roll.jitter.ms",
        Kind::Long,
        None,
        Check::AtLeast(0),
        "The default of the topics' segment.jitter.ms.",
    )
    .only_kept(),
    Key::new("log.roll.ms", Kind::Long, None, Check::AtLeast(1), "The default of the topics' segment.ms."),
    Key::new(
        "log.segment.bytes",
        Kind::Int,
        Some("1073741824"),
        Check::AtLeast(1024 * 1024),
        "The default of the topics' segment.bytes.",
    ),
    Key::new(
        "log.segment.delete.delay.ms",
        Kind::Long,
        Some("60000"),
        Check::AtLeast(0),
        "The default of the topics' file.delete.delay.ms.",
    )
    .only_kept(),
    Key::new(
        "log.write.ahead.bytes",
        Kind::Long,
        Some("33554432"),
        Check::BetweenOr(16 * 1024, limits::WRITE_AHEAD_BYTES_MAX.cast_signed(), 0),
        "Highwater's own: the size of the file, one for each core, in which one write makes small batches of any number of \
         partitions durable. With 0 every partition's own file is synced.",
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
        "message.max.bytes",
        Kind::Int,
        Some("1048588"),
        Check::AtLeast(0),
        "The default of the topics' max.message.bytes.",
    ),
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
        "process.roles",
        Kind::List,
        Some("broker,controller"),
        Check::OneOf(&["broker", "controller"]),
        "What the node does. A controller may vote on the cluster's metadata, and decides if it leads the vote; a broker \
         holds partitions and serves clients. A node keeps the part in the vote that it had when it joined.",
    )
    .read_only(),
    Key::new(
        "producer.id.expiration.ms",
        Kind::Int,
        Some("86400000"),
        Check::AtLeast(1),
        "How long a partition remembers a producer that has fallen silent.",
    ),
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
    [BROKER_KEYS, TLS_KEYS, ACCESS_KEYS, ENCRYPTION_KEYS, KEPT_KEYS].into_iter().find_map(|keys| key::find(keys, name))
}

/// The keys that Highwater acts on, table by table.
pub(super) fn acted_on() -> impl Iterator<Item = &'static Key> {
    BROKER_KEYS.iter().chain(TLS_KEYS).chain(ACCESS_KEYS).chain(ENCRYPTION_KEYS)
}

fn positive(text: &str) -> Result<(), String> {
    if text.parse().is_ok_and(|number: f64| number > 0.0) { Ok(()) } else { Err("must be greater than 0".into()) }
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
        for keys in [BROKER_KEYS, TLS_KEYS, ACCESS_KEYS, ENCRYPTION_KEYS] {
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
