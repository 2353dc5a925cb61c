//! A queue of deadlines, at most one per connection.

use std::collections::{BTreeMap, BTreeSet};

use crate::ids::ConnectionId;
use crate::time::Instant;

/// At most one deadline for each connection, ordered by time.
#[derive(Debug, Default)]
pub(super) struct Alarms {
    times: BTreeMap<ConnectionId, Instant>,
    order: BTreeSet<(Instant, ConnectionId)>,
}

impl Alarms {
    /// Sets a connection's alarm, unless it has a later one.
    pub(super) fn set(&mut self, id: ConnectionId, at: Instant) {
        let at = self.clear(id).map_or(at, |before| before.max(at));
        self.times.insert(id, at);
        self.order.insert((at, id));
    }

    /// Cancels a connection's alarm.
    pub(super) fn clear(&mut self, id: ConnectionId) -> Option<Instant> {
        let at = self.times.remove(&id)?;
        self.order.remove(&(at, id));
        Some(at)
    }

    /// The time of the earliest alarm.
    pub(super) fn first(&self) -> Option<Instant> {
        self.order.first().map(|(at, _)| *at)
    }

    /// Removes an alarm that is due, and returns its connection.
    pub(super) fn take_due(&mut self, now: Instant) -> Option<ConnectionId> {
        let &(_, id) = self.order.first().filter(|(at, _)| *at <= now)?;
        self.clear(id);
        Some(id)
    }
}
