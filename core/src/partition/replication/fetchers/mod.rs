//! The fetch loops of a shard's followers: one for each [lane](FetchLane) to each broker that it follows.
//!
//! A loop has its own incremental fetch session and at most one fetch in flight. Requests and responses are plain
//! values; the shard owns the connections.
//!
//! A loop fetches ahead of its syncs, so that records reach the follower's disk about when they reach the leader's. Each
//! fetch names the durable offset separately, and [`reports`] raise it while the fetch waits for records.
//!
//! Invariants, of which [`ReplicaFetchers::check`] asserts the first:
//! * A partition is fetched by at most one loop.
//! * A response is used only for the request in flight, and only for partitions that are still in the leader epoch of
//!   that request.
//! * The first fetch of a partition in a leader epoch, or after a pause, is not ahead. So a log is durable before it is
//!   compared with the leader's, and no report concerns records that the same leader has it truncate.
//!
//! Sources: KIP-227 (sessions), KIP-903 (broker epochs), KIP-1166 (high watermarks in requests).

mod fetcher;
mod reports;
#[cfg(test)]
mod tests;
mod unsynced;

use std::collections::BTreeMap;

use fetcher::Fetcher;
use highwater_wire::fetch::{FetchRequest, FetchResponse, PartitionData};

use crate::config::FetcherConfig;
use crate::ids::{BrokerId, LeaderEpoch, Offset, PartitionId};
use crate::time::{Instant, Reason, WallMs};

/// Identifies a fetch request within its shard.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct FetchNumber(pub u64);

/// Which of two connections to a leader a fetch uses, so that no write waits for a response full of old records.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum FetchLane {
    /// For the replicas that the high watermark may wait for.
    Live,
    /// For replicas outside the ISR that are behind the high watermark.
    CatchUp,
}

impl FetchLane {
    /// Both lanes.
    pub const ALL: [Self; 2] = [Self::Live, Self::CatchUp];
}

/// A request for a leader: a fetch, or a [sync report](crate::message::is_sync_report).
#[derive(Clone, Debug, PartialEq)]
pub struct ReplicaFetch {
    /// The leader of the partitions in it.
    pub leader: BrokerId,
    /// The connection to use.
    pub lane: FetchLane,
    /// Returned together with the response.
    pub number: FetchNumber,
    /// What to send.
    pub request: FetchRequest,
}

/// A follower's fetch position in one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::partition) struct Position {
    pub(in crate::partition) leader_epoch: LeaderEpoch,
    pub(in crate::partition) offset: Offset,
    /// The offset up to which the log counts towards the high watermark. Below `offset` while a sync is outstanding.
    pub(in crate::partition) counted: Offset,
    /// The epoch of the last record, if there is one.
    pub(in crate::partition) last_fetched_epoch: Option<LeaderEpoch>,
    pub(in crate::partition) log_start_offset: Offset,
    pub(in crate::partition) high_watermark: Offset,
    /// The leader epoch in which the log was found to be damaged, if it is.
    pub(in crate::partition) damaged_in: Option<LeaderEpoch>,
    /// Whether the replica is outside the ISR, and has yet to learn how far behind it is.
    pub(in crate::partition) is_lag_unknown: bool,
}

impl Position {
    /// Whether the fetch offset is ahead of the syncs.
    fn is_ahead(&self) -> bool {
        self.counted < self.offset
    }
}

/// The fetching broker.
#[derive(Clone, Copy, Debug)]
pub(super) struct Identity {
    pub(in crate::partition) broker: BrokerId,
    pub(in crate::partition) broker_epoch: i64,
    /// Its wall clock time.
    pub(in crate::partition) wall: WallMs,
}

/// One partition of a fetch response.
#[derive(Debug)]
pub(in crate::partition) struct FetchedRow {
    pub(in crate::partition) partition: PartitionId,
    /// The position that the follower sent.
    pub(in crate::partition) sent: Position,
    pub(in crate::partition) data: PartitionData,
}

/// The fetch loops of one shard.
pub(in crate::partition) struct ReplicaFetchers {
    config: FetcherConfig,
    by_leader: BTreeMap<(BrokerId, FetchLane), Fetcher>,
    /// The key of each partition's loop.
    leaders: BTreeMap<PartitionId, (BrokerId, FetchLane)>,
    next: FetchNumber,
}

impl ReplicaFetchers {
    pub(super) fn new(config: FetcherConfig) -> Self {
        Self { config, by_leader: BTreeMap::new(), leaders: BTreeMap::new(), next: FetchNumber::default() }
    }

    /// Starts to fetch a partition from this leader in this epoch, ending any pause.
    pub(in crate::partition) fn assign(&mut self, partition: PartitionId, leader: BrokerId, leader_epoch: LeaderEpoch) {
        self.assign_to(partition, (leader, FetchLane::Live), leader_epoch);
    }

    /// Moves a partition whose response has just arrived to a lane.
    pub(super) fn set_lane(&mut self, partition: PartitionId, lane: FetchLane, leader_epoch: LeaderEpoch) {
        if let Some(&(leader, _)) = self.leaders.get(&partition).filter(|(_, current)| *current != lane) {
            self.assign_to(partition, (leader, lane), leader_epoch);
        }
    }

    fn assign_to(&mut self, partition: PartitionId, leader: (BrokerId, FetchLane), leader_epoch: LeaderEpoch) {
        if self.leaders.get(&partition).is_some_and(|&known| known != leader) {
            self.remove(partition);
        }
        self.leaders.insert(partition, leader);
        self.by_leader.entry(leader).or_default().assign(partition, leader_epoch);
    }

    /// Stops fetching a partition.
    pub(in crate::partition) fn remove(&mut self, partition: PartitionId) {
        let Some(leader) = self.leaders.remove(&partition) else { return };
        let fetcher = self.by_leader.get_mut(&leader).expect("a partition's leader has a loop");
        fetcher.remove(partition);
        if fetcher.is_empty() {
            self.by_leader.remove(&leader);
        }
    }

    /// Pauses a partition for the backoff time, after a failure.
    pub(in crate::partition) fn back_off(&mut self, now: Instant, partition: PartitionId) {
        let until = now + self.config.backoff;
        self.with(partition, |fetcher| fetcher.pause(partition, Some(until)));
    }

    /// Pauses a partition until the given time.
    pub(super) fn pause_until(&mut self, partition: PartitionId, until: Instant) {
        self.with(partition, |fetcher| fetcher.pause(partition, Some(until)));
    }

    /// Pauses a partition until [`Self::resume`].
    pub(in crate::partition) fn pause(&mut self, partition: PartitionId) {
        self.with(partition, |fetcher| fetcher.pause(partition, None));
    }

    /// Resumes a paused partition.
    pub(in crate::partition) fn resume(&mut self, partition: PartitionId) {
        self.with(partition, |fetcher| fetcher.resume(partition));
    }

    /// Makes the next request carry a partition's position, which has changed without a response from the leader.
    pub(in crate::partition) fn refresh(&mut self, partition: PartitionId) {
        self.with(partition, |fetcher| fetcher.refresh(partition));
    }

    /// Makes the loops report the progress of a sync or a WAL write that has completed.
    pub(in crate::partition) fn note_synced(&mut self) {
        for fetcher in self.by_leader.values_mut() {
            fetcher.note_synced();
        }
    }

    fn with(&mut self, partition: PartitionId, change: impl FnOnce(&mut Fetcher)) {
        let fetcher = self.leaders.get(&partition).and_then(|leader| self.by_leader.get_mut(leader));
        if let Some(fetcher) = fetcher {
            change(fetcher);
        }
    }

    /// When the next pause or backoff ends.
    pub(super) fn poll_timeout(&self) -> Option<(Instant, Reason)> {
        self.by_leader.values().filter_map(Fetcher::resumes_at).min().map(|at| (at, "replica fetch"))
    }

    /// The requests that can be sent now. `position` returns a follower's position, or `None` while it waits for an
    /// fsync.
    pub(super) fn poll(
        &mut self,
        now: Instant,
        me: Identity,
        position: impl Fn(PartitionId) -> Option<Position>,
    ) -> Vec<ReplicaFetch> {
        let mut fetches = Vec::new();
        for (&(leader, lane), fetcher) in &mut self.by_leader {
            let request = match fetcher.is_fetching() {
                true => fetcher.next_report(self.next, me, &position),
                false => fetcher.next_fetch(now, self.next, &self.config, me, &position),
            };
            let Some(request) = request else { continue };
            fetches.push(ReplicaFetch { leader, lane, number: self.next, request });
            self.next = FetchNumber(self.next.0 + 1);
        }
        fetches
    }

    /// Handles a response. Returns its partitions that are still followed in the leader epoch of the request.
    pub(in crate::partition) fn handle_response(
        &mut self,
        now: Instant,
        leader: BrokerId,
        number: FetchNumber,
        response: FetchResponse,
    ) -> Vec<FetchedRow> {
        let backoff = self.config.backoff;
        let Some(fetcher) = self.end_request(leader, number) else { return Vec::new() };
        fetcher.handle_response(now, response, backoff)
    }

    /// Handles a request that will get no response.
    pub(in crate::partition) fn handle_failure(&mut self, now: Instant, leader: BrokerId, number: FetchNumber) {
        let backoff = self.config.backoff;
        if let Some(fetcher) = self.end_request(leader, number) {
            fetcher.handle_failure(now, backoff);
        }
    }

    /// When the loop that fetches a partition has last had a response.
    pub(super) fn responded_at(&self, partition: PartitionId) -> Option<Instant> {
        self.by_leader.get(self.leaders.get(&partition)?)?.responded_at
    }

    /// Ends a request. Returns its loop, if it is the fetch in flight there.
    fn end_request(&mut self, leader: BrokerId, number: FetchNumber) -> Option<&mut Fetcher> {
        let mut lanes = self.by_leader.range_mut((leader, FetchLane::Live)..=(leader, FetchLane::CatchUp));
        lanes.find_map(|(_, fetcher)| fetcher.end_request(number).then_some(fetcher))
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
