//! Sends Raft messages to the other members of the quorum.
//!
//! Raft retransmits lost messages, so none are queued for an unreachable member. The failure is reported to Raft
//! instead.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use highwater_client_machine::Address;
use highwater_wire::RaftMessagesRequest;

use crate::ids::{BrokerId, ConnectionId, RaftId};
use crate::limits::QUORUM_REQUESTS_WAITING_MAX;
use crate::metadata::features::CapabilityLevel;
use crate::outbox::{Outbox, PeerInput};
use crate::peer::{OlderNode, Peer, PeerEvent, Peers, PeersConfig};
use crate::time::Instant;

/// The connections for raft's messages.
pub struct RaftTransport {
    peers: Peers<Recipient>,
    /// Brokers whose connection broke, until they respond on a new one.
    broken: BTreeSet<BrokerId>,
}

/// The recipient of a request.
#[derive(Clone, Copy, Debug)]
struct Recipient {
    member: RaftId,
    broker: BrokerId,
}

/// The results of sending messages.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct TransportEvents {
    /// The messages in members' responses.
    pub responses: Vec<(RaftId, Bytes)>,
    /// The racks in those responses.
    pub racks: Vec<(RaftId, String)>,
    /// The capability levels in those responses.
    pub levels: Vec<(RaftId, CapabilityLevel)>,
    /// The wall clock times in those responses.
    pub clocks: Vec<(BrokerId, i64)>,
    /// Members that a message did not reach.
    pub unreached: Vec<RaftId>,
    /// Brokers whose connection broke.
    pub broken: Vec<BrokerId>,
    /// Brokers whose connection broke and could not be reestablished.
    pub refusing: Vec<BrokerId>,
}

impl RaftTransport {
    /// No connections yet.
    pub fn new(config: PeersConfig) -> Self {
        Self { peers: Peers::new(config), broken: BTreeSet::new() }
    }

    /// Updates the members' addresses.
    pub fn set_addresses(
        &mut self,
        now: Instant,
        addresses: &BTreeMap<BrokerId, Address>,
        out: &mut Outbox,
    ) -> TransportEvents {
        let events = self.peers.set_brokers(now, addresses, out);
        self.broken.retain(|broker| addresses.contains_key(broker));
        self.events_of(events)
    }

    /// Sends Raft messages, in one request per member. `envelope` is a request without messages, and `broker_of` maps a
    /// member to its node id.
    pub fn send(
        &mut self,
        now: Instant,
        broker_of: impl Fn(RaftId) -> Option<BrokerId>,
        envelope: &RaftMessagesRequest,
        messages: Vec<(RaftId, Bytes)>,
        out: &mut Outbox,
    ) -> TransportEvents {
        let mut batches: BTreeMap<RaftId, Vec<Bytes>> = BTreeMap::new();
        for (to, message) in messages {
            batches.entry(to).or_default().push(message);
        }

        let mut events = TransportEvents::default();
        for (to, messages) in batches {
            let has_room = |broker: &BrokerId| self.peers.waiting(Peer::Broker(*broker)) < QUORUM_REQUESTS_WAITING_MAX;
            let Some(broker) = broker_of(to).filter(has_room) else {
                events.unreached.push(to);
                continue;
            };

            let request = RaftMessagesRequest {
                recipient_node_id: broker.0,
                recipient_raft_id: to.0 as i64,
                messages,
                ..envelope.clone()
            };
            let recipient = Recipient { member: to, broker };
            let sent = self.peers.send(now, Peer::Broker(broker), request.into(), recipient, out);
            events.extend(self.events_of(sent));
        }
        events
    }

    /// Handles an input from a connection.
    pub fn handle(&mut self, now: Instant, id: ConnectionId, input: PeerInput, out: &mut Outbox) -> TransportEvents {
        let events = self.peers.handle(now, id, input, out);
        self.events_of(events)
    }

    /// When [`handle_timeout`](Self::handle_timeout) is due.
    pub fn poll_timeout(&self) -> Option<Instant> {
        self.peers.poll_timeout()
    }

    /// Fails the requests that have timed out.
    pub fn handle_timeout(&mut self, now: Instant, out: &mut Outbox) -> TransportEvents {
        let events = self.peers.handle_timeout(now, out);
        self.events_of(events)
    }

    /// See [`Peers::take_older`].
    pub fn take_older(&mut self) -> Option<OlderNode> {
        self.peers.take_older()
    }

    fn events_of(&mut self, events: Vec<PeerEvent<Recipient>>) -> TransportEvents {
        let mut all = TransportEvents::default();
        for event in events {
            match event {
                PeerEvent::Answered(Recipient { member, broker }, answer) => {
                    self.broken.remove(&broker);
                    // Raft retransmits if a response cannot be decoded.
                    let Ok(response) = answer.decode::<RaftMessagesRequest>() else { continue };
                    all.responses.extend(response.messages.into_iter().map(|message| (member, message)));
                    all.levels.push((member, CapabilityLevel(response.capability_level)));
                    all.clocks.push((broker, response.wall_ms));
                    all.racks.extend(response.rack.map(|rack| (member, rack)));
                }
                // Requests that were lost with a connection are reported before the connection itself.
                PeerEvent::Lost { purpose: Recipient { member, broker }, .. } => {
                    all.unreached.push(member);
                    all.refusing.extend(self.broken.get(&broker));
                }
                PeerEvent::Broken(broker) => {
                    self.broken.insert(broker);
                    all.broken.push(broker);
                }
            }
        }

        all.refusing.dedup();
        all
    }
}

impl TransportEvents {
    fn extend(&mut self, other: Self) {
        self.responses.extend(other.responses);
        self.racks.extend(other.racks);
        self.levels.extend(other.levels);
        self.clocks.extend(other.clocks);
        self.unreached.extend(other.unreached);
        self.broken.extend(other.broken);
        self.refusing.extend(other.refusing);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TWO: BrokerId = BrokerId(2);

    fn config() -> PeersConfig {
        PeersConfig {
            login: None,
            client_id: "broker-1".into(),
            bootstrap: Vec::new(),
            request_timeout: std::time::Duration::from_secs(2),
            seed: 1,
            first_connection: ConnectionId(0),
        }
    }

    fn lost() -> PeerEvent<Recipient> {
        PeerEvent::Lost { purpose: Recipient { member: RaftId(7), broker: TWO }, reason: "gone".into() }
    }

    #[test]
    fn only_a_failure_after_the_connection_broke_counts_as_connection_refused() {
        let mut lane = RaftTransport::new(config());
        let events = lane.events_of(vec![lost()]);
        assert_eq!((events.unreached, events.refusing), (vec![RaftId(7)], vec![]), "it may not have started yet");
        let events = lane.events_of(vec![lost(), PeerEvent::Broken(TWO)]);
        assert_eq!((events.broken, events.refusing), (vec![TWO], vec![]), "it may be reached again");
        let events = lane.events_of(vec![lost(), lost()]);
        assert_eq!(events.refusing, [TWO]);
    }
}
