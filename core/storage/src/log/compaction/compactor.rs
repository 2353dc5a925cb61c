//! The state machine of a log's compaction.
//!
//! It reads the log through a [`LogView`], and writes only its own output segments. Every change to the log itself is
//! returned as an [`Action`].

use std::io;
use std::ops::Range;

use highwater_base::ids::Offset;
use highwater_base::time::Now;

use super::job::{CompactionStep, CompactionStepDone, Done, Task};
use super::offset_map::OffsetMap;
use super::reader::Reader;
use super::rewriting::Rewriting;
use super::{Compacted, CompactionLimits};
use crate::disk::{Disk, LogPath};
use crate::encryption::Encryptor;
use crate::log::LogConfig;
use crate::log::durability::Durability;
use crate::log::producers::Producers;
use crate::log::segment::Segment;
use crate::log::segments::Segments;
use crate::log::transactions::EndedTransactions;

/// Runs a log's compactions, one at a time, and tracks how far they have got.
#[derive(Debug)]
pub(in crate::log) struct Compactor {
    cleaned_offset: Offset,
    running: Option<Compaction>,
    is_uncleanable: bool,
}

/// The parts of a log that a compaction uses.
pub(in crate::log) struct LogView<'a> {
    pub dir: &'a LogPath,
    pub config: &'a LogConfig,
    pub segments: &'a Segments,
    pub start: Offset,
    pub tombstones_from: Offset,
    pub producers: &'a Producers,
    /// The bytes that encryption adds to each batch.
    pub batch_overhead: u64,
    pub encryptor: Option<&'a mut Encryptor>,
    pub durability: &'a mut Durability,
}

/// What the log must do before its compaction can advance again.
pub(in crate::log) enum Action {
    /// Have the owner run this step.
    Run(CompactionStep),
    /// Wait until the output is durable.
    AwaitSync,
    /// Record that tombstones below this offset may be missing.
    RaiseTombstonesFrom(Offset),
    /// Remove this output, which is identical to its source.
    Discard(Segment),
    /// Replace the segments at the offsets `sources` with `output`, which is durable and clean below `cleaned_offset`.
    Swap { sources: Vec<Offset>, output: Segment, cleaned_offset: Offset },
    /// Checkpoint the new cleaned offset: the compaction has ended.
    Finish(Compacted),
}

/// A compaction in progress.
#[derive(Debug)]
struct Compaction {
    limits: CompactionLimits,
    began: Now,
    /// The segments that end at or below this offset are compacted.
    until: Offset,
    reader: Reader,
    phase: Phase,
}

#[derive(Debug)]
enum Phase {
    /// The first pass. The map is `None` while a step has it.
    Indexing(Option<OffsetMap>),
    /// The second pass.
    Rewriting(Box<Rewriting>),
}

impl Compactor {
    /// An idle compactor for a log that has been compacted up to `cleaned_offset`.
    pub fn new(cleaned_offset: Offset) -> Self {
        Self { cleaned_offset, running: None, is_uncleanable: false }
    }

    /// The offset below which every record has been through a compaction.
    pub fn cleaned_offset(&self) -> Offset {
        self.cleaned_offset
    }

    /// Follows a truncation of the log to `end`: the records that are appended there are dirty.
    pub fn truncate(&mut self, end: Offset) {
        self.cleaned_offset = self.cleaned_offset.min(end);
    }

    /// Whether a running compaction may drop tombstones from `offset` on.
    pub fn drops_tombstones_from(&self, offset: Offset) -> bool {
        self.running.as_ref().is_some_and(|running| offset < running.limits.tombstones_until.min(running.until))
    }

    /// Stops a running compaction. Returns its unfinished output, whose files the caller closes or removes.
    pub fn abandon(&mut self) -> Option<Segment> {
        match self.running.take()?.phase {
            Phase::Indexing(_) => None,
            Phase::Rewriting(rewriting) => rewriting.into_output(),
        }
    }

    pub fn is_running(&self) -> bool {
        self.running.is_some()
    }

    /// Whether a compaction has failed on damage since the log was opened, so that another would fail too.
    pub fn is_uncleanable(&self) -> bool {
        self.is_uncleanable
    }

    pub fn mark_uncleanable(&mut self) {
        self.is_uncleanable = true;
    }

    /// Begins to compact the `dirty` offsets.
    pub fn begin(
        &mut self,
        disk: &dyn Disk,
        segments: &Segments,
        ended: &EndedTransactions,
        dirty: Range<Offset>,
        limits: CompactionLimits,
        now: Now,
    ) -> io::Result<()> {
        let segment = segments.floor(dirty.start).expect("the log's start is in a segment");
        let position = segment.locate(disk, dirty.start)?;
        let reader = Reader::new(segment.base, position, limits.step_bytes, ended.aborted_batches(dirty.end));

        assert!(!self.is_running(), "a log is compacted once at a time");
        let map = OffsetMap::new(limits.map_bytes_max, limits.seed, dirty.start);
        let phase = Phase::Indexing(Some(map));
        self.running = Some(Compaction { limits, began: now, until: dirty.end, reader, phase });
        Ok(())
    }

    /// Takes the result of the step from the last [`Action::Run`].
    pub fn handle_step(
        &mut self,
        disk: &mut dyn Disk,
        log: &mut LogView<'_>,
        done: CompactionStepDone,
    ) -> io::Result<()> {
        let running = self.running.as_mut().expect("a step belongs to a running compaction");
        let result = done.result?;
        running.reader.consume(done.bytes_read);

        match (result, &mut running.phase) {
            (Done::Indexed { map, is_full }, Phase::Indexing(slot)) => {
                *slot = Some(map);
                if is_full {
                    // The remaining records stay dirty for the next compaction.
                    running.reader.stop();
                }
                Ok(())
            }
            (Done::Rewritten { map, rules, bytes, headers }, Phase::Rewriting(rewriting)) => {
                rewriting.return_filter(map, rules);
                rewriting.append(disk, log, &headers, &bytes)
            }
            (done, phase) => unreachable!("{done:?} is not the end of a step of {phase:?}"),
        }
    }

    /// Advances the running compaction until the log has to act.
    pub fn advance(&mut self, disk: &mut dyn Disk, log: &mut LogView<'_>) -> io::Result<Action> {
        let running = self.running.as_mut().expect("only a running compaction advances");
        let action = running.advance(disk, log)?;

        if let Action::Finish(report) = &action {
            self.running = None;
            self.cleaned_offset = self.cleaned_offset.max(report.cleaned_offset);
        }
        Ok(action)
    }
}

impl Compaction {
    fn advance(&mut self, disk: &mut dyn Disk, log: &mut LogView<'_>) -> io::Result<Action> {
        loop {
            let slot = match &mut self.phase {
                Phase::Indexing(slot) => slot,
                Phase::Rewriting(rewriting) => return rewriting.advance(disk, log, &mut self.reader),
            };

            if let Some(slice) = self.reader.unread(disk, log) {
                let map = slot.take().expect("one step runs at a time");
                return Ok(Action::Run(self.reader.step(slice, log, Task::Index(map))));
            }
            if let Some(next) = self.reader.next_segment(log).filter(|next| next.next <= self.until) {
                self.reader.seek_to_segment(next.base);
                continue;
            }

            // The map is full, or has the keys of all dirty segments.
            let map = slot.take().expect("no step is running");
            let rewriting = Rewriting::new(log, map, self.until, self.limits, self.began);
            self.reader.stop();
            self.phase = Phase::Rewriting(Box::new(rewriting));
        }
    }
}
