//! Full syncs: one covers all changes of the logs and directories that were marked since the previous one.
//!
//! At most one is in flight. It also records how far earlier syncs reached (the recovery point), so that corruption below
//! that offset is never mistaken for a torn tail. An acknowledgement waits for a full sync only if its records rely on a
//! new file or a truncation; others need a WAL write or a tail sync (see `tails`).
//!
//! Invariants:
//! * A full sync is not submitted while a tail sync is in flight, so it completes after all earlier syncs.
//! * A partition's synced offset advances only on completion of an fsync that was submitted after the bytes were
//!   written.

use std::collections::BTreeSet;
use std::time::Duration;

use super::tails::TailSyncs;
use crate::disk::{LogPath, Pin, TailSlot};
use crate::ids::{Offset, PartitionId, SyncToken};
use crate::measure::Histogram;
use crate::outbox::SyncRequest;
use crate::partition::requests::Caller;
use crate::time::Instant;

/// What a shard's next fsync must cover, and the fsync in flight.
#[derive(Default)]
pub(in crate::partition) struct SyncQueue {
    pub(super) tails: TailSyncs,
    dirty: BTreeSet<PartitionId>,
    directories: BTreeSet<LogPath>,
    waiters: Vec<Caller>,
    in_flight: Option<InFlight>,
    next_token: SyncToken,
    /// When the last fsync was submitted.
    submitted_at: Instant,
    /// Whether the next fsync is needed even if nothing is marked.
    is_awaited: bool,
    /// The durations of fsyncs.
    latencies: Histogram,
}

/// An fsync that was submitted.
pub(in crate::partition) struct InFlight {
    token: SyncToken,
    /// When it was submitted, unless it covers no file and so says nothing about the device.
    pub(super) timed_from: Option<Instant>,
    /// How far it reaches in each partition.
    pub(in crate::partition) reached: Vec<(PartitionId, Offset)>,
    /// The requests that wait for its completion.
    pub(in crate::partition) waiters: Vec<Caller>,
}

impl SyncQueue {
    /// The durations of fsyncs.
    pub(in crate::partition) fn latencies(&self) -> &Histogram {
        &self.latencies
    }

    /// Adds a partition to the next full sync.
    pub(in crate::partition) fn mark_dirty(&mut self, partition: PartitionId) {
        self.dirty.insert(partition);
    }

    /// Requests another fsync. Returns its token.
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
        self.wanted_at().filter(|_| !self.tails.is_in_flight())
    }

    /// When the next tail sync is due. None overlaps while a full sync waits, or that one would starve.
    pub(super) fn tail_sync_due(&self) -> Option<Instant> {
        let due = self.tails.due()?;
        let yields = self.tails.is_in_flight() && self.wanted_at().is_some_and(|wanted_at| wanted_at <= due);
        (!yields).then_some(due)
    }

    /// When the next fsync would be due without tail syncs in flight.
    fn wanted_at(&self) -> Option<Instant> {
        if self.in_flight.is_some() {
            return None;
        }
        if self.is_clean() { self.tails.recovery_points_due() } else { Some(Instant(0)) }
    }

    /// Whether no fsync is needed or in flight.
    pub(in crate::partition) fn is_idle(&self) -> bool {
        self.in_flight.is_none() && self.is_clean() && self.tails.is_idle()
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
        self.submitted_at = now;
        self.is_awaited = false;

        let token = self.next_token;
        self.next_token = SyncToken(token.0 + 1);
        let timed_from = (!files.is_empty()).then_some(now);
        self.in_flight = Some(InFlight { token, timed_from, reached, waiters: std::mem::take(&mut self.waiters) });
        SyncRequest { token, files, directories: std::mem::take(&mut self.directories).into_iter().collect() }
    }

    /// Completes the fsync in flight.
    pub(in crate::partition) fn complete(&mut self, now: Instant, token: SyncToken) -> InFlight {
        let in_flight = self.in_flight.take().expect("a sync ends after it was asked for");
        assert_eq!(in_flight.token, token, "syncs end in order");
        self.latencies.note(now - self.submitted_at);
        self.tails.resume_deferred();
        in_flight
    }

    /// Completes a tail sync. Returns its logs and its duration.
    pub(super) fn complete_tails(&mut self, now: Instant, slot: TailSlot) -> (BTreeSet<PartitionId>, Duration) {
        let (logs, latency) = self.tails.complete(now, slot);
        self.latencies.note(latency);
        (logs, latency)
    }
}
