//! Inter-broker connections, on which a shard takes the role of the client.

use std::time::Duration;

use bytes::Bytes;
use highwater_core::Input;
use highwater_core::client::{Address, Effect};
use highwater_core::ids::{ConnectionId, ShardId};
use highwater_core::outbox::PeerInput;
use highwater_wire::ApiKey;

use super::duplicates::Echo;
use super::tenancy::TENANT_SHARD;
use super::{Event, OnConnection, Simulation};
use crate::client::ClientEvent;
use crate::faults::Trigger;
use crate::network::Dialler;
use crate::tenant::TenantEvent;

impl Simulation {
    /// Carries out a shard's effect on its inter-broker connections.
    pub(super) fn peer_effect(&mut self, index: usize, shard: ShardId, effect: Effect) {
        let incarnation = self.brokers[index].incarnation;
        let named = |name| Dialler::Shard { broker: index, incarnation, shard, name };
        match effect {
            Effect::Connect { connection, address } => {
                let at = self.queue.now();
                let name = format_args!("broker {}/{shard}", index + 1);
                self.trace.log(at, name, || format!("connects to {address}"));
                self.dial_peer(named(connection), &address);
            }
            Effect::Send { connection, frame } => {
                if let Some(id) = self.network.made_by(named(connection)) {
                    self.log_request(index, shard, id, &frame);
                    if api_of(&frame) == Some(ApiKey::WriteTxnMarkers) {
                        self.maybe_trigger_fault(Trigger::SendsMarkers, index);
                        let recipient = self.network.find(id).expect("it was just found").broker;
                        self.maybe_trigger_fault(Trigger::ReceivesMarkers, recipient);
                    }
                    if api_of(&frame) == Some(ApiKey::TakeRestorePoint) {
                        self.maybe_trigger_in_restore_point(index);
                    }
                    self.maybe_duplicate(index, id, &frame);
                    self.send(id, frame);
                }
            }
            Effect::Close { connection } => {
                if let Some(id) = self.network.made_by(named(connection)) {
                    // A tenant also gives up on a leader that has been replaced.
                    if shard != TENANT_SHARD {
                        self.judge_patience(index, id);
                    }
                    self.close_by_client(id, Duration::ZERO);
                }
            }
        }
    }

    fn maybe_duplicate(&mut self, broker: usize, id: ConnectionId, frame: &Bytes) {
        let to = self.network.find(id).map(|connection| (connection.broker, connection.listener));
        let sender = &self.brokers[broker];
        self.duplicates.maybe_echo(broker, sender, to, frame, &mut self.fault_rng, &mut self.queue);

        if let Some((delay, echo)) = self.duplicates.draw_repeat(broker, to, frame, &mut self.fault_rng) {
            let at = self.before_heal(self.queue.now() + delay);
            self.queue.schedule(at, Event::Repeat { broker, incarnation: sender.incarnation, echo });
        }
    }

    /// Sends a duplicate on a connection of its own.
    pub(super) fn echo(&mut self, Echo { frame, broker, incarnation, to }: Echo) {
        self.connections_made += 1;
        let id = ConnectionId(self.connections_made);
        // Shards count the names of their connections up, so these are free.
        let name = ConnectionId(u64::MAX - id.0);
        let at = self.network.dial(
            id,
            Dialler::Shard { broker, incarnation, shard: ShardId::CONTROLLER, name },
            to,
            self.queue.now(),
        );
        self.queue.schedule(at, Event::Connection { id, what: OnConnection::Dialled });
        self.send(id, frame);
    }

    fn log_request(&mut self, index: usize, shard: ShardId, id: ConnectionId, frame: &[u8]) {
        let Some(to) = self.network.find(id).map(|connection| connection.broker + 1) else { return };
        let at = self.queue.now();
        self.trace.log(at, format_args!("broker {}/{shard}", index + 1), || {
            format!(
                "sends broker {to} {}",
                api_of(frame).map_or_else(|| "an unknown request".to_owned(), |api| api.to_string())
            )
        });
    }

    fn dial_peer(&mut self, dialler: Dialler, address: &Address) {
        let now = self.queue.now();
        self.connections_made += 1;
        let id = ConnectionId(self.connections_made);
        let target = self.brokers.iter().enumerate().find_map(|(index, broker)| {
            let at = |listener: &highwater_core::config::Listener| {
                (&listener.advertised_host, listener.advertised_port) == (&address.host, address.port)
            };
            Some((index, broker.config.listeners.iter().position(at)?))
        });
        let Some(target) = target else {
            let Dialler::Shard { broker, incarnation, shard, name } = dialler else { return };
            return self.notify_shard((broker, incarnation, shard), name, ClientEvent::Closed(id));
        };
        let at = self.network.dial(id, dialler, target, now);
        self.queue.schedule(at, Event::Connection { id, what: OnConnection::Dialled });
    }

    /// Passes an event of an outgoing connection to its shard, unless the process has ended.
    pub(super) fn notify_shard(
        &mut self,
        (broker, incarnation, shard): (usize, u64, ShardId),
        name: ConnectionId,
        event: ClientEvent,
    ) {
        if !self.is_running(broker, incarnation) {
            return;
        }
        let input = match event {
            ClientEvent::Connected(_) => PeerInput::Connected,
            ClientEvent::Frame(_, frame) => PeerInput::Frame(frame),
            ClientEvent::Closed(_) => PeerInput::Disconnected("closed by the other end".to_owned()),
            ClientEvent::Woken | ClientEvent::Healed | ClientEvent::Quiet => {
                unreachable!("a shard gets only connection events")
            }
        };
        self.give_peer_input(broker, shard, name, input);
    }

    pub(super) fn give_peer_input(&mut self, broker: usize, shard: ShardId, name: ConnectionId, input: PeerInput) {
        match shard {
            TENANT_SHARD => self.notify_tenant(|| TenantEvent::Connection(broker, name, input)),
            _ => self.push_input(broker, shard, Input::Peer(name, input)),
        }
    }

    /// Closes all connections of a broker whose process has ended, incoming and outgoing.
    pub(super) fn hang_up(&mut self, index: usize) {
        for id in self.network.of_broker(index) {
            if self.network.find(id).is_some_and(|connection| connection.accepted.take().is_some()) {
                self.say(id, OnConnection::ClosedByBroker);
            }
        }
        for id in self.network.made_by_broker(index) {
            self.close_by_client(id, Duration::ZERO);
        }
    }
}

/// The API of a request's frame, which begins with its length.
pub(crate) fn api_of(frame: &[u8]) -> Option<ApiKey> {
    const API_KEY_AT: usize = 4;
    ApiKey::try_from(i16::from_be_bytes(*frame[API_KEY_AT..].first_chunk()?)).ok()
}
