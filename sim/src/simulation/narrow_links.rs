//! Links so narrow that one response takes longer than any timeout.
//!
//! Property:
//! * **WaitsWhileBytesArrive**: a broker does not close a connection while a response is arriving. It would fetch the
//!   same records again and never get them.

use std::time::Duration;

use highwater_core::ids::ConnectionId;
use highwater_core::outbox::{Part, PeerInput, Reply};

use super::{Event, OnConnection, Simulation};
use crate::network::Dialler;

/// How often a driver reports a partial response, as `client` does.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(250);

impl Simulation {
    /// Delays a response by the transfer time of its records, if it goes to a broker behind a narrow link.
    pub(super) fn maybe_trickle(&mut self, id: ConnectionId, reply: &Reply) {
        let Some(connection) = self.network.find(id) else { return };
        let Dialler::Shard { broker, .. } = connection.dialler else { return };
        let Some(rate) = self.brokers[broker].record_bytes_per_s else { return };
        let records: u64 = reply.parts.iter().filter(|part| matches!(part, Part::File(_))).map(Part::len).sum();
        let now = self.queue.now();
        connection.trickles_until = self.options.heal_at.min(now + Duration::from_millis(records * 1000 / rate));
        let mut at = now + PROGRESS_INTERVAL;
        while at < connection.trickles_until {
            self.queue.schedule(at, Event::Connection { id, what: OnConnection::Progress });
            at = at + PROGRESS_INTERVAL;
        }
    }

    pub(super) fn part_arrives(&mut self, id: ConnectionId) {
        let Some(connection) = self.network.find(id).filter(|connection| connection.client_listens) else { return };
        if let Dialler::Shard { broker, incarnation, shard, name } = connection.dialler
            && self.is_running(broker, incarnation)
        {
            self.give_peer_input(broker, shard, name, PeerInput::Progress);
        }
    }

    /// Checks a broker's close of an outgoing connection, which is always allowed if the peer has been unregistered.
    pub(super) fn judge_patience(&mut self, index: usize, id: ConnectionId) {
        let Some(connection) = self.network.find(id) else { return };
        let (other, is_arriving) = (connection.broker, connection.trickles_until > self.queue.now());
        self.oracle.require(!is_arriving || self.oracle.may_be_forgotten(other), "WaitsWhileBytesArrive", || {
            format!("broker {} closes its connection to broker {} while a response is arriving", index + 1, other + 1)
        });
    }
}
