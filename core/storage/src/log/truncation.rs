//! Truncating a log to the point where it diverges from the leader's.
//!
//! Power loss may undo an unsynced truncation, and independently any write next to it. Truncating below the durable
//! offset therefore takes two steps. [`Log::prepare_truncation`] lowers the offset that the log claims as durable, and
//! once that is synced, [`Log::truncate_to`] truncates. A crash in between leaves a log that is merely too long.

use std::io;

use highwater_base::ids::Offset;
use highwater_base::planted::{self, Bug};

use super::checkpoint::{Checkpoint, SegmentMark};
use super::durability::Durability;
use super::names::Generation;
use super::producers::Producers;
use super::retention::remove_if_there;
use super::rollback::RollbackPoint;
use super::{Log, Segment, names};
use crate::disk::{Disk, LogPath};

/// Tracks a log's pending truncation through its two steps, and the last completed one.
#[derive(Debug, Default)]
pub(super) struct Truncation {
    /// While a truncation is pending: the change that lowered the checkpoint for it, or 0 if that was low enough.
    pending: Option<u64>,
    /// The result of the background scan for the next truncation.
    rollback_point: Option<Box<RollbackPoint>>,
    /// The change that last truncated the log.
    last_change: u64,
}

impl Truncation {
    /// Whether a truncation is prepared. Meanwhile the log prepares no checkpoint and stops recycling segments.
    pub fn is_pending(&self) -> bool {
        self.pending.is_some()
    }

    /// Ends the wait for a prepared truncation, because it is carried out or the log has grown instead.
    pub fn clear_pending(&mut self) {
        self.pending = None;
    }

    /// Identifies the last truncation. A background read is stale if this has changed since it began.
    pub fn last_change(&self) -> u64 {
        self.last_change
    }

    /// Keeps the result of a background scan.
    pub fn set_rollback_point(&mut self, point: Box<RollbackPoint>) {
        self.rollback_point = Some(point);
    }

    /// The result of the background scan, unless a truncation may have replaced the batches that it read.
    pub fn rollback_point(&self) -> Option<&RollbackPoint> {
        self.rollback_point.as_deref().filter(|point| point.follows_truncation(self.last_change))
    }

    /// Makes a truncation pending. It still waits for a checkpoint that an earlier preparation has lowered.
    fn prepare(&mut self) {
        self.pending.get_or_insert(0);
    }

    /// Makes a truncation pending that waits for `change`, which has lowered the checkpoint.
    fn prepare_after(&mut self, change: u64) {
        self.pending = Some(change);
    }

    /// Whether no lowered checkpoint waits for its sync.
    fn is_ready(&self, durability: &Durability) -> bool {
        self.pending.is_none_or(|change| durability.is_change_synced(change))
    }

    fn discard_rollback_point(&mut self) {
        self.rollback_point = None;
    }

    /// Records that the files were truncated. Returns the change whose sync makes that durable.
    fn complete(&mut self, durability: &mut Durability) -> u64 {
        self.last_change = durability.touch_directory();
        self.last_change
    }
}

impl Log {
    /// Withdraws the claim that the records from `offset` on are durable. Returns where the log will end, which is
    /// before `offset` if that is inside a batch. The caller lowers the recovery point to there.
    ///
    /// # Errors
    /// An I/O error; [`io::ErrorKind::InvalidData`] if the log is damaged.
    pub fn prepare_truncation(&mut self, disk: &mut dyn Disk, offset: Offset) -> io::Result<Offset> {
        self.checkpointer.discard_prepared();
        self.abandon_compaction(disk)?;

        let last_kept = self.segments.range(..=offset).next_back().map(|(_, segment)| segment);
        let end = match last_kept {
            Some(segment) => self.segment_before(disk, segment, offset)?.next,
            None => self.start,
        };
        if self.checkpointed() <= end {
            self.truncation.prepare();
            return Ok(end);
        }

        // Recovery would report a log that ends below its checkpoint as damaged.
        let last_mark = match last_kept {
            Some(segment) => SegmentMark::unread(segment.base, segment.generation),
            None => SegmentMark::unread(self.start, Generation::ORIGINAL),
        };
        let checkpoint = self.lowered_checkpoint(disk, last_mark)?;
        let change = self.checkpointer.write(disk, &self.dir, &checkpoint, &mut self.durability, &mut self.removing)?;
        self.truncation.prepare_after(change);
        Ok(end)
    }

    /// Whether the log may be truncated to `offset` now, because nothing durable claims a higher offset. A log that
    /// recycles segments needs two syncs for that.
    pub fn may_truncate_to(&self, offset: Offset) -> bool {
        self.checkpointed() <= offset && !self.is_recycling() && self.truncation.is_ready(&self.durability)
    }

    /// Truncates the log to `offset`, or to the start of the batch that contains it, and rolls back the derived state.
    /// Returns the producer snapshot that was unusable, if the state had to be rebuilt from older batches.
    ///
    /// # Errors
    /// An I/O error; [`io::ErrorKind::InvalidData`] if the log is damaged. After damage or a full disk, no record has
    /// been removed.
    ///
    /// # Panics
    /// If [`Self::may_truncate_to`] does not hold.
    pub fn truncate_to(&mut self, disk: &mut dyn Disk, offset: Offset) -> io::Result<Option<LogPath>> {
        assert!(self.may_truncate_to(offset), "the durable offset is lowered before a truncation");
        self.checkpointer.discard_prepared();
        self.truncation.clear_pending();
        self.abandon_compaction(disk)?;

        // Segments that compaction has replaced must free their names for those created after the truncation.
        self.purge(disk)?;
        if offset >= self.end_offset() {
            return Ok(None);
        }

        // The reads come first, so that damage is found while the log is still whole.
        let (&base, last) =
            self.segments.range(..=offset).next_back().expect("a log is not truncated below its first segment");
        let truncated = self.segment_before(disk, last, offset)?;
        let earlier = self.producers_before(disk, truncated.next)?;
        if self.start > truncated.next {
            // The batch that holds the start is removed whole. This write needs space, so it precedes all removals.
            self.move_start(disk, truncated.next)?;
        }

        self.truncation.discard_rollback_point();
        let removed = self.segments.split_off(&Offset(base.0 + 1));
        for (_, segment) in removed {
            self.remove_files(disk, segment)?;
        }
        // The log is partly truncated by now, so no error may pass for a temporary one.
        self.truncate_last(disk, truncated).map_err(io::Error::other)?;

        self.roll_back_state(earlier.producers);
        Ok(earlier.unusable_snapshot)
    }

    /// Whether the last truncation is durable. Until then, power loss may restore the removed bytes below newer
    /// appends, where recovery would not look for them.
    pub fn is_truncation_synced(&self) -> bool {
        self.durability.is_change_synced(self.truncation.last_change())
    }

    /// A checkpoint at the base of the segment `last`, which is valid both before and after that is truncated.
    fn lowered_checkpoint(&self, disk: &mut dyn Disk, last: SegmentMark) -> io::Result<Checkpoint> {
        let offset = last.base;
        let closed = self.segments.range(..offset).map(|(_, segment)| SegmentMark::of(segment));
        Ok(Checkpoint {
            offset,
            cleaned: self.compactor.cleaned_offset().min(offset),
            segments: closed.chain([last]).collect(),
            producers: self.producers_before(disk, offset)?.producers,
            ended: self.ended.before(offset),
            epochs: Some(self.epochs.clone()),
        })
    }

    /// Rolls the state in memory back to the new log end offset, at which the log had these `producers`.
    fn roll_back_state(&mut self, producers: Producers) {
        let end = self.end_offset();
        self.compactor.truncate(end);
        if !planted::is(Bug::EpochsKeptBehindCut) {
            self.epochs.truncate_end(end);
        }
        if !planted::is(Bug::ProducersKeptBehindCut) {
            self.producers = producers;
            self.producers_from = Offset(0);
        }
        self.ended.truncate(end);

        self.durability.truncate(end);
        self.direct.end = self.direct.end.min(end);
    }

    /// Truncates the last segment to `truncated`, which becomes active.
    fn truncate_last(&mut self, disk: &mut dyn Disk, truncated: Segment) -> io::Result<()> {
        // Freeing many blocks would stall the shard, so that is left to the next sync.
        let is_inline = self.is_inline(self.active().size - truncated.size);
        match is_inline {
            true => disk.truncate(truncated.file, truncated.size)?,
            false => disk.truncate_lazily(truncated.file, truncated.size)?,
        }

        // The index file may have entries for removed batches. `truncated` has the valid ones in memory.
        let stale_index = self.active().index.file();
        if let Some(index) = stale_index {
            disk.close(index);
        }
        let index_path = names::index(&self.dir, truncated.base, truncated.generation);
        let file = truncated.file;
        *self.active_mut() = truncated;
        remove_if_there(disk, &index_path)?;
        if let Some(index) = stale_index {
            self.durability.forget(index);
        }

        self.durability.touch(file);
        let change = self.truncation.complete(&mut self.durability);
        // A checkpoint counts the entries of the new index, so power loss must not restore the old one in its place.
        if !planted::is(Bug::StaleIndexRestored) {
            self.checkpointer.wait_for(change);
        }
        if !is_inline {
            self.direct.deferred_change = change;
        }
        Ok(())
    }
}
