//! Truncating a log to the point where it diverges from the leader's, in the two steps that `truncation` explains.

use std::io;

use highwater_base::ids::Offset;
use highwater_base::planted::{self, Bug};

use crate::disk::{Disk, LogPath};
use crate::log::Log;
use crate::log::checkpoint::{Checkpoint, SegmentMark};
use crate::log::names::{self, Generation};
use crate::log::producers::Producers;
use crate::log::removals::remove_if_there;
use crate::log::rollback::{self, Rollback, RollbackPoint, RollbackScan};
use crate::log::segment::Segment;

impl Log {
    /// The reads of a truncation to `offset`, if they are worth doing in the background first.
    ///
    /// # Errors
    /// An I/O error; [`io::ErrorKind::InvalidData`] if the producers' state cannot be known.
    pub fn rollback_scan(&self, disk: &mut dyn Disk, offset: Offset) -> io::Result<Option<RollbackScan>> {
        self.rollback().scan(disk, offset)
    }

    /// Keeps the result of a scan for the next truncation, which ignores it if it no longer applies.
    pub fn set_rollback_point(&mut self, point: Box<RollbackPoint>) {
        self.truncation.set_rollback_point(point);
    }

    /// Withdraws the claim that the records from `offset` on are durable. Returns where the log will end, which is
    /// before `offset` if that is inside a batch. The caller lowers the recovery point to there.
    ///
    /// # Errors
    /// An I/O error; [`io::ErrorKind::InvalidData`] if the log is damaged.
    pub fn prepare_truncation(&mut self, disk: &mut dyn Disk, offset: Offset) -> io::Result<Offset> {
        self.checkpointer.discard_prepared();
        self.abandon_compaction(disk)?;

        let last_kept = self.segments.floor(offset);
        let end = match last_kept {
            Some(segment) => self.rollback().segment_before(disk, segment, offset)?.next,
            None => self.start.offset(),
        };
        if self.checkpointed() <= end {
            self.truncation.prepare();
            return Ok(end);
        }

        // Recovery would report a log that ends below its checkpoint as damaged.
        let last_mark = match last_kept {
            Some(segment) => SegmentMark::unread(segment.base, segment.generation),
            None => SegmentMark::unread(self.start.offset(), Generation::ORIGINAL),
        };
        let checkpoint = self.lowered_checkpoint(disk, last_mark)?;
        let change = self.checkpointer.write(disk, &self.dir, &checkpoint, &mut self.durability, &mut self.removals)?;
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
        let last = self.segments.floor(offset).expect("a log is not truncated below its first segment");
        let truncated = self.rollback().segment_before(disk, last, offset)?;
        let earlier = self.rollback().producers_before(disk, truncated.next)?;
        if self.start.offset() > truncated.next {
            // The batch that holds the start is removed whole. This write needs space, so it precedes all removals.
            self.move_start(disk, truncated.next)?;
        }

        self.truncation.discard_rollback_point();
        for segment in self.segments.take_after(truncated.base) {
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

    pub(super) fn rollback(&self) -> Rollback<'_> {
        Rollback {
            dir: &self.dir,
            config: &self.config,
            segments: &self.segments,
            producers: self.producers.state(),
            truncation: &self.truncation,
            checkpointed: self.checkpointed(),
        }
    }

    /// A checkpoint at the base of the segment `last`, which is valid both before and after that is truncated.
    fn lowered_checkpoint(&self, disk: &mut dyn Disk, last: SegmentMark) -> io::Result<Checkpoint> {
        let offset = last.base;
        let closed = self.segments.range(..offset).map(SegmentMark::of);
        Ok(Checkpoint {
            offset,
            cleaned: self.compactor.cleaned_offset().min(offset),
            segments: closed.chain([last]).collect(),
            producers: self.rollback().producers_before(disk, offset)?.producers,
            ended: self.producers.ended().before(offset),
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
        self.producers.truncate(end, producers);

        self.durability.truncate(end);
        self.direct.truncate(end);
    }

    /// Truncates the last segment to `truncated`, which becomes active.
    fn truncate_last(&mut self, disk: &mut dyn Disk, truncated: Segment) -> io::Result<()> {
        // Freeing many blocks would stall the shard, so that is left to the next sync.
        let is_inline = rollback::is_inline(&self.config, self.segments.active().size - truncated.size);
        match is_inline {
            true => disk.truncate(truncated.file, truncated.size)?,
            false => disk.truncate_lazily(truncated.file, truncated.size)?,
        }

        // The index file may have entries for removed batches. `truncated` has the valid ones in memory.
        let stale_index = self.segments.active().index.file();
        if let Some(index) = stale_index {
            disk.close(index);
        }
        let index_path = names::index(&self.dir, truncated.base, truncated.generation);
        let file = truncated.file;
        *self.segments.active_mut() = truncated;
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
            self.direct.defer(change);
        }
        Ok(())
    }
}
