//! A shard's connections to other brokers of the cluster.
//!
//! A component passes [`Peers`] a request and a purpose, which is returned with the response or the request's loss.
//! Nothing else in the core knows of outgoing connections. They go to the other broker's internal listener, whose
//! gateway serves them like any other.
//!
//! Responses on one connection arrive in request order, so requests that wait for different things need separate
//! [`Peers`], or [multiplexed](Peers::multiplexed) ones.
//!
//! Invariants:
//! * Every request is answered or lost, exactly once, in bounded time.
//! * A request is lost with the connection that it was sent on, or with the attempt to make one.
//! * No request is sent to an [`OlderNode`].
//!
//! Deliberately absent: retries. Only the caller knows whether they are safe.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use highwater_client_machine::{
    Address, Answer, Arrival, Effect, Event as ClientEvent, Network, NetworkConfig, Outbox as Effects, Wake,
};
use highwater_security::sasl::Login;
use highwater_wire::{AnyRequest, ApiKey};

use crate::event::Event;
use crate::ids::{BrokerId, ConnectionId};
use crate::limits::PEER_REQUESTS_WAITING_MAX;
use crate::outbox::{Outbox, PeerInput};
use crate::planted::{self, Bug};
use crate::time::Instant;

/// How long making a connection may take.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// The wait after a first failure; it doubles up to [`RETRY_BACKOFF_MAX`].
const RETRY_BACKOFF: Duration = Duration::from_millis(20);
/// The longest wait after failures: a broker that is back is found again within it.
const RETRY_BACKOFF_MAX: Duration = Duration::from_millis(500);
/// Ends the client id of a broker that accepts responses in any order.
pub(crate) const MULTIPLEXED_SUFFIX: &str = "-multiplexed";

/// The recipient of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Peer {
    /// A broker of the cluster.
    Broker(BrokerId),
    /// Any node that is reachable at a bootstrap address.
    Anyone,
}

/// The outcome of a request.
#[derive(Debug)]
pub enum PeerEvent<P> {
    /// It was answered.
    Answered(P, Answer),
    /// It may or may not have been read.
    Lost {
        /// What it was for.
        purpose: P,
        /// The cause, for logs.
        reason: String,
    },
    /// An established connection to a broker broke, which suggests that the broker has stopped.
    Broken(BrokerId),
}

/// A running node of a version before 0.1.6, which cannot be in a cluster with this one.
#[derive(Debug)]
pub struct OlderNode {
    /// The broker to which a request was addressed, if it is known.
    pub broker: Option<BrokerId>,
    /// The node's address, and what is wrong with it.
    pub reason: String,
}

/// A pool of connections to other brokers. Each request carries a purpose `P`, which is returned with its outcome.
#[derive(Debug)]
pub struct Peers<P> {
    network: Network<P>,
    waiting: BTreeMap<Peer, VecDeque<(AnyRequest, P)>>,
    effects: Effects,
    wake_at: Option<Instant>,
    older: Option<OlderNode>,
}

/// What makes the connections of one [`Peers`] different from others.
#[derive(Clone, Debug)]
pub struct PeersConfig {
    /// What this broker calls itself in its requests.
    pub client_id: String,
    /// Where to look for the cluster; may be empty.
    pub bootstrap: Vec<Address>,
    /// The credentials, if the inter-node listener uses SASL.
    pub login: Option<Login>,
    /// How long a response may take.
    pub request_timeout: Duration,
    /// Where the jitter of retries comes from.
    pub seed: u64,
    /// The first connection's name: no two of a shard may be the same.
    pub first_connection: ConnectionId,
}

impl<P> Peers<P> {
    /// No connections yet.
    pub fn new(config: PeersConfig) -> Self {
        Self::on(Network::new, config)
    }

    /// As [`Self::new`], but each response is sent as soon as it is ready, so a request that waits delays no other. The
    /// recipient still begins the requests in order.
    pub fn multiplexed(config: PeersConfig) -> Self {
        Self::on(Network::multiplexed, PeersConfig { client_id: config.client_id + MULTIPLEXED_SUFFIX, ..config })
    }

    fn on(network: fn(NetworkConfig) -> Network<P>, config: PeersConfig) -> Self {
        Self {
            network: network(NetworkConfig {
                bootstrap: config.bootstrap,
                login: config.login,
                client_id: config.client_id.into(),
                connect_timeout: CONNECT_TIMEOUT,
                request_timeout: config.request_timeout,
                retry_backoff: RETRY_BACKOFF,
                retry_backoff_max: RETRY_BACKOFF_MAX,
                seed: config.seed,
                first_connection: config.first_connection,
            }),
            waiting: BTreeMap::new(),
            effects: Effects::default(),
            wake_at: None,
            older: None,
        }
    }

    /// Updates the brokers' addresses. Requests to a broker that is gone or has moved are lost.
    pub fn set_brokers(
        &mut self,
        now: Instant,
        brokers: &BTreeMap<BrokerId, Address>,
        out: &mut Outbox,
    ) -> Vec<PeerEvent<P>> {
        let arrivals = self.network.set_brokers(now, brokers, &mut self.effects);
        let mut events = self.events_of(arrivals);
        let is_gone = |peer: &Peer| matches!(peer, Peer::Broker(broker) if !brokers.contains_key(broker));
        for (_, waiting) in self.waiting.extract_if(.., |peer, _| is_gone(peer)) {
            events.extend(
                waiting.into_iter().map(|(_, purpose)| lost(purpose, "the broker is no longer in the cluster")),
            );
        }
        events.extend(self.drive(now, out));
        events
    }

    /// Sends a request as soon as there is a connection. It is lost if [`PEER_REQUESTS_WAITING_MAX`] wait before it.
    ///
    /// The broker's own requests overtake those that it forwards for clients, which must not hold up a heartbeat.
    pub fn send(
        &mut self,
        now: Instant,
        to: Peer,
        request: AnyRequest,
        purpose: P,
        out: &mut Outbox,
    ) -> Vec<PeerEvent<P>> {
        if matches!(to, Peer::Broker(broker) if !self.network.knows(broker)) {
            return vec![lost(purpose, "the broker's address is not known")];
        }

        let waiting = self.waiting.entry(to).or_default();
        let is_own = |request: &AnyRequest| !matches!(request, AnyRequest::Envelope(_));
        let place = if is_own(&request) { waiting.partition_point(|(other, _)| is_own(other)) } else { waiting.len() };
        if place >= PEER_REQUESTS_WAITING_MAX {
            return vec![lost(purpose, "too many requests are waiting for the connection")];
        }

        waiting.insert(place, (request, purpose));
        self.drive(now, out)
    }

    /// Abandons all requests to a broker that is no longer the right recipient.
    pub fn abandon(&mut self, now: Instant, broker: BrokerId, out: &mut Outbox) -> Vec<PeerEvent<P>> {
        const REASON: &str = "requests now go to another broker";
        let arrival = self.network.hang_up(now, broker, REASON, &mut self.effects);
        let mut events = self.events_of(arrival);
        let waiting = self.waiting.remove(&Peer::Broker(broker)).into_iter().flatten();
        events.extend(waiting.map(|(_, purpose)| lost(purpose, REASON)));
        events.extend(self.drive(now, out));
        events
    }

    /// Closes every connection, because those nodes could not help. Others are tried first.
    pub fn look_elsewhere(&mut self, now: Instant, out: &mut Outbox) -> Vec<PeerEvent<P>> {
        let arrivals = self.network.hang_up_everywhere(now, "trying another node", &mut self.effects);
        let mut events = self.events_of(arrivals);
        events.extend(self.drive(now, out));
        events
    }

    /// Handles an input of a connection. Inputs of unknown connections are ignored.
    pub fn handle(&mut self, now: Instant, id: ConnectionId, input: PeerInput, out: &mut Outbox) -> Vec<PeerEvent<P>> {
        let arrival = match input {
            PeerInput::Connected => {
                self.network.on_connected(now, id, &mut self.effects);
                None
            }
            PeerInput::Progress if planted::is(Bug::WholeAnswerTimed) => None,
            PeerInput::Progress => {
                self.network.on_progress(now, id);
                None
            }
            PeerInput::Frame(frame) => self.network.on_frame(now, id, frame, &mut self.effects),
            PeerInput::Disconnected(reason) => self.network.on_disconnected(now, id, &reason, &mut self.effects),
        };
        let mut events = self.events_of(arrival);
        events.extend(self.drive(now, out));
        events
    }

    /// When [`handle_timeout`](Self::handle_timeout) is due.
    pub fn poll_timeout(&self) -> Option<Instant> {
        self.wake_at
    }

    /// Fails the requests that have timed out, and reconnects where the backoff has passed.
    pub fn handle_timeout(&mut self, now: Instant, out: &mut Outbox) -> Vec<PeerEvent<P>> {
        if self.wake_at.is_none_or(|at| at > now) { Vec::new() } else { self.drive(now, out) }
    }

    /// The number of requests that wait for a connection.
    pub fn waiting(&self, peer: Peer) -> usize {
        self.waiting.get(&peer).map_or(0, VecDeque::len)
    }

    /// The older node that was found last, unless it has been taken.
    pub fn older(&self) -> Option<&OlderNode> {
        self.older.as_ref()
    }

    /// Takes the [`older`](Self::older) node.
    pub fn take_older(&mut self) -> Option<OlderNode> {
        self.older.take()
    }

    /// Asserts the invariants of the connections.
    pub fn check(&self) {
        self.network.check();
    }

    /// Fails the requests that have timed out, sends the waiting ones that have a connection, and passes the effects to
    /// the driver.
    fn drive(&mut self, now: Instant, out: &mut Outbox) -> Vec<PeerEvent<P>> {
        let arrivals = self.network.expire(now, &mut self.effects);
        let mut events = self.events_of(arrivals);

        self.network.forget_wishes();
        let mut to_older = None;
        for (peer, waiting) in &mut self.waiting {
            while !waiting.is_empty() {
                let connection = match peer {
                    Peer::Broker(broker) => self.network.ready(now, *broker, &mut self.effects),
                    Peer::Anyone => self.network.any_ready(now, &mut self.effects),
                };
                let Some(connection) = connection else { break };
                if is_older_node(|api| connection.version_for(api).is_ok()) {
                    to_older = Some(connection.id());
                    break;
                }

                let (request, purpose) = waiting.pop_front().expect("looked at above");
                match connection.version_for(request.key()) {
                    Ok(version) => connection
                        .send(now, &request, version, purpose, &mut self.effects)
                        .expect("brokers send each other what every version can carry"),
                    Err(unsupported) => events.push(lost(purpose, &unsupported.to_string())),
                }
            }
        }
        self.waiting.retain(|_, waiting| !waiting.is_empty());

        if let Some(connection) = to_older {
            events.extend(self.hang_up_on_older(now, connection));
            events.extend(self.drive(now, out));
            return events;
        }

        let mut wake = Wake::new(now);
        self.network.wake(&mut wake);
        self.wake_at = wake.earliest();

        out.peers.append(&mut self.effects.effects);
        out.events.extend(self.effects.events.drain(..).filter_map(unreachable));
        events
    }

    /// Closes a connection, so that the next one finds out whether the node has been upgraded.
    fn hang_up_on_older(&mut self, now: Instant, connection: ConnectionId) -> Vec<PeerEvent<P>> {
        const REASON: &str = "the node there runs a version of Highwater before 0.1.6";
        self.effects.effects.push(Effect::Close { connection });
        let arrival = self.network.on_disconnected(now, connection, REASON, &mut self.effects);
        if let Some(Arrival::Lost { broker, reason, .. }) = &arrival {
            self.older = Some(OlderNode { broker: *broker, reason: reason.clone() });
        }
        self.events_of(arrival)
    }

    fn events_of(&mut self, arrivals: impl IntoIterator<Item = Arrival<P>>) -> Vec<PeerEvent<P>> {
        let mut events = Vec::new();
        for arrival in arrivals {
            match arrival {
                Arrival::Answered(purpose, answer) => events.push(PeerEvent::Answered(purpose, answer)),
                Arrival::Lost { broker, purposes, reason, was_ready } => {
                    let peer = broker.map_or(Peer::Anyone, Peer::Broker);
                    let waiting = self.waiting.remove(&peer).into_iter().flatten().map(|(_, purpose)| purpose);
                    events.extend(purposes.into_iter().chain(waiting).map(|purpose| lost(purpose, &reason)));
                    events.extend(broker.filter(|_| was_ready).map(PeerEvent::Broken));
                }
            }
        }
        events
    }
}

/// Nodes up to version 0.1.6 tell their level only to the controller, but IdentifyBroker came with level 12.
fn is_older_node(serves: impl Fn(ApiKey) -> bool) -> bool {
    serves(ApiKey::RaftMessages) && !serves(ApiKey::IdentifyBroker)
}

fn lost<P>(purpose: P, reason: &str) -> PeerEvent<P> {
    PeerEvent::Lost { purpose, reason: reason.to_owned() }
}

fn unreachable(event: ClientEvent) -> Option<Event> {
    let ClientEvent::Unreachable { address, reason, .. } = event else { return None };
    Some(Event::PeerUnreachable { address: address.to_string(), reason })
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use highwater_wire::api_versions::{ApiVersion, ApiVersionsResponse};
    use highwater_wire::{AnyResponse, ApiKey, DescribeClusterRequest, DescribeClusterResponse};

    use super::*;

    const TWO: BrokerId = BrokerId(2);

    /// The connections of one shard, and what they have said to whom.
    struct Net {
        peers: Peers<&'static str>,
        out: Outbox,
        now: Instant,
    }

    impl Net {
        fn new() -> Self {
            Self::of(Peers::new)
        }

        fn of(peers: fn(PeersConfig) -> Peers<&'static str>) -> Self {
            let config = PeersConfig {
                login: None,
                client_id: "broker-1".into(),
                bootstrap: Vec::new(),
                request_timeout: Duration::from_secs(2),
                seed: 7,
                first_connection: ConnectionId(100),
            };
            let mut net = Self { peers: peers(config), out: Outbox::default(), now: Instant::default() };
            let address = Address { host: "b".into(), port: 1 };
            assert_eq!(net.peers.set_brokers(net.now, &[(TWO, address)].into(), &mut net.out).len(), 0);
            net
        }

        fn ask(&mut self, purpose: &'static str) -> Vec<String> {
            let request = DescribeClusterRequest::default().into();
            let events = self.peers.send(self.now, Peer::Broker(TWO), request, purpose, &mut self.out);
            shown(events)
        }

        fn hear(&mut self, connection: u64, input: PeerInput) -> Vec<String> {
            let events = self.peers.handle(self.now, ConnectionId(connection), input, &mut self.out);
            self.peers.check();
            shown(events)
        }

        fn pass(&mut self, time: Duration) -> Vec<String> {
            self.now = self.now + time;
            shown(self.peers.handle_timeout(self.now, &mut self.out))
        }

        /// What the driver was asked to do since it was last looked at.
        fn effects(&mut self) -> Vec<String> {
            let shown = |effect: Effect| match effect {
                Effect::Connect { connection, address } => format!("{connection} connects to {address}"),
                Effect::Send { connection, frame } => format!("{connection} sends api {}", frame[5]),
                Effect::Close { connection } => format!("{connection} closes"),
            };
            self.out.peers.drain(..).map(shown).collect()
        }

        /// Connection `id` is made, and both ends know the versions.
        fn connect(&mut self, id: u64) {
            self.hear(id, PeerInput::Connected);
            let api = |key: ApiKey| ApiVersion {
                api_key: key as i16,
                min_version: *key.versions().start(),
                max_version: *key.versions().end(),
            };
            let response =
                ApiVersionsResponse { api_keys: ApiKey::ALL.iter().copied().map(api).collect(), ..Default::default() };
            let version = *ApiKey::ApiVersions.versions().end();
            self.hear(id, PeerInput::Frame(frame(response.into(), version, 0)));
        }
    }

    fn frame(response: AnyResponse, version: i16, correlation_id: i32) -> Bytes {
        response.encode_frame(version, correlation_id).unwrap().into_bytes().slice(4..)
    }

    fn shown(events: Vec<PeerEvent<&'static str>>) -> Vec<String> {
        let shown = |event| match event {
            PeerEvent::Answered(purpose, _) => format!("{purpose}: answered"),
            PeerEvent::Lost { purpose, reason } => format!("{purpose}: {reason}"),
            PeerEvent::Broken(broker) => format!("broker {broker} is gone"),
        };
        events.into_iter().map(shown).collect()
    }

    #[test]
    fn a_request_waits_for_its_connection_and_its_answer_comes_back_with_its_purpose() {
        let mut net = Net::new();
        assert_eq!(net.ask("who"), [""; 0]);
        assert_eq!(net.effects(), ["100 connects to b:1"]);
        net.connect(100);
        assert_eq!(net.effects(), ["100 sends api 18", "100 sends api 60"]);
        let answer = frame(DescribeClusterResponse::default().into(), 2, 1);
        assert_eq!(net.hear(100, PeerInput::Frame(answer)), ["who: answered"]);
        assert_eq!(net.ask("again"), [""; 0]);
        assert_eq!(net.effects(), ["100 sends api 60"]);
    }

    #[test]
    fn the_brokers_own_request_overtakes_a_full_queue_of_forwarded_ones() {
        let mut net = Net::new();
        for waiting in 0..=PEER_REQUESTS_WAITING_MAX {
            let envelope = highwater_wire::EnvelopeRequest::default().into();
            let lost = net.peers.send(net.now, Peer::Broker(TWO), envelope, "forwarded", &mut net.out);
            assert_eq!(lost.len(), usize::from(waiting == PEER_REQUESTS_WAITING_MAX));
        }
        assert_eq!(net.ask("own"), [""; 0]);

        net.connect(100);
        assert_eq!(net.effects()[2..4], ["100 sends api 60", "100 sends api 58"]);
    }

    #[test]
    fn only_a_multiplexed_connection_takes_a_response_that_overtakes_others() {
        let last = |mut net: Net, waiting: i32| {
            (0..waiting).for_each(|_| drop(net.ask("slow")));
            net.ask("fast");
            net.connect(100);
            net.now = net.now + Duration::from_secs(1);
            let answer = frame(DescribeClusterResponse::default().into(), 2, waiting + 1);
            let first = net.hear(100, PeerInput::Frame(answer)).remove(0);
            (first, net.pass(Duration::from_secs(1)).into_iter().next())
        };
        let timed_out = "slow: b:1: no response to DescribeCluster within 2s".to_owned();
        assert_eq!(last(Net::of(Peers::multiplexed), 500), ("fast: answered".to_owned(), Some(timed_out)));
        assert_eq!(last(Net::new(), 1), ("slow: b:1: unexpected response with correlation id 2".to_owned(), None));
    }

    #[test]
    fn what_is_sent_or_waits_is_lost_with_the_connection() {
        let mut net = Net::new();
        net.ask("first");
        net.ask("second");
        let refused = PeerInput::Disconnected("refused".into());
        assert_eq!(net.hear(100, refused), ["first: b:1: refused", "second: b:1: refused"]);
        assert_eq!(net.ask("third"), [""; 0], "it waits until the broker may be tried again");
        net.effects();
        net.pass(RETRY_BACKOFF * 2);
        assert_eq!(net.effects(), ["101 connects to b:1"]);
        net.connect(101);
        let reset = PeerInput::Disconnected("reset".into());
        assert_eq!(net.hear(101, reset), ["third: b:1: reset", "broker 2 is gone"]);
    }

    #[test]
    fn an_answer_that_does_not_come_costs_the_connection() {
        let mut net = Net::new();
        net.ask("who");
        net.connect(100);
        net.effects();
        let events = net.pass(Duration::from_secs(2));
        assert_eq!(events, ["who: b:1: no response to DescribeCluster within 2s", "broker 2 is gone"]);
        assert_eq!(net.effects(), ["100 closes"]);
    }

    /// A metadata snapshot may take longer than the request timeout, and must not be dropped and requested again
    /// forever.
    #[test]
    fn an_answer_that_is_on_its_way_is_waited_for() {
        let mut net = Net::new();
        net.ask("who");
        net.connect(100);
        for _ in 0..5 {
            assert_eq!(net.pass(Duration::from_millis(1900)), [""; 0]);
            net.hear(100, PeerInput::Progress);
        }
        let answer = frame(DescribeClusterResponse::default().into(), 2, 1);
        assert_eq!(net.hear(100, PeerInput::Frame(answer)), ["who: answered"]);
    }

    /// A request that arrives just as a deadline expires must not erase that deadline, or the broker is never
    /// reconnected.
    #[test]
    fn time_runs_out_whatever_happens_first() {
        let mut net = Net::new();
        net.ask("first");
        net.now = net.now + CONNECT_TIMEOUT;
        assert_eq!(net.ask("second"), ["first: b:1: no connection within 1s", "second: b:1: no connection within 1s"]);
        net.ask("third");
        assert!(net.peers.poll_timeout().is_some(), "it is tried again");
    }

    #[test]
    fn nothing_waits_for_a_broker_that_is_not_there() {
        let mut net = Net::new();
        net.ask("who");
        let events = net.peers.set_brokers(net.now, &BTreeMap::new(), &mut net.out);
        assert_eq!(shown(events), ["who: b:1: the cluster no longer lists a broker at this address"]);
        assert_eq!(net.ask("again"), ["again: the broker's address is not known"]);
    }
}
