//! The connections that a shard or a service makes to other brokers.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::task::{Context, Poll};

use highwater_client::{Connector, Event, Link};
use highwater_core::Input;
use highwater_core::client::{Address, Effect};
use highwater_core::ids::ConnectionId;
use highwater_core::outbox::PeerInput;
use slog::{Logger, warn};
use tokio::sync::mpsc;
use tokio::time::Instant;

use crate::repeats::Repeats;

/// Events that wait for the machine: more make the sockets wait.
const EVENTS_MAX: usize = 64;

/// The connections of one shard to other brokers. Needs the shard's Tokio runtime.
pub struct PeerConnections {
    links: BTreeMap<ConnectionId, (Link, Address)>,
    connector: Connector,
    events: mpsc::Receiver<(ConnectionId, Event)>,
    events_sender: mpsc::Sender<(ConnectionId, Event)>,
    rejections: Repeats,
    log: Logger,
}

impl PeerConnections {
    /// No connections yet.
    pub fn new(connector: Connector, log: Logger) -> Self {
        let (events_sender, events) = mpsc::channel(EVENTS_MAX);
        Self { links: BTreeMap::new(), connector, events, events_sender, rejections: Repeats::default(), log }
    }

    /// Performs an effect. A frame for a closed connection is dropped; the machine learns of the close from an event.
    pub fn carry_out(&mut self, effect: Effect) {
        match effect {
            Effect::Connect { connection, address } => {
                let link = Link::open(connection, address.clone(), self.connector.clone(), self.events_sender.clone());
                self.links.insert(connection, (link, address));
            }
            Effect::Send { connection, frame } => {
                if let Some((link, _)) = self.links.get(&connection) {
                    link.send(frame);
                }
            }
            Effect::Close { connection } => drop(self.links.remove(&connection)),
        }
    }

    /// Waits for something to happen. Cancel-safe.
    pub async fn next(&mut self) -> (ConnectionId, PeerInput) {
        poll_fn(|context| self.poll_next(context)).await
    }

    /// The same without waiting.
    pub fn poll_next(&mut self, context: &mut Context<'_>) -> Poll<(ConnectionId, PeerInput)> {
        self.events.poll_recv(context).map(|event| self.input_of(event.expect("a sender is kept here")))
    }

    /// Takes up to `max` of what has happened already.
    pub fn take(&mut self, batch: &mut Vec<Input>, max: usize) {
        for _ in 0..max {
            let Ok(event) = self.events.try_recv() else { return };
            let (connection, input) = self.input_of(event);
            batch.push(Input::Peer(connection, input));
        }
    }

    fn input_of(&mut self, (connection, event): (ConnectionId, Event)) -> (ConnectionId, PeerInput) {
        let input = match event {
            Event::Connected => PeerInput::Connected,
            Event::Frame(frame) => PeerInput::Frame(frame),
            Event::Progress => PeerInput::Progress,
            Event::Closed(reason) => {
                self.links.remove(&connection);
                PeerInput::Disconnected(reason)
            }
            Event::Refused(reason) => {
                if let Some((_, address)) = self.links.remove(&connection) {
                    self.report(&address, &reason);
                }
                PeerInput::Disconnected(reason)
            }
        };
        (connection, input)
    }

    fn report(&self, address: &Address, reason: &str) {
        if let Some(left_out) = self.rejections.count(Instant::now(), format!("{address} {reason}")) {
            warn!(self.log, "cannot connect to the node at {}", address; "reason" => reason, "left_out" => left_out);
        }
    }
}
