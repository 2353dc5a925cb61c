//! Makes a shard's logs durable: fsyncs, the WAL, recovery points, checkpoints and crash-safe truncation.
//!
//! Other parts mark logs as dirty in the [`SyncQueue`] or hand appends to the [`Wal`]. [`Durability`] turns both into
//! disk requests, and records in the logs how far each completed request reached.
//!
//! An append becomes durable in one of three ways:
//! * A *WAL write* copies it to the shard's write-ahead log (`wal`). That is the usual way for small appends.
//! * A *tail sync* fsyncs the log's active segment (`tails`).
//! * A *full sync* also covers indexes, directories and recovery points (`fsync`), and is needed after a segment roll.
//!
//! All three advance the log's *synced* offset, which acknowledgements wait for. Only syncs advance its *flushed*
//! offset, which becomes its recovery point.
//!
//! Invariant: a recovery point never exceeds the offset up to which its log's segments are fsynced.

mod checkpoints;
mod fsync;
mod overlap;
mod portions;
mod recovery;
mod spares;
mod tails;
mod truncations;
mod wal;

use std::collections::BTreeSet;

use checkpoints::CheckpointSchedule;
pub(super) use fsync::SyncQueue;
use portions::RecoveryPortions;
use rand_chacha::ChaCha12Rng;
use spares::SpareBudget;
pub(super) use truncations::{Removal, Truncations};
pub(super) use wal::Wal;

use super::replicas::Replicas;
use super::{PartitionsConfig, earliest, halt_of};
use crate::disk::reserve::DiskWithReserve;
use crate::disk::space::SpaceLevel;
use crate::disk::{TailSlot, is_resource_exhausted};
use crate::ids::{Offset, PartitionId, SyncToken};
use crate::log::{RecoveryPoints, SyncContext, SyncNeed};
use crate::outbox::{Halt, Outbox, SyncRequest};
use crate::planted::{self, Bug};
use crate::time::{Instant, Now, Reason};

/// Turns a shard's unsynced changes into fsyncs and WAL writes, and keeps its logs' recovery points.
pub(super) struct Durability {
    wal: Wal,
    truncations: Truncations,
    recovery_points: RecoveryPoints,
    checkpoints: CheckpointSchedule,
    portions: RecoveryPortions,
    spares: SpareBudget,
    is_stopping: bool,
}

impl Durability {
    /// Reads the shard's recovery points. `wal_salts` must be unpredictable for clients.
    ///
    /// # Errors
    /// The recovery points cannot be read.
    pub(super) fn open(
        config: &PartitionsConfig,
        disk: &mut DiskWithReserve,
        wal_salts: ChaCha12Rng,
        now: Instant,
    ) -> Result<Self, Halt> {
        let recovery_points =
            RecoveryPoints::open(disk, config.shard).map_err(|error| Halt::Damaged(error.to_string()))?;
        Ok(Self {
            wal: Wal::new(config, wal_salts),
            truncations: Truncations::default(),
            recovery_points,
            checkpoints: CheckpointSchedule::new(now),
            portions: RecoveryPortions::new(config.shards),
            spares: SpareBudget::new(
                config.direct_io.map_or(0, |direct| direct.spare_bytes) / u64::from(config.shards),
            ),
            is_stopping: false,
        })
    }

    /// From now on appends bypass the WAL, and each sync leaves its logs as a clean shutdown must.
    pub(super) fn begin_stop(&mut self) {
        self.wal.set_enabled(false);
        self.is_stopping = true;
    }

    pub(super) fn wal(&self) -> &Wal {
        &self.wal
    }

    pub(super) fn wal_mut(&mut self) -> &mut Wal {
        &mut self.wal
    }

    pub(super) fn portions_mut(&mut self) -> &mut RecoveryPortions {
        &mut self.portions
    }

    pub(super) fn truncations(&self) -> &Truncations {
        &self.truncations
    }

    pub(super) fn truncations_mut(&mut self) -> &mut Truncations {
        &mut self.truncations
    }

    #[cfg(test)]
    pub(super) fn recovery_point(&self, id: PartitionId) -> Option<Offset> {
        self.recovery_points.get(id)
    }

    pub(super) fn poll_timeout(&self, syncs: &SyncQueue) -> Option<(Instant, Reason)> {
        let sync = syncs.due().map(|due| (due, "sync"));
        let tail_sync = syncs.tail_sync_due().map(|due| (due, "sync"));
        let checkpoint = Some((self.checkpoints.due(), "checkpoint"));
        earliest(&[self.wal.poll_timeout(), self.truncations.poll_timeout(), sync, tail_sync, checkpoint])
    }

    /// Whether [`Self::checkpoint_next`] is due. If so, the one after it is scheduled.
    pub(super) fn take_checkpoint_due(&mut self, now: Instant) -> bool {
        self.checkpoints.take_due(now)
    }

    /// Checkpoints the next share of the logs.
    pub(super) fn checkpoint_next(&mut self, now: Now, replicas: &mut Replicas, out: &mut Outbox) {
        // The next portion of a recovery would wait for their fsyncs.
        if self.portions.has_deferred() {
            return;
        }

        if self.checkpoints.is_first_turn() {
            self.wal.flush_periodically(&mut replicas.syncs);
        }
        let logs = replicas.ids();
        for id in self.checkpoints.take_turn(&logs) {
            replicas.checkpoint(now, *id, out);
        }
    }

    /// Submits the WAL write and the syncs that are due.
    pub(super) fn submit_due(&mut self, now: Instant, replicas: &mut Replicas, out: &mut Outbox) {
        out.syncs.extend(replicas.disk.take_sync_retry(now));
        self.truncations.maybe_retry(now, replicas, out);
        if let Some(reserve) = replicas.disk.take_dirty() {
            replicas.syncs.mark_directory(reserve);
        }
        self.wal.maybe_submit_write(now, replicas, out);

        // The full sync goes first, because it cannot begin during the tail sync.
        let are_tails_due = replicas.syncs.tail_sync_due().is_some_and(|due| due <= now);
        let mut tails = if are_tails_due { replicas.syncs.tails.take_pending(now) } else { BTreeSet::new() };
        self.retain_tails(&mut tails, replicas);
        if replicas.syncs.due().is_some_and(|due| due <= now) {
            self.submit_sync(now, replicas, out);
            self.retain_tails(&mut tails, replicas);
        }
        if !tails.is_empty() && out.halt.is_none() {
            Self::submit_tail_sync(now, tails, replicas, out);
        }
    }

    /// Keeps the logs for which a tail sync suffices, and leaves the others to the full syncs.
    fn retain_tails(&self, logs: &mut BTreeSet<PartitionId>, replicas: &mut Replicas) {
        logs.retain(|&id| {
            match replicas.get_mut(id).map_or(SyncNeed::Nothing, |replica| replica.log.sync_need()) {
                SyncNeed::Tail if !self.truncations.contains(id) => return true,
                SyncNeed::Tail | SyncNeed::Full => replicas.syncs.mark_dirty(id),
                SyncNeed::Undecided => replicas.syncs.tails.defer(id),
                // A start or a shutdown that waits for the sync queue to be idle continues only after a sync.
                SyncNeed::Nothing if !self.wal.is_enabled() => replicas.syncs.mark_dirty(id),
                SyncNeed::Nothing => {}
            }
            false
        });
    }

    fn submit_tail_sync(now: Instant, logs: BTreeSet<PartitionId>, replicas: &mut Replicas, out: &mut Outbox) {
        let mut files = Vec::new();
        for &id in &logs {
            let (replica, disk) = replicas.on_disk(id).expect("it needs a tail sync");
            if let Err(error) = replica.log.begin_tail_sync(disk, now, &mut files) {
                return out.halt(halt_of("cannot prepare a sync of", replica.log.dir().as_str(), error));
            }
        }
        let slot = replicas.syncs.tails.submit(logs);
        out.syncs.push(SyncRequest { token: slot.token(), files, directories: Vec::new() });
    }

    /// Completes a tail sync, and returns its logs.
    pub(super) fn complete_tail_sync(
        &mut self,
        now: Instant,
        slot: TailSlot,
        replicas: &mut Replicas,
    ) -> BTreeSet<PartitionId> {
        replicas.disk.end_tail_sync(slot);
        let (logs, latency) = replicas.syncs.complete_tails(now, slot);
        self.wal.note_tail_sync(now, latency);
        for id in &logs {
            if let Some(replica) = replicas.get_mut(*id) {
                replica.log.mark_tail_synced();
            }
        }
        self.wal.note_progress(now, replicas);
        logs
    }

    /// Completes the full sync in flight. Each of its logs must be passed to [`Self::mark_synced`].
    pub(super) fn complete_sync(&mut self, now: Instant, token: SyncToken, replicas: &mut Replicas) -> fsync::InFlight {
        replicas.disk.end_sync();
        let done = replicas.syncs.complete(now, token);
        if let Some(submitted_at) = done.timed_from {
            self.wal.note_sync(now - submitted_at);
        }
        done
    }

    fn submit_sync(&mut self, now: Instant, replicas: &mut Replicas, out: &mut Outbox) {
        let mut files = Vec::new();
        let mut directories = Vec::new();
        let mut reached = Vec::new();
        let mut points = Vec::new();
        let releases_space = replicas.take_release_due() || self.is_stopping;
        let marked = replicas.syncs.take_dirty();
        let unrecorded = replicas.syncs.tails.take_unrecorded(now);

        for &id in marked.union(&unrecorded) {
            let Some((replica, disk)) = replicas.on_disk(id) else { continue };

            // A recovery point is what earlier syncs have reached: it may get to the disk before this sync's data does.
            if !self.truncations.contains(id) {
                points.push((id, replica.log.flushed_offset()));
            }

            let spare_bytes_max = if disk.level() == SpaceLevel::Ample { self.spares.allowance(id) } else { 0 };
            let context = SyncContext { now, spare_bytes_max, releases_space };
            if let Err(error) = replica.log.prepare_sync(disk, context) {
                return out.halt(halt_of("cannot prepare a sync of", replica.log.dir().as_str(), error));
            }
            self.spares.record(id, replica.log.spare_bytes());

            // Otherwise the recovery points would add an fsync to a sync of direct appends.
            if replica.log.depends_on_sync() {
                self.recovery_points.bypass_page_cache();
            }

            // The log's next tail sync would have to wait for this one's write to the segment.
            if !marked.contains(&id) && replica.log.is_left_to_tail_syncs() {
                continue;
            }
            let Some(mut dirty) = replica.log.dirty(disk) else { continue };
            files.append(&mut dirty.files);
            directories.append(&mut dirty.directories);
            reached.push((id, dirty.upto));
        }

        // The recovery point of a log is lowered before the log is truncated.
        for (id, limit) in self.truncations.recovery_point_limits() {
            let flushed = replicas.get_mut(id).map_or(limit, |replica| replica.log.flushed_offset());
            points.push((id, limit.min(flushed)));
        }
        match self.record_points(&points, &mut replicas.disk, out) {
            true => self.truncations.mark_submitted(),
            false if out.halt.is_some() => return,
            false => self.truncations.postpone(now),
        }
        self.recovery_points.add_dirty(&replicas.disk, &mut files, &mut directories);

        let mut sync = replicas.syncs.submit(now, files, directories, reached);
        self.wal.maybe_preallocate(&mut sync, &mut replicas.disk, out);
        replicas.disk.begin_sync();
        out.syncs.push(sync);
    }

    /// Returns false if the old recovery points remain, as on a full disk. Recovery then trusts less, and loses
    /// nothing.
    fn record_points(
        &mut self,
        points: &[(PartitionId, Offset)],
        disk: &mut DiskWithReserve,
        out: &mut Outbox,
    ) -> bool {
        let Err(error) = self.recovery_points.record(disk, points) else { return true };
        if !is_resource_exhausted(&error) {
            out.halt(halt_of("cannot write", "the recovery points", error));
        }
        false
    }

    /// Records that a completed fsync covers a log up to `offset`.
    pub(super) fn mark_synced(&self, id: PartitionId, offset: Offset, replicas: &mut Replicas) {
        let Some(replica) = replicas.get_mut(id) else { return };
        let before = replica.log.flushed_offset();
        replica.log.mark_synced(offset);

        // The log now has data to lose. Another fsync records a recovery point, by which a loss can be detected.
        let needs_point = before == Offset(0) && offset > before && !self.truncations.contains(id);
        if needs_point || replica.log.awaits_sync() {
            replicas.syncs.mark_dirty(id);
        }
    }

    /// Advances the WAL flush and the truncations that waited for this fsync.
    pub(super) fn handle_synced(&mut self, token: SyncToken, replicas: &mut Replicas, out: &mut Outbox) {
        if let Some((mut synced, flush)) = self.wal.handle_synced(token, replicas, out) {
            synced.retain(|id| !self.truncations.contains(*id));
            let point = |id| Some((id, replicas.get_mut(id)?.log.flushed_offset()));
            let points: Vec<_> = synced.into_iter().filter_map(point).collect();
            self.record_points(&points, &mut replicas.disk, out);
            self.wal.continue_flush(flush, &mut replicas.syncs);
        }

        // The WAL must release a log before its truncation, or recovery would write the truncated records back.
        for id in self.truncations.mark_synced() {
            if self.wal.holds(id) && !planted::is(Bug::CutWhileHeld) {
                self.wal.release(id);
            }
        }
    }

    /// Takes the truncations and removals whose preparation is durable, and whose logs neither the WAL nor an end file
    /// refers to.
    pub(super) fn take_prepared(&mut self, replicas: &Replicas) -> truncations::Prepared {
        let is_recycling = |id| replicas.followers.get(&id).is_some_and(|follower| follower.replica.log.is_recycling());
        self.truncations.take_prepared(|id| self.wal.awaits_release(id) || is_recycling(id))
    }

    /// Deletes the directories of a removed log, and then its recovery point. Returns false if the broker halts.
    pub(super) fn finish_removal(
        &mut self,
        id: PartitionId,
        removal: &Removal,
        replicas: &mut Replicas,
        out: &mut Outbox,
    ) -> bool {
        for directory in removal.directories() {
            if let Err(error) = replicas.remove_directory(directory) {
                out.halt(halt_of("cannot remove", directory.as_str(), error));
                return false;
            }
        }
        self.spares.record(id, 0);
        if !planted::is(Bug::RecoveryPointKept) {
            self.recovery_points.forget(id);
        }
        true
    }

    /// Drops a removal without making the lowered recovery point durable. Only a planted bug does this.
    pub(super) fn abandon_removal(&mut self, id: PartitionId) {
        self.truncations.forget_removal(id);
        self.recovery_points.forget(id);
    }
}
