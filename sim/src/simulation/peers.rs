//! Inter-broker connections, on which a shard takes the role of the client.

use std::time::Duration;

use bytes::Bytes;
use highwater_client_machine::{Address, Effect};
use highwater_core::ids::{ConnectionId, ShardId};
use highwater_core::outbox::PeerInput;
use highwater_wire::ApiKey;

use super::connections::Connections;
use super::duplicates::{Duplicates, Echo};
use super::narrow_links::judge_patience;
use super::tenancy::TENANT_SHARD;
use super::triggered_faults::TriggeredFaults;
use super::{Environment, Event, OnConnection};
use crate::client::ClientEvent;
use crate::faults::Trigger;
use crate::network::Dialler;

/// Opens, uses and closes the connections of shards and of the tenant.
pub(super) struct Peers<'a> {
    pub env: &'a mut Environment,
    pub connections: &'a mut Connections,
    pub duplicates: &'a mut Duplicates,
    pub triggers: &'a mut TriggeredFaults,
}

/// A connection attempt that fails at once, because no broker listens at its address.
pub(super) struct UnknownAddress {
    pub dialler: Dialler,
    pub id: ConnectionId,
}

impl Peers<'_> {
    /// Carries out a shard's effect on its inter-broker connections.
    pub fn perform(&mut self, index: usize, shard: ShardId, effect: Effect) -> Result<(), UnknownAddress> {
        let incarnation = self.env.brokers[index].incarnation;
        let named = |name| Dialler::Shard { broker: index, incarnation, shard, name };
        match effect {
            Effect::Connect { connection, address } => {
                let at = self.env.queue.now();
                let name = format_args!("broker {}/{shard}", index + 1);
                self.env.trace.log(at, name, || format!("connects to {address}"));
                self.dial_peer(named(connection), &address)?;
            }
            Effect::Send { connection, frame } => {
                if let Some(id) = self.connections.network.made_by(named(connection)) {
                    self.log_request(index, shard, id, &frame);
                    if api_of(&frame) == Some(ApiKey::WriteTxnMarkers) {
                        self.triggers.maybe_trigger_fault(self.env, Trigger::SendsMarkers, index);
                        let recipient = self.connections.network.find(id).expect("it was just found").broker;
                        self.triggers.maybe_trigger_fault(self.env, Trigger::ReceivesMarkers, recipient);
                    }
                    if api_of(&frame) == Some(ApiKey::TakeRestorePoint) {
                        self.triggers.maybe_trigger_in_restore_point(self.env, index);
                    }
                    self.maybe_duplicate(index, id, &frame);
                    self.connections.send(self.env, id, frame);
                }
            }
            Effect::Close { connection } => {
                if let Some(id) = self.connections.network.made_by(named(connection)) {
                    // A tenant also gives up on a leader that has been replaced.
                    if shard != TENANT_SHARD {
                        judge_patience(self.env, &mut self.connections.network, index, id);
                    }
                    self.connections.close_by_client(self.env, id, Duration::ZERO);
                }
            }
        }
        Ok(())
    }

    fn maybe_duplicate(&mut self, broker: usize, id: ConnectionId, frame: &Bytes) {
        let to = self.connections.network.find(id).map(|connection| (connection.broker, connection.listener));
        let sender = &self.env.brokers[broker];
        self.duplicates.maybe_echo(broker, sender, to, frame, &mut self.env.fault_rng, &mut self.env.queue);

        if let Some((delay, echo)) = self.duplicates.draw_repeat(broker, to, frame, &mut self.env.fault_rng) {
            let at = self.env.before_heal(self.env.queue.now() + delay);
            self.env.queue.schedule(at, Event::Repeat { broker, incarnation: sender.incarnation, echo });
        }
    }

    /// Sends a duplicate on a connection of its own.
    pub fn echo(&mut self, Echo { frame, broker, incarnation, to }: Echo) {
        let id = self.connections.next_id();
        // Shards count the names of their connections up, so these are free.
        let name = ConnectionId(u64::MAX - id.0);
        let at = self.connections.network.dial(
            id,
            Dialler::Shard { broker, incarnation, shard: ShardId::CONTROLLER, name },
            to,
            self.env.queue.now(),
        );
        self.env.queue.schedule(at, Event::Connection { id, what: OnConnection::Dialled });
        self.connections.send(self.env, id, frame);
    }

    fn log_request(&mut self, index: usize, shard: ShardId, id: ConnectionId, frame: &[u8]) {
        let Some(to) = self.connections.network.find(id).map(|connection| connection.broker + 1) else { return };
        let at = self.env.queue.now();
        self.env.trace.log(at, format_args!("broker {}/{shard}", index + 1), || {
            format!(
                "sends broker {to} {}",
                api_of(frame).map_or_else(|| "an unknown request".to_owned(), |api| api.to_string())
            )
        });
    }

    fn dial_peer(&mut self, dialler: Dialler, address: &Address) -> Result<(), UnknownAddress> {
        let now = self.env.queue.now();
        let id = self.connections.next_id();
        let target = self.env.brokers.iter().enumerate().find_map(|(index, broker)| {
            let at = |listener: &highwater_core::config::Listener| {
                (&listener.advertised_host, listener.advertised_port) == (&address.host, address.port)
            };
            Some((index, broker.config.listeners.iter().position(at)?))
        });
        let target = target.ok_or(UnknownAddress { dialler, id })?;

        let at = self.connections.network.dial(id, dialler, target, now);
        self.env.queue.schedule(at, Event::Connection { id, what: OnConnection::Dialled });
        Ok(())
    }
}

/// A connection event as a shard receives it.
pub(super) fn peer_input(event: ClientEvent) -> PeerInput {
    match event {
        ClientEvent::Connected(_) => PeerInput::Connected,
        ClientEvent::Frame(_, frame) => PeerInput::Frame(frame),
        ClientEvent::Closed(_) => PeerInput::Disconnected("closed by the other end".to_owned()),
        ClientEvent::Woken | ClientEvent::Healed | ClientEvent::Quiet => {
            unreachable!("a shard gets only connection events")
        }
    }
}

/// The API of a request's frame, which begins with its length.
pub(crate) fn api_of(frame: &[u8]) -> Option<ApiKey> {
    const API_KEY_AT: usize = 4;
    ApiKey::try_from(i16::from_be_bytes(*frame[API_KEY_AT..].first_chunk()?)).ok()
}
