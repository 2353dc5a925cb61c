//! Group commit: one fsync covers every batch that the shard has accepted since the previous one and that bypasses the
//! WAL.
//!
//! At most one fsync is in flight, and everything accepted meanwhile shares the next. Each fsync also records how far
//! the previous one reached (the recovery point), so that corruption below that offset is never mistaken for a torn
//! tail.
//!
//! An fsync costs the same CPU time for one kilobyte as for a hundred, so bulk traffic lingers before the next one: if
//! much was accepted while an fsync ran, more is likely to come. A producer that sends little, or waits for each
//! response, never triggers this. The shards align their fsyncs on a time grid, because a request waits for the slowest
//! of them.
//!
//! Invariants:
//! * Fsyncs complete in the order in which they were submitted.
//! * A partition's synced offset advances only on completion of an fsync that was submitted after the bytes were
//!   written.

use std::collections::BTreeSet;

use crate::disk::LogPath;
use crate::disk::Pin;
use crate::ids::{Offset, PartitionId, SyncToken};
use crate::limits::{SYNC_BULK_BYTES, SYNC_GATHERED_BYTES_MAX, SYNC_INTERVAL_UNDER_BULK};
use crate::measure::Histogram;
use crate::outbox::SyncRequest;
use crate::partition::requests::Caller;
use crate::time::Instant;

/// What a shard's next fsync must cover, and the fsync in flight.
#[derive(Default)]
pub(in crate::partition) struct SyncLane {
    dirty: BTreeSet<PartitionId>,
    directories: BTreeSet<LogPath>,
    waiters: Vec<Caller>,
    in_flight: Option<InFlight>,
    next_token: SyncToken,
    /// Bytes accepted since the last fsync was submitted.
    bytes: u64,
    /// When the last fsync was submitted.
    submitted_at: Instant,
    /// Whether much was accepted while the last fsync ran.
    is_bulk: bool,
    /// Whether the next fsync must not linger. A follower's next fetch, for example, usually waits for it.
    is_awaited: bool,
    /// The durations of fsyncs.
    latencies: Histogram,
}

/// An fsync that was submitted.
pub(in crate::partition) struct InFlight {
    token: SyncToken,
    /// How far it reaches in each partition.
    pub(in crate::partition) reached: Vec<(PartitionId, Offset)>,
    /// The requests that wait for its completion.
    pub(in crate::partition) waiters: Vec<Caller>,
}

impl SyncLane {
    /// The durations of fsyncs.
    pub(in crate::partition) fn latencies(&self) -> &Histogram {
        &self.latencies
    }

    /// Adds a partition to the next fsync.
    pub(in crate::partition) fn mark_dirty(&mut self, partition: PartitionId) {
        self.dirty.insert(partition);
    }

    /// Adds a partition that has appended `bytes` to the next fsync.
    pub(in crate::partition) fn mark_appended(&mut self, partition: PartitionId, bytes: u64) {
        self.mark_dirty(partition);
        self.bytes += bytes;
    }

    /// Adds a partition to the next fsync, and keeps that from lingering.
    pub(in crate::partition) fn mark_awaited(&mut self, partition: PartitionId) {
        self.mark_dirty(partition);
        self.is_awaited = true;
    }

    /// Requests another fsync without lingering. Returns its token.
    pub(super) fn await_next(&mut self) -> SyncToken {
        self.is_awaited = true;
        self.next_token
    }

    /// Adds a directory whose entries have changed to the next fsync.
    pub(in crate::partition) fn mark_directory(&mut self, directory: LogPath) {
        self.directories.insert(directory);
    }

    /// Makes the caller's request wait until everything written so far is durable.
    pub(in crate::partition) fn notify_after_sync(&mut self, caller: Caller) {
        self.waiters.push(caller);
    }

    /// When the next fsync is due, if one is needed.
    pub(super) fn due(&self) -> Option<Instant> {
        if self.in_flight.is_some() || self.is_clean() {
            return None;
        }
        let gathers = self.is_bulk && self.bytes < SYNC_GATHERED_BYTES_MAX;
        let only_bytes_wait = self.directories.is_empty() && self.waiters.is_empty() && !self.is_awaited;
        Some(if gathers && only_bytes_wait {
            self.submitted_at.next_multiple_of(SYNC_INTERVAL_UNDER_BULK)
        } else {
            Instant(0)
        })
    }

    /// Whether no fsync is needed or in flight.
    pub(in crate::partition) fn is_idle(&self) -> bool {
        self.in_flight.is_none() && self.is_clean()
    }

    fn is_clean(&self) -> bool {
        self.dirty.is_empty() && self.directories.is_empty() && self.waiters.is_empty() && !self.is_awaited
    }

    /// The partitions that the next sync must cover.
    pub(super) fn take_dirty(&mut self) -> BTreeSet<PartitionId> {
        std::mem::take(&mut self.dirty)
    }

    /// Submits an fsync of `files`, `directories` and all marked directories.
    pub(super) fn submit(
        &mut self,
        now: Instant,
        files: Vec<Pin>,
        directories: Vec<LogPath>,
        reached: Vec<(PartitionId, Offset)>,
    ) -> SyncRequest {
        assert!(self.in_flight.is_none(), "one sync at a time");
        self.directories.extend(directories);
        (self.bytes, self.submitted_at, self.is_awaited) = (0, now, false);
        let token = self.next_token;
        self.next_token = SyncToken(token.0 + 1);
        self.in_flight = Some(InFlight { token, reached, waiters: std::mem::take(&mut self.waiters) });
        SyncRequest { token, files, directories: std::mem::take(&mut self.directories).into_iter().collect() }
    }

    /// Completes the fsync in flight.
    pub(in crate::partition) fn complete(&mut self, now: Instant, token: SyncToken) -> InFlight {
        let in_flight = self.in_flight.take().expect("a sync ends after it was asked for");
        assert_eq!(in_flight.token, token, "syncs end in order");
        self.latencies.note(now - self.submitted_at);
        self.is_bulk = self.bytes >= SYNC_BULK_BYTES;
        in_flight
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::{PartitionIndex, ShardId, Ticket, TopicId};
    use crate::time::Instant;

    const PARTITION: PartitionId = PartitionId { topic: TopicId(1), index: PartitionIndex(0) };
    const SYNC_ENDS: u64 = 1_000_000;

    /// A lane whose first fsync, submitted at `submitted_at`, has completed; `bytes` were accepted while it ran.
    fn lane(submitted_at: Instant, bytes: u64) -> SyncLane {
        let mut lane = SyncLane::default();
        lane.mark_appended(PARTITION, 1);
        assert_eq!(lane.due(), Some(Instant(0)), "the first bytes after a pause wait for nothing");
        submit(&mut lane, submitted_at);
        if bytes > 0 {
            lane.mark_appended(PARTITION, bytes);
        }
        assert_eq!(lane.due(), None, "one sync at a time");
        lane.complete(submitted_at, SyncToken(0));
        lane
    }

    fn submit(lane: &mut SyncLane, now: Instant) {
        lane.take_dirty();
        lane.submit(now, Vec::new(), Vec::new(), Vec::new());
    }

    #[test]
    fn bulk_gathers_until_the_interval_is_over() {
        let interval = u64::try_from(SYNC_INTERVAL_UNDER_BULK.as_nanos()).unwrap();
        let submitted_at = Instant(7 * interval + 5);
        assert_eq!(lane(submitted_at, SYNC_BULK_BYTES).due(), Some(Instant(8 * interval)));
        assert_eq!(lane(submitted_at, SYNC_BULK_BYTES - 1).due(), Some(Instant(0)), "little waits for nothing");
        assert_eq!(lane(submitted_at, 0).due(), None);
        assert_eq!(lane(submitted_at, SYNC_GATHERED_BYTES_MAX).due(), Some(Instant(0)), "enough was gathered");
    }

    #[test]
    fn bulk_ends_with_a_sync_during_which_little_came() {
        let mut lane = lane(Instant(0), SYNC_BULK_BYTES);
        submit(&mut lane, Instant(SYNC_ENDS));
        lane.complete(Instant(SYNC_ENDS), SyncToken(1));
        lane.mark_appended(PARTITION, SYNC_BULK_BYTES);
        assert_eq!(lane.due(), Some(Instant(0)));
    }

    #[test]
    fn a_new_name_or_a_response_that_waits_ends_the_gathering() {
        let mut named = lane(Instant(0), SYNC_BULK_BYTES);
        named.mark_directory(LogPath::root());
        assert_eq!(named.due(), Some(Instant(0)));
        let mut awaited = lane(Instant(0), SYNC_BULK_BYTES);
        awaited.notify_after_sync((ShardId(1), Ticket(1)));
        assert_eq!(awaited.due(), Some(Instant(0)));
    }
}
