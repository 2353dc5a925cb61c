//! The keys of the connector's own clients, with MirrorMaker 2's prefixes.
//!
//! Invariant: a key that secures a client reaches that client, or the connector warns. It fails if the key asks for TLS
//! that the worker's producer lacks.

use highwater_connect_api::{Config, Context, Problem, Properties, asks_for_protection, with_prefix};

use crate::cluster::Side;

/// The most bytes of one fetch response, unless `consumer.fetch.max.bytes` is set.
const FETCH_BYTES_MAX: i32 = 8 << 20;

/// What a client is for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Role {
    Admin,
    Consumer,
}

/// The keys of one client. A later prefix takes precedence.
pub(crate) fn of(config: &Config, side: Side, role: Role) -> Properties {
    let (cluster, prefixes) = match (side, role) {
        (Side::Source, Role::Admin) => ("source.cluster.", ["admin.", "source.admin."]),
        (Side::Source, Role::Consumer) => ("source.cluster.", ["consumer.", "source.consumer."]),
        (Side::Target, Role::Admin) => ("target.cluster.", ["admin.", "target.admin."]),
        (Side::Target, Role::Consumer) => ("target.cluster.", ["consumer.", "target.consumer."]),
    };
    let mut keys = with_prefix(config.properties(), cluster);
    keys.remove("alias");

    // Only the source's records may come from other brokers than those that `cluster` names.
    let may_name_brokers = (side, role) == (Side::Source, Role::Consumer);
    for prefix in prefixes {
        let mut more = with_prefix(config.properties(), prefix);
        more.retain(|key, _| !key.starts_with("override.") && (may_name_brokers || key != "bootstrap.servers"));
        keys.extend(more);
    }
    keys.entry("fetch.max.bytes".to_owned()).or_insert_with(|| FETCH_BYTES_MAX.to_string());
    keys
}

/// Whether the connector reaches the target with its own keys, and not with the worker's.
pub(crate) fn names_target(config: &Config) -> bool {
    !config.list("target.cluster.bootstrap.servers").is_empty()
}

/// The keys that secure a client which would not get them.
pub(crate) fn check(config: &Config) -> impl Iterator<Item = Problem> {
    let properties = config.properties();
    properties.iter().filter(|(name, value)| asks_for_protection(name, value)).filter_map(|(name, value)| {
        let Some(key) = name.strip_prefix("target.").unwrap_or(name).strip_prefix("producer.") else {
            let is_unused = name.starts_with("target.") && !names_target(config);
            return is_unused.then(|| Problem::new(name, "needs target.cluster.bootstrap.servers"));
        };

        let effective = format!("producer.override.{}", key.trim_start_matches("override."));
        let is_unused = properties.get(&effective) != Some(value);
        is_unused.then(|| Problem::new(name, format_args!("does not reach the worker's producer. Set {effective}.")))
    })
}

/// Whether a key without effect asks for TLS, and the records would be written without it.
pub(crate) fn exposes_records(context: &Context, key: &str) -> bool {
    const PROTOCOL: &str = "security.protocol";
    let has_tls = |protocol: Option<&String>| protocol.is_some_and(|name| name.to_ascii_uppercase().contains("SSL"));
    let properties = context.config.properties();
    let effective = properties.get("producer.override.security.protocol").or(context.cluster.get(PROTOCOL));
    key.ends_with(PROTOCOL) && has_tls(properties.get(key)) && !has_tls(effective)
}
