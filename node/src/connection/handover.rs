//! The driver's part in moving a connection to another shard. `core/src/gateway/handover.rs` has the protocol.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use highwater_core::ids::ShardId;
use highwater_core::outbox::ReleasedConnection;

/// A shard takes no connection from one that has so many fewer. Otherwise all producers of a busy partition would end
/// up on one core.
const IMBALANCE_MAX: usize = 8;

/// The progress of a handover.
#[derive(Debug)]
pub(super) enum Handover {
    /// The gateway has proposed it.
    Proposed(Placement),
    /// The connection is not read until the gateway releases it or declines.
    Requested(Placement),
    /// The connection leaves when it has sent its responses.
    Released(Departure),
}

/// Where a released connection goes, and the state that it takes along.
#[derive(Debug)]
pub struct Departure {
    /// Its next shard.
    pub placement: Placement,
    /// What that shard's gateway needs to know of it.
    pub state: Box<dyn ReleasedConnection>,
}

/// The number of connections of each shard, including those that are on their way to it.
#[derive(Clone, Debug)]
pub struct ConnectionCounts(Arc<[AtomicUsize]>);

impl ConnectionCounts {
    /// For so many shards, including the controller's.
    pub fn new(shards: usize) -> Self {
        Self((0..shards).map(|_| AtomicUsize::new(0)).collect())
    }

    /// Counts a connection on a shard.
    pub fn place(&self, shard: ShardId) -> Placement {
        self.of(shard).fetch_add(1, Ordering::Relaxed);
        Placement { shard, counts: self.clone() }
    }

    fn of(&self, shard: ShardId) -> &AtomicUsize {
        &self.0[usize::from(shard.0)]
    }
}

/// Counts as one connection of a shard until it is dropped.
#[derive(Debug)]
pub struct Placement {
    shard: ShardId,
    counts: ConnectionCounts,
}

impl Placement {
    /// The shard that counts it.
    pub fn shard(&self) -> ShardId {
        self.shard
    }

    /// A placement on `target`, unless that shard has too many connections compared with this one.
    pub(super) fn try_other(&self, target: ShardId) -> Option<Self> {
        let count = |shard| self.counts.of(shard).load(Ordering::Relaxed);
        (count(target) < count(self.shard) + IMBALANCE_MAX).then(|| self.counts.place(target))
    }
}

impl Drop for Placement {
    fn drop(&mut self) {
        self.counts.of(self.shard).fetch_sub(1, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_producers_of_one_partition_do_not_all_move_to_its_shard() {
        let counts = ConnectionCounts::new(3);
        let _at_owner: Vec<_> = (0..100).map(|_| counts.place(ShardId(1))).collect();
        let others: Vec<_> = (0..100).map(|_| counts.place(ShardId(2))).collect();

        let moving: Vec<_> = others.iter().filter_map(|placement| placement.try_other(ShardId(1))).collect();
        assert_eq!(moving.len(), IMBALANCE_MAX);

        drop(moving);
        assert!(others[0].try_other(ShardId(1)).is_some(), "abandoned handovers do not count");
    }
}
