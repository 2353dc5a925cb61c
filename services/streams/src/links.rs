//! The connections of one machine, on Tokio's sockets.

use std::collections::BTreeMap;

use highwater_base::ids::ConnectionId;
use highwater_client::{Connector, Event, Link};
use highwater_client_machine::{Effect, PeerInput};
use highwater_streams_engine::Input;
use tokio::sync::mpsc;

/// The events that wait for the machine. When there are more, its sockets are not read.
const EVENTS_MAX: usize = 16;

pub(crate) struct Links {
    connector: Connector,
    open: BTreeMap<ConnectionId, Link>,
    sender: mpsc::Sender<(ConnectionId, Event)>,
    events: mpsc::Receiver<(ConnectionId, Event)>,
}

impl Links {
    pub fn new(connector: Connector) -> Self {
        let (sender, events) = mpsc::channel(EVENTS_MAX);
        Self { connector, open: BTreeMap::new(), sender, events }
    }

    pub fn perform(&mut self, effects: &mut Vec<Effect>) {
        for effect in effects.drain(..) {
            match effect {
                Effect::Connect { connection, address } => {
                    let link = Link::open(connection, address, self.connector.clone(), self.sender.clone());
                    self.open.insert(connection, link);
                }
                Effect::Send { connection, frame } => {
                    // A closed connection reports itself with an event, so its frames can be dropped.
                    if let Some(link) = self.open.get(&connection) {
                        link.send(frame);
                    }
                }
                Effect::Close { connection } => _ = self.open.remove(&connection),
            }
        }
    }

    /// The next event of any connection. It is safe to cancel.
    pub async fn next(&mut self) -> Input {
        let (id, event) = self.events.recv().await.expect("it holds a sender itself");
        let input = match event {
            Event::Connected => PeerInput::Connected,
            Event::Frame(frame) => PeerInput::Frame(frame),
            Event::Progress => PeerInput::Progress,
            Event::Closed(reason) | Event::Refused(reason) => {
                self.open.remove(&id);
                PeerInput::Disconnected(reason)
            }
        };
        Input::Connection(id, input)
    }
}
