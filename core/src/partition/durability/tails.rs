//! Group commit in the segments: one *tail sync* covers every batch that the shard has accepted since the previous one
//! and that bypasses the WAL. It covers nothing else, and does not wait for a full sync in flight (see `fsync`).
//!
//! A sync costs the same CPU time for one kilobyte as for a hundred, so bulk traffic in small batches lingers before the
//! next one: if much was accepted while a sync ran, more is likely to come. A producer that sends little, or waits for
//! each response, never triggers this. The shards align their syncs on a time grid, because a request waits for the
//! slowest of them.
//!
//! On a slow device the next sync begins while others are in flight, for the logs that are in none of them.
//!
//! Invariants:
//! * A log is in one tail sync at a time, so its records are acknowledged in order. Its next write repeats the segment's
//!   last block, and a device may reorder concurrent writes.
//! * A log that was marked is pending, queued, deferred, or left to a full sync, until its records are durable.
//! * A full sync for a log's recovery point is due [`RECOVERY_POINT_DELAY`] after its tail sync at the latest.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::overlap::RecentLatencies;
use crate::disk::TailSlot;
use crate::ids::PartitionId;
use crate::limits::{SYNC_BULK_BYTES, SYNC_GATHERED_BYTES_MAX, SYNC_INTERVAL_UNDER_BULK};
use crate::time::Instant;

/// How long the recovery points of tail syncs are gathered.
const RECOVERY_POINT_DELAY: Duration = Duration::from_millis(100);

/// The duration of a tail sync from which the next ones overlap.
const OVERLAP_LATENCY_MIN: Duration = Duration::from_millis(2);

/// The logs that wait for a tail sync, and those in flight.
#[derive(Default)]
pub(super) struct TailSyncs {
    pending: BTreeSet<PartitionId>,
    /// The logs that wait for the full sync in flight.
    deferred: BTreeSet<PartitionId>,
    in_flight: BTreeMap<TailSlot, InFlight>,
    recent_latencies: RecentLatencies,
    /// The logs whose recovery points are behind, and when to record them.
    unrecorded: Option<(Instant, BTreeSet<PartitionId>)>,
    /// Bytes accepted since the last sync was submitted.
    bytes: u64,
    submitted_at: Instant,
    /// Whether much was accepted while the last sync ran.
    is_bulk: bool,
    /// Whether the next sync must not linger.
    is_awaited: bool,
}

struct InFlight {
    submitted_at: Instant,
    logs: BTreeSet<PartitionId>,
    /// The logs of this sync that have appended since, and need another sync.
    queued: BTreeSet<PartitionId>,
}

impl TailSyncs {
    /// Adds a log that has appended `bytes` to the next sync.
    pub(super) fn mark_appended(&mut self, id: PartitionId, bytes: u64) {
        self.enqueue(id);
        self.bytes += bytes;
    }

    /// Adds a log to the next sync, and keeps that from lingering.
    pub(super) fn mark_awaited(&mut self, id: PartitionId) {
        self.enqueue(id);
        self.is_awaited = true;
    }

    fn enqueue(&mut self, id: PartitionId) {
        match self.in_flight.values_mut().find(|sync| sync.logs.contains(&id)) {
            Some(sync) => sync.queued.insert(id),
            None => self.pending.insert(id),
        };
    }

    /// Sets a log aside until [`Self::resume_deferred`].
    pub(super) fn defer(&mut self, id: PartitionId) {
        self.deferred.insert(id);
    }

    /// Adds the deferred logs to the next sync, after a full sync has completed.
    pub(super) fn resume_deferred(&mut self) {
        for id in std::mem::take(&mut self.deferred) {
            self.mark_awaited(id);
        }
    }

    pub(super) fn is_in_flight(&self) -> bool {
        !self.in_flight.is_empty()
    }

    pub(super) fn is_idle(&self) -> bool {
        self.pending.is_empty() && !self.is_in_flight()
    }

    /// When the next sync is due, if one is needed.
    pub(super) fn due(&self) -> Option<Instant> {
        if self.pending.is_empty() || self.in_flight.len() == TailSlot::COUNT {
            return None;
        }
        if self.is_in_flight() {
            return Some(self.submitted_at + self.recent_latencies.spacing(TailSlot::COUNT, OVERLAP_LATENCY_MIN)?);
        }

        let lingers = self.is_bulk && self.bytes < SYNC_GATHERED_BYTES_MAX && !self.is_awaited;
        Some(if lingers { self.submitted_at.next_multiple_of(SYNC_INTERVAL_UNDER_BULK) } else { Instant(0) })
    }

    /// Takes the logs of the next sync.
    pub(super) fn take_pending(&mut self, now: Instant) -> BTreeSet<PartitionId> {
        self.bytes = 0;
        self.submitted_at = now;
        self.is_awaited = false;
        std::mem::take(&mut self.pending)
    }

    /// Begins a sync for logs that were just taken as pending.
    pub(super) fn submit(&mut self, logs: BTreeSet<PartitionId>) -> TailSlot {
        let slot = TailSlot::all().find(|slot| !self.in_flight.contains_key(slot)).expect("a due sync has a slot");
        self.in_flight.insert(slot, InFlight { submitted_at: self.submitted_at, logs, queued: BTreeSet::new() });
        slot
    }

    /// Completes a sync. Returns its logs and its duration.
    pub(super) fn complete(&mut self, now: Instant, slot: TailSlot) -> (BTreeSet<PartitionId>, Duration) {
        let mut sync = self.in_flight.remove(&slot).expect("a sync ends after it was asked for");
        let latency = now - sync.submitted_at;
        self.recent_latencies.note(latency);
        self.is_bulk = self.bytes >= SYNC_BULK_BYTES;
        self.pending.append(&mut sync.queued);

        let (_, unrecorded) = self.unrecorded.get_or_insert_with(|| (now + RECOVERY_POINT_DELAY, BTreeSet::new()));
        unrecorded.extend(&sync.logs);
        (sync.logs, latency)
    }

    /// When a full sync must record recovery points.
    pub(super) fn recovery_points_due(&self) -> Option<Instant> {
        self.unrecorded.as_ref().map(|(due, _)| *due)
    }

    /// Takes the logs whose recovery points are due.
    pub(super) fn take_unrecorded(&mut self, now: Instant) -> BTreeSet<PartitionId> {
        self.unrecorded.take_if(|(due, _)| *due <= now).map(|(_, logs)| logs).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::{PartitionIndex, TopicId};

    const PARTITION: PartitionId = PartitionId { topic: TopicId(1), index: PartitionIndex(0) };
    const LATER: Instant = Instant(10_000_000);

    /// The first sync, submitted at `submitted_at`, has completed; `bytes` were accepted while it ran.
    fn after_first_sync(submitted_at: Instant, bytes: u64) -> TailSyncs {
        let mut tails = TailSyncs::default();
        tails.mark_appended(PARTITION, 1);
        assert_eq!(tails.due(), Some(Instant(0)), "the first bytes after a pause wait for nothing");
        let slot = submit(&mut tails, submitted_at);
        if bytes > 0 {
            tails.mark_appended(PARTITION, bytes);
        }
        assert_eq!(tails.due(), None, "a log has one sync at a time");
        tails.complete(submitted_at, slot);
        tails
    }

    fn submit(tails: &mut TailSyncs, now: Instant) -> TailSlot {
        let logs = tails.take_pending(now);
        tails.submit(logs)
    }

    #[test]
    fn bulk_gathers_until_the_interval_is_over() {
        let interval = u64::try_from(SYNC_INTERVAL_UNDER_BULK.as_nanos()).unwrap();
        let due = |bytes| after_first_sync(Instant(7 * interval + 5), bytes).due();
        assert_eq!(due(SYNC_BULK_BYTES), Some(Instant(8 * interval)));
        assert_eq!(due(SYNC_BULK_BYTES - 1), Some(Instant(0)), "little waits for nothing");
        assert_eq!(due(0), None);
        assert_eq!(due(SYNC_GATHERED_BYTES_MAX), Some(Instant(0)), "enough was gathered");
    }

    #[test]
    fn bulk_ends_with_a_sync_during_which_little_came() {
        let mut tails = after_first_sync(Instant(0), SYNC_BULK_BYTES);
        let slot = submit(&mut tails, LATER);
        tails.complete(LATER, slot);
        tails.mark_appended(PARTITION, SYNC_BULK_BYTES);
        assert_eq!(tails.due(), Some(Instant(0)));
    }

    #[test]
    fn an_awaited_append_ends_the_gathering() {
        let mut tails = after_first_sync(Instant(0), SYNC_BULK_BYTES);
        tails.mark_awaited(PARTITION);
        assert_eq!(tails.due(), Some(Instant(0)));
    }

    #[test]
    fn later_syncs_do_not_put_off_the_recovery_points() {
        let mut tails = after_first_sync(Instant(0), 1);
        let slot = submit(&mut tails, LATER);
        tails.complete(LATER, slot);
        assert_eq!(tails.take_unrecorded(LATER), [].into());
        assert_eq!(tails.take_unrecorded(Instant(0) + RECOVERY_POINT_DELAY), [PARTITION].into());
    }
}
