//! Making a log durable: by a full sync, a tail sync or a WAL write. Checkpoints record how far that has got.

use std::io;

use highwater_base::ids::Offset;
use highwater_base::planted::{self, Bug};
use highwater_base::time::{Instant, Now};

use crate::disk::{Disk, Pin, is_resource_exhausted};
use crate::log::Log;
use crate::log::checkpoint::{Checkpoint, SegmentMark};
use crate::log::direct::{SyncContext, WritePolicy};
use crate::log::durability::{Dirty, SyncNeed, Tail};
use crate::log::recycling::SyncParts;

impl Log {
    /// The offset below which all records are durable, in the segments or in the WAL.
    pub fn synced_offset(&self) -> Offset {
        self.durability.synced()
    }

    /// The offset below which all records are durable in the segments, without the WAL.
    pub fn flushed_offset(&self) -> Offset {
        self.durability.flushed()
    }

    /// Whether the log start offset and `tombstones_from` are durable.
    pub fn is_start_synced(&self) -> bool {
        self.start.is_synced(&self.durability)
    }

    /// What makes all its records durable.
    pub fn sync_need(&self) -> SyncNeed {
        if self.synced_offset() == self.end_offset() {
            SyncNeed::Nothing
        } else if self.durability.tail_start().is_some() && self.recycling.allows_tail_sync(&self.durability) {
            SyncNeed::Tail
        } else if self.durability.is_syncing() {
            SyncNeed::Undecided
        } else {
            SyncNeed::Full
        }
    }

    /// Whether a killed process could lose the records that are not synced. If it undid a lazy truncation or a new
    /// log's start offset, a segment created since would no longer continue the log.
    pub fn depends_on_sync(&self) -> bool {
        self.direct.depends_on_sync(&self.durability) || self.is_recycling()
    }

    /// Applies its shard's policy to the next appends.
    pub fn set_write_policy(&mut self, policy: WritePolicy) {
        self.direct.set_policy(policy);
    }

    /// Must precede each [`Self::dirty`] of a log that may append directly.
    ///
    /// # Errors
    /// An I/O error other than a full disk.
    ///
    /// # Panics
    /// If a sync is under way.
    pub fn prepare_sync(&mut self, disk: &mut dyn Disk, context: SyncContext) -> io::Result<()> {
        assert!(!self.durability.is_syncing(), "a log that appends directly has one sync at a time");
        self.direct.note_sync(context.now);
        let is_bulk = self.direct.has_bulk_traffic(context.now)
            && self.config.direct_bytes_min.is_some()
            && !context.releases_space;
        if !is_bulk {
            self.direct.trim(disk, &mut self.durability, self.segments.active().file);
        }

        let should_recycle = is_bulk && !self.config.compact && !self.truncation.is_pending();
        let mut parts = SyncParts {
            dir: &self.dir,
            segment_bytes: self.config.segment_bytes,
            segments: &self.segments,
            removals: &mut self.removals,
            direct: &mut self.direct,
            durability: &mut self.durability,
        };
        self.recycling.prepare_sync(disk, &mut parts, context, should_recycle)
    }

    /// What the next sync must cover: all changes since the last call, or `None` if there are none.
    ///
    /// Each result must be returned through [`Self::mark_synced`], in order.
    pub fn dirty(&mut self, disk: &dyn Disk) -> Option<Dirty> {
        let active = self.segments.active();
        let end = self.recycling.recoverable_end().unwrap_or(active.next);
        self.durability.submit(disk, &self.dir, end, active.size)
    }

    /// Completes the oldest sync in flight, whose [`Dirty::upto`] is `upto`.
    ///
    /// # Panics
    /// If no sync is in flight, or the oldest one has another `upto`.
    pub fn mark_synced(&mut self, upto: Offset) {
        self.durability.mark_synced(upto);
        self.recycling.mark_synced();
    }

    /// Whether a [prepared](Self::prepare_sync) full sync would only write what a tail sync writes too.
    pub fn is_left_to_tail_syncs(&self) -> bool {
        let may_await_trim = self.config.direct_bytes_min.is_some() && !self.direct.is_padded();
        !may_await_trim && !self.is_recycling() && self.durability.has_changes_only_in(self.segments.active().file)
    }

    /// Adds the files that a tail sync must cover. Its completion is reported through [`Self::mark_tail_synced`].
    ///
    /// # Errors
    /// An I/O error.
    ///
    /// # Panics
    /// Unless the log needs a [tail sync](SyncNeed::Tail), and has none in flight.
    pub fn begin_tail_sync(&mut self, disk: &mut dyn Disk, now: Instant, files: &mut Vec<Pin>) -> io::Result<()> {
        assert_eq!(self.sync_need(), SyncNeed::Tail, "a tail sync must suffice");
        self.direct.note_sync(now);
        if let Some(end_file) = self.recycling.prepare_tail_sync(disk)? {
            files.push(disk.pin(end_file));
        }
        files.push(disk.pin(self.segments.active().file));
        self.submit_tail();
        Ok(())
    }

    /// The tail sync has completed.
    pub fn mark_tail_synced(&mut self) {
        self.durability.mark_tail_synced();
        if planted::is(Bug::TailSyncCoversLater) {
            self.submit_tail();
            self.durability.mark_tail_synced();
        }
    }

    fn submit_tail(&mut self) {
        let active = self.segments.active();
        self.durability.submit_tail(active.file, active.next, active.size);
    }

    /// The unsynced bytes of the last segment, if nothing else is missing for the log to be durable. The log must not
    /// be truncated until they are returned through [`Self::mark_durable_in_wal`].
    pub fn tail(&self) -> Option<Tail> {
        let (position, change) = self.tail_start()?;
        let last = self.segments.active();
        let len = u32::try_from(last.size - position).ok()?;
        let segment = last.path_in_wal.get_or_init(|| last.path(&self.dir)).clone();
        Some(Tail { segment, file: last.file, position, len, upto: last.next, change })
    }

    /// The length of [`Self::tail`].
    pub fn tail_len(&self) -> Option<u64> {
        self.tail_start().map(|(position, _)| self.segments.active().size - position)
    }

    /// The position of the [`Tail`], and the change that precedes it.
    fn tail_start(&self) -> Option<(u64, u64)> {
        let (durable_len, change) = self.durability.tail_start()?;
        let is_cached = !self.depends_on_sync() || planted::is(Bug::WalBehindDirect);
        is_cached.then(|| (durable_len.max(self.durability.wal_len()), change))
    }

    /// The bytes from [`Self::tail`] are in a WAL write, so the next tail begins after them. If that write fails, no
    /// later one may count before the log is synced.
    pub fn mark_submitted_to_wal(&mut self, tail: &Tail) {
        self.durability.mark_submitted_to_wal(tail);
    }

    /// The bytes from [`Self::tail`] are durable in the WAL, which is replayed before the log is opened again.
    pub fn mark_durable_in_wal(&mut self, tail: &Tail) {
        self.durability.mark_durable_in_wal(tail);
    }

    /// Whether the log reuses the files of deleted segments, or still has its end file from doing so.
    pub fn is_recycling(&self) -> bool {
        self.recycling.is_on()
    }

    /// Whether it needs another sync to stop recycling.
    pub fn awaits_sync(&self) -> bool {
        self.recycling.awaits_sync()
    }

    /// Whether its next sync may keep the file of a deleted segment as a spare.
    pub fn wants_spares(&self) -> bool {
        self.direct.is_padded() && !self.config.compact && !self.removals.is_empty()
    }

    /// The bytes of its spare files.
    pub fn spare_bytes(&self) -> u64 {
        self.recycling.spare_bytes()
    }

    /// Whether it occupies space that [`SyncContext::releases_space`] would free.
    pub fn has_unused_space(&self) -> bool {
        self.direct.is_padded() || self.is_recycling()
    }

    /// The offset of the checkpoint on disk, from which recovery would read.
    pub fn checkpointed(&self) -> Offset {
        self.checkpointer.offset()
    }

    /// Whether a checkpoint waits for records that are in the WAL but not flushed to the segments.
    pub fn awaits_flush(&self) -> bool {
        self.checkpointer.has_prepared() && self.flushed_offset() < self.synced_offset()
    }

    /// Whether [`Self::checkpoint`] has work other than new appends: an outdated checkpoint, files to remove, or closed
    /// segments that a checkpoint must list before they can be compacted.
    pub fn awaits_checkpoint(&self) -> bool {
        let is_covered =
            || self.segments.closed().next_back().is_none_or(|segment| segment.next <= self.checkpointed());
        self.checkpointer.is_outdated() || !self.removals.is_empty() || self.config.compact && !is_covered()
    }

    /// Whether compaction waits for a checkpoint to be written or synced.
    pub fn is_checkpoint_pending(&self) -> bool {
        let is_durable = self.checkpointer.is_durable(&self.durability);
        self.config.compact && (self.awaits_checkpoint() || !is_durable)
    }

    /// Saves the state that recovery would otherwise rebuild from the batches. The next sync makes it durable.
    ///
    /// The owner calls this periodically, and before the last sync of a shutdown. While appends continue, a checkpoint
    /// takes two calls: one to prepare it, and one to write it after its records have been synced.
    ///
    /// # Errors
    /// An I/O error other than a full disk, which leaves the old checkpoint in place.
    pub fn checkpoint(&mut self, disk: &mut dyn Disk, now: Now) -> io::Result<()> {
        self.purge(disk)?;
        self.producers.expire(now, self.config.producer_id_expiration_ms, self.end_offset());

        match self.advance_checkpoint(disk) {
            Err(error) if is_resource_exhausted(&error) => Ok(()),
            result => result,
        }
    }

    /// Writes the prepared checkpoint if possible, and prepares the next one.
    pub(super) fn advance_checkpoint(&mut self, disk: &mut dyn Disk) -> io::Result<()> {
        self.maybe_write_prepared(disk)?;

        // A new checkpoint would cover the records that a pending truncation is about to remove.
        if !self.checkpointer.is_due(self.end_offset()) || self.truncation.is_pending() {
            return Ok(());
        }

        // A checkpoint records how many entries each index file has.
        self.segments.flush_active_index(disk, &self.dir, &mut self.durability)?;
        let checkpoint = Checkpoint {
            offset: self.end_offset(),
            cleaned: self.compactor.cleaned_offset(),
            segments: self.segments.iter().map(SegmentMark::of).collect(),
            producers: self.producers.state().clone(),
            ended: self.producers.ended().before(self.end_offset()),
            epochs: Some(self.epochs.clone()),
        };
        self.checkpointer.prepare(checkpoint);

        // An idle log is flushed already, and needs no second call.
        self.maybe_write_prepared(disk)
    }

    fn maybe_write_prepared(&mut self, disk: &mut dyn Disk) -> io::Result<()> {
        if let Some(checkpoint) = self.checkpointer.take_writable(&self.durability) {
            self.checkpointer.write(disk, &self.dir, &checkpoint, &mut self.durability, &mut self.removals)?;
        }
        Ok(())
    }
}
