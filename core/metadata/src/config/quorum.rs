//! How a node finds the metadata quorum: the listed nodes, its roles, and the listener between nodes.
//!
//! Kafka has separate listeners for controllers and for replication, and its brokers only connect to controllers.
//! Highwater has one listener for both, which every node of a cluster needs, and which clients must not reach. It is
//! Kafka's controller listener, because Kafka's own files let replication share the client listener. If it is
//! `PLAINTEXT`, records take [another one](super::ReplicationListener).
//!
//! Sources: KIP-595 (`controller.quorum.voters`), KIP-853 (`controller.quorum.bootstrap.servers`).

use std::time::Duration;

use highwater_base::Address;
use highwater_base::ids::BrokerId;
use highwater_keys::{Reader, Refusal, Value, invalid};

use super::listener::{Listener, is_wildcard, parse_listeners};
use super::{BrokerConfig, Configs, SecurityProtocol};

const VOTERS: &str = "controller.quorum.voters";
const SERVERS: &str = "controller.quorum.bootstrap.servers";
const FOUNDING_DELAY: &str = "controller.quorum.founding.delay.ms";
const NAMES: &str = "controller.listener.names";
const PROTOCOLS: &str = "listener.security.protocol.map";

/// The largest value of `controller.quorum.voter.count`.
const VOTERS_MAX: usize = 5;

/// An entry of `controller.quorum.voters`, or else of `controller.quorum.bootstrap.servers`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListedNode {
    /// Its `node.id`, if it is listed as a voter.
    pub id: Option<BrokerId>,
    /// Its listener between nodes.
    pub address: Address,
    /// Whether the configuration alone shows that it is this node.
    pub is_own: bool,
}

impl BrokerConfig {
    /// Whether the driver has to find `node.id`, as the id of the voter whose address is this machine's.
    pub fn takes_id_from_voters(&self) -> bool {
        let has_voters = self.controller_quorum_nodes.iter().any(|node| node.id.is_some());
        has_voters && self.is_controller && !self.settings.contains_key("node.id")
    }

    /// Sets `node.id`, where it is [taken from the voters](Self::takes_id_from_voters).
    pub fn set_node_id(&mut self, id: BrokerId) {
        self.node_id = id;
        self.settings.insert("node.id".to_owned(), id.to_string());
        self.find_own_entries();
    }

    /// Applies the settings that depend on the listed nodes, and checks the roles.
    pub(super) fn complete_quorum(&mut self) -> Result<(), Refusal> {
        let voters = self.controller_quorum_nodes.iter().filter(|node| node.id.is_some()).count();
        if voters >= VOTERS_MAX && !self.settings.contains_key("controller.quorum.voter.count") {
            self.controller_quorum_voter_count = VOTERS_MAX;
        }
        if !self.takes_id_from_voters() {
            self.find_own_entries();
        }
        self.validate_roles()
    }

    fn find_own_entries(&mut self) {
        let mut nodes = std::mem::take(&mut self.controller_quorum_nodes);
        for node in &mut nodes {
            node.is_own = node.id.map_or_else(|| self.is_own_address(&node.address), |id| id == self.node_id);
        }

        let mut servers = std::mem::take(&mut self.controller_quorum_bootstrap_servers);
        servers.retain(|server| match nodes.iter().find(|node| node.address == *server) {
            Some(node) => !node.is_own,
            None => !self.is_own_address(server),
        });

        // Kafka reaches a voter at its listed address, so its files need not advertise the controller listener.
        // The same holds for a sole bootstrap server, unless the listener is meant for other hosts: it may be localhost.
        let is_private = self.internal_listener().is_some_and(|it| it.protocol == SecurityProtocol::Plaintext)
            && !self.allows_unauthenticated_nodes;
        let is_advertised = |node: &&ListedNode| node.is_own && (node.id.is_some() || is_private && nodes.len() == 1);
        let own = nodes.iter().find(is_advertised).filter(|node| !is_wildcard(&node.address.host));
        let is_internal = |it: &&mut Listener| it.name.eq_ignore_ascii_case(&self.inter_broker_listener_name);
        for listener in self.listeners.iter_mut().filter(is_internal).filter(|it| it.advertised_host.is_empty()) {
            let Some(ListedNode { address, .. }) = own else { break };
            listener.advertised_host = address.host.clone();
            listener.advertised_port = address.port;
        }

        self.controller_quorum_nodes = nodes;
        self.controller_quorum_bootstrap_servers = servers;

        // The delay lets other nodes reach one that has lost its disk. These settings say that there are none.
        let is_alone = self.is_only_voter() && self.offsets_topic.replication_factor == 1;
        if is_alone && !self.settings.contains_key(FOUNDING_DELAY) {
            self.controller_quorum_founding_delay = Duration::ZERO;
        }
    }

    fn is_only_voter(&self) -> bool {
        matches!(self.controller_quorum_nodes[..], [ListedNode { id: Some(_), is_own: true, .. }])
            && self.controller_quorum_bootstrap_servers.is_empty()
    }

    /// Whether an address is that of the listener between nodes, judged without name resolution.
    fn is_own_address(&self, address: &Address) -> bool {
        // A host that is advertised with an unchanged port is no load balancer that several nodes share.
        let is_own_host =
            self.listeners.iter().any(|it| it.advertised_host == address.host && it.advertised_port == it.port);
        let mut internal = (0..self.listeners.len()).filter(|at| self.is_internal(*at)).map(|at| &self.listeners[at]);
        internal.any(|it| it.is_at(address) || is_own_host && is_wildcard(&it.host) && it.port == address.port)
    }

    fn validate_roles(&self) -> Result<(), Refusal> {
        let reject = |key, reason| Err(Refusal::contradiction("process.roles", key, reason));
        if self.is_broker && self.is_controller {
            return Ok(());
        }
        if !self.is_broker && !self.is_controller {
            return Err(invalid("process.roles", "", "must name a role: broker, controller or both".into()));
        }

        if self.internal_listener().is_none() {
            return reject("listeners", "a node with a single role needs an inter-broker listener");
        }
        if !self.is_broker && self.listeners.len() > 1 {
            return reject(
                "listeners",
                "a controller-only node serves no clients: configure only the inter-broker listener",
            );
        }

        if !self.is_controller && self.controller_quorum_nodes.iter().any(|node| node.is_own && node.id.is_some()) {
            return reject(VOTERS, "a broker-only node cannot be a voter: give it a node.id that is not in the list");
        }
        if !self.is_controller && self.controller_quorum_bootstrap_servers.is_empty() {
            let reason = "a broker-only node cannot bootstrap a cluster: set the address of an existing node";
            return reject(SERVERS, reason);
        }
        Ok(())
    }
}

/// The listed nodes, and all addresses of both keys. The first listed node bootstraps a new cluster: the voter with the
/// lowest id, or the first bootstrap server.
pub(super) fn read_nodes<F: Fn(&str) -> Option<Value>>(
    read: &Reader<F>,
) -> Result<(Vec<ListedNode>, Vec<Address>), Refusal> {
    let mut voters = Vec::<ListedNode>::new();
    for entry in read.list(VOTERS) {
        let voter = parse_voter(&entry).ok_or_else(|| invalid(VOTERS, &entry, "is not ID@HOST:PORT".into()))?;
        if voters.iter().any(|other| other.id == voter.id || other.address == voter.address) {
            return Err(invalid(VOTERS, &entry, "repeats the id or the address of another voter".into()));
        }
        voters.push(voter);
    }
    voters.sort_by_key(|voter| voter.id);

    let mut addresses: Vec<Address> = voters.iter().map(|voter| voter.address.clone()).collect();
    for entry in read.list(SERVERS) {
        let address = parse_address(&entry).ok_or_else(|| invalid(SERVERS, &entry, "is not HOST:PORT".into()))?;
        if !addresses.contains(&address) {
            addresses.push(address);
        }
    }

    let server = |address: &Address| ListedNode { id: None, address: address.clone(), is_own: false };
    Ok((if voters.is_empty() { addresses.iter().map(server).collect() } else { voters }, addresses))
}

fn parse_voter(entry: &str) -> Option<ListedNode> {
    let (id, address) = entry.split_once('@')?;
    let id = id.parse().ok().filter(|id| *id >= 0)?;
    Some(ListedNode { id: Some(BrokerId(id)), address: parse_address(address)?, is_own: false })
}

fn parse_address(entry: &str) -> Option<Address> {
    // Kafka's parser skips a listener's name, and some images' examples have one.
    let entry = entry.split_once("://").map_or(entry, |(_, address)| address);
    let (host, port) = entry.rsplit_once(':').filter(|(host, _)| !host.contains('@'))?;
    let host = host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host);
    Some(Address { host: host.to_owned(), port: port.parse().ok().filter(|port| *port > 0)? })
}

/// The name of the listener between nodes.
pub(super) fn read_listener_name<F: Fn(&str) -> Option<Value>>(read: &Reader<F>) -> String {
    let of_brokers = || read.maybe_text("inter.broker.listener.name");
    read.list(NAMES).into_iter().next().or_else(of_brokers).unwrap_or_else(|| "INTERNAL".to_owned())
}

/// The configured listeners. A broker-only node without a controller listener gets one on a free port.
pub(super) fn read_listeners<F: Fn(&str) -> Option<Value>>(
    read: &Reader<F>,
    settings: &Configs,
) -> Result<Vec<Listener>, Refusal> {
    let written = read.list("listeners");
    let advertised = read.list("advertised.listeners");
    let protocols = protocols(read, settings, &written);
    let parse = |listeners: &[String]| {
        parse_listeners(listeners, &advertised, &protocols).map_err(|(key, reason)| {
            let value = match key {
                "listeners" => listeners.join(","),
                "advertised.listeners" => advertised.join(","),
                _ => protocols.clone(),
            };
            invalid(key, &value, reason)
        })
    };

    let listeners = parse(&written)?;
    let named = |name: &str| listeners.iter().find(|listener| listener.name.eq_ignore_ascii_case(name));
    let is_broker_only = read.list("process.roles") == ["broker"];
    let Some(name) = read.list(NAMES).into_iter().next().filter(|name| is_broker_only && named(name).is_none()) else {
        return Ok(listeners);
    };

    // Other brokers can reach the host of Kafka's inter-broker listener.
    let of_brokers = read.maybe_text("inter.broker.listener.name").unwrap_or_else(|| "PLAINTEXT".to_owned());
    let Listener { host, advertised_host, .. } = named(&of_brokers).unwrap_or(&listeners[0]).clone();
    let mut listeners = parse(&[written, vec![format!("{name}://:0")]].concat())?;
    let added = listeners.last_mut().expect("it was just added");
    added.host = host;
    added.advertised_host = advertised_host;
    Ok(listeners)
}

/// Removes the controller listeners after the first, which would otherwise serve clients.
pub(super) fn drop_spare_listeners<F: Fn(&str) -> Option<Value>>(
    read: &Reader<F>,
    listeners: &mut Vec<Listener>,
) -> Result<(), Refusal> {
    let names = read.list(NAMES);
    let position = |listener: &Listener| names.iter().position(|name| name.eq_ignore_ascii_case(&listener.name));
    listeners.retain(|listener| position(listener).is_none_or(|at| at == 0));
    match listeners.is_empty() {
        true => Err(Refusal::contradiction(NAMES, "listeners", "the first controller listener has no address")),
        false => Ok(()),
    }
}

/// The protocol map. As in Kafka, controller listeners use PLAINTEXT if the map is not set and no listener is secured.
fn protocols<F: Fn(&str) -> Option<Value>>(read: &Reader<F>, settings: &Configs, listeners: &[String]) -> String {
    let map = read.text(PROTOCOLS);
    let names = read.list(NAMES);
    let is_secured = |entry: &String| {
        let name = entry.split(':').next().unwrap_or_default().to_ascii_uppercase();
        SecurityProtocol::named(&name).is_some_and(|protocol| protocol != SecurityProtocol::Plaintext)
    };
    if settings.contains_key(PROTOCOLS) || listeners.iter().chain(&names).any(is_secured) {
        return map;
    }
    names.iter().fold(map, |map, name| {
        let is_mapped = map.split([',', ':']).any(|mapped| mapped.eq_ignore_ascii_case(name));
        if is_mapped { map } else { format!("{map},{name}:PLAINTEXT") }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const THREE: &str = "controller.quorum.voters=3@c:9093,1@a:9093,2@b:9093";

    fn parse(settings: &str) -> Result<BrokerConfig, String> {
        let pairs = settings.split_whitespace().map(|pair| pair.split_once('=').unwrap());
        BrokerConfig::from_pairs(pairs.map(|(key, value)| (key, value, "the test"))).map_err(|error| error.to_string())
    }

    /// The listener between nodes as bound and advertised, and the other nodes.
    fn shown(config: &BrokerConfig) -> String {
        let Listener { host, port, advertised_host, advertised_port, .. } = config.internal_listener().unwrap();
        let others: Vec<_> = config.controller_quorum_bootstrap_servers.iter().map(Address::to_string).collect();
        format!("{host}:{port} as {advertised_host}:{advertised_port} asks [{}]", others.join(" "))
    }

    #[test]
    fn only_a_node_that_is_configured_to_be_alone_has_no_founding_delay() {
        const UNREPLICATED: &str = "offsets.topic.replication.factor=1";
        for (settings, expected_ms) in [
            (format!("{VOTERS}=1@a:9093 {UNREPLICATED}"), 0),
            (format!("{VOTERS}=1@a:9093"), 2000),
            (format!("{VOTERS}=1@a:9093 {UNREPLICATED} {FOUNDING_DELAY}=2000"), 2000),
            (format!("{VOTERS}=1@a:9093 {UNREPLICATED} {SERVERS}=b:9093"), 2000),
            (format!("{VOTERS}=2@b:9093"), 2000),
            (format!("{SERVERS}=a:9093"), 2000),
            (THREE.to_owned(), 2000),
        ] {
            let config = parse(&format!("node.id=1 listeners=INTERNAL://a:9093 {settings}")).unwrap();
            assert_eq!(config.controller_quorum_founding_delay.as_millis(), expected_ms, "{settings}");
        }
    }

    #[test]
    fn kafkas_ways_to_configure_controllers_work_as_written() {
        let check = |settings: &str, expected: &str| {
            let config = parse(&format!("controller.listener.names=CONTROLLER {settings}")).unwrap();
            assert_eq!(shown(&config), expected, "{settings}");
        };
        let (controller, both) = ("listeners=CONTROLLER://:9093", "listeners=PLAINTEXT://:9092,CONTROLLER://:9093");
        check(&format!("node.id=2 {both} {THREE}"), ":9093 as b:9093 asks [a:9093 c:9093]");
        check(&format!("node.id=4 {both} {THREE}"), ":9093 as :9093 asks [a:9093 b:9093 c:9093]");
        check(
            &format!("node.id=2 {both} {THREE} advertised.listeners=CONTROLLER://x:1"),
            ":9093 as x:1 asks [a:9093 c:9093]",
        );
        check(
            &format!("process.roles=controller {controller} {SERVERS}=localhost:9093"),
            ":9093 as localhost:9093 asks []",
        );
        check(
            &format!("{both} advertised.listeners=PLAINTEXT://a:9092 {SERVERS}=a:9093,CONTROLLER://b:9093"),
            ":9093 as :9093 asks [b:9093]",
        );
        check(
            &format!("{both} advertised.listeners=PLAINTEXT://balancer:31001 {SERVERS}=balancer:9093"),
            ":9093 as :9093 asks [balancer:9093]",
        );
        check(
            &format!(
                "node.id=4 process.roles=broker listeners=HOST://:9092,PLAINTEXT://:19092 {THREE} \
                 advertised.listeners=HOST://localhost:29092,PLAINTEXT://d:19092 \
                 {PROTOCOLS}=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,HOST:PLAINTEXT"
            ),
            ":0 as d:0 asks [a:9093 b:9093 c:9093]",
        );
    }

    #[test]
    fn only_the_first_controller_listener_is_opened() {
        let config = parse("process.roles=controller controller.listener.names=A,B listeners=B://:2,A://:1").unwrap();
        assert_eq!((config.listeners.len(), shown(&config)), (1, ":1 as :1 asks []".to_owned()));
    }

    #[test]
    fn the_driver_may_take_the_id_from_the_voters() {
        let mut config = parse(&format!("listeners=PLAINTEXT://:9092,INTERNAL://:9093 {THREE}")).unwrap();
        assert!(config.takes_id_from_voters());
        config.set_node_id(BrokerId(3));
        assert_eq!(shown(&config), ":9093 as c:9093 asks [a:9093 b:9093]");
    }

    #[test]
    fn five_listed_voters_all_vote() {
        let count = |settings: &str| parse(settings).unwrap().controller_quorum_voter_count;
        let five = format!("{THREE},4@d:1,5@e:1");
        assert_eq!([count(THREE), count(&five), count(&format!("{five} controller.quorum.voter.count=3"))], [3, 5, 3]);
    }

    #[test]
    fn what_cannot_work_is_rejected() {
        let check = |settings: &str, expected: &str| {
            let refusal = parse(settings).expect_err(settings);
            assert!(refusal.contains(expected), "{settings}: {refusal}");
        };
        check("controller.quorum.voters=a:9093", "is not ID@HOST:PORT");
        check("controller.quorum.voters=1@a:1,1@b:1", "repeats the id");
        check("controller.quorum.bootstrap.servers=1@a:1", "is not HOST:PORT");
        check(&format!("{NAMES}=CONTROLLER listeners=SSL://:1,CONTROLLER://:2"), "not in listener.security");
        check(&format!("node.id=1 process.roles=broker {NAMES}=CONTROLLER {THREE}"), "cannot be a voter");
    }
}
