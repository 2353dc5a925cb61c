//! The connections of one service's client: in the process to its own broker, and over the network to the others.

use std::collections::{BTreeMap, VecDeque};
use std::task::{Context, Poll};

use highwater_client_machine::{Address, Effect, PeerInput};
use highwater_core::config::BrokerConfig;
use highwater_core::ids::ConnectionId;
use highwater_rest::Transport;
use slog::Logger;

use crate::shard::{Dialer, Images, InProcessLink, InboxSender, PeerConnections};

/// What a service needs to reach the brokers.
#[derive(Clone)]
pub(super) struct Brokers {
    pub(super) images: Images,
    /// This broker's data shards, from shard 1 on.
    pub(super) shards: Vec<InboxSender>,
    pub(super) dialer: Dialer,
    pub(super) log: Logger,
}

/// The connections from one service's client to the brokers.
pub(super) struct Connections {
    brokers: Brokers,
    peers: PeerConnections,
    in_process: BTreeMap<ConnectionId, InProcessLink>,
    /// In-process connections that are not reported as open yet.
    opened: VecDeque<ConnectionId>,
}

/// The address that always means this broker. No real host has an empty name.
pub(super) fn own_address() -> Address {
    Address { host: String::new(), port: 0 }
}

impl Connections {
    pub(super) fn new(brokers: &Brokers) -> Self {
        let peers = PeerConnections::new(brokers.dialer.clone());
        Self { brokers: brokers.clone(), peers, in_process: BTreeMap::new(), opened: VecDeque::new() }
    }

    /// Metadata names this broker by an advertised address, which may be a client listener's or lead elsewhere.
    fn is_own(&self, address: &Address) -> bool {
        let image = self.brokers.images.borrow();
        let own = image.as_ref().and_then(|image| {
            let config: &BrokerConfig = image.broker_config();
            let listener = config.internal_listener().unwrap_or(&config.listeners[0]);
            image.broker(config.node_id)?.endpoint(&listener.name)?.address()
        });
        *address == own_address() || own.as_ref() == Some(address)
    }
}

impl Transport for Connections {
    fn perform(&mut self, effect: Effect) {
        match effect {
            Effect::Connect { connection, address } if self.is_own(&address) => {
                self.in_process.insert(connection, InProcessLink::open(&self.brokers.shards));
                self.opened.push_back(connection);
            }
            Effect::Send { connection, frame } if let Some(link) = self.in_process.get_mut(&connection) => {
                link.send(frame)
            }
            Effect::Close { connection } if self.in_process.remove(&connection).is_some() => {}
            effect => self.peers.carry_out(effect),
        }
    }

    fn poll_next(&mut self, context: &mut Context<'_>) -> Poll<(ConnectionId, PeerInput)> {
        if let Some(id) = self.opened.pop_front() {
            return Poll::Ready((id, PeerInput::Connected));
        }
        let reply = self.in_process.iter_mut().find_map(|(id, link)| match link.poll_receive(context) {
            Poll::Ready(reply) => Some((*id, reply)),
            Poll::Pending => None,
        });
        match reply {
            Some((id, Ok(frame))) => Poll::Ready((id, PeerInput::Frame(frame))),
            Some((id, Err(error))) => {
                self.in_process.remove(&id);
                Poll::Ready((id, PeerInput::Disconnected(error.to_string())))
            }
            None => self.peers.poll_next(context),
        }
    }
}
