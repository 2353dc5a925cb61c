//! A queue of deadlines, at most one per connection.

use std::collections::{BTreeMap, BTreeSet};

use crate::ids::ConnectionId;
use crate::time::Instant;

/// See the [module](self).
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

    /// Takes a connection's alarm away.
    pub(super) fn clear(&mut self, id: ConnectionId) -> Option<Instant> {
        let at = self.times.remove(&id)?;
        self.order.remove(&(at, id));
        Some(at)
    }

    /// When the next one is due.
    pub(super) fn first(&self) -> Option<Instant> {
        self.order.first().map(|(at, _)| *at)
    }

    /// Takes away one that is due.
    pub(super) fn take_due(&mut self, now: Instant) -> Option<ConnectionId> {
        let &(_, id) = self.order.first().filter(|(at, _)| *at <= now)?;
        self.clear(id);
        Some(id)
    }
}
