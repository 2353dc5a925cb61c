//! The broker keys for the process: its identity, roles, data directory, threads, logging and metrics.

use highwater_keys::{Check, INT_MAX, Key, KeyType};

pub(super) const KEYS: &[Key] = &[
    Key::new(
        "broker.rack",
        KeyType::String,
        "The rack or availability zone of the broker. The replicas of a partition are spread across racks.",
    )
    .read_only(),
    Key::new(
        "cluster.id",
        KeyType::String,
        "The cluster id, usually 22 characters of URL-safe base64. A new cluster is bootstrapped with this id, and a \
         node does not start on a data directory of another cluster. Highwater's own key.",
    )
    .check(Check::With(cluster_id))
    .read_only(),
    Key::new(
        "inter.broker.protocol.version",
        KeyType::String,
        "The Kafka version that the broker reports to tools such as Kafka UI, which choose their features by it. It has \
         no other effect.",
    )
    .default("4.4")
    .read_only(),
    Key::new(
        "log.dirs",
        KeyType::List,
        "The data directory. Unlike Kafka, Highwater supports only one (no JBOD). log.dir is an alias.",
    )
    .default("highwater-data")
    .check(Check::With(one_directory))
    .read_only(),
    Key::new(
        "log.format",
        KeyType::Choice(&["json", "text"]),
        "The format of the process's log output: plain text, or one JSON object per line. Highwater's own key.",
    )
    .default("text")
    .read_only(),
    Key::new(
        "log.level",
        KeyType::Choice(&["error", "warn", "info", "debug", "trace"]),
        "The verbosity of the process's log output. Highwater's own key.",
    )
    .default("info")
    .read_only(),
    Key::new(
        "metrics.listener",
        KeyType::String,
        "The IP address and port of the HTTP listener for /metrics (Prometheus), /ready and /health. It has no \
         authentication. An empty value disables it. If the default address is in use, the broker starts without this \
         listener. Highwater's own key.",
    )
    .default("127.0.0.1:9404")
    .check(Check::With(metrics_listener))
    .read_only(),
    Key::new(
        "node.id",
        KeyType::Integer(0, INT_MAX),
        "The id of this node, unique within its cluster. If it is not set and controller.quorum.voters is, a \
         controller takes the id of the voter whose address is its own. broker.id is an alias.",
    )
    .default("1")
    .read_only(),
    Key::new(
        "num.shards",
        KeyType::Integer(0, 1024),
        "The number of shards: the threads over which partitions and connections are spread. 0 means one per CPU core, \
         as far as memory and file descriptors allow. Highwater's own key.",
    )
    .default("0")
    .read_only(),
    Key::new(
        "process.roles",
        KeyType::Choices(&["broker", "controller"]),
        "The roles of the node. A broker stores partitions and serves clients. A controller can be a voter of the \
         metadata quorum, whose leader is the active controller. Whether a node can be a voter is fixed when it joins \
         the cluster.",
    )
    .default("broker,controller")
    .read_only(),
    Key::new(
        "request.slow.ms",
        KeyType::Integer(1, INT_MAX),
        "The latency in milliseconds above which a client request is logged as slow, with a breakdown of its time. \
         Fetch, JoinGroup and SyncGroup requests wait by design and are not logged. Highwater's own key.",
    )
    .default("1000")
    .read_only(),
];

fn metrics_listener(text: &str) -> Result<(), String> {
    let is_valid = text.is_empty() || text.parse::<std::net::SocketAddr>().is_ok();
    if is_valid {
        Ok(())
    } else {
        Err("is not an IP address with a port, such as 127.0.0.1:9404 or [::]:9404".to_owned())
    }
}

/// Kafka's images take any word for an id, so existing files have all kinds.
fn cluster_id(text: &str) -> Result<(), String> {
    let is_word = text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.+/=".contains(&byte));
    if (1..=64).contains(&text.len()) && is_word {
        Ok(())
    } else {
        Err("must be 1 to 64 letters, digits or characters of -_.+/=".into())
    }
}

fn one_directory(text: &str) -> Result<(), String> {
    match text {
        "" => Err("must name a directory".into()),
        _ if text.contains(',') => Err("must name a single directory: several are not supported".into()),
        _ => Ok(()),
    }
}
