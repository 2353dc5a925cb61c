//! Removing old records from a log: by retention, by DeleteRecords, and by compaction.

use std::io;

use highwater_base::ids::Offset;
use highwater_base::planted::{self, Bug};
use highwater_base::time::{Now, WallMs};

use crate::disk::{Disk, is_resource_exhausted};
use crate::log::compaction::{
    Action, Cleanable, CompactionLimits, CompactionProgress, CompactionStepDone, Compactor, LogView,
};
use crate::log::retention::{self, AgeLimit};
use crate::log::segment::Segment;
use crate::log::{Log, removals};

/// A segment that is no longer part of its log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RemovedSegment {
    /// Its first offset.
    pub base_offset: Offset,
    /// Bytes of its batches.
    pub bytes: u64,
}

/// Why records cannot be deleted.
#[derive(Debug, thiserror::Error)]
pub enum DeleteRecordsError {
    /// The log does not reach there.
    #[error("the log ends at {end}")]
    OutOfRange {
        /// The log's end.
        end: Offset,
    },
    /// The disk failed.
    #[error("cannot delete records: {0}")]
    Io(#[from] io::Error),
}

impl Log {
    /// Records that every batch was appended by `now`. Kafka has the files' modification times for that, which a new
    /// replica or a copied file does not preserve.
    pub fn note_time(&mut self, now: WallMs) {
        // A prepared checkpoint stays: its times are only too late, and retention may be waiting for it.
        if retention::bound_append_times(&mut self.segments, now) && !self.checkpointer.has_prepared() {
            self.checkpointer.outdate();
        }
    }

    /// Removes the oldest segments that exceed the retention time or size, or lie below the log start offset. None
    /// beyond `high_watermark` is removed. If the active segment has expired, the log rolls first.
    ///
    /// # Errors
    /// An I/O error other than a full disk, which only postpones the work that needs space.
    pub fn apply_retention(
        &mut self,
        disk: &mut dyn Disk,
        now: Now,
        high_watermark: Offset,
    ) -> io::Result<Vec<RemovedSegment>> {
        self.remove_expired(disk, Some(now.wall), high_watermark)
    }

    /// Removes the segments below the log start offset, without applying the retention time or size.
    ///
    /// # Errors
    /// As [`Self::apply_retention`].
    pub fn remove_deleted(&mut self, disk: &mut dyn Disk, high_watermark: Offset) -> io::Result<Vec<RemovedSegment>> {
        self.remove_expired(disk, None, high_watermark)
    }

    fn remove_expired(
        &mut self,
        disk: &mut dyn Disk,
        now: Option<WallMs>,
        high_watermark: Offset,
    ) -> io::Result<Vec<RemovedSegment>> {
        let count = retention::expired(&self.segments, &self.config, self.start.offset(), high_watermark, now);
        self.purge(disk)?;
        match self.remove_checkpointed(disk, count) {
            Err(error) if is_resource_exhausted(&error) => Ok(Vec::new()),
            result => result,
        }
    }

    fn remove_checkpointed(&mut self, disk: &mut dyn Disk, mut count: usize) -> io::Result<Vec<RemovedSegment>> {
        if self.segments.iter().take(count).any(|segment| segment.next > self.checkpointed()) {
            self.advance_checkpoint(disk)?;
        }

        // Recovery rebuilds the producers' state from the batches after the checkpoint, so those must stay.
        let covered = self.segments.iter().take_while(|segment| segment.next <= self.checkpointed()).count();
        count = count.min(covered);
        if count == 0 { Ok(Vec::new()) } else { self.remove_oldest(disk, count) }
    }

    fn remove_oldest(&mut self, disk: &mut dyn Disk, count: usize) -> io::Result<Vec<RemovedSegment>> {
        self.abandon_compaction(disk)?;
        if count == self.segments.len() {
            self.roll(disk)?;
        }

        let first_left = self.segments.iter().nth(count).expect("the last segment stays").base;
        let change = self.move_start(disk, first_left.max(self.start.offset()))?;

        let removed = self.segments.take_before(first_left);
        let report = removed.iter().map(|segment| RemovedSegment { base_offset: segment.base, bytes: segment.size });
        let report = report.collect();
        self.removals.queue(removed, change);
        Ok(report)
    }

    /// The end of the oldest segments that have reached `limit` and end at or below `end`, or the log's start.
    pub fn aged_end(&self, limit: AgeLimit, now: WallMs, end: Offset) -> Offset {
        retention::aged_end(&self.segments, limit, self.start.offset(), end, now)
    }

    /// Deletes the records below `offset`, which the next sync makes durable. Whole segments go with the next
    /// [`Self::apply_retention`]. An offset below the log's start changes nothing.
    ///
    /// # Errors
    /// `offset` lies beyond the log's end, or the disk fails or is full.
    pub fn delete_records_before(&mut self, disk: &mut dyn Disk, offset: Offset) -> Result<(), DeleteRecordsError> {
        let end = self.end_offset();
        if offset > end {
            return Err(DeleteRecordsError::OutOfRange { end });
        }
        if offset > self.start.offset() {
            self.move_start(disk, offset)?;
        }
        Ok(())
    }

    /// Sets the log start offset. Returns the change that must be durable before segments below it are removed.
    pub(in crate::log) fn move_start(&mut self, disk: &mut dyn Disk, start: Offset) -> io::Result<u64> {
        let change = self.start.move_to(disk, &self.dir, &self.segments, &mut self.durability, start)?;
        self.epochs.truncate_start(start, self.start.batch());
        Ok(change)
    }

    /// Rolls if necessary, so that no new record shares a segment with those below `offset`. Returns the end of the
    /// last segment that begins below `offset`.
    ///
    /// # Errors
    /// The disk fails or is full.
    pub fn close_segments_before(&mut self, disk: &mut dyn Disk, offset: Offset) -> io::Result<Offset> {
        if self.segments.active().base < offset && !self.segments.active().is_empty() {
            self.roll(disk)?;
        }
        Ok(self.segments.range(..offset).next_back().map_or(Offset(0), |segment| segment.next))
    }

    /// Whether one of its files may hold records below `offset`, deleted or not.
    pub fn has_files_before(&self, offset: Offset) -> bool {
        self.segments.range(..offset).any(|segment| !segment.is_empty()) || !self.removals.is_empty()
    }

    /// Whether segments below the start, or their files, are yet to be removed.
    pub fn has_deleted_segments(&self) -> bool {
        let first = self.segments.first();
        !self.removals.is_empty() || !first.is_empty() && first.next <= self.start.offset()
    }

    /// Forgets transactions that no reader will ask for.
    pub fn forget_transactions(&mut self, high_watermark: Offset) {
        self.producers.forget_replicated(high_watermark);
        // Power loss could bring deleted records back, and keep the checkpoint that lacks their abort.
        if self.is_start_synced() {
            self.producers.forget_aborted(self.start.offset());
        }
    }

    /// Deletes the segments whose removal is durable. A log that recycles them does that when it prepares a sync.
    pub(super) fn purge(&mut self, disk: &mut dyn Disk) -> io::Result<()> {
        while !self.is_recycling()
            && let Some(segment) = self.removals.take_removable(&self.durability)
        {
            if planted::is(Bug::SegmentFilesStay) {
                segment.close(disk);
                continue;
            }
            self.remove_files(disk, segment)?;
        }
        Ok(())
    }

    /// Removes a segment's files.
    pub(super) fn remove_files(&mut self, disk: &mut dyn Disk, segment: Segment) -> io::Result<()> {
        removals::remove_files(disk, &self.dir, &self.segments, &mut self.durability, segment)
    }

    /// The part of the log that may be compacted now, if any. It ends at or below `stable`, above which records may
    /// still be truncated or aborted.
    pub fn cleanable(&self, now: Now, stable: Offset) -> Option<Cleanable> {
        let is_durable = self.checkpointer.is_durable(&self.durability);
        // A file that awaits removal may have the name that an output segment would get.
        if !self.config.compact || self.compactor.is_uncleanable() || !is_durable || !self.removals.is_empty() {
            return None;
        }
        Cleanable::find(&self.segments, &self.config, self.first_dirty(), stable, self.checkpointed(), now.wall)
    }

    /// The bytes of the closed segments that no compaction has processed. `None` if the log is not compacted.
    pub fn uncompacted_bytes(&self) -> Option<u64> {
        let dirty = self.segments.closed().filter(|segment| segment.next > self.first_dirty());
        self.config.compact.then(|| dirty.map(|segment| segment.size).sum())
    }

    /// Closes the active segment if its records have waited for `max.compaction.lag.ms`. Returns the next one's first
    /// offset.
    ///
    /// # Errors
    /// An I/O error.
    pub fn roll_for_compaction(&mut self, disk: &mut dyn Disk, now: Now) -> io::Result<Option<Offset>> {
        if self.must_roll_for_compaction(now) { self.roll(disk).map(Some) } else { Ok(None) }
    }

    /// Whether [`Self::roll_for_compaction`] would close the active segment.
    pub fn must_roll_for_compaction(&self, now: Now) -> bool {
        let oldest = now.wall.0.saturating_sub(self.config.max_compaction_lag_ms);
        self.config.compact && self.segments.active().first_timestamp.is_some_and(|first| first < oldest)
    }

    /// Begins to compact what [`Log::cleanable`] has found. [`Log::continue_compaction`] does the rest.
    ///
    /// # Errors
    /// An I/O error.
    ///
    /// # Panics
    /// If a compaction is under way.
    pub fn begin_compaction(
        &mut self,
        disk: &dyn Disk,
        cleanable: &Cleanable,
        limits: CompactionLimits,
        now: Now,
    ) -> io::Result<()> {
        let dirty = self.first_dirty()..cleanable.until;
        self.compactor.begin(disk, &self.segments, self.producers.ended(), dirty, limits, now)
    }

    /// Whether a compaction is under way.
    pub fn is_compacting(&self) -> bool {
        self.compactor.is_running()
    }

    /// Whether a compaction is under way that may drop tombstones from `offset` on.
    pub fn drops_tombstones_from(&self, offset: Offset) -> bool {
        self.compactor.drops_tombstones_from(offset)
    }

    /// Advances the compaction, with the result of the last step if one has run.
    ///
    /// # Errors
    /// An I/O error other than a full disk, which abandons the compaction and leaves the log unchanged.
    pub fn continue_compaction(
        &mut self,
        disk: &mut dyn Disk,
        done: Option<CompactionStepDone>,
    ) -> io::Result<CompactionProgress> {
        if !self.compactor.is_running() || !self.config.compact {
            self.abandon_compaction(disk)?;
            return Ok(CompactionProgress::Abandoned);
        }

        match self.advance_compaction(disk, done) {
            Err(error) if is_resource_exhausted(&error) => {
                self.abandon_compaction(disk)?;
                Ok(CompactionProgress::Abandoned)
            }
            Err(error) if matches!(error.kind(), io::ErrorKind::InvalidData | io::ErrorKind::UnexpectedEof) => {
                self.abandon_compaction(disk)?;
                self.compactor.mark_uncleanable();
                Ok(CompactionProgress::Damaged(error.to_string()))
            }
            result => result,
        }
    }

    /// Gives up a compaction in progress; the log stays as it was.
    ///
    /// # Errors
    /// An I/O error.
    pub fn abandon_compaction(&mut self, disk: &mut dyn Disk) -> io::Result<()> {
        match self.compactor.abandon() {
            Some(output) => self.remove_files(disk, output),
            None => Ok(()),
        }
    }

    /// The first offset that has not been through a compaction.
    fn first_dirty(&self) -> Offset {
        self.compactor.cleaned_offset().max(self.start.offset())
    }

    /// Carries out the compactor's actions until one needs the log's owner.
    fn advance_compaction(
        &mut self,
        disk: &mut dyn Disk,
        done: Option<CompactionStepDone>,
    ) -> io::Result<CompactionProgress> {
        if let Some(done) = done {
            let (compactor, mut view) = self.compactor_and_view();
            compactor.handle_step(disk, &mut view, done)?;
        }

        loop {
            let (compactor, mut view) = self.compactor_and_view();
            match compactor.advance(disk, &mut view)? {
                Action::Run(step) => return Ok(CompactionProgress::Step(step)),
                Action::AwaitSync => return Ok(CompactionProgress::Sync),
                Action::RaiseTombstonesFrom(offset) => {
                    self.start.raise_tombstones_from(disk, &self.dir, &mut self.durability, offset)?;
                }
                Action::Discard(output) => self.remove_files(disk, output)?,
                Action::Swap { sources, output, cleaned_offset } => self.swap_in(output, &sources, cleaned_offset),
                Action::Finish(report) => {
                    self.checkpointer.outdate();
                    return Ok(CompactionProgress::Done(report));
                }
            }
        }
    }

    fn swap_in(&mut self, output: Segment, sources: &[Offset], cleaned_offset: Offset) {
        let replaced = self.segments.replace(sources, output);
        self.checkpointer.hold_replaced(replaced);
        self.producers.forget_aborted(cleaned_offset);
    }

    fn compactor_and_view(&mut self) -> (&mut Compactor, LogView<'_>) {
        let view = LogView {
            dir: &self.dir,
            config: &self.config,
            segments: &self.segments,
            start: self.start.offset(),
            tombstones_from: self.start.tombstones_from(),
            producers: self.producers.state(),
            batch_overhead: self.overhead(),
            encryptor: self.encryptor.as_mut(),
            durability: &mut self.durability,
        };
        (&mut self.compactor, view)
    }
}
