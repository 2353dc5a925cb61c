//! Compaction: of each key only the newest record stays.
//!
//! A compaction makes two passes over the closed segments. The first records the newest offset of each key in the
//! *dirty* (not yet compacted) part, as far as a bounded map allows. The second rewrites all segments from the log's
//! start up to there without the superseded records, merging small segments. Reading and filtering run in steps off the
//! shard's thread; the log writes their output.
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

mod job;
mod offset_map;
mod plan;

use std::collections::{BTreeSet, VecDeque};
use std::io;
use std::sync::Arc;

use highwater_base::ids::Offset;
use highwater_base::planted::{self, Bug};
use highwater_base::time::Now;
use highwater_wire::records::BatchHeader;
pub(super) use job::LastOfProducers;
pub use job::{CompactionStep, CompactionStepDone};
use job::{Done, Rules, Task};
use offset_map::OffsetMap;
pub use plan::Cleanable;

use super::direct::WritePath;
use super::names::Generation;
use super::transactions::AbortedBatches;
use super::{Log, Segment};
use crate::disk::{Disk, FileSlice, is_resource_exhausted};
use crate::encryption::Encryptor;

/// Bytes that a step reads at least, whatever the configuration says.
const STEP_BYTES_MIN: u64 = 4096;

/// How much a compaction may use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CompactionLimits {
    /// Bytes of the map from keys to offsets (`log.cleaner.dedupe.buffer.size`).
    pub map_bytes_max: u64,
    /// About how many bytes one step reads (`log.cleaner.io.buffer.size`).
    pub step_bytes: u64,
    /// What the hashes of keys begin with.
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
    /// Bytes of the former.
    pub bytes_before: u64,
    /// Bytes of the latter.
    pub bytes_after: u64,
    /// Compaction has been over everything below.
    pub cleaned_offset: Offset,
}

/// How a compaction goes on.
#[derive(Debug)]
pub enum CompactionProgress {
    /// This is to be run, and its end passed to [`Log::continue_compaction`].
    Step(CompactionStep),
    /// What was written must be synced before it goes on.
    Sync,
    /// It has ended.
    Done(Compacted),
    /// It was abandoned: the log has changed, the disk is full, or it was never begun.
    Abandoned,
    /// It was abandoned because of a corrupt batch, and a retry would fail too.
    Damaged(String),
}

/// A compaction in progress.
#[derive(Debug)]
pub(super) struct Compaction {
    limits: CompactionLimits,
    now: Now,
    /// Segments that end below are compacted.
    until: Offset,
    /// The segment that is read, and the first batch that was not.
    cursor: Option<(Offset, u64)>,
    aborted: Arc<AbortedBatches>,
    phase: Phase,
    report: Compacted,
}

#[derive(Debug)]
enum Phase {
    /// The map is away while a step runs.
    Indexing(Option<OffsetMap>),
    Rewriting(Box<Rewriting>),
}

#[derive(Debug)]
struct Rewriting {
    /// The map is known up to here.
    end: Offset,
    /// Away while a step runs.
    tools: Option<(OffsetMap, Box<Rules>)>,
    /// The segments that become one, by their bases; the first group is being worked on.
    groups: VecDeque<Vec<Offset>>,
    /// Those of the first group that were not begun.
    sources: VecDeque<Offset>,
    output: Option<Segment>,
    /// The output is whole; it takes the group's place when this change is durable.
    complete_at: Option<u64>,
}

impl Compaction {
    /// It drops no tombstone from here on.
    pub fn tombstones_until(&self) -> Offset {
        self.limits.tombstones_until.min(self.until)
    }

    pub fn into_output(self) -> Option<Segment> {
        match self.phase {
            Phase::Indexing(_) => None,
            Phase::Rewriting(rewriting) => rewriting.output,
        }
    }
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
        assert!(self.compaction.is_none(), "a log is compacted once at a time");
        let from = self.first_dirty();
        let (_, segment) = self.segments.range(..=from).next_back().expect("the log's start is in a segment");
        let map = OffsetMap::new(limits.map_bytes_max, limits.seed, from);
        self.compaction = Some(Compaction {
            limits,
            now,
            until: cleanable.until,
            aborted: Arc::new(self.ended.aborted_batches(cleanable.until)),
            cursor: Some((segment.base, segment.locate(disk, from)?)),
            phase: Phase::Indexing(Some(map)),
            report: Compacted::default(),
        });
        Ok(())
    }

    /// Whether a compaction is under way.
    pub fn is_compacting(&self) -> bool {
        self.compaction.is_some()
    }

    /// Takes the end of a step, or of a sync, and says how the compaction goes on.
    ///
    /// # Errors
    /// An I/O error other than a full disk, which abandons the compaction and leaves the log unchanged.
    pub fn continue_compaction(
        &mut self,
        disk: &mut dyn Disk,
        done: Option<CompactionStepDone>,
    ) -> io::Result<CompactionProgress> {
        if self.compaction.is_none() || !self.config.compact {
            self.abandon_compaction(disk)?;
            return Ok(CompactionProgress::Abandoned);
        }
        let taken = done.map_or(Ok(()), |done| self.take_step(disk, done));
        match taken.and_then(|()| self.next_step(disk)) {
            Err(error) if is_resource_exhausted(&error) => {
                self.abandon_compaction(disk)?;
                Ok(CompactionProgress::Abandoned)
            }
            Err(error) if matches!(error.kind(), io::ErrorKind::InvalidData | io::ErrorKind::UnexpectedEof) => {
                self.abandon_compaction(disk)?;
                self.is_uncleanable = true;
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
        match self.compaction.take().and_then(Compaction::into_output) {
            Some(output) => self.remove_files(disk, output),
            None => Ok(()),
        }
    }

    fn take_step(&mut self, disk: &mut dyn Disk, done: CompactionStepDone) -> io::Result<()> {
        let (overhead, interval) = (self.overhead(), self.config.index_interval_bytes);
        let compaction = self.compaction.as_mut().expect("the caller looked");
        let result = done.result?;
        if let Some((_, position)) = &mut compaction.cursor {
            *position += done.bytes_read;
        }
        match (result, &mut compaction.phase) {
            (Done::Indexed { map, is_full }, Phase::Indexing(slot)) => {
                *slot = Some(map);
                if is_full {
                    compaction.cursor = None;
                }
                Ok(())
            }
            (Done::Rewritten { map, rules, bytes, headers }, Phase::Rewriting(rewriting)) => {
                rewriting.tools = Some((map, rules));
                let output = rewriting.output.as_mut().expect("a group is rewritten into a segment");
                if u32::try_from(output.size + bytes.len() as u64 + headers.len() as u64 * overhead).is_err() {
                    let message = "a compacted segment would be larger than its index can address";
                    return Err(io::Error::new(io::ErrorKind::InvalidData, message));
                }
                match self.encryptor.as_mut().filter(|_| !planted::is(Bug::CompactionUnsealed)) {
                    None => output.append(disk, WritePath::PageCache, &[&bytes], &headers, interval)?,
                    Some(encryptor) => {
                        output.append_encrypted(
                            disk,
                            WritePath::PageCache,
                            encryptor,
                            with_records(&headers, &bytes),
                            interval,
                        )?;
                    }
                }
                self.durability.touch(output.file);
                Ok(())
            }
            (done, phase) => unreachable!("{done:?} is not the end of a step of {phase:?}"),
        }
    }

    fn next_step(&mut self, disk: &mut dyn Disk) -> io::Result<CompactionProgress> {
        loop {
            let compaction = self.compaction.as_mut().expect("the caller looked");
            if let Phase::Indexing(map) = &mut compaction.phase {
                if let Some(slice) = unread(disk, &self.segments, compaction.cursor) {
                    let task = Task::Index(map.take().expect("one step at a time"));
                    return Ok(CompactionProgress::Step(compaction.step(slice, self.encryptor.as_ref(), task)));
                }
                self.index_next_segment();
                continue;
            }
            if let Some(progress) = self.rewrite_on(disk)? {
                return Ok(progress);
            }
        }
    }

    /// Goes on to the next segment whose keys are to be noted, or to the rewriting.
    fn index_next_segment(&mut self) {
        let compaction = self.compaction.as_mut().expect("the caller looked");
        let (until, read) = (compaction.until, compaction.cursor);
        let next = read.and_then(|(base, _)| self.segments.range(base.advanced(1)..).next());
        if let Some((base, _)) = next.filter(|(_, segment)| segment.next <= until) {
            compaction.cursor = Some((*base, 0));
            return;
        }
        let Phase::Indexing(map) = &mut compaction.phase else { unreachable!("the caller looked") };
        let map = map.take().expect("no step is under way");
        let (now, tombstones_until) = (compaction.now.wall.0, compaction.limits.tombstones_until);
        let retention_ms = self.config.delete_retention_ms.saturating_add(compaction.limits.clock_behind_ms);
        let rules = Box::new(Rules {
            start: self.start,
            now,
            delete_horizon: now.saturating_add(retention_ms),
            tombstones_until,
            dropped_tombstones: Offset(0),
            last_offset: Offset(-1),
            producers: Arc::new(self.producers.last_batches()),
            epoch: -1,
            epoch_start: Offset(-1),
            transactions: BTreeSet::new(),
            has_changed: false,
        });
        let end = map.end();
        let groups = plan::groups(&self.segments, end, until, u64::from(self.config.segment_bytes));
        let compaction = self.compaction.as_mut().expect("as above");
        compaction.cursor = None;
        compaction.phase = Phase::Rewriting(Box::new(Rewriting {
            end,
            tools: Some((map, rules)),
            groups,
            sources: VecDeque::new(),
            output: None,
            complete_at: None,
        }));
    }

    /// Does the work that needs no step. Returns `None` if there was any.
    fn rewrite_on(&mut self, disk: &mut dyn Disk) -> io::Result<Option<CompactionProgress>> {
        let compaction = self.compaction.as_mut().expect("the caller looked");
        let Phase::Rewriting(rewriting) = &mut compaction.phase else { unreachable!("the caller looked") };
        let Some(group) = rewriting.groups.front() else {
            let cleaned_offset = rewriting.end;
            let report = Compacted { cleaned_offset, ..compaction.report };
            self.compaction = None;
            self.cleaned = self.cleaned.max(cleaned_offset);
            self.checkpointer.outdate();
            return Ok(Some(CompactionProgress::Done(report)));
        };
        if let Some(change) = rewriting.complete_at {
            if !self.durability.is_change_synced(change) {
                return Ok(Some(CompactionProgress::Sync));
            }
            self.swap();
            return Ok(None);
        }
        if rewriting.output.is_none() {
            let old = group.iter().map(|base| &self.segments[base]);
            let generation = old.map(|segment| segment.generation.0).max().expect("a group is not empty");
            let output = Segment::create_rewritten(disk, &self.dir, group[0], Generation(generation + 1))?;
            self.durability.touch(output.file);
            self.durability.touch_directory();
            rewriting.sources = group.iter().copied().collect();
            rewriting.output = Some(output);
        }
        if let Some(slice) = unread(disk, &self.segments, compaction.cursor) {
            let (map, mut rules) = rewriting.tools.take().expect("one step at a time");
            let last = group.last().expect("a group is not empty");
            rules.last_offset = Offset(self.segments[last].next.0 - 1);
            let step = compaction.step(slice, self.encryptor.as_ref(), Task::Rewrite(map, rules));
            return Ok(Some(CompactionProgress::Step(step)));
        }
        match rewriting.sources.pop_front() {
            Some(base) => compaction.cursor = Some((base, 0)),
            None => {
                let (_, rules) = rewriting.tools.as_ref().expect("no step is under way");
                let dropped = rules.dropped_tombstones;
                self.raise_tombstones_from(disk, dropped)?;
                self.complete_output(disk)?;
            }
        }
        Ok(None)
    }

    /// A group was read to its end.
    fn complete_output(&mut self, disk: &mut dyn Disk) -> io::Result<()> {
        let compaction = self.compaction.as_mut().expect("the caller looked");
        compaction.cursor = None;
        let Phase::Rewriting(rewriting) = &mut compaction.phase else { unreachable!("the caller looked") };
        let output = rewriting.output.as_mut().expect("a group is rewritten into a segment");
        let group = rewriting.groups.front().expect("it is being worked on");
        let (before, after) = (&self.segments[&group[0]], &self.segments[group.last().expect("not empty")]);
        assert_eq!(output.next, after.next, "a rewritten segment reaches as far as those that it is made of");
        let (_, rules) = rewriting.tools.as_mut().expect("no step is under way");
        let is_unchanged = !std::mem::take(&mut rules.has_changed)
            || group.len() == 1 && output.size == before.size && planted::is(Bug::EqualSizeUnchanged);
        if group.len() == 1 && is_unchanged {
            let output = rewriting.output.take().expect("as above");
            rewriting.groups.pop_front();
            return self.remove_files(disk, output);
        }
        output.close_index(disk, &self.dir)?;
        output.files().for_each(|file| self.durability.touch(file));
        rewriting.complete_at = Some(self.durability.touch_directory());
        Ok(())
    }

    /// The rewritten segment is durable, and takes the place of those that it was made of.
    fn swap(&mut self) {
        let compaction = self.compaction.as_mut().expect("the caller looked");
        let Phase::Rewriting(rewriting) = &mut compaction.phase else { unreachable!("the caller looked") };
        let mut output = rewriting.output.take().expect("it is whole");
        let group = rewriting.groups.pop_front().expect("it was being worked on");
        rewriting.complete_at = None;
        let old: Vec<_> = group.iter().map(|base| self.segments.remove(base).expect("nothing has changed")).collect();
        compaction.report.segments_before += old.len() as u64;
        compaction.report.segments_after += 1;
        compaction.report.bytes_before += old.iter().map(|segment| segment.size).sum::<u64>();
        compaction.report.bytes_after += output.size;
        if output.max_timestamp < 0 {
            output.undated_since = old.iter().filter_map(|segment| segment.undated_since).max();
        }
        self.ended.forget_aborted(output.next.min(rewriting.end));
        self.segments.insert(output.base, output);
        self.checkpointer.hold_replaced(old);
    }
}

impl Compaction {
    fn step(&self, slice: FileSlice, encryptor: Option<&Encryptor>, task: Task) -> CompactionStep {
        CompactionStep {
            slice,
            keys: encryptor.map(Encryptor::keys).cloned(),
            budget: self.limits.step_bytes.max(STEP_BYTES_MIN),
            aborted: Arc::clone(&self.aborted),
            task,
        }
    }
}

/// What is left of the segment that is read.
fn unread(
    disk: &dyn Disk,
    segments: &std::collections::BTreeMap<Offset, Segment>,
    cursor: Option<(Offset, u64)>,
) -> Option<FileSlice> {
    let (base, pos) = cursor?;
    let segment = &segments[&base];
    (pos < segment.size).then(|| FileSlice::new(disk.pin(segment.file), pos, segment.size - pos))
}

/// The header and the records of each batch in `bytes`.
fn with_records<'a>(
    headers: &'a [BatchHeader],
    mut bytes: &'a [u8],
) -> impl Iterator<Item = (&'a BatchHeader, &'a [u8])> {
    headers.iter().map(move |header| {
        let batch = bytes.split_off(..header.size_in_bytes()).expect("each header has its batch");
        (header, &batch[BatchHeader::LEN..])
    })
}
