//! Compaction: of each key only the newest record stays.
//!
//! A compaction makes two passes over the closed segments. The first records the newest offset of each key in the
//! *dirty* (not yet compacted) part, as far as a bounded map allows. The second rewrites all segments from the log's
//! start up to there without the superseded records, merging small segments. Reading and filtering run in steps off the
//! shard's thread; the [`Compactor`] writes their output.
//!
//! Invariants:
//! * The active segment is never rewritten, nor anything above the owner's stable offset or beyond the durable
//!   checkpoint.
//! * Rewritten segments are new files, and replace their sources once they are durable. The next checkpoint names them
//!   all at once, and the old files are removed only when it is durable. A crash leaves all old or all new files.
//! * A rewritten segment spans the whole offset range of its sources: its last batch stays, even if empty. So there are
//!   no gaps between segments, and readers reach the log's end.
//! * A segment is left in place only if every one of its batches stays as it is.
//! * A key's older records are removed no later than its tombstone, because segments are rewritten in offset order.
//! * A tombstone is removed only when the owner reports that every replica has it or has been absent for too long
//!   (`tombstones`).
//! * The first batch of each leader epoch stays, even if empty (`history`).
//!
//! Sources: Kafka's log cleaner, KIP-354 (maximum lag), KIP-534 (tombstones go after a horizon).
//! Deliberately absent: a choice between logs, and throttling; those are the shard's.

mod compactor;
mod job;
mod offset_map;
mod plan;
mod reader;
mod rewriting;

use std::io;

pub(super) use compactor::Compactor;
use compactor::{Action, LogView};
use highwater_base::ids::Offset;
use highwater_base::time::Now;
pub(super) use job::LastProducerBatches;
pub use job::{CompactionStep, CompactionStepDone};
pub use plan::Cleanable;
use reader::Reader;

use super::{Log, Segment};
use crate::disk::{Disk, is_resource_exhausted};

/// The resource limits and other parameters of one compaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CompactionLimits {
    /// Bytes of the map from keys to offsets (`log.cleaner.dedupe.buffer.size`).
    pub map_bytes_max: u64,
    /// About how many bytes one step reads (`log.cleaner.io.buffer.size`).
    pub step_bytes: u64,
    /// The key of the hash function in that map.
    pub seed: u128,
    /// Tombstones from here on stay, however old: some replica may not have them.
    pub tombstones_until: Offset,
    /// How far the clock may be behind. New delete horizons are that much later.
    pub clock_behind_ms: i64,
}

/// What a compaction has done.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Compacted {
    /// Segments that were rewritten.
    pub segments_before: u64,
    /// Segments that took their place.
    pub segments_after: u64,
    /// The size of the segments that were rewritten.
    pub bytes_before: u64,
    /// The size of the segments that took their place.
    pub bytes_after: u64,
    /// The offset below which every record has been through a compaction.
    pub cleaned_offset: Offset,
}

/// What a compaction needs next from the log's owner, or how it has ended.
#[derive(Debug)]
pub enum CompactionProgress {
    /// The owner runs this step, and passes its result to [`Log::continue_compaction`].
    Step(CompactionStep),
    /// The owner syncs the log before it continues the compaction.
    Sync,
    /// It has ended.
    Done(Compacted),
    /// It was abandoned: the log has changed, the disk is full, or it was never begun.
    Abandoned,
    /// It was abandoned because of a corrupt batch, and a retry would fail too.
    Damaged(String),
}

impl Log {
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
        let from = self.first_dirty();
        let (_, segment) = self.segments.range(..=from).next_back().expect("the log's start is in a segment");
        let position = segment.locate(disk, from)?;
        let aborted = self.ended.aborted_batches(cleanable.until);
        let reader = Reader::new(segment.base, position, limits.step_bytes, aborted);

        self.compactor.begin(from..cleanable.until, reader, limits, now);
        Ok(())
    }

    /// Whether a compaction is under way.
    pub fn is_compacting(&self) -> bool {
        self.compactor.is_running()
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
                    self.raise_tombstones_from(disk, offset)?;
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
        for base in sources {
            let source = self.segments.remove(base).expect("removing a segment abandons the compaction");
            self.checkpointer.hold_replaced(source);
        }
        self.segments.insert(output.base, output);
        self.ended.forget_aborted(cleaned_offset);
    }

    fn compactor_and_view(&mut self) -> (&mut Compactor, LogView<'_>) {
        let view = LogView {
            dir: &self.dir,
            config: &self.config,
            segments: &self.segments,
            start: self.start,
            tombstones_from: self.tombstones_from,
            producers: &self.producers,
            batch_overhead: self.overhead(),
            encryptor: self.encryptor.as_mut(),
            durability: &mut self.durability,
        };
        (&mut self.compactor, view)
    }
}
