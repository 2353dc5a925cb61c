//! The class names and configuration keys of MirrorMaker 2's source, checkpoint and heartbeat connectors.

use highwater_connect_api::{Description, Importance, Key, KeyType};

pub(crate) const DEFAULT_POLICY: &str = "org.apache.kafka.connect.mirror.DefaultReplicationPolicy";
pub(crate) const IDENTITY_POLICY: &str = "org.apache.kafka.connect.mirror.IdentityReplicationPolicy";

/// Zero or less turns the periodic work off, as in Java.
const SECONDS: KeyType = KeyType::Integer(-1, i32::MAX as i64);
const POSITIVE_SECONDS: KeyType = KeyType::Integer(1, i32::MAX as i64);
const REPLICAS: KeyType = KeyType::Integer(-1, i16::MAX as i64);

/// A table of the given keys and of those that all three connectors share.
macro_rules! with_common {
    ($($key:expr),* $(,)?) => {
        &[ALIAS, $($key,)* TARGET_ALIAS, POLICY, SEPARATOR, INTERNAL_SEPARATOR, ENABLED, TARGET_SERVERS,
          SOURCE_CLIENT, TARGET_CLIENT, ADMIN_CLIENT, CLUSTERS, PRODUCERS, METRICS, FORWARDING_ADMIN]
    };
}

pub(crate) const SOURCE: Description = Description {
    classes: &["org.apache.kafka.connect.mirror.MirrorSourceConnector"],
    summary: "Copies topics with their partitions and configurations from another Kafka cluster.",
    keys: with_common![
        SOURCE_SERVERS,
        TOPICS,
        TOPICS_EXCLUDE,
        Key::new("replication.factor", REPLICAS, "Of the topics that are created; -1 for the broker's default.")
            .default("-1"),
        Key::new("refresh.topics.enabled", KeyType::Boolean, "Whether to look for new topics and partitions.")
            .default("true"),
        Key::new("refresh.topics.interval.seconds", SECONDS, "How often to look for them.").default("60"),
        Key::new(
            "sync.topic.configs.enabled",
            KeyType::Boolean,
            "Whether changes of a topic's configuration are copied. A new topic gets the configuration in any case.",
        )
        .default("true"),
        Key::new("sync.topic.configs.interval.seconds", SECONDS, "How often they are copied.").default("600"),
        Key::new("config.properties.exclude", KeyType::List, "Patterns for the topic keys that are not copied.")
            .aliases(&["config.properties.blacklist"])
            .default(
                "follower.replication.throttled.replicas, leader.replication.throttled.replicas, \
                 message.timestamp.difference.max.ms, message.timestamp.before.max.ms, message.timestamp.type, \
                 unclean.leader.election.enable, min.insync.replicas",
            ),
        Key::new(
            "use.defaults.from",
            KeyType::Choice(&["source", "target"]),
            "Which cluster's default applies to a key that the source topic does not set. If unset, the source's \
             applies to retention, compaction, compression and size limits, unless an existing copy would keep less.",
        ),
        Key::new(
            "consumer.auto.offset.reset",
            KeyType::Choice(&["earliest", "latest", "none"]),
            "Where to start in a partition without an offset, or whose offset the source no longer has. If unset or \
             `none`, a new partition is copied from its start, and a missing offset fails the task.",
        )
        .aliases(&["source.consumer.auto.offset.reset"]),
        CONSUMER_CLIENT,
        Key::new(
            "heartbeats.replication.enabled",
            KeyType::Boolean,
            "Whether the source's heartbeat topics are copied even if `topics` does not select them.",
        )
        .default("true"),
        Key::new(
            "emit.offset-syncs.enabled",
            KeyType::Boolean,
            "Whether to write the offset syncs that the checkpoint connector needs.",
        )
        .default("true"),
        Key::new("offset-syncs.topic.replication.factor", REPLICAS, "Of the offset syncs' topic.").default("-1"),
        Key::new("task.count", KeyType::Integer(1, i32::MAX as i64), "The number of tasks. The connector sets it.")
            .default("1")
            .importance(Importance::Low),
        TOPIC_FILTER,
        Key::new(
            "config.property.filter.class",
            KeyType::Choice(&["org.apache.kafka.connect.mirror.DefaultConfigPropertyFilter"]),
            "Only the default filter exists.",
        )
        .importance(Importance::Low),
        SYNCS_LOCATION,
        Key::ignored("offset.lag.max", "Every transaction has an offset sync for each of its partitions."),
        Key::ignored("sync.topic.acls.interval.seconds", "ACLs are not copied."),
        Key::ignored("sync.topic.acls.enabled", "ACLs are not copied. Create them in the target."),
        Key::unsupported("topics.regex", "Put the pattern into `topics`."),
        NO_GROUPS,
        Key::ignored("use.incremental.alter.configs", "Configurations are always changed incrementally."),
    ],
};

pub(crate) const CHECKPOINT: Description = Description {
    classes: &["org.apache.kafka.connect.mirror.MirrorCheckpointConnector"],
    summary: "Translates the offsets of another cluster's consumer groups to the copied topics.",
    keys: with_common![
        SOURCE_SERVERS,
        Key::new("groups", KeyType::List, "Patterns for the groups whose offsets are translated.")
            .default(".*")
            .importance(Importance::High),
        Key::new("groups.exclude", KeyType::List, "Patterns for groups that are left out all the same.")
            .aliases(&["groups.blacklist"])
            .default("console-consumer-.*, connect-.*, __.*"),
        TOPICS,
        TOPICS_EXCLUDE,
        Key::new("emit.checkpoints.enabled", KeyType::Boolean, "Whether to write translated offsets as checkpoints.")
            .default("true"),
        Key::new("emit.checkpoints.interval.seconds", POSITIVE_SECONDS, "The longest time between translations.")
            .default("60"),
        Key::new(
            "sync.group.offsets.enabled",
            KeyType::Boolean,
            "Whether to commit translated offsets for the groups that have no members in this cluster.",
        )
        .default("false")
        .importance(Importance::High),
        Key::new("sync.group.offsets.interval.seconds", POSITIVE_SECONDS, "The longest time between these commits.")
            .default("60"),
        Key::new("checkpoints.topic.replication.factor", REPLICAS, "Of the checkpoints' topic.").default("-1"),
        TOPIC_FILTER,
        Key::new(
            "group.filter.class",
            KeyType::Choice(&["org.apache.kafka.connect.mirror.DefaultGroupFilter"]),
            "Only the default filter exists.",
        )
        .importance(Importance::Low),
        SYNCS_LOCATION,
        Key::ignored("refresh.groups.enabled", "Groups are listed for every translation.")
            .aliases(&["refresh.groups.interval.seconds"]),
        CONSUMER_CLIENT,
        NO_TOPICS,
    ],
};

pub(crate) const HEARTBEAT: Description = Description {
    classes: &["org.apache.kafka.connect.mirror.MirrorHeartbeatConnector"],
    summary: "Writes a record to the topic `heartbeats` at fixed intervals.",
    keys: with_common![
        Key::new("emit.heartbeats.enabled", KeyType::Boolean, "Whether to write heartbeats.").default("true"),
        Key::new("emit.heartbeats.interval.seconds", POSITIVE_SECONDS, "The time between heartbeats.").default("1"),
        Key::new("heartbeats.topic.replication.factor", REPLICAS, "Of the heartbeats' topic.").default("-1"),
        NO_TOPICS,
        NO_GROUPS,
        Key::ignored("topics.exclude", "This connector reads no topics.").aliases(&[
            "topics.blacklist",
            "topic.filter.class",
            "consumer.*",
            "source.consumer.*",
            "target.consumer.*"
        ]),
    ],
};

const ALIAS: Key = Key::new(
    "source.cluster.alias",
    KeyType::String,
    "The source's name in offsets and in the names of topics. Changing it starts the copy over.",
)
.default("source")
.importance(Importance::High);

const TARGET_ALIAS: Key = Key::new(
    "target.cluster.alias",
    KeyType::String,
    "This cluster's name. Topics that have it as a prefix came from here, and are not copied back.",
)
.default("target");

const SOURCE_SERVERS: Key =
    Key::new("source.cluster.bootstrap.servers", KeyType::List, "The source's brokers, as `host:port`.").required();

const TARGET_SERVERS: Key = Key::new(
    "target.cluster.bootstrap.servers",
    KeyType::List,
    "The target is always the workers' cluster. If this is set, a task fails unless it leads to that cluster.",
);

const TOPICS: Key =
    Key::new("topics", KeyType::List, "Patterns for the source's topics.").default(".*").importance(Importance::High);

const TOPICS_EXCLUDE: Key =
    Key::new("topics.exclude", KeyType::List, "Patterns for topics that are left out all the same.")
        .aliases(&["topics.blacklist"])
        .default(r"mm2.*\.internal, .*\.replica, __.*");

const POLICY: Key = Key::new(
    "replication.policy.class",
    KeyType::Choice(&[DEFAULT_POLICY, IDENTITY_POLICY]),
    "Whether a copied topic's name is the source's alias, the separator and the original name, or the original name.",
)
.default(DEFAULT_POLICY)
.importance(Importance::High);

const SEPARATOR: Key =
    Key::new("replication.policy.separator", KeyType::String, "What follows the alias in a topic's name.").default(".");

const INTERNAL_SEPARATOR: Key = Key::new(
    "replication.policy.internal.topic.separator.enabled",
    KeyType::Boolean,
    "Whether the topics of checkpoints and offset syncs have that separator too, or a dot.",
)
.default("true")
.importance(Importance::Low);

const ENABLED: Key = Key::new("enabled", KeyType::Boolean, "Whether the connector has tasks.")
    .default("true")
    .importance(Importance::Low);

const SOURCE_CLIENT: Key = Key::new(
    "source.cluster.*",
    KeyType::String,
    "Client keys for the source, such as `security.protocol`, `ssl.*` and `sasl.*`.",
);

const TARGET_CLIENT: Key = Key::new(
    "target.cluster.*",
    KeyType::String,
    "Client keys for administering the target. They need `target.cluster.bootstrap.servers`.",
);

const ADMIN_CLIENT: Key = Key::new("admin.*", KeyType::String, "Client keys for the requests about topics and groups.")
    .aliases(&["source.admin.*", "target.admin.*"]);

const CONSUMER_CLIENT: Key = Key::new(
    "consumer.*",
    KeyType::String,
    "Client keys for reading records and offset syncs. The isolation level is always `read_committed`.",
)
.aliases(&["source.consumer.*", "target.consumer.*"]);

const FORWARDING_ADMIN: Key = Key::ignored("forwarding.admin.class", "Restrict the connector with ACLs instead.");

const TOPIC_FILTER: Key = Key::new(
    "topic.filter.class",
    KeyType::Choice(&["org.apache.kafka.connect.mirror.DefaultTopicFilter"]),
    "Only the default filter exists.",
)
.importance(Importance::Low);

const SYNCS_LOCATION: Key = Key::ignored("offset-syncs.topic.location", "Offset syncs are always in the target.");

const NO_TOPICS: Key = Key::ignored("replication.factor", "It applies to the source connector's topics.").aliases(&[
    "config.properties.exclude",
    "config.properties.blacklist",
    "config.property.filter.class",
]);

const NO_GROUPS: Key =
    Key::ignored("refresh.groups.interval.seconds", "Groups are the checkpoint connector's concern.").aliases(&[
        "groups.exclude",
        "groups.blacklist",
        "group.filter.class",
    ]);

const CLUSTERS: Key = Key::ignored("clusters", "A connector has one source, and the workers' cluster as its target.");

const PRODUCERS: Key =
    Key::ignored("producer.*", "The worker's producer writes to the target; see `producer.override.*`.")
        .aliases(&["source.producer.*", "target.producer.*"]);

const METRICS: Key = Key::ignored("metric.reporters", "Metrics are the worker's.")
    .aliases(&["metric.names.formats", "add.source.alias.to.metrics"]);
