//! Truncating a log to the point where it diverges from the leader's.
//!
//! Power loss may undo an unsynced truncation, and independently any write next to it. Truncating below the durable
//! offset therefore takes two steps. [`Log::prepare_truncation`] lowers the offset that the log claims as durable, and
//! once that is synced, [`Log::truncate_to`] truncates. A crash in between leaves a log that is merely too long.

use std::io;

use highwater_base::ids::Offset;
use highwater_base::planted::{self, Bug};

use super::checkpoint::{Checkpoint, SegmentMark};
use super::names::Generation;
use super::{Log, Segment, names};
use crate::disk::{Disk, LogPath};

impl Log {
    /// Gives up the claim that what lies at `offset` and beyond is durable. Returns where the log will end, which is
    /// before `offset` where a batch contains it: the caller lowers the recovery point to there.
    ///
    /// # Errors
    /// An I/O error; [`io::ErrorKind::InvalidData`] if the log is damaged.
    pub fn prepare_truncation(&mut self, disk: &mut dyn Disk, offset: Offset) -> io::Result<Offset> {
        self.checkpointer.discard_prepared();
        self.abandon_compaction(disk)?;
        let truncated = self.segments.range(..=offset).next_back();
        let end = match truncated {
            Some((_, segment)) => self.segment_before(disk, segment, offset)?.next,
            None => self.start,
        };
        if self.checkpointed() <= end {
            self.lowered.get_or_insert(0);
            return Ok(end);
        }
        let (base, generation) =
            truncated.map_or((self.start, Generation::ORIGINAL), |(base, truncated)| (*base, truncated.generation));
        let before = self.segments.range(..base).map(|(_, segment)| SegmentMark::of(segment));
        let truncated = SegmentMark::unread(base, generation);
        let segments = before.chain([truncated]).collect();
        let producers = self.producers_before(disk, base)?.producers;
        let (cleaned, epochs) = (self.cleaned.min(base), Some(self.epochs.clone()));
        let checkpoint =
            Checkpoint { offset: base, cleaned, segments, producers, ended: self.ended.before(base), epochs };
        self.lowered =
            Some(self.checkpointer.write(disk, &self.dir, &checkpoint, &mut self.durability, &mut self.removing)?);
        Ok(end)
    }

    /// Whether the log may be truncated to `offset` now, because nothing durable claims a higher offset. A log that
    /// recycles segments needs two syncs for that.
    pub fn may_truncate_to(&self, offset: Offset) -> bool {
        self.checkpointed() <= offset
            && !self.is_recycling()
            && self.lowered.is_none_or(|change| self.durability.is_change_synced(change))
    }

    /// Truncates the log to `offset`, or to the start of the batch that contains it, and rolls back the derived state.
    /// Returns the producer snapshot that was unusable, if the state had to be rebuilt from older batches.
    ///
    /// # Errors
    /// An I/O error; [`io::ErrorKind::InvalidData`] if the log is damaged. That and a full disk leave it as long as it
    /// was.
    ///
    /// # Panics
    /// If [`Self::may_truncate_to`] does not hold.
    pub fn truncate_to(&mut self, disk: &mut dyn Disk, offset: Offset) -> io::Result<Option<LogPath>> {
        assert!(self.may_truncate_to(offset), "the durable offset is lowered before a truncation");
        self.checkpointer.discard_prepared();
        self.lowered = None;
        self.abandon_compaction(disk)?;
        // Segments that compaction has replaced must free their names for those created after the truncation.
        self.purge(disk)?;
        if offset >= self.end_offset() {
            return Ok(None);
        }
        let (&base, last) =
            self.segments.range(..=offset).next_back().expect("a log is not truncated below its first segment");
        let truncated = self.segment_before(disk, last, offset)?;
        let earlier = self.producers_before(disk, truncated.next)?;
        if self.start > truncated.next {
            // The batch that holds the start goes as a whole. This step needs space, so nothing is removed before it.
            self.move_start(disk, truncated.next)?;
        }
        self.rollback_point = None;
        let removed = self.segments.split_off(&Offset(base.0 + 1));
        for (_, segment) in removed {
            self.remove_files(disk, segment)?;
        }
        // The log is partly truncated by now, so no error may pass for a temporary one.
        self.truncate_last(disk, truncated).map_err(io::Error::other)?;
        let end = self.end_offset();
        self.cleaned = self.cleaned.min(end);
        if !planted::is(Bug::EpochsKeptBehindCut) {
            self.epochs.truncate_end(end);
        }
        if !planted::is(Bug::ProducersKeptBehindCut) {
            (self.producers, self.producers_from) = (earlier.producers, Offset(0));
        }
        self.ended.truncate(end);
        self.durability.truncate(end);
        self.direct.end = self.direct.end.min(end);
        Ok(earlier.unusable_snapshot)
    }

    /// Truncates the last segment to `truncated`, which becomes active.
    fn truncate_last(&mut self, disk: &mut dyn Disk, truncated: Segment) -> io::Result<()> {
        let dir = self.dir.clone();
        let is_inline = self.is_inline(self.active().size - truncated.size);
        match is_inline {
            true => disk.truncate(truncated.file, truncated.size)?,
            false => disk.truncate_lazily(truncated.file, truncated.size)?,
        }
        let last = self.active_mut();
        if let Some(file) = last.index.file() {
            disk.close(file);
        }
        let stale = last.index.file();
        let file = truncated.file;
        *last = truncated;
        let (base, generation) = (self.active().base, self.active().generation);
        super::retention::remove_if_there(disk, &names::index(&dir, base, generation))?;
        if let Some(stale) = stale {
            self.durability.forget(stale);
        }
        self.durability.touch(file);
        // A checkpoint counts entries of the new index: the old one must not come back in its place.
        self.truncation_change = self.durability.touch_directory();
        if !planted::is(Bug::StaleIndexRestored) {
            self.checkpointer.wait_for(self.truncation_change);
        }
        if !is_inline {
            self.direct.deferred_change = self.truncation_change;
        }
        Ok(())
    }
}
