//! Finds this machine among the nodes that the configuration lists, so that all nodes can share one configuration.

use std::net::{IpAddr, SocketAddr, ToSocketAddrs as _, UdpSocket};

use highwater_client_machine::Address;
use highwater_core::config::{BrokerConfig, ListedNode};
use highwater_core::ids::BrokerId;
use slog::{Logger, info};

/// `node.id` is not set, and the voters do not determine it.
#[derive(Debug, thiserror::Error)]
#[error(
    "node.id is not set, and {0} addresses in controller.quorum.voters are this node's listener between nodes. Set \
     node.id; a node that is not listed needs an id that no other node has"
)]
pub struct NoNodeId(usize);

/// Sets `node.id` if it is left to the voters: to that of the data directory's `owner`, or else to that of the voter
/// with this node's address. May block on DNS.
///
/// # Errors
/// The directory is new, and not exactly one voter has this node's address.
pub fn find_node_id(config: &mut BrokerConfig, owner: Option<BrokerId>, log: &Logger) -> Result<(), NoNodeId> {
    if !config.takes_id_from_voters() {
        return Ok(());
    }
    let id = owner.map_or_else(|| own_voter(config), Ok)?;
    info!(log, "node.id is not set: this is node {}", id);
    config.set_node_id(id);
    Ok(())
}

/// Whether this node is the one that bootstraps the cluster, if there is none yet. In doubt it may be. May block on DNS.
pub fn may_bootstrap(config: &BrokerConfig) -> bool {
    if config.controller_quorum_bootstrap_servers.is_empty() {
        return true;
    }
    // Nodes with cluster-managed certificates cannot connect before one of them has a cluster.
    let is_possible = config.is_controller && !config.has_own_certificates();
    let [first, _, ..] = &config.controller_quorum_nodes[..] else { return false };
    is_possible && may_be_own(config, first)
}

/// Whether this node is among those that form the cluster, if there is none yet. In doubt it may be. May block on DNS.
pub fn may_be_listed(config: &BrokerConfig) -> bool {
    let mut nodes = config.controller_quorum_nodes.iter();
    config.controller_quorum_bootstrap_servers.is_empty() || nodes.any(|node| may_be_own(config, node))
}

fn may_be_own(config: &BrokerConfig, node: &ListedNode) -> bool {
    node.is_own || node.id.is_none() && is_own(config, &node.address).unwrap_or(true)
}

fn own_voter(config: &BrokerConfig) -> Result<BrokerId, NoNodeId> {
    let own = config.controller_quorum_nodes.iter().filter(|node| is_own(config, &node.address) == Some(true));
    match own.filter_map(|node| node.id).collect::<Vec<_>>()[..] {
        [id] => Ok(id),
        ref ids => Err(NoNodeId(ids.len())),
    }
}

/// Whether an address is that of the listener between nodes; `None` if its name does not resolve.
fn is_own(config: &BrokerConfig, Address { host, port }: &Address) -> Option<bool> {
    let Some(listener) = config.internal_listener() else { return Some(false) };
    if (&listener.advertised_host, listener.advertised_port) == (host, *port) {
        return Some(true);
    }
    if listener.port != *port {
        return Some(false);
    }
    let bound = if listener.host.is_empty() { Vec::new() } else { resolve(&listener.host)? };
    let is_wildcard = bound.iter().all(IpAddr::is_unspecified);
    // The DNS record of a Kubernetes pod appears some time after the pod has started.
    if is_wildcard && host.split('.').next() == rustix::system::uname().nodename().to_str().ok() {
        return Some(true);
    }
    let is_bound = |ip: &IpAddr| if is_wildcard { UdpSocket::bind((*ip, 0)).is_ok() } else { bound.contains(ip) };
    Some(resolve(host)?.iter().any(is_bound))
}

/// The addresses of a host; `None` if its name does not resolve.
pub(super) fn resolve(host: &str) -> Option<Vec<IpAddr>> {
    Some((host, 0).to_socket_addrs().ok()?.map(|address: SocketAddr| address.ip()).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config(listener: &str, list: (&str, &str)) -> BrokerConfig {
        let listeners = format!("PLAINTEXT://127.0.0.1:1,INTERNAL://{listener}");
        BrokerConfig::from_pairs([("listeners", listeners.as_str(), "the test"), (list.0, list.1, "the test")]).unwrap()
    }

    #[test]
    fn a_node_is_the_voter_with_its_address_unless_its_directory_has_an_owner() {
        let id = |listener, owner: Option<i32>| {
            let mut config =
                config(listener, ("controller.quorum.voters", "1@127.0.0.1:2,2@127.0.0.2:2,3@127.0.0.1:3"));
            let found = find_node_id(&mut config, owner.map(BrokerId), &Logger::root(slog::Discard, slog::o!()));
            found.map(|()| config.node_id.0).map_err(|NoNodeId(matches)| matches)
        };
        assert_eq!([id("127.0.0.2:2", None), id(":3", None), id(":3", Some(7))], [Ok(2), Ok(3), Ok(7)]);
        assert_eq!([id(":2", None), id(":4", None)], [Err(2), Err(0)]);
    }

    #[test]
    fn only_the_first_listed_node_may_bootstrap() {
        let may = |listener, list| may_bootstrap(&config(listener, ("controller.quorum.bootstrap.servers", list)));
        let list = "127.0.0.2:2,127.0.0.2:3";
        assert_eq!([may(":2", list), may(":3", list), may(":4", list)], [true, false, false]);
        assert_eq!([may("127.0.0.2:2", "127.0.0.2:2"), may(":3", "127.0.0.2:2")], [true, false]);
    }
}
