//! Connections to brokers, from clients and other brokers. Bytes are delayed and split, but never reordered within one
//! direction.

mod table;

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use highwater_core::gateway::FrameReader;
use highwater_core::ids::{ConnectionId, ShardId};

use self::table::ConnectionTable;
use crate::clock::SimTime;
use crate::options::{Options, Range};
use crate::rng::Stream;
use crate::topology::{LinkSet, Node};

/// The initiator of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Dialler {
    /// A client, by its number.
    Client(usize),
    /// A shard of a broker.
    Shard {
        /// Which broker.
        broker: usize,
        /// The broker's incarnation.
        incarnation: u64,
        /// Which shard.
        shard: ShardId,
        /// The shard's id for the connection.
        name: ConnectionId,
    },
}

/// One connection, from the moment it is initiated. Its *client* is the initiating end.
#[derive(Debug)]
pub struct Connection {
    /// The initiator.
    pub dialler: Dialler,
    /// Which of the broker's listeners was dialled.
    pub listener: usize,
    /// The subject of the client's certificate, if it has one.
    pub certificate: Option<&'static str>,
    /// The broker at the other end.
    pub broker: usize,
    /// The incarnation and shard that accepted it; `None` before it is accepted and after it is closed.
    pub accepted: Option<(u64, ShardId)>,
    /// Where the broker's end is in a frame.
    pub reader: FrameReader,
    /// Bytes that have arrived at a broker that does not read.
    pub unread: VecDeque<Bytes>,
    /// Whether the broker does not read.
    pub paused: bool,
    /// The requests that the broker has read and not responded to.
    pub requests_in_progress: usize,
    /// Whether the client still listens.
    pub client_listens: bool,
    /// Until when a response arrives piece by piece.
    pub trickles_until: SimTime,
    /// When the last bytes arrive at the broker, which keeps them in order.
    to_broker: SimTime,
    /// When the last bytes arrive at the client.
    to_client: SimTime,
}

/// All connections, and how long bytes take.
#[derive(Debug)]
pub struct Network {
    connections: ConnectionTable,
    /// The connections that brokers have opened.
    made: BTreeMap<Dialler, ConnectionId>,
    latency: Range,
    split_per_mille: u32,
    /// The current factor on all latencies.
    pub slowness: u32,
    /// How many of a thousand messages lose a packet now.
    pub lost_per_mille: u32,
    disturbances: Vec<Disturbance>,
    frame_bytes_max: u32,
    rng: Stream,
}

/// A block or slowdown of a set of links.
#[derive(Clone, Copy, Debug)]
struct Disturbance {
    links: LinkSet,
    until: SimTime,
    /// How many times longer they take; `None` if they wait until it is over.
    slowness: Option<u32>,
}

/// How long TCP waits before it sends a lost packet again, and when it has waited so long that it gets through here.
const RETRANSMISSION: Duration = Duration::from_millis(200);
const RETRANSMISSION_MAX: Duration = Duration::from_secs(1);

/// Pieces of one frame at most: more would only cost time.
const PIECES_MAX: u64 = 4;

impl Network {
    /// A network without connections.
    pub fn new(options: &Options, frame_bytes_max: u32, rng: Stream) -> Self {
        Self {
            connections: ConnectionTable::default(),
            made: BTreeMap::new(),
            latency: options.latency,
            split_per_mille: options.split_per_mille,
            slowness: 1,
            lost_per_mille: 0,
            disturbances: Vec::new(),
            frame_bytes_max,
            rng,
        }
    }

    /// Starts a connection; returns when the attempt reaches the broker.
    pub fn dial(
        &mut self,
        id: ConnectionId,
        dialler: Dialler,
        (broker, listener): (usize, usize),
        now: SimTime,
    ) -> SimTime {
        let to_broker = self.arrival(dialler.node(), Node::Broker(broker), now);
        let connection = Connection {
            dialler,
            listener,
            certificate: None,
            broker,
            accepted: None,
            reader: FrameReader::new(self.frame_bytes_max),
            unread: VecDeque::new(),
            paused: false,
            requests_in_progress: 0,
            client_listens: true,
            trickles_until: SimTime::default(),
            to_broker,
            to_client: to_broker,
        };
        if matches!(dialler, Dialler::Shard { .. }) {
            self.made.insert(dialler, id);
        }
        self.connections.insert(id, connection);
        to_broker
    }

    /// The connection, unless it is closed at both ends.
    pub fn find(&mut self, id: ConnectionId) -> Option<&mut Connection> {
        self.connections.get_mut(id)
    }

    /// Removes a connection that is closed at both ends.
    pub fn forget(&mut self, id: ConnectionId) {
        if let Some(connection) = self.connections.remove(id) {
            self.made.remove(&connection.dialler);
        }
    }

    /// The connection that a broker's shard has opened under this id.
    pub fn made_by(&self, dialler: Dialler) -> Option<ConnectionId> {
        self.made.get(&dialler).copied()
    }

    /// The connections that a broker has opened.
    pub fn made_by_broker(&self, index: usize) -> Vec<ConnectionId> {
        let is_its = |dialler: &Dialler| matches!(dialler, Dialler::Shard { broker, .. } if *broker == index);
        self.made.iter().filter(|(dialler, _)| is_its(dialler)).map(|(_, id)| *id).collect()
    }

    /// The connections to a broker.
    pub fn of_broker(&self, broker: usize) -> Vec<ConnectionId> {
        self.connections.of_broker(broker).map(|(id, _)| id).collect()
    }

    /// The open connections that an incarnation of a broker has accepted.
    pub fn accepted_by(&self, broker: usize, incarnation: u64) -> impl Iterator<Item = &Connection> {
        let to_broker = self.connections.of_broker(broker).map(|(_, connection)| connection);
        to_broker.filter(move |connection| connection.accepted.is_some_and(|(by, _)| by == incarnation))
    }

    /// Splits bytes into pieces, and calls `arrives` with each and the time at which it reaches the broker.
    pub fn towards_broker(
        &mut self,
        id: ConnectionId,
        bytes: Bytes,
        now: SimTime,
        mut arrives: impl FnMut(SimTime, Bytes),
    ) {
        let mut rest = bytes;
        let count = if self.rng.chance(self.split_per_mille) { self.rng.between(1, PIECES_MAX) } else { 1 };
        for _ in 1..count {
            let piece = rest.split_to(self.rng.index(rest.len() + 1));
            arrives(self.arrival_at_broker(id, now), piece);
        }
        arrives(self.arrival_at_broker(id, now), rest);
    }

    /// When bytes that the client sends now arrive at the broker.
    pub fn arrival_at_broker(&mut self, id: ConnectionId, now: SimTime) -> SimTime {
        let connection = self.connections.get(id).expect("only an open connection carries bytes");
        let at = self.arrival(connection.dialler.node(), Node::Broker(connection.broker), now);
        let connection = self.connections.get_mut(id).expect("it was there");
        connection.to_broker = connection.to_broker.max(at);
        connection.to_broker
    }

    /// When bytes that the broker sends now arrive at the client.
    pub fn arrival_at_client(&mut self, id: ConnectionId, now: SimTime) -> SimTime {
        let connection = self.connections.get(id).expect("only an open connection carries bytes");
        let at = self.arrival(Node::Broker(connection.broker), connection.dialler.node(), now);
        let connection = self.connections.get_mut(id).expect("it was there");
        connection.to_client = connection.to_client.max(at).max(connection.trickles_until);
        connection.to_client
    }

    /// Blocks links for a while. Bytes sent meanwhile are delayed, not lost.
    pub fn clog(&mut self, links: LinkSet, until: SimTime) {
        self.disturbances.push(Disturbance { links, until, slowness: None });
    }

    /// Slows links down for a while.
    pub fn slow_down(&mut self, links: LinkSet, slowness: u32, until: SimTime) {
        self.disturbances.push(Disturbance { links, until, slowness: Some(slowness) });
    }

    /// Whether a fault affects either direction between two nodes.
    pub fn is_disturbed(&self, one: Node, other: Node, now: SimTime) -> bool {
        let crosses = |links: &LinkSet| links.is_between(one, other) || links.is_between(other, one);
        self.disturbances.iter().any(|disturbance| disturbance.until > now && crosses(&disturbance.links))
    }

    /// Whether no fault affects the network as a whole.
    pub fn is_steady(&self) -> bool {
        self.slowness == 1 && self.lost_per_mille == 0
    }

    /// Whether no fault affects any part of the network.
    pub fn is_undisturbed(&self, now: SimTime) -> bool {
        self.is_steady() && self.disturbances.iter().all(|disturbance| disturbance.until <= now)
    }

    /// Ends all network faults.
    pub fn heal(&mut self) {
        (self.slowness, self.lost_per_mille) = (1, 0);
        self.disturbances.clear();
    }

    /// When bytes arrive that one node sends another.
    fn arrival(&mut self, sender: Node, receiver: Node, now: SimTime) -> SimTime {
        self.disturbances.retain(|disturbance| disturbance.until > now);
        let (mut leaves, mut slowness) = (now, self.slowness);
        for disturbance in self.disturbances.iter().filter(|known| known.links.is_between(sender, receiver)) {
            match disturbance.slowness {
                Some(times) => slowness = slowness.max(times),
                None => leaves = leaves.max(disturbance.until),
            }
        }
        leaves + self.latency.pick(&mut self.rng) * slowness + self.sent_again_after()
    }

    /// How long it takes until a packet has come through: TCP waits twice as long after each one that is lost.
    fn sent_again_after(&mut self) -> Duration {
        let mut waited = Duration::ZERO;
        let mut patience = RETRANSMISSION;
        while self.lost_per_mille > 0 && patience < RETRANSMISSION_MAX && self.rng.chance(self.lost_per_mille) {
            waited += patience;
            patience *= 2;
        }
        waited
    }
}

impl Dialler {
    /// Its node on the network.
    pub fn node(self) -> Node {
        match self {
            Self::Client(number) => Node::Client(number),
            Self::Shard { broker, .. } => Node::Broker(broker),
        }
    }
}
