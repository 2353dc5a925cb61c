//! Links so narrow that one response takes longer than any timeout.
//!
//! Property:
//! * **WaitsWhileBytesArrive**: a broker does not close a connection while a response is arriving. It would fetch the
//!   same records again and never get them.

use std::time::Duration;

use highwater_core::ids::ConnectionId;
use highwater_core::outbox::{Part, Reply};

use super::{Environment, Event, OnConnection};
use crate::network::{Dialler, Network};

/// How often a driver reports a partial response, as `client` does.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(250);

/// Delays a response by the transfer time of its records, if it goes to a broker behind a narrow link.
pub(super) fn maybe_trickle(env: &mut Environment, network: &mut Network, id: ConnectionId, reply: &Reply) {
    let Some(connection) = network.find(id) else { return };
    let Dialler::Shard { broker, .. } = connection.dialler else { return };
    let Some(rate) = env.brokers[broker].record_bytes_per_s else { return };
    let records: u64 = reply.parts.iter().filter(|part| matches!(part, Part::File(_))).map(Part::len).sum();
    let now = env.queue.now();
    connection.trickles_until = env.options.heal_at.min(now + Duration::from_millis(records * 1000 / rate));
    let mut at = now + PROGRESS_INTERVAL;
    while at < connection.trickles_until {
        env.queue.schedule(at, Event::Connection { id, what: OnConnection::Progress });
        at = at + PROGRESS_INTERVAL;
    }
}

/// Checks a broker's close of an outgoing connection, which is always allowed if the peer has been unregistered.
pub(super) fn judge_patience(env: &mut Environment, network: &mut Network, index: usize, id: ConnectionId) {
    let Some(connection) = network.find(id) else { return };
    let (other, is_arriving) = (connection.broker, connection.trickles_until > env.queue.now());
    env.oracle.require(!is_arriving || env.oracle.may_be_forgotten(other), "WaitsWhileBytesArrive", || {
        format!("broker {} closes its connection to broker {} while a response is arriving", index + 1, other + 1)
    });
}
