//! The fetch loops of a shard's followers: one for each broker that leads something this shard follows.
//!
//! A loop has at most one request under way, in an incremental session of its own. It asks again when all that the last
//! answer brought counts here, which by default means synced: the offset that a follower fetches from tells its leader
//! what is safe. Requests and answers are values; who carries them knows the connections.
//!
//! Invariants, asserted by [`ReplicaFetchers::check`]:
//! * A partition is fetched from one broker at most.
//! * An answer is used only for the request under way, and only for partitions still followed in the leader epoch in which
//!   they were asked for.
//!
//! Sources: KIP-227 (sessions), KIP-903 (broker epochs), KIP-1166 (high watermarks in requests).

mod fetcher;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use fetcher::Fetcher;
use highwater_wire::fetch::{FetchRequest, FetchResponse, PartitionData};

use crate::config::FetcherConfig;
use crate::ids::{BrokerId, LeaderEpoch, Offset, PartitionId};
use crate::time::{Instant, Reason, WallMs};

/// Names a fetch within its shard.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct FetchNumber(pub u64);

/// A request for a leader.
#[derive(Clone, Debug, PartialEq)]
pub struct ReplicaFetch {
    /// Who leads the partitions in it.
    pub leader: BrokerId,
    /// Comes back with the answer.
    pub number: FetchNumber,
    /// What to send.
    pub request: FetchRequest,
}

/// Where a follower stands in one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Position {
    pub(super) leader_epoch: LeaderEpoch,
    pub(super) offset: Offset,
    /// The epoch of the last record, if there is one.
    pub(super) last_fetched_epoch: Option<LeaderEpoch>,
    pub(super) log_start_offset: Offset,
    pub(super) high_watermark: Offset,
}

/// Who fetches.
#[derive(Clone, Copy, Debug)]
pub(super) struct Identity {
    pub(super) broker: BrokerId,
    pub(super) broker_epoch: i64,
    /// What its wall clock shows.
    pub(super) wall: WallMs,
}

/// What a leader has told of one partition.
#[derive(Debug)]
pub(super) struct FetchedRow {
    pub(super) partition: PartitionId,
    /// Where the follower stood when it asked.
    pub(super) sent: Position,
    pub(super) data: PartitionData,
}

/// The fetch loops of one shard.
pub(super) struct ReplicaFetchers {
    config: FetcherConfig,
    by_leader: BTreeMap<BrokerId, Fetcher>,
    leaders: BTreeMap<PartitionId, BrokerId>,
    next: FetchNumber,
}

impl ReplicaFetchers {
    pub(super) fn new(config: FetcherConfig) -> Self {
        Self { config, by_leader: BTreeMap::new(), leaders: BTreeMap::new(), next: FetchNumber::default() }
    }

    /// Fetches a partition from this leader in this epoch from now on, at once and whatever happened before.
    pub(super) fn assign(&mut self, partition: PartitionId, leader: BrokerId, leader_epoch: LeaderEpoch) {
        if self.leaders.get(&partition).is_some_and(|&known| known != leader) {
            self.remove(partition);
        }
        self.leaders.insert(partition, leader);
        self.by_leader.entry(leader).or_default().assign(partition, leader_epoch);
    }

    /// Fetches a partition no longer.
    pub(super) fn remove(&mut self, partition: PartitionId) {
        let Some(leader) = self.leaders.remove(&partition) else { return };
        let fetcher = self.by_leader.get_mut(&leader).expect("a partition's leader has a loop");
        fetcher.remove(partition);
        if fetcher.is_empty() {
            self.by_leader.remove(&leader);
        }
    }

    /// Leaves a partition alone for the time that failures are left alone.
    pub(super) fn back_off(&mut self, now: Instant, partition: PartitionId) {
        let until = now + self.config.backoff;
        self.with(partition, |fetcher| fetcher.pause(partition, Some(until)));
    }

    /// Leaves a partition alone until then.
    pub(super) fn rest(&mut self, partition: PartitionId, until: Instant) {
        self.with(partition, |fetcher| fetcher.pause(partition, Some(until)));
    }

    /// Leaves a partition alone until [`Self::resume`].
    pub(super) fn pause(&mut self, partition: PartitionId) {
        self.with(partition, |fetcher| fetcher.pause(partition, None));
    }

    /// Goes on with a partition.
    pub(super) fn resume(&mut self, partition: PartitionId) {
        self.with(partition, |fetcher| fetcher.resume(partition));
    }

    fn with(&mut self, partition: PartitionId, change: impl FnOnce(&mut Fetcher)) {
        let fetcher = self.leaders.get(&partition).and_then(|leader| self.by_leader.get_mut(leader));
        if let Some(fetcher) = fetcher {
            change(fetcher);
        }
    }

    /// When something can be fetched that cannot be now.
    pub(super) fn poll_timeout(&self) -> Option<(Instant, Reason)> {
        self.by_leader.values().filter_map(Fetcher::resumes_at).min().map(|at| (at, "replica fetch"))
    }

    /// The requests that can be sent now. `position` says where a follower stands, or that it cannot tell before a sync.
    pub(super) fn poll(
        &mut self,
        now: Instant,
        me: Identity,
        position: impl Fn(PartitionId) -> Option<Position>,
    ) -> Vec<ReplicaFetch> {
        let mut fetches = Vec::new();
        for (&leader, fetcher) in &mut self.by_leader {
            let Some(request) = fetcher.next_request(now, self.next, &self.config, me, &position) else { continue };
            fetches.push(ReplicaFetch { leader, number: self.next, request });
            self.next = FetchNumber(self.next.0 + 1);
        }
        fetches
    }

    /// Takes an answer; returns what it says of partitions that are still followed as they were when it was asked for.
    pub(super) fn handle_response(
        &mut self,
        now: Instant,
        leader: BrokerId,
        number: FetchNumber,
        response: FetchResponse,
    ) -> Vec<FetchedRow> {
        let Some(fetcher) = self.by_leader.get_mut(&leader) else { return Vec::new() };
        fetcher.handle_response(now, number, response, self.config.backoff)
    }

    /// A request will not be answered.
    pub(super) fn handle_failure(&mut self, now: Instant, leader: BrokerId, number: FetchNumber) {
        if let Some(fetcher) = self.by_leader.get_mut(&leader) {
            fetcher.handle_failure(now, number, self.config.backoff);
        }
    }

    /// Asserts the invariants in the module's head.
    pub(super) fn check(&self) {
        let fetched: usize = self.by_leader.values().map(Fetcher::len).sum();
        assert_eq!(fetched, self.leaders.len(), "a partition is fetched from one broker");
        for (leader, fetcher) in &self.by_leader {
            assert!(!fetcher.is_empty(), "a loop without partitions ends");
            fetcher.check(|partition| self.leaders.get(&partition) == Some(leader));
        }
    }
}
