//! Reads a log's directory and segments during recovery, and truncates a torn write.
//!
//! The small files come first, then the segments that the checkpoint lists, then the later ones.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use highwater_base::ids::{FileId, LeaderEpoch, Offset};
use highwater_base::planted::{self, Bug};
use highwater_wire::records::BatchHeader;

use super::{OpenLogError, Recovery, SMALL_FILE_BYTES_MAX, damaged, marked_segment, read_small};
use crate::disk::{DirEntry, Disk, LogPath, OpenMode, read_file};
use crate::log::Log;
use crate::log::checkpoint::{APPENDED_LONG_AGO, Checkpoint, SegmentMark};
use crate::log::checkpointer::Checkpointer;
use crate::log::compaction::Compactor;
use crate::log::config::LogConfig;
use crate::log::durability::Durability;
use crate::log::end_file::{VerifiedEnd, verified_end};
use crate::log::gap;
use crate::log::index::Index;
use crate::log::leader_epochs::LeaderEpochs;
use crate::log::names::{self, Generation, Kind};
use crate::log::producer_tracker::ProducerTracker;
use crate::log::producers::Producers;
use crate::log::removals::{Removals, remove_if_there};
use crate::log::scan::{Scanned, Scanner};
use crate::log::segment::Segment;
use crate::log::segments::Segments;
use crate::log::start::{StartOffsets, start_from_bytes, tombstones_from_bytes};
use crate::log::tiering::initial_producers;
use crate::log::transactions::EndedTransactions;

/// The state of one log's recovery.
pub(in crate::log) struct Opening {
    dir: LogPath,
    config: LogConfig,
    /// The higher of the recovery point and the checkpoint's offset.
    floor: Offset,
    /// What the end file says, if there is one.
    end: Option<VerifiedEnd>,
    start: Option<Offset>,
    tombstones_from: Offset,
    checkpoint: Option<Checkpoint>,
    /// The segment files that have not been opened yet, in offset order.
    unread: Vec<(Offset, Generation)>,
    segments: BTreeMap<Offset, Segment>,
    epochs: LeaderEpochs,
    /// Whether the leader epochs before the checkpoint are known. Otherwise they are rebuilt from the batches.
    has_epochs: bool,
    /// Whether the checkpoint is of an earlier version, and a new one is due.
    is_checkpoint_outdated: bool,
    producers: Producers,
    ended: EndedTransactions,
    recovery: Recovery,
    /// Where the next batch must start, or later.
    next: Offset,
    /// Whether a stale file was removed. The next checkpoint waits until that is durable.
    stale_removed: bool,
    /// Segments that the checkpoint or the log start offset excludes. Their files stay until those are durable.
    leftovers: Vec<Segment>,
    /// Truncated files. If a truncation were lost, the torn bytes would precede records that are synced by then.
    truncated: Vec<FileId>,
    /// Open files that may not be in `segments` yet. A failed attempt closes them, since it may be repeated.
    opened: BTreeSet<FileId>,
}

impl Opening {
    /// Reads the directory and the small files.
    pub fn begin(
        disk: &mut dyn Disk,
        dir: LogPath,
        config: LogConfig,
        recovery_point: Offset,
    ) -> Result<Self, OpenLogError> {
        let io = |error| OpenLogError::Io { dir: dir.clone(), error };
        let entries = disk.list(&dir).map_err(io)?;
        let has_end_file = entries.iter().any(|entry| entry.name == names::END);
        let end = if has_end_file { verified_end(disk, &dir)? } else { None };
        let start = read_small(disk, &dir, names::START, start_from_bytes)?;
        let tombstones_from = read_small(disk, &dir, names::TOMBSTONES, tombstones_from_bytes)?.unwrap_or_default();
        let checkpoint = read_small(disk, &dir, names::CHECKPOINT, Checkpoint::from_bytes)?;
        let floor = checkpoint.as_ref().map_or(recovery_point, |checkpoint| checkpoint.offset.max(recovery_point));

        let stale_removed = remove_stale_files(disk, &dir, &entries, floor, checkpoint.as_ref()).map_err(io)?;
        let mut unread = Vec::new();
        for entry in &entries {
            if let Kind::Log(base, generation) = names::parse(&entry.name) {
                unread.push((base, generation));
            }
        }
        unread.sort_unstable();

        // Older versions kept the leader epochs in a file of their own.
        let is_checkpoint_outdated = checkpoint.as_ref().is_some_and(|checkpoint| checkpoint.epochs.is_none());
        let epochs = match &checkpoint {
            Some(_) if is_checkpoint_outdated => old_epochs(disk, &dir).map_err(io)?,
            Some(checkpoint) => checkpoint.epochs.clone(),
            None => None,
        };

        Ok(Self {
            floor,
            end,
            start,
            tombstones_from,
            unread,
            segments: BTreeMap::new(),
            has_epochs: epochs.is_some(),
            epochs: epochs.unwrap_or_default(),
            is_checkpoint_outdated,
            producers: Producers::default(),
            ended: EndedTransactions::default(),
            recovery: Recovery::default(),
            next: Offset(0),
            stale_removed,
            leftovers: Vec::new(),
            truncated: Vec::new(),
            opened: BTreeSet::new(),
            checkpoint,
            dir,
            config,
        })
    }

    pub fn has_end_file(&self) -> bool {
        self.end.is_some()
    }

    /// Reads the segments. A failure closes all files that were opened.
    pub fn run(mut self, disk: &mut dyn Disk) -> Result<(Log, Recovery), OpenLogError> {
        let checkpointed = self.checkpoint.as_ref().map_or(Offset(0), |checkpoint| checkpoint.offset);
        let cleaned = self.checkpoint.as_ref().map_or(Offset(0), |checkpoint| checkpoint.cleaned);
        if let Err(error) = self.read_segments(disk) {
            self.opened.extend(self.segments.values().flat_map(Segment::files));
            for file in self.opened {
                disk.close(file);
            }
            return Err(error);
        }

        let recovery = self.recovery;
        Ok((self.into_log(checkpointed, cleaned), recovery))
    }

    /// Assembles the log from the segments that were read and the two offsets of its checkpoint.
    fn into_log(self, checkpointed: Offset, cleaned: Offset) -> Log {
        // Batches above the floor may have been read from the page cache, so they do not count as durable.
        let flushed =
            if self.next > self.floor && planted::is(Bug::RecoveredCountsAsSynced) { self.next } else { self.floor };
        let mut durability = Durability::new(flushed);
        let stale_change = if self.stale_removed { durability.touch_directory() } else { 0 };

        // A killed process may have left the checkpoint in the page cache only. Compaction and the removal of leftovers
        // need it durable, so they ask for a sync. Otherwise the sync of the first change covers it.
        let relies_on_checkpoint = !self.leftovers.is_empty() || self.config.compact && checkpointed > Offset(0);
        let checkpoint_change = if relies_on_checkpoint { durability.touch_directory() } else { 1 };

        // The same holds for the log start offset, and a replica that reports it relies on its durability.
        let is_moved = self.start.is_some_and(|start| start > Offset(0));
        let start_change = if is_moved { durability.touch_directory() } else { 0 };

        let mut removals = Removals::default();
        removals.queue(self.leftovers, checkpoint_change);
        for file in &self.truncated {
            durability.touch(*file);
        }
        let mut checkpointer = Checkpointer::recovered(checkpointed, checkpoint_change, self.is_checkpoint_outdated);
        checkpointer.wait_for(stale_change);

        let segments = Segments::new(self.segments.into_values());
        let first = segments.first().base;
        let start = StartOffsets::new(self.start.unwrap_or(first).max(first), self.tombstones_from, start_change);
        Log {
            epochs: self.epochs,
            producers: ProducerTracker::new(self.producers, self.ended),
            compactor: Compactor::new(cleaned),
            removals,
            ..Log::new(self.dir, self.config, segments, start, durability, checkpointer)
        }
    }

    /// Finds the log's segments, or creates its first one.
    fn read_segments(&mut self, disk: &mut dyn Disk) -> Result<(), OpenLogError> {
        match self.checkpoint.take() {
            Some(checkpoint) => self.resume(disk, checkpoint)?,
            None => self.begin_without_checkpoint(disk)?,
        }
        self.scan_later_segments(disk)?;

        if self.segments.is_empty() {
            let first = Segment::create(disk, &self.dir, self.next).map_err(|error| self.io(error))?;
            self.segments.insert(first.base, first);
            self.recovery.files_rebuilt += 1;
        }
        Ok(())
    }

    /// Finds the first offset of a log that has no checkpoint, and the producers' state there.
    fn begin_without_checkpoint(&mut self, disk: &mut dyn Disk) -> Result<(), OpenLogError> {
        self.require_originals()?;

        // A replica of a tiered partition has its first offset in the same file as its initial producers.
        let first = self.unread.first().map(|(base, _)| *base);
        let initial = initial_producers(disk, &self.dir, first.unwrap_or_default());
        if let Some(producers) = initial.map_err(|error| self.io(error))? {
            self.producers = producers;
            self.start = self.start.max(first);
        }

        // Unless the log start offset explains a first segment above 0, the segments before that one are missing.
        self.next = first.filter(|first| self.start.is_some_and(|start| *first <= start)).unwrap_or_default();
        Ok(())
    }

    /// Opens the segments that the checkpoint lists, and reads only the batches after it in the last one.
    fn resume(&mut self, disk: &mut dyn Disk, checkpoint: Checkpoint) -> Result<(), OpenLogError> {
        let mut leftovers = self.unread.extract_if(.., |file| !checkpoint.includes(*file)).collect::<Vec<_>>();
        let Checkpoint { offset, mut segments, producers, ended, .. } = checkpoint;
        let Some(oldest) = segments.first().map(|mark| mark.base) else { return Ok(()) };

        // Versions before 0.2.0 dated dead letters only at the next check of retention, and ignored their timestamps.
        if self.config.takes_dead_letters {
            for mark in &mut segments {
                mark.appended_ms.take_if(|appended_ms| *appended_ms == APPENDED_LONG_AGO);
            }
        }

        // Retention removes segments oldest first, once the log start offset is durable. A segment before a removed one
        // was therefore restored by a power loss, and is removed again.
        let start = self.start.unwrap_or(oldest);
        let is_there = |mark: &SegmentMark| self.unread.contains(&(mark.base, mark.generation));
        let gone = segments.iter().rposition(|mark| mark.next <= start && !is_there(mark)).map_or(0, |at| at + 1);
        #[cfg(planted)]
        let gone =
            if segments[..gone].iter().any(is_there) && planted::is(Bug::RestoredSegmentKept) { 0 } else { gone };
        for mark in segments.drain(..gone) {
            leftovers.extend(self.unread.extract_if(.., |file| *file == (mark.base, mark.generation)));
        }
        self.next = segments.first().map_or(offset, |mark| mark.base);

        // Beyond the checkpoint, a lost truncation may have restored an older leader's batches, which carry their own
        // epochs.
        self.epochs.truncate_end(offset);
        self.producers = producers;
        self.ended = ended;

        if let Some((active, closed)) = segments.split_last() {
            for mark in closed {
                let segment = self.open_closed(disk, mark)?;
                self.next = segment.next;
                self.segments.insert(mark.base, segment);
            }
            let scanner = self.resume_active(disk, active, offset)?;
            self.scan(disk, active.base, scanner)?;
        }

        for (base, generation) in leftovers {
            let (file, _) = self.open_file(disk, &names::log(&self.dir, base, generation))?;
            self.leftovers.push(Segment::empty(base, generation, file));
        }
        Ok(())
    }

    /// Rejects compacted segments in a log without a checkpoint, since only that says which generation is valid.
    fn require_originals(&self) -> Result<(), OpenLogError> {
        let Some((base, generation)) = self.unread.iter().find(|(_, rewritten)| *rewritten > Generation::ORIGINAL)
        else {
            return Ok(());
        };
        let reason = "the segment was compacted, but the checkpoint that records this is missing".to_owned();
        Err(self.damaged(names::log(&self.dir, *base, *generation), 0, *base, reason))
    }

    /// Opens a segment that was closed at the checkpoint. Its batches are read only to rebuild lost state.
    fn open_closed(&mut self, disk: &mut dyn Disk, mark: &SegmentMark) -> Result<Segment, OpenLogError> {
        let (file, len) = self.open_marked(disk, mark)?;
        if len != mark.size {
            let reason = format!("it has {len} bytes instead of {}", mark.size);
            let path = mark.path(&self.dir);
            return Err(self.damaged(path, len.min(mark.size), mark.base, reason));
        }

        let path = names::index(&self.dir, mark.base, mark.generation);
        if self.has_epochs {
            let index = Index::open_closed(disk, &path, mark.base, mark.index_entries);
            if let Some(index) = index.map_err(|error| self.io(error))? {
                return Ok(marked_segment(mark, file, index));
            }
        }

        let mut segment = self.rebuild_segment(disk, mark, file)?;
        let closed = segment.close_index(disk, &self.dir);
        self.opened.extend(segment.files());
        closed.map_err(|error| self.io(error))?;
        Ok(segment)
    }

    /// Reads the checkpointed part of a segment whose index is unusable, or whose leader epochs are lost.
    fn rebuild_segment(&mut self, disk: &dyn Disk, mark: &SegmentMark, file: FileId) -> Result<Segment, OpenLogError> {
        let mut segment = Segment::empty(mark.base, mark.generation, file);
        let mut scanner = Scanner::new(disk, file, 0).map_err(|error| self.io(error))?;
        while segment.size < mark.size {
            let Scanned::Batch(header) = self.next_batch(disk, &mut scanner, &segment)? else { break };
            segment.note(&header, self.config.index_interval_bytes);
            if !self.has_epochs {
                self.epochs.assign(LeaderEpoch(header.partition_leader_epoch), Offset(header.base_offset));
            }
        }
        self.recovery.bytes_read += segment.size;
        self.recovery.files_rebuilt += 1;

        if (segment.size, segment.next) == (mark.size, mark.next) {
            return Ok(Segment { appended_ms: mark.appended_ms, ..segment });
        }
        let size = mark.size;
        let next = mark.next;
        let reason =
            format!("the segment ends at offset {}, but should end at offset {next} and byte {size}", segment.next);
        Err(self.damaged(mark.path(&self.dir), segment.size, segment.next.min(next), reason))
    }

    /// Opens the segment that was active at the checkpoint. Returns a scanner at the first batch after the checkpoint.
    fn resume_active(
        &mut self,
        disk: &mut dyn Disk,
        mark: &SegmentMark,
        offset: Offset,
    ) -> Result<Scanner, OpenLogError> {
        let (file, len) = self.open_marked(disk, mark)?;
        if len < mark.size {
            let reason = format!("it has {len} bytes instead of at least {}", mark.size);
            return Err(self.damaged(mark.path(&self.dir), len, offset, reason));
        }

        let path = names::index(&self.dir, mark.base, mark.generation);
        let index = match self.has_epochs {
            true => Index::open_active(disk, &path, mark.base, mark.index_entries, mark.size),
            false => Ok(None),
        };
        let segment = match index.map_err(|error| self.io(error))? {
            Some(index) => marked_segment(mark, file, index),
            None => {
                // Power loss must not restore the old index once a checkpoint counts the entries of the new one.
                self.remove_stale(disk, &path)?;
                self.rebuild_segment(disk, mark, file)?
            }
        };

        self.next = segment.next;
        self.segments.insert(mark.base, segment);
        Scanner::new(disk, file, mark.size).map_err(|error| self.io(error))
    }

    /// Removes a file that an earlier process has left.
    fn remove_stale(&mut self, disk: &mut dyn Disk, path: &LogPath) -> Result<(), OpenLogError> {
        match disk.remove(path) {
            Ok(()) => self.stale_removed = true,
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => return Err(self.io(error)),
        }
        Ok(())
    }

    fn open_marked(&mut self, disk: &mut dyn Disk, mark: &SegmentMark) -> Result<(FileId, u64), OpenLogError> {
        let Some(at) = self.unread.iter().position(|file| *file == (mark.base, mark.generation)) else {
            return Err(self.damaged(mark.path(&self.dir), 0, mark.base, "it is missing".to_owned()));
        };
        self.unread.remove(at);
        self.open_file(disk, &mark.path(&self.dir))
    }

    fn open_file(&mut self, disk: &mut dyn Disk, path: &LogPath) -> Result<(FileId, u64), OpenLogError> {
        let file = disk.open(path, OpenMode::Existing).map_err(|error| self.io(error))?;
        self.opened.insert(file);
        Ok((file, disk.len(file).map_err(|error| self.io(error))?))
    }

    /// Reads the segments that came after the checkpoint, for as long as they follow one another without a gap.
    fn scan_later_segments(&mut self, disk: &mut dyn Disk) -> Result<(), OpenLogError> {
        let mut files = std::mem::take(&mut self.unread).into_iter().peekable();
        while let Some((base, generation)) = files.next_if(|(base, _)| *base == self.next) {
            self.close_last(disk)?;

            let (file, _) = self.open_file(disk, &names::log(&self.dir, base, generation))?;
            // No checkpoint covers this index, so it is not trusted. The scan rebuilds it.
            remove_if_there(disk, &names::index(&self.dir, base, generation)).map_err(|error| self.io(error))?;
            self.segments.insert(base, Segment::empty(base, generation, file));
            let scanner = Scanner::new(disk, file, 0).map_err(|error| self.io(error))?;
            self.scan(disk, base, scanner)?;
        }

        // The remaining segments follow a gap. They may be removed only if that gap is not in synced data.
        self.require_floor()?;
        for file in files {
            self.remove_segment(disk, file)?;
        }
        Ok(())
    }

    /// Reads batches to the segment's end, and truncates a torn write or padding.
    fn scan(&mut self, disk: &mut dyn Disk, base: Offset, mut scanner: Scanner) -> Result<(), OpenLogError> {
        let interval = self.config.index_interval_bytes;
        let from = scanner.position();
        loop {
            let segment = self.segments.get(&base).expect("the segment that is read was inserted");
            let Scanned::Batch(header) = self.next_batch(disk, &mut scanner, segment)? else { break };
            let segment = self.segments.get_mut(&base).expect("the segment that is read was inserted");
            segment.note(&header, interval);
            self.next = segment.next;
            self.ended.note(&mut self.producers, &header, scanner.batch(&header));

            let epoch = LeaderEpoch(header.partition_leader_epoch);
            if self.epochs.latest() > Some(epoch) {
                // The known epochs belong to deleted records. Otherwise `misplaced` would have rejected the batch.
                self.epochs = LeaderEpochs::default();
            }
            self.epochs.assign(epoch, Offset(header.base_offset));
        }
        self.recovery.bytes_read += scanner.position() - from;

        // A defect below the floor has returned an error, so the rest of the file is a torn write or padding.
        if scanner.position() < scanner.len() && !planted::is(Bug::TornTailKept) {
            self.count_discarded(disk, &scanner, base, self.next).map_err(|error| self.io(error))?;
            let file = self.segments.get(&base).expect("the segment that is read was inserted").file;
            disk.truncate(file, scanner.position()).map_err(|error| self.io(error))?;
            self.truncated.push(file);
        }
        Ok(())
    }

    /// Whether the segment at `base` may hold stale bytes where the batch at `next` would begin.
    fn may_be_stale(&self, base: Offset, next: Offset) -> bool {
        self.end.is_some_and(|end| next >= end.ceiling(base).max(self.floor))
    }

    /// Counts the rest of a file, where the batch at `next` would begin, as padding or as a torn write.
    fn count_discarded(&mut self, disk: &dyn Disk, scanner: &Scanner, base: Offset, next: Offset) -> io::Result<()> {
        let is_padding = match self.end.filter(|_| self.may_be_stale(base, next)) {
            // A sync's batches may have reached the disk without its entry in the end file.
            Some(end) => !end.is_torn && !scanner.is_at_offset(disk, next)?,
            None => scanner.is_at_padding(disk)?,
        };

        let bytes = scanner.len() - scanner.position();
        match is_padding {
            true => self.recovery.bytes_padding += bytes,
            false => self.recovery.bytes_truncated += bytes,
        }
        Ok(())
    }

    /// The next valid batch of a segment. A defect ends the segment from the floor on, and is an error below it.
    fn next_batch(&self, disk: &dyn Disk, scanner: &mut Scanner, segment: &Segment) -> Result<Scanned, OpenLogError> {
        if self.may_be_stale(segment.base, segment.next) && !planted::is(Bug::EndFileIgnored) {
            return Ok(Scanned::End);
        }

        let position = scanner.position();
        let reason = match scanner.next(disk).map_err(|error| self.io(error))? {
            Scanned::Batch(header) => match self.misplaced(&header, segment) {
                None => return Ok(Scanned::Batch(header)),
                Some(reason) => {
                    scanner.back_to(position);
                    reason
                }
            },
            Scanned::End => return Ok(Scanned::End),
            Scanned::Bad(error) => error.to_string(),
        };

        if segment.next < self.floor {
            return Err(self.damaged(segment.path(&self.dir), position, segment.next, reason));
        }
        Ok(Scanned::End)
    }

    /// Why a batch cannot follow in `segment`, if so. Its checksum covers neither its base offset nor its epoch.
    fn misplaced(&self, header: &BatchHeader, segment: &Segment) -> Option<String> {
        let base = header.base_offset;
        if Offset(base) < segment.next || header.last_offset_delta < 0 {
            return Some(format!("found a batch at offset {base} where offset {} was expected", segment.next));
        }

        // An older epoch's batch after a newer one is left over from before a truncation. But a log whose records
        // are all deleted has no epoch, and may continue with those of an uncleanly elected leader.
        let epoch = header.partition_leader_epoch;
        let follows_records =
            self.start.is_none_or(|start| start < segment.next) || planted::is(Bug::OlderEpochTruncated);
        if follows_records && self.epochs.epoch_at(Offset(base)).is_some_and(|latest| epoch < latest.0) {
            return Some(format!("the batch at offset {base} has the stale leader epoch {epoch}"));
        }

        let ends_gap = segment.is_empty() && gap::is_marker(header);
        let is_near = ends_gap || segment.relative(Offset(header.next_offset())).is_some();
        let fits = is_near && u32::try_from(segment.size).is_ok();
        (!fits).then(|| format!("a batch at offset {base} is too far from its segment's start"))
    }

    /// Closes the segment that was read last, as the roll had done.
    fn close_last(&mut self, disk: &mut dyn Disk) -> Result<(), OpenLogError> {
        let Some(mut last) = self.segments.last_entry() else { return Ok(()) };
        let next = last.get().next;
        let closed = last.get_mut().close_index(disk, &self.dir);
        let snapshot = disk.replace(&names::snapshot(&self.dir, next), &self.producers.to_bytes(next));
        closed.and(snapshot).map_err(|error| self.io(error))
    }

    fn remove_segment(&mut self, disk: &mut dyn Disk, name: (Offset, Generation)) -> Result<(), OpenLogError> {
        let (base, generation) = name;
        let (file, _) = self.open_file(disk, &names::log(&self.dir, base, generation))?;
        let counted = Scanner::new(disk, file, 0).and_then(|scanner| self.count_discarded(disk, &scanner, base, base));
        self.opened.remove(&file);
        disk.close(file);
        counted.map_err(|error| self.io(error))?;

        self.stale_removed = true;
        let own = [names::log(&self.dir, base, generation), names::index(&self.dir, base, generation)];
        for path in own.into_iter().chain([names::snapshot(&self.dir, base)]) {
            remove_if_there(disk, &path).map_err(|error| self.io(error))?;
        }
        Ok(())
    }

    /// Reports damage if the recovered log ends below the floor.
    fn require_floor(&self) -> Result<(), OpenLogError> {
        let end = self.segments.values().next_back().map_or(self.next, |last| last.next);
        if end >= self.floor {
            return Ok(());
        }

        let last = self.segments.values().next_back();
        let (file, position) = last.map_or((self.dir.clone(), 0), |last| (last.path(&self.dir), last.size));
        Err(self.damaged(file, position, end, format!("the log ends before offset {}", self.floor)))
    }

    fn damaged(&self, file: LogPath, position: u64, offset: Offset, reason: String) -> OpenLogError {
        damaged(&self.dir, file, position, offset, reason)
    }

    fn io(&self, error: io::Error) -> OpenLogError {
        OpenLogError::Io { dir: self.dir.clone(), error }
    }
}

/// Removes the `entries` of `dir` that are obsolete or cannot be trusted. Returns whether there were any.
fn remove_stale_files(
    disk: &mut dyn Disk,
    dir: &LogPath,
    entries: &[DirEntry],
    floor: Offset,
    checkpoint: Option<&Checkpoint>,
) -> io::Result<bool> {
    let exists = |path: &LogPath| entries.binary_search_by(|entry| (*entry.name).cmp(path.name())).is_ok();
    let mut has_removed = false;
    for entry in entries {
        let is_stale = match names::parse(&entry.name) {
            // Power loss may undo the removal of an index, but not that of its segment.
            Kind::Index(base, generation) => !exists(&names::log(dir, base, generation)),
            // A snapshot above the floor may reflect batches that were lost.
            Kind::Snapshot(offset) => offset > floor,
            Kind::LeaderEpochs => checkpoint.is_some_and(|checkpoint| checkpoint.epochs.is_some()),
            Kind::Spare => true,
            Kind::Log(..) | Kind::Other => false,
        };
        if is_stale {
            disk.remove(&dir.join(&entry.name))?;
            has_removed = true;
        }
    }
    Ok(has_removed)
}

/// The leader epochs in the file that they had before checkpoints held them; none if that is unusable.
fn old_epochs(disk: &mut dyn Disk, dir: &LogPath) -> io::Result<Option<LeaderEpochs>> {
    let bytes = read_file(disk, &dir.join(names::LEADER_EPOCHS), SMALL_FILE_BYTES_MAX)?;
    Ok(bytes.and_then(|bytes| LeaderEpochs::from_bytes(&bytes).ok()))
}
