//! The connections that a shard or a service makes to other brokers.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use highwater_client::{Event, Link};
use highwater_client_machine::{Address, Effect};
use highwater_core::Input;
use highwater_core::ids::ConnectionId;
use highwater_core::outbox::PeerInput;
use highwater_core::route::{Action, Route, Stage};
use slog::warn;
use tokio::sync::mpsc;
use tokio::time::Instant;

use super::Dialer;
use crate::affinity::Affinity;
use crate::repeats::Repeats;

/// Events that wait for the machine: more make the sockets wait.
const EVENTS_MAX: usize = 64;

/// The connections of one shard to other brokers. Needs the shard's Tokio runtime.
pub struct PeerConnections {
    dialer: Dialer,
    /// Present for a data shard.
    pub(super) affinity: Option<Affinity>,
    peers: BTreeMap<ConnectionId, Peer>,
    /// The connections by their current sockets. A route may open several, whose events must not mix.
    by_socket: BTreeMap<ConnectionId, ConnectionId>,
    opened: u64,
    events: mpsc::Receiver<(ConnectionId, Event)>,
    events_sender: mpsc::Sender<(ConnectionId, Event)>,
    rejections: Repeats,
}

/// One connection of the machine.
struct Peer {
    socket: ConnectionId,
    link: Link,
    address: Address,
    /// Present until the connection is ready.
    route: Option<Route>,
    /// The attempt of its route that it stems from, if it has had one.
    stage: Option<Stage>,
}

impl PeerConnections {
    /// No connections yet.
    pub fn new(dialer: Dialer) -> Self {
        let (events_sender, events) = mpsc::channel(EVENTS_MAX);
        Self {
            dialer,
            affinity: None,
            peers: BTreeMap::new(),
            by_socket: BTreeMap::new(),
            opened: 0,
            events,
            events_sender,
            rejections: Repeats::default(),
        }
    }

    /// Performs an effect. A frame for a closed connection is dropped; the machine learns of the close from an event.
    pub fn carry_out(&mut self, effect: Effect) {
        match effect {
            Effect::Connect { connection, address } => self.open(connection, self.dialer.route(&address), address),
            Effect::Send { connection, frame } => self.send(connection, frame),
            Effect::Close { connection } => {
                if let Some(Peer { route: Some(mut route), address, .. }) = self.remove(connection) {
                    self.note_failure(&mut route, &address, "no response", false);
                }
            }
        }
    }

    /// Waits for something to happen. Cancel-safe.
    pub async fn next(&mut self) -> (ConnectionId, PeerInput) {
        poll_fn(|context| self.poll_next(context)).await
    }

    /// The same without waiting.
    pub fn poll_next(&mut self, context: &mut Context<'_>) -> Poll<(ConnectionId, PeerInput)> {
        loop {
            let event = ready!(self.events.poll_recv(context)).expect("a sender is kept here");
            if let Some(input) = self.handle(event) {
                return Poll::Ready(input);
            }
        }
    }

    /// Takes up to `max` of what has happened already.
    pub fn take(&mut self, batch: &mut Vec<Input>, max: usize) {
        for _ in 0..max {
            let Ok(event) = self.events.try_recv() else { return };
            batch.extend(self.handle(event).map(|(connection, input)| Input::Peer(connection, input)));
        }
    }

    fn open(&mut self, connection: ConnectionId, route: Option<Route>, address: Address) {
        self.opened += 1;
        let socket = ConnectionId(self.opened);
        let (target, connector) = match &route {
            Some(route) if route.is_direct() => (route.address(), self.dialer.tls.replication_connector()),
            Some(_) | None => (&address, self.dialer.connector()),
        };

        let mut connector = connector.clone();
        if let Some(affinity) = self.affinity {
            connector = affinity.apply_to(connector);
        }

        let link = Link::open(socket, target.clone(), connector, self.events_sender.clone());
        self.by_socket.insert(socket, connection);
        self.peers.insert(connection, Peer { socket, link, address, stage: route.as_ref().map(Route::stage), route });
    }

    fn remove(&mut self, connection: ConnectionId) -> Option<Peer> {
        let peer = self.peers.remove(&connection)?;
        self.by_socket.remove(&peer.socket);
        Some(peer)
    }

    fn send(&self, connection: ConnectionId, frame: Bytes) {
        let Some(peer) = self.peers.get(&connection) else { return };
        let is_outdated = match peer.stage {
            // A broker accepts connections before its new version is in the metadata.
            None => self.dialer.route(&peer.address).is_some(),
            Some(Stage::Fallback) => peer.route.is_none() && self.dialer.has_recovered(&peer.address),
            Some(Stage::First | Stage::Probe | Stage::Second) => false,
        };
        let closed = || (peer.socket, Event::Closed("there is a better route to the broker".to_owned()));
        if !is_outdated || self.events_sender.try_send(closed()).is_err() {
            peer.link.send(frame);
        }
    }

    fn handle(&mut self, (socket, event): (ConnectionId, Event)) -> Option<(ConnectionId, PeerInput)> {
        let connection = *self.by_socket.get(&socket)?;
        let input = match (event, &mut self.peers.get_mut(&connection)?.route) {
            (Event::Closed(reason), _) => self.handle_closed(connection, reason, false)?,
            (Event::Refused(reason), _) => self.handle_closed(connection, reason, true)?,
            (Event::Connected, None) => PeerInput::Connected,
            (Event::Frame(frame), None) => PeerInput::Frame(frame),
            (Event::Progress, None) => PeerInput::Progress,
            (Event::Progress, Some(_)) => return None,
            (Event::Connected, Some(route)) => {
                let action = nonce().map(|nonce| route.handle_connected(nonce));
                self.perform(connection, action)?
            }
            (Event::Frame(frame), Some(route)) => {
                let action = route.handle_frame(&frame);
                self.perform(connection, action)?
            }
        };
        Some((connection, input))
    }

    fn perform(&mut self, connection: ConnectionId, action: Result<Action, String>) -> Option<PeerInput> {
        match action {
            Ok(Action::Send(frame)) => self.send(connection, frame),
            Ok(Action::Reconnect) => {
                let Peer { route, address, .. } = self.remove(connection)?;
                self.open(connection, route, address);
            }
            Ok(Action::Ready) => {
                let peer = self.peers.get_mut(&connection)?;
                if peer.route.take()?.is_direct() {
                    self.dialer.remember(&peer.address, Stage::First);
                }
                return Some(PeerInput::Connected);
            }
            Err(reason) => return self.handle_closed(connection, reason, true),
        }
        None
    }

    fn handle_closed(&mut self, connection: ConnectionId, reason: String, is_rejected: bool) -> Option<PeerInput> {
        let Peer { route, address, .. } = self.remove(connection)?;
        if let Some(mut route) = route {
            if self.note_failure(&mut route, &address, &reason, is_rejected) {
                self.open(connection, Some(route), address);
                return None;
            }
        } else if is_rejected {
            self.report(&address, &reason);
        }
        Some(PeerInput::Disconnected(reason))
    }

    /// Returns whether the route has another attempt.
    fn note_failure(&self, route: &mut Route, address: &Address, reason: &str, is_rejected: bool) -> bool {
        if is_rejected && route.stage() != Stage::Probe || route.stage() == Stage::Second {
            self.report(route.address(), reason);
        }
        let continues = route.handle_failed();
        self.dialer.remember(address, route.stage());
        continues
    }

    fn report(&self, address: &Address, reason: &str) {
        if let Some(left_out) = self.rejections.count(Instant::now(), format!("{address} {reason}")) {
            warn!(self.dialer.log, "cannot connect to the node at {}", address;
                "reason" => reason, "left_out" => left_out);
        }
    }
}

fn nonce() -> Result<String, String> {
    let random = highwater_os::seed().map_err(|error| error.to_string())?;
    Ok(format!("{:032x}", u128::from_ne_bytes(random)))
}
