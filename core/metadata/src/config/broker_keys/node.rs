//! The broker keys for the process: its identity, roles, data directory, threads, logging and metrics.

use crate::config::key::{Check, Key, Kind};

pub(super) const KEYS: &[Key] = &[
    Key::new("broker.rack", Kind::String, None, Check::Any, "Where the broker stands: replicas spread over racks.")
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
        "metrics.listener",
        Kind::String,
        Some("127.0.0.1:9404"),
        Check::With(metrics_listener),
        "Highwater's own: the IP address and port at which /metrics, /ready and /health are served, to anybody who reaches it; \
         empty for nowhere. If the default is taken, the broker runs without.",
    )
    .read_only(),
    Key::new(
        "node.id",
        Kind::Int,
        Some("1"),
        Check::AtLeast(0),
        "The broker's number, unique in its cluster; broker.id is another name for it.",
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
        "request.slow.ms",
        Kind::Int,
        Some("1000"),
        Check::AtLeast(1),
        "Highwater's own: a client's request that takes longer is logged, with where its time went. Fetches and rebalances, which \
         wait on purpose, are not.",
    )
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

fn cluster_id(text: &str) -> Result<(), String> {
    let is_base64url = text.bytes().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_'));
    if text.len() == 22 && is_base64url {
        Ok(())
    } else {
        Err("must be 22 characters of letters, digits, - and _".into())
    }
}

fn one_directory(text: &str) -> Result<(), String> {
    match text {
        "" => Err("must name a directory".into()),
        _ if text.contains(',') => Err("must name a single directory: several are not supported".into()),
        _ => Ok(()),
    }
}
