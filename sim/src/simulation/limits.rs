//! The limit that the driver enforces, and the counts of the limits that a run has reached.

use highwater_core::Input;
use highwater_core::ids::ConnectionId;
use highwater_core::limits::CONNECTION_REQUESTS_MAX;
use highwater_core::measure::Gauge;
use highwater_core::outbox::Outbox;

use super::Environment;
use crate::network::Network;

/// Whether a new connection exceeds `max.connections`. As in `node`, the inter-broker listener is exempt.
pub(super) fn exceeds_connection_limit(env: &Environment, network: &mut Network, id: ConnectionId) -> bool {
    let Some(connection) = network.find(id) else { return false };
    let index = connection.broker;
    let broker = &env.brokers[index];
    let is_limited = |listener| !broker.config.is_internal(listener);
    let Some(limit) = broker.limits.connections.filter(|_| is_limited(connection.listener)) else { return false };

    let accepted = network.accepted_by(index, broker.incarnation);
    accepted.filter(|other| is_limited(other.listener)).count() >= limit as usize
}

/// Counts the limit for which an overloaded shard has paused a connection.
pub(super) fn count_pause(env: &mut Environment, network: &mut Network, id: ConnectionId) {
    let Some(connection) = network.find(id) else { return };
    let broker = &mut env.brokers[connection.broker];
    let Some((limit, (_, shard))) = broker.limits.bytes_in_progress.zip(connection.accepted) else { return };
    if connection.requests_in_progress > CONNECTION_REQUESTS_MAX {
        env.outcome.branch("limit reached: requests of a connection");
    }

    let now = broker.now(env.queue.now());
    let Some(process) = &mut broker.process else { return };
    let mut out = Outbox::default();
    process.shard(shard).machine.handle(now, Input::Measure, &mut out);
    let bytes = out.measures.first().and_then(|measures| measures.gauges.get(&Gauge::RequestBytesInProgress));
    if bytes.is_some_and(|bytes| *bytes as u64 >= limit) {
        env.outcome.branch("limit reached: bytes in progress");
    }
}
