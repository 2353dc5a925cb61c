//! Guards against exposing an unauthenticated inter-node listener.
//!
//! * A node with such a listener beyond loopback does not form a new cluster, alone or with the nodes on a list that
//!   names it, unless `unsafe.allow.unauthenticated.nodes` is set.
//! * A node that has been part of a cluster, or can only join one, starts anyway, with a warning: an upgrade must not
//!   stop it.
//! * A node that has a node key does not fall back to such a listener because a flag was left out.
//! * `--kafka-env` allows such a listener, but not beside the secured listeners of a single broker.

use std::fs;
use std::net::{IpAddr, Ipv4Addr};

use highwater_core::config::{BrokerConfig, SecurityProtocol};
use highwater_core::controller::METADATA_LOG;
use highwater_core::controller::quorum::SNAPSHOT;
use highwater_core::partition::directory::PARTITIONS;
use slog::{Logger, info, warn};

use crate::acceptor::Bound;
use crate::data_dir::DataDir;
use crate::listeners::listed;
use crate::tls::cluster::{Files, Token};

/// The key that allows it.
const KEY: &str = "unsafe.allow.unauthenticated.nodes";

/// Why a broker refuses to start.
#[derive(Debug, thiserror::Error)]
pub enum Unsafe {
    /// It would form a cluster that any host can join.
    #[error(
        "the inter-node listener {0} is unauthenticated: any host that reaches it could act as a node of the new \
         cluster. Start with --secure, or with --secure-nodes to leave client listeners unchanged; on a trusted \
         network, set {KEY}=true"
    )]
    NewCluster(String),
    /// It has a node key, but was started without its security flags.
    #[error(
        "the data directory has a node key, but the inter-node listener has no TLS: start with --secure, \
         --secure-nodes or --join as before"
    )]
    KeyUnused,
    /// It would create a node key that the cluster does not know.
    #[error(
        "a new node needs a token to join a cluster with cluster-managed certificates: run `highwater cluster \
         invite` and pass its token to --join. The first node of a new cluster starts without a list of other nodes"
    )]
    NoToken,
    /// The token would replace the key of another node.
    #[error(
        "the --join token is for node {0} of cluster {1}, but the configuration or the data directory belongs to \
         another node"
    )]
    OtherNode(i32, String),
    /// The token cannot be used with this configuration.
    #[error("--join requires cluster-managed certificates, but the inter-node listener has a keystore")]
    TokenUnused,
}

/// Restricts a plaintext inter-node listener to loopback if it advertises only loopback. Kafka's default
/// `server.properties` has such a listener. If it stays exposed, a node that is not listed is restricted to joining: an
/// address on the list may still lead to it, through NAT.
pub fn narrow(config: &mut BrokerConfig, log: &Logger) {
    let is_open = config.internal_listener().is_some_and(|listener| listener.protocol == SecurityProtocol::Plaintext);
    let at = config.internal_index();
    let Some(at) = at.filter(|_| is_open && !config.allows_unauthenticated_nodes) else { return };
    let listener = &mut config.listeners[at];
    if is_loopback(&listener.advertised_host) && !is_loopback(&listener.host) {
        listener.host.clone_from(&listener.advertised_host);
        info!(
            log,
            "listener {} is unauthenticated, so it binds only to its advertised address {}",
            listener.name,
            listener.host
        );
    }
    config.only_joins = !is_loopback(&config.listeners[at].host) && !listed::may_be_listed(config);
}

/// Keeps the plaintext controller listener that `--kafka-env` allows from bypassing the security of clients. It is
/// restricted to loopback on a single broker, and gets a warning where it serves records.
pub fn guard_clients(config: &mut BrokerConfig, log: &Logger) {
    let (internal, clients): (Vec<usize>, Vec<usize>) =
        (0..config.listeners.len()).partition(|at| config.is_internal(*at));
    let Some(exposed) = internal.iter().copied().find(|at| !is_loopback(&config.listeners[*at].host)) else { return };
    let name = config.listeners[exposed].name.clone();

    let setting = |key: &str| config.settings.get(key).map_or("", |value| value.trim());
    let listeners = clients.iter().map(|at| &config.listeners[*at]);
    let secured: Vec<_> = listeners.filter(|listener| listener.protocol != SecurityProtocol::Plaintext).collect();
    if !config.secures_clients() {
        return;
    }

    // Brokers may join an only voter, but not over plaintext where Kafka would have secured their replication.
    let secures_replication = secured.len() == clients.len()
        || secured.iter().any(|listener| listener.name.eq_ignore_ascii_case(setting("inter.broker.listener.name")));
    let is_single_broker = config.is_broker
        && config.controller_quorum_nodes.len() == 1
        && config.controller_quorum_bootstrap_servers.is_empty()
        && setting("offsets.topic.replication.factor") == "1";

    if is_single_broker && secures_replication && internal.len() == 1 {
        config.listeners[exposed].host = Ipv4Addr::LOCALHOST.to_string();
        warn!(
            log,
            "listener {} is unauthenticated, so this single broker binds it only to loopback. To add nodes, secure it \
             in listener.security.protocol.map; on a trusted network, set {}=true",
            name,
            KEY
        );
    } else if config.is_broker && config.replication_listener.is_none() {
        warn!(
            log,
            "listener {} bypasses authentication and ACLs: unlike in Kafka, any host that reaches port {} can read \
             and write every topic. Do not publish it. Secure it in listener.security.protocol.map, or set \
             inter.broker.listener.name",
            name,
            config.listeners[exposed].port
        );
    }
}

/// Applies the rules of this module: fails or warns.
///
/// # Errors
/// The broker must not start.
pub fn check(config: &BrokerConfig, directory: &DataDir, bound: &[Bound], log: &Logger) -> Result<(), Unsafe> {
    let is_allowed = config.allows_unauthenticated_nodes;
    let protocol = config.internal_listener().map_or(SecurityProtocol::Plaintext, |listener| listener.protocol);
    if !protocol.is_encrypted() && !is_allowed && Files::of(directory.path()).has_node() {
        return Err(Unsafe::KeyUnused);
    }
    let is_exposed = |it: &&Bound| config.is_internal(it.listener) && !it.address.ip().to_canonical().is_loopback();
    let Some(address) = bound.iter().find(is_exposed).map(|bound| bound.address) else { return Ok(()) };
    let may_form = !config.only_joins && !was_member(directory);
    match (protocol, is_allowed) {
        (SecurityProtocol::SaslPlaintext | SecurityProtocol::SaslSsl, _) | (SecurityProtocol::Ssl, false) => {}
        (SecurityProtocol::Plaintext, false) if may_form => {
            return Err(Unsafe::NewCluster(address.to_string()));
        }
        (SecurityProtocol::Ssl, true) => warn!(
            log,
            "the inter-node listener {} still accepts unauthenticated connections without TLS. Once all nodes \
             have TLS, restart each without {}",
            address,
            KEY
        ),
        (SecurityProtocol::Plaintext, _) => warn!(
            log,
            "the inter-node listener {} is unauthenticated: any host that reaches it can act as a node of this \
             cluster. To secure it, do a rolling restart: the first node with `--secure-nodes --set {KEY}=true`, \
             every other node with `--join TOKEN --set {KEY}=true` and a token from `highwater cluster invite \
             --node ID`. Then restart each node again without that key",
            address
        ),
    }
    Ok(())
}

/// Rejects a token that cannot be used, and a missing token that is needed.
///
/// # Errors
/// The broker must not start.
pub fn check_token(config: &BrokerConfig, directory: &DataDir, token: Option<&Token>) -> Result<(), Unsafe> {
    let owner = directory.owner();
    let Some(token) = token else {
        let is_new = owner.is_none() && !Files::of(directory.path()).has_node();
        let joins = is_new && !config.controller_quorum_bootstrap_servers.is_empty();
        return if joins && config.has_own_certificates() { Err(Unsafe::NoToken) } else { Ok(()) };
    };
    let invited = (token.cluster_id.clone(), token.node_id);
    let configured = config.cluster_id.clone().map(|cluster| (cluster, config.node_id));
    // A directory has no cluster id until its node has learned one.
    let is_other = |node: (String, _)| node.1 != invited.1 || !node.0.is_empty() && node.0 != invited.0;
    if owner.into_iter().chain(configured).any(is_other) {
        return Err(Unsafe::OtherNode(token.node_id.0, token.cluster_id.clone()));
    }
    if config.has_own_certificates() { Ok(()) } else { Err(Unsafe::TokenUnused) }
}

/// Whether the directory has metadata or partitions. One in which a node has only waited for a cluster has neither.
fn was_member(directory: &DataDir) -> bool {
    let has_partitions = fs::read_dir(directory.path().join(PARTITIONS)).is_ok_and(|mut all| all.next().is_some());
    has_partitions || directory.path().join(METADATA_LOG).join(SNAPSHOT).exists()
}

fn is_loopback(host: &str) -> bool {
    host == "localhost" || host.parse::<IpAddr>().is_ok_and(|address| address.is_loopback())
}
