//! The brokers that a client knows, and its connections to them.
//!
//! Invariants:
//! * There is at most one connection per broker and lane, opened on demand.
//! * After a failure, reconnects back off exponentially.
//! * Bootstrap addresses are used while no broker is connected, and again when none is reachable.
//! * A request that any broker can serve goes to a silent one only if no other is available. So a bootstrap server that
//!   hangs delays a new client by seconds, however long its timeouts are.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use highwater_base::Address;
use highwater_base::ids::{BrokerId, ConnectionId};
use highwater_base::time::Instant;
use highwater_security::sasl::Login;
use highwater_wire::ActAsRequest;

use super::answer::Answer;
use super::boundary::{Effect, Outbox};
use super::config::ClientConfig;
use super::connection::{Connection, ConnectionConfig, ConnectionError, SILENCE_MIN};
use super::event::Event;
use super::purpose::Ticket;
use super::random::Random;
use super::wake::Wake;

/// How long a new client waits for one bootstrap server before it also connects to the next.
pub const BOOTSTRAP_ATTEMPT_DELAY: Duration = SILENCE_MIN;

/// Why a connection is closed after a metadata response. The broker is fenced, unregistered or has moved.
const REMOVED_FROM_METADATA: &str = "the cluster no longer lists a broker at this address";

/// A broker by its id, or an address whose broker is not known. Brokers come first in the order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum NodeId {
    Broker(BrokerId),
    Bootstrap(usize),
    /// A further connection to a broker.
    Side(BrokerId, Lane),
}

impl NodeId {
    /// The main connection's node for the same broker or address.
    fn main(self) -> Self {
        match self {
            Self::Side(broker, _) => Self::Broker(broker),
            Self::Broker(_) | Self::Bootstrap(_) => self,
        }
    }
}

/// Which connection to a broker a request takes. A broker responds in order, so a request that it holds back would
/// delay every later one on the same connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Lane {
    Main,
    Fetch,
    Group,
    Share,
}

#[derive(Debug)]
struct Node<P> {
    address: Address,
    connection: Option<Connection<P>>,
    failures: u32,
    /// When its connection was given up last.
    failed_at: Instant,
    retry_at: Instant,
    /// A request waits for `retry_at`.
    wanted: bool,
}

/// The outcome of requests.
#[derive(Debug)]
pub enum Arrival<P> {
    /// A response has arrived, to the request with this purpose.
    Answered(P, Answer),
    /// A connection is gone, or could not be made.
    Lost {
        /// The broker, if it is known.
        broker: Option<BrokerId>,
        /// The purposes of the requests that were in flight.
        purposes: Vec<P>,
        /// The error from the operating system or the broker.
        reason: String,
        /// Whether the connection had been ready for requests.
        was_ready: bool,
    },
}

/// The configuration of a [`Network`].
#[derive(Clone, Debug)]
pub struct NetworkConfig {
    /// The bootstrap servers.
    pub bootstrap: Vec<Address>,
    /// `client.id`.
    pub client_id: Arc<str>,
    /// How to authenticate, if at all.
    pub login: Option<Login>,
    /// How long establishing a connection may take.
    pub connect_timeout: Duration,
    /// `request.timeout.ms`.
    pub request_timeout: Duration,
    /// The first delay before a reconnect.
    pub retry_backoff: Duration,
    /// The longest delay before a reconnect.
    pub retry_backoff_max: Duration,
    /// The seed of the jitter.
    pub seed: u64,
    /// The id of the first connection, so that several networks can share a driver.
    pub first_connection: ConnectionId,
}

impl From<&ClientConfig> for NetworkConfig {
    fn from(config: &ClientConfig) -> Self {
        Self {
            bootstrap: config.bootstrap.clone(),
            client_id: config.client_id.as_str().into(),
            login: config.login.clone(),
            connect_timeout: config.connect_timeout,
            request_timeout: config.request_timeout,
            retry_backoff: config.retry_backoff,
            retry_backoff_max: config.retry_backoff_max,
            seed: config.seed,
            first_connection: ConnectionId(0),
        }
    }
}

/// One connection to each broker, made on demand. Every request carries a purpose `P` that comes back with its
/// [`Arrival`].
#[derive(Debug)]
pub struct Network<P> {
    connection_config: ConnectionConfig,
    backoff: Backoff,
    nodes: BTreeMap<NodeId, Node<P>>,
    owners: BTreeMap<ConnectionId, NodeId>,
    next_connection: u64,
    next_ticket: u64,
    last_failure: Option<String>,
    /// When to try another server, unless a connection is ready by then.
    next_attempt_at: Option<Instant>,
}

/// How long to wait after failures in a row.
#[derive(Clone, Debug)]
pub(super) struct Backoff {
    delays: highwater_base::Backoff,
    random: Random,
}

impl Backoff {
    pub fn new(config: &ClientConfig, stream: u64) -> Self {
        Self::between(config.retry_backoff, config.retry_backoff_max, config.seed ^ stream)
    }

    fn between(first: Duration, max: Duration, seed: u64) -> Self {
        Self { delays: highwater_base::Backoff::new(first, max), random: Random::new(seed) }
    }

    /// Doubles with each failure, with a fifth of jitter so that many clients do not come back at once.
    pub fn after(&mut self, failures: u32) -> Duration {
        let doubled = self.delays.delay(failures.saturating_sub(1).min(16));
        doubled * (80 + self.random.below(41) as u32) / 100
    }
}

impl<P> Network<P> {
    /// A network without connections.
    pub fn new(config: NetworkConfig) -> Self {
        let mut network = Self {
            connection_config: ConnectionConfig {
                client_id: config.client_id,
                login: config.login.map(Arc::new),
                act_as: None,
                forwarded_for: Arc::default(),
                seed: config.seed,
                connect_timeout: config.connect_timeout,
                request_timeout: config.request_timeout,
                is_multiplexed: false,
            },
            backoff: Backoff::between(config.retry_backoff, config.retry_backoff_max, config.seed ^ 1),
            nodes: BTreeMap::new(),
            owners: BTreeMap::new(),
            next_connection: config.first_connection.0,
            next_ticket: 0,
            last_failure: None,
            next_attempt_at: None,
        };
        for (number, address) in config.bootstrap.into_iter().enumerate() {
            network.nodes.insert(NodeId::Bootstrap(number), Node::new(address));
        }
        network
    }

    /// A network whose connections accept responses in any order, and have many requests in flight.
    pub fn multiplexed(config: NetworkConfig) -> Self {
        let mut network = Self::new(config);
        network.connection_config.is_multiplexed = true;
        network
    }

    /// Makes every connection send this request before any other.
    pub(super) fn act_as(&mut self, user: ActAsRequest) {
        self.connection_config.act_as = Some(Arc::new(user));
    }

    /// Makes every connection name these addresses as its caller's.
    pub(super) fn forward_for(&mut self, addresses: &[IpAddr]) {
        self.connection_config.forwarded_for = addresses.into();
    }

    /// The last failure, for the message of a timeout.
    pub fn last_failure(&self) -> Option<&str> {
        self.last_failure.as_deref()
    }

    /// Clears the demand for connections. Callers that still need one request it again.
    pub fn forget_wishes(&mut self) {
        self.nodes.values_mut().for_each(|node| node.wanted = false);
    }

    /// Adds the deadlines of connections and reconnects to `wake`.
    pub fn wake(&self, wake: &mut Wake) {
        if let Some(next_attempt_at) = self.next_attempt_at {
            wake.at(next_attempt_at);
        }
        for node in self.nodes.values() {
            if node.wanted {
                wake.at(node.retry_at);
            }
            if let Some(deadline) = node.connection.as_ref().and_then(Connection::deadline) {
                wake.at(deadline);
            }
        }
    }

    /// A connection to a broker that can take another request. If there is none, starts or schedules one.
    pub fn ready(&mut self, now: Instant, broker: BrokerId, out: &mut Outbox) -> Option<&mut Connection<P>> {
        self.ready_node(now, NodeId::Broker(broker), out)
    }

    /// Like [`ready`](Self::ready), on a chosen lane.
    pub(super) fn ready_on(
        &mut self,
        now: Instant,
        broker: BrokerId,
        lane: Lane,
        out: &mut Outbox,
    ) -> Option<&mut Connection<P>> {
        if lane == Lane::Main {
            return self.ready(now, broker, out);
        }
        let id = NodeId::Side(broker, lane);
        if !self.nodes.contains_key(&id) {
            let address = self.nodes.get(&NodeId::Broker(broker))?.address.clone();
            self.nodes.insert(id, Node::new(address));
        }
        self.ready_node(now, id, out)
    }

    /// Closes the connections of a side lane. Their requests in flight get no [`Arrival`].
    pub(super) fn abandon(&mut self, lane: Lane, out: &mut Outbox) {
        let on_lane = self.nodes.iter_mut().filter(|(id, _)| matches!(id, NodeId::Side(_, side) if *side == lane));
        for connection in on_lane.filter_map(|(_, node)| node.connection.take()) {
            self.owners.remove(&connection.id());
            out.effects.push(Effect::Close { connection: connection.id() });
        }
    }

    /// Like [`abandon`](Self::abandon), for one broker.
    pub(super) fn abandon_to(&mut self, broker: BrokerId, lane: Lane, out: &mut Outbox) {
        let node = self.nodes.get_mut(&NodeId::Side(broker, lane));
        if let Some(connection) = node.and_then(|node| node.connection.take()) {
            self.owners.remove(&connection.id());
            out.effects.push(Effect::Close { connection: connection.id() });
        }
    }

    /// The present connection to a broker on a side lane.
    pub(super) fn connection_on(&self, broker: BrokerId, lane: Lane) -> Option<ConnectionId> {
        self.nodes.get(&NodeId::Side(broker, lane))?.connection.as_ref().map(Connection::id)
    }

    /// A number for a request's purpose that no other request has.
    pub(super) fn ticket(&mut self) -> Ticket {
        self.next_ticket += 1;
        Ticket(self.next_ticket)
    }

    /// Whether a broker's address is known.
    pub fn knows(&self, broker: BrokerId) -> bool {
        self.nodes.contains_key(&NodeId::Broker(broker))
    }

    /// A connection to any broker, the least loaded one. A silent broker is the last resort.
    pub fn any_ready(&mut self, now: Instant, out: &mut Outbox) -> Option<&mut Connection<P>> {
        let responsive = self.choose_responsive(now);
        let is_available = |id: &NodeId| self.nodes[id].connection.is_some() || self.nodes[id].retry_at <= now;
        let id = responsive.filter(is_available).or_else(|| self.least_loaded(&[])).or(responsive)?;
        self.ready_chosen(now, id, out)
    }

    /// Like [`any_ready`](Self::any_ready), but never a connection to a silent broker.
    pub(super) fn any_responsive(&mut self, now: Instant, out: &mut Outbox) -> Option<&mut Connection<P>> {
        let id = self.choose_responsive(now)?;
        self.ready_chosen(now, id, out)
    }

    /// From when the first connection counts as silent. That may be in the past.
    pub(super) fn silent_at(&self) -> Option<Instant> {
        self.nodes.values().filter_map(Node::silent_at).min()
    }

    /// Among the servers that are silent on no lane: a ready connection, else one that is being made, else a new one.
    fn choose_responsive(&self, now: Instant) -> Option<NodeId> {
        let silent = self.nodes.iter().filter(|(_, node)| node.silent_at().is_some_and(|at| at <= now));
        let silent: Vec<NodeId> = silent.map(|(id, _)| id.main()).collect();
        if let Some(ready) = self.least_loaded(&silent) {
            return Some(ready);
        }
        if let Some((connecting, _)) = self.main_nodes(&silent).find(|(_, node)| node.connection.is_some()) {
            return Some(connecting);
        }

        let next = self.main_nodes(&silent).filter(|(id, node)| !self.is_known_broker(*id, node));
        // Rotate: a broker that responds without being useful has no more failures than one that was down.
        next.min_by_key(|(id, node)| (node.failed_at, *id)).map(|(id, _)| id)
    }

    fn least_loaded(&self, excluded: &[NodeId]) -> Option<NodeId> {
        let connected = self.main_nodes(excluded).filter_map(|(id, node)| Some((id, node.connection.as_ref()?)));
        let ready = connected.filter(|(_, connection)| connection.is_ready());
        ready.min_by_key(|(id, connection)| (connection.load(), *id)).map(|(id, _)| id)
    }

    fn main_nodes(&self, excluded: &[NodeId]) -> impl Iterator<Item = (NodeId, &Node<P>)> {
        let nodes = self.nodes.iter().map(|(id, node)| (*id, node));
        nodes.filter(|(id, _)| !matches!(id, NodeId::Side(..)) && !excluded.contains(id))
    }

    /// Like `ready_node`, and wakes the caller to choose again if that node turns silent meanwhile.
    fn ready_chosen(&mut self, now: Instant, id: NodeId, out: &mut Outbox) -> Option<&mut Connection<P>> {
        if self.ready_node(now, id, out).is_none() {
            self.next_attempt_at = self.nodes[&id].silent_at();
            return None;
        }
        self.node_mut(id).connection.as_mut()
    }

    /// Whether a bootstrap address is that of a broker which we know by its id.
    fn is_known_broker(&self, id: NodeId, node: &Node<P>) -> bool {
        let at_address =
            |(other, broker): (&NodeId, &Node<P>)| matches!(other, NodeId::Broker(_)) && broker.address == node.address;
        matches!(id, NodeId::Bootstrap(_)) && self.nodes.iter().any(at_address)
    }

    /// Handles [`Input::Connected`](crate::Input::Connected).
    pub fn on_connected(&mut self, now: Instant, id: ConnectionId, out: &mut Outbox) {
        if let Some(Err(error)) = self.connection_mut(id).map(|connection| connection.negotiate(now, out)) {
            // No request is in flight yet, so none is lost.
            self.give_up(now, id, &error, out);
        }
    }

    /// Handles [`Input::Progress`](crate::Input::Progress).
    pub fn on_progress(&mut self, now: Instant, id: ConnectionId) {
        if let Some(connection) = self.connection_mut(id) {
            connection.on_progress(now);
        }
    }

    /// Handles [`Input::Frame`](crate::Input::Frame).
    pub fn on_frame(&mut self, now: Instant, id: ConnectionId, frame: Bytes, out: &mut Outbox) -> Option<Arrival<P>> {
        let node = *self.owners.get(&id)?;
        let connection = self.connection_mut(id)?;
        let result = connection.on_frame(now, frame, out);
        let ready = connection.is_ready();
        match result {
            Ok(answered) => {
                if ready {
                    self.node_mut(node).failures = 0;
                    self.next_attempt_at = None;
                }
                answered.map(|(purpose, answer)| Arrival::Answered(purpose, answer))
            }
            Err(error) => Some(self.give_up(now, id, &error, out)),
        }
    }

    /// Handles [`Input::Disconnected`](crate::Input::Disconnected).
    pub fn on_disconnected(
        &mut self,
        now: Instant,
        id: ConnectionId,
        reason: &str,
        out: &mut Outbox,
    ) -> Option<Arrival<P>> {
        self.owners.contains_key(&id).then(|| self.drop_connection(now, id, reason, out))
    }

    /// Closes the connection to a broker, if there is one. Its requests in flight are lost.
    pub fn hang_up(&mut self, now: Instant, broker: BrokerId, reason: &str, out: &mut Outbox) -> Option<Arrival<P>> {
        let connection = self.nodes.get(&NodeId::Broker(broker))?.connection.as_ref()?.id();
        out.effects.push(Effect::Close { connection });
        Some(self.drop_connection(now, connection, reason, out))
    }

    /// Closes every connection and loses their requests in flight. Other brokers are tried next.
    pub fn hang_up_everywhere(&mut self, now: Instant, reason: &str, out: &mut Outbox) -> Vec<Arrival<P>> {
        let connections: Vec<ConnectionId> = self.owners.keys().copied().collect();
        let hang_up = |connection| {
            out.effects.push(Effect::Close { connection });
            self.drop_connection(now, connection, reason, out)
        };
        connections.into_iter().map(hang_up).collect()
    }

    /// Closes the connections that have timed out.
    pub fn expire(&mut self, now: Instant, out: &mut Outbox) -> Vec<Arrival<P>> {
        let connections = self.nodes.values().filter_map(|node| node.connection.as_ref());
        let overdue: Vec<_> =
            connections.filter_map(|connection| Some((connection.id(), connection.overdue(now)?))).collect();
        overdue.iter().map(|(id, error)| self.give_up(now, *id, error, out)).collect()
    }

    /// Adopts the brokers that metadata names. Connections to addresses that are no longer named are closed.
    pub fn set_brokers(
        &mut self,
        now: Instant,
        brokers: &BTreeMap<BrokerId, Address>,
        out: &mut Outbox,
    ) -> Vec<Arrival<P>> {
        let gone = |id: &NodeId, node: &Node<P>| match id {
            NodeId::Broker(broker) | NodeId::Side(broker, _) => brokers.get(broker) != Some(&node.address),
            NodeId::Bootstrap(_) => false,
        };
        let gone: Vec<NodeId> = self.nodes.iter().filter(|(id, node)| gone(id, node)).map(|(id, _)| *id).collect();
        let mut lost = Vec::new();
        for id in gone {
            let connection = self.node_mut(id).connection.as_ref().map(Connection::id);
            if let Some(connection) = connection {
                out.effects.push(Effect::Close { connection });
                lost.push(self.drop_connection(now, connection, REMOVED_FROM_METADATA, out));
            }
            self.nodes.remove(&id);
        }
        for (broker, address) in brokers {
            self.nodes.entry(NodeId::Broker(*broker)).or_insert_with(|| Node::new(address.clone()));
        }
        self.hand_over_bootstrap(brokers);
        lost
    }

    /// A bootstrap connection whose address turns out to be a broker's becomes that broker's.
    fn hand_over_bootstrap(&mut self, brokers: &BTreeMap<BrokerId, Address>) {
        for (broker, address) in brokers {
            let is_it = |node: &Node<P>| node.address == *address && node.connection.is_some();
            let bootstrap = self.nodes.iter().find(|(id, node)| matches!(id, NodeId::Bootstrap(_)) && is_it(node));
            let Some(bootstrap) = bootstrap.map(|(id, _)| *id) else { continue };
            let to = NodeId::Broker(*broker);
            if self.node_mut(to).connection.is_some() {
                continue;
            }
            let connection = self.node_mut(bootstrap).connection.take().expect("found by its connection");
            self.owners.insert(connection.id(), to);
            self.node_mut(to).connection = Some(connection);
        }
    }

    fn ready_node(&mut self, now: Instant, id: NodeId, out: &mut Outbox) -> Option<&mut Connection<P>> {
        let node = self.nodes.get_mut(&id)?;
        if node.connection.is_none() {
            if node.retry_at > now {
                node.wanted = true;
                return None;
            }
            let connection = ConnectionId(self.next_connection);
            self.next_connection += 1;
            self.owners.insert(connection, id);
            out.effects.push(Effect::Connect { connection, address: node.address.clone() });
            node.connection = Some(Connection::new(connection, self.connection_config.clone(), now));
        }
        let connection = node.connection.as_mut()?;
        connection.maybe_reauthenticate(now, out);
        connection.has_room().then_some(connection)
    }

    fn give_up(&mut self, now: Instant, id: ConnectionId, error: &ConnectionError, out: &mut Outbox) -> Arrival<P> {
        out.effects.push(Effect::Close { connection: id });
        let lost = self.drop_connection(now, id, &error.to_string(), out);
        if let (ConnectionError::Login(_) | ConnectionError::ClientId(_), Some(Event::Unreachable { is_fatal, .. })) =
            (error, out.events.last_mut())
        {
            *is_fatal = true;
        }
        lost
    }

    fn drop_connection(&mut self, now: Instant, id: ConnectionId, reason: &str, out: &mut Outbox) -> Arrival<P> {
        let owner = self.owners.remove(&id).expect("a connection has an owner");
        let node = self.nodes.get_mut(&owner).expect("an owner is a node");
        let connection = node.connection.take().expect("a node owns its connection");
        node.failures = node.failures.saturating_add(1);
        node.failed_at = now;
        node.retry_at = now + self.backoff.after(node.failures);
        let was_ready = connection.is_ready();
        let lost = connection.into_lost();
        let failure = format!("{}: {reason}", node.address);
        // Brokers close idle connections, which is not worth reporting.
        if !was_ready || !lost.is_empty() {
            out.events.push(Event::Unreachable {
                address: node.address.clone(),
                reason: reason.to_owned(),
                is_fatal: false,
            });
            self.last_failure = Some(failure.clone());
        }
        let broker = match owner {
            NodeId::Broker(broker) | NodeId::Side(broker, _) => Some(broker),
            NodeId::Bootstrap(_) => None,
        };
        Arrival::Lost { broker, purposes: lost, reason: failure, was_ready }
    }

    fn connection_mut(&mut self, id: ConnectionId) -> Option<&mut Connection<P>> {
        let owner = self.owners.get(&id)?;
        self.nodes.get_mut(owner)?.connection.as_mut()
    }

    fn node_mut(&mut self, id: NodeId) -> &mut Node<P> {
        self.nodes.get_mut(&id).expect("nodes are removed together with their names")
    }

    /// Asserts the invariants.
    pub fn check(&self) {
        for (connection, owner) in &self.owners {
            let node = self.nodes.get(owner).expect("an owner is a node");
            assert_eq!(
                node.connection.as_ref().map(Connection::id),
                Some(*connection),
                "{owner:?} owns another connection"
            );
        }
        let connections = self.nodes.values().filter(|node| node.connection.is_some()).count();
        assert_eq!(connections, self.owners.len(), "every connection has one owner");
    }
}

impl<P> Node<P> {
    fn new(address: Address) -> Self {
        Self {
            address,
            connection: None,
            failures: 0,
            failed_at: Instant::default(),
            retry_at: Instant::default(),
            wanted: false,
        }
    }

    fn silent_at(&self) -> Option<Instant> {
        self.connection.as_ref()?.silent_at()
    }
}
