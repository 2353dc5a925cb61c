//! Recovery: opening a log that an earlier process wrote.
//!
//! Everything after the checkpoint is read batch by batch. The *floor* is the offset up to which the log is known to
//! have been synced. A defect below it is damage and an error: nothing is ever truncated there. From the floor on, the
//! first defect is a torn write, and the log is truncated there.
//!
//! | defect | below the floor | from the floor on |
//! |---|---|---|
//! | a torn batch, or a wrong checksum | damage | truncate before it |
//! | a misplaced batch, or one with an older epoch than its predecessor | damage | truncate before it |
//! | a segment that is missing, or shorter than checkpointed | damage | truncate, and remove later segments |
//! | padding, or bytes that the end file does not confirm (`end_file`) | damage | truncate |
//! | a missing or mismatched index | rebuild | rebuild |
//! | a segment that is not in the checkpoint and does not continue the log | remove | remove |
//!
//! For example, the floor is 100, and there are batches at 0 to 79, 80 to 119 and, torn, from 120 on. The log ends at
//! 120, of which 100 records count until the next sync. Were the batch at 80 torn, the log would not open: records up
//! to 99 were acknowledged.
//!
//! Invariants:
//! * Nothing beyond the floor counts as synced. It is written again (`rewrite`), for the first [`Log::dirty`] to cover.
//! * A file is removed only when the checkpoint or log start offset that excludes it is durable.
//! * Snapshots beyond the floor may reflect lost batches, so all of them are removed.
//!
//! Deliberately absent: repair. The operator moves a damaged log away, and it is replicated again if there are other
//! replicas.

mod rewrite;

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use highwater_base::ids::{FileId, LeaderEpoch, Offset};
use highwater_base::planted::{self, Bug};
use highwater_base::time::Now;
use highwater_wire::records::BatchHeader;

use super::Log;
use super::checkpoint::{Checkpoint, SegmentMark};
use super::checkpointer::Checkpointer;
use super::compaction::Compactor;
use super::config::LogConfig;
use super::direct::DirectAppends;
use super::durability::Durability;
use super::end_file::{VerifiedEnd, verified_end};
use super::index::Index;
use super::leader_epochs::LeaderEpochs;
use super::names::{self, Generation, Kind};
use super::producers::Producers;
use super::retention::{Removing, remove_if_there, start_from_bytes};
use super::scan::{Scanned, Scanner};
use super::segment::Segment;
use super::small_file::SmallFileError;
use super::tiering::initial_producers;
use super::tombstones::tombstones_from_bytes;
use super::transactions::EndedTransactions;
use super::truncation::Truncation;
use crate::disk::{Disk, LogPath, OpenMode, read_file};

/// Bytes of a small file that recovery is willing to read.
const SMALL_FILE_BYTES_MAX: u64 = 256 * 1024 * 1024;

/// What recovery did.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Recovery {
    /// Bytes of batches that were read and checked.
    pub bytes_read: u64,
    /// Bytes that were truncated from a torn write on.
    pub bytes_truncated: u64,
    /// Bytes of padding that were truncated after a whole batch: preallocated zeros, or a recycled file's old records.
    pub bytes_padding: u64,
    /// Indexes and other files that were missing or unusable, and were rebuilt.
    pub files_rebuilt: u32,
}

impl Recovery {
    /// Whether a file was truncated, removed or rebuilt.
    pub fn has_changed_files(&self) -> bool {
        self.bytes_truncated > 0 || self.bytes_padding > 0 || self.files_rebuilt > 0
    }
}

/// Why a log cannot be opened.
#[derive(Debug, thiserror::Error)]
pub enum OpenLogError {
    /// A file is not what it was when it was synced.
    #[error("{file} is damaged at byte {position}, which is offset {offset}: {reason}; {remedy}")]
    Damaged {
        /// The file, below the data directory.
        file: LogPath,
        /// Where in it.
        position: u64,
        /// The first offset that is lost.
        offset: Offset,
        /// What is wrong.
        reason: String,
        /// What to do.
        remedy: String,
    },
    /// The disk failed.
    #[error("cannot open the log in {dir}: {error}")]
    Io {
        /// The log's directory.
        dir: LogPath,
        /// What the operating system said.
        error: io::Error,
    },
}

impl Log {
    /// Opens the log in `dir`. What lies below `recovery_point` was synced: it must be there and whole.
    ///
    /// # Errors
    /// Damage, or an I/O error.
    pub fn open(
        disk: &mut dyn Disk,
        dir: LogPath,
        config: LogConfig,
        recovery_point: Offset,
        now: Now,
    ) -> Result<(Self, Recovery), OpenLogError> {
        let opening = Opening::begin(disk, dir, config, recovery_point)?;
        let dir = opening.dir.clone();
        let has_end_file = opening.end.is_some();
        let (mut log, recovery) = opening.run(disk)?;
        log.silence_seen_at = Some(now.mono);
        if planted::is(Bug::ProducersExpireByTimestamp) {
            log.expire_producers(now);
        }
        let start = log.start;
        let Err(error) = log.finish_opening(disk, recovery, has_end_file) else { return Ok((log, recovery)) };

        log.close(disk);
        Err(match error.kind() {
            io::ErrorKind::InvalidData => damaged(&dir, dir.clone(), 0, start, error.to_string()),
            _ => OpenLogError::Io { dir, error },
        })
    }

    /// Marks what is not known to be durable, and brings the small files in line with what was found.
    fn finish_opening(&mut self, disk: &mut dyn Disk, recovery: Recovery, has_end_file: bool) -> io::Result<()> {
        let floor = self.synced_offset();
        let end = self.end_offset();
        if self.start > end {
            // The deletion survived a power loss, but not the records whose place others will take now.
            self.move_start(disk, end)?;
        }
        self.start_batch = self.batch_of(disk, self.start)?;
        self.epochs.truncate_end(end);
        self.epochs.truncate_start(self.start, self.start_batch);
        self.rewrite_from(disk, floor)?;
        // Of a file without a synced batch even the name may not be durable.
        let loose: Vec<_> =
            self.segments.values().filter(|segment| segment.next > floor || segment.base >= floor).collect();
        if !loose.is_empty() || recovery.has_changed_files() {
            let change = self.durability.touch_parent();
            self.checkpointer.wait_for(change);
        }
        for file in loose.iter().flat_map(|segment| [Some(segment.file), segment.index.file()]).flatten() {
            self.durability.touch(file);
        }
        // The previous process may have truncated a segment to the floor and died before the sync.
        let truncated_to_floor = self.segments.values().filter(|segment| segment.next == floor);
        for file in truncated_to_floor.flat_map(|segment| [Some(segment.file), segment.index.file()]).flatten() {
            self.durability.touch_inherited(file);
        }
        if has_end_file {
            self.inherit_end_file(disk)?;
        }
        self.check();
        Ok(())
    }
}

/// A log on its way to being open.
struct Opening {
    dir: LogPath,
    config: LogConfig,
    floor: Offset,
    /// What the end file says, if there is one.
    end: Option<VerifiedEnd>,
    start: Option<Offset>,
    tombstones_from: Offset,
    checkpoint: Option<Checkpoint>,
    /// The files of batches that were not looked at yet, in order.
    unread: Vec<(Offset, Generation)>,
    segments: BTreeMap<Offset, Segment>,
    epochs: LeaderEpochs,
    /// Whether the epochs before the checkpoint are known. Else only the batches know them.
    has_epochs: bool,
    /// Whether the checkpoint is of an earlier version, and a new one is due.
    is_checkpoint_outdated: bool,
    producers: Producers,
    ended: EndedTransactions,
    recovery: Recovery,
    /// Where the next batch must start, or later.
    next: Offset,
    /// Whether a file's name was taken out of the directory.
    stale_removed: bool,
    /// Segments that are not part of the log. What says so may not be durable yet, so their files stay until it is.
    leftovers: Vec<Segment>,
    /// Truncated files. If a truncation were lost, the torn bytes would precede records that are synced by then.
    truncated: Vec<FileId>,
    /// Open files that may not be in `segments` yet. A failed attempt closes them, since it may be repeated.
    opened: BTreeSet<FileId>,
}

impl Opening {
    /// Reads the directory and the small files.
    fn begin(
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
        let mut unread = Vec::new();
        let mut stale_removed = false;
        let is_there = |path: &LogPath| entries.binary_search_by(|entry| (*entry.name).cmp(path.name())).is_ok();
        for entry in &entries {
            let is_stale = match names::parse(&entry.name) {
                Kind::Log(base, generation) => {
                    unread.push((base, generation));
                    false
                }
                // Losing power may bring back the name of an index, and not that of its segment.
                Kind::Index(base, generation) => !is_there(&names::log(&dir, base, generation)),
                Kind::Snapshot(offset) => offset > floor,
                Kind::LeaderEpochs => checkpoint.as_ref().is_some_and(|checkpoint| checkpoint.epochs.is_some()),
                Kind::Spare => true,
                Kind::Other => false,
            };
            if is_stale {
                disk.remove(&dir.join(&entry.name)).map_err(io)?;
                stale_removed = true;
            }
        }
        unread.sort_unstable();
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

    fn run(mut self, disk: &mut dyn Disk) -> Result<(Log, Recovery), OpenLogError> {
        let checkpointed = self.checkpoint.as_ref().map_or(Offset(0), |checkpoint| checkpoint.offset);
        let cleaned = self.checkpoint.as_ref().map_or(Offset(0), |checkpoint| checkpoint.cleaned);
        if let Err(error) = self.read_segments(disk) {
            self.opened.extend(self.segments.values().flat_map(Segment::files));
            for file in self.opened {
                disk.close(file);
            }
            return Err(error);
        }

        let first = *self.segments.keys().next().expect("a segment was found or made");
        let counted =
            if self.next > self.floor && planted::is(Bug::RecoveredCountsAsSynced) { self.next } else { self.floor };
        let mut durability = Durability::new(counted);
        let stale_change = if self.stale_removed { durability.touch_directory() } else { 0 };
        // A process that was killed may have left the checkpoint, and the log's start, in the page cache.
        let is_read_back = !self.leftovers.is_empty() || self.config.compact && checkpointed > Offset(0);
        let checkpoint_change = if is_read_back { durability.touch_directory() } else { 1 };
        // So may the start offset itself, and a replica that reports it relies on its durability.
        let is_moved = self.start.is_some_and(|start| start > Offset(0));
        let start_change = if is_moved { durability.touch_directory() } else { 0 };
        let removing = self.leftovers.into_iter().map(|segment| Removing::new(segment, checkpoint_change)).collect();
        for file in &self.truncated {
            durability.touch(*file);
        }
        let mut checkpointer = Checkpointer::recovered(checkpointed, checkpoint_change, self.is_checkpoint_outdated);
        checkpointer.wait_for(stale_change);
        let log = Log {
            dir: self.dir,
            config: self.config,
            encryptor: None,
            segments: self.segments,
            start: self.start.unwrap_or(first).max(first),
            start_batch: first,
            start_change,
            tombstones_from: self.tombstones_from,
            epochs: self.epochs,
            producers: self.producers,
            ended: self.ended,
            silence_seen_at: None,
            producers_from: Offset(0),
            durability,
            direct: DirectAppends::default(),
            recycling: None,
            checkpointer,
            compactor: Compactor::new(cleaned),
            truncation: Truncation::default(),
            unknown_producers: Default::default(),
            removing,
        };
        Ok((log, self.recovery))
    }

    /// Finds the log's segments, or creates its first one.
    fn read_segments(&mut self, disk: &mut dyn Disk) -> Result<(), OpenLogError> {
        match self.checkpoint.take() {
            Some(checkpoint) => self.resume(disk, checkpoint)?,
            None => {
                self.require_originals()?;
                // A log that was made to start later has had no segments before.
                let first = self.unread.first().map(|(base, _)| *base);
                let initial = initial_producers(disk, &self.dir, first.unwrap_or_default());
                if let Some(producers) = initial.map_err(|error| self.io(error))? {
                    self.producers = producers;
                    self.start = self.start.max(first);
                }
                self.next = first.filter(|first| self.start.is_some_and(|start| *first <= start)).unwrap_or_default();
            }
        }
        self.read_on(disk)?;
        if self.segments.is_empty() {
            let first = Segment::create(disk, &self.dir, self.next).map_err(|error| self.io(error))?;
            self.segments.insert(first.base, first);
            self.recovery.files_rebuilt += 1;
        }
        Ok(())
    }

    /// Takes over what the checkpoint knows, without reading it again.
    fn resume(&mut self, disk: &mut dyn Disk, checkpoint: Checkpoint) -> Result<(), OpenLogError> {
        let mut leftovers = self.unread.extract_if(.., |file| !checkpoint.counts(*file)).collect::<Vec<_>>();
        let Checkpoint { offset, mut segments, producers, ended, .. } = checkpoint;
        let Some(oldest) = segments.first().map(|mark| mark.base) else { return Ok(()) };
        // Files go only when the log durably starts behind them, the oldest first: what lies before one that is gone
        // has come back, and goes again.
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

    /// Only a checkpoint says which rewritten segments count.
    fn require_originals(&self) -> Result<(), OpenLogError> {
        let Some((base, generation)) = self.unread.iter().find(|(_, rewritten)| *rewritten > Generation::ORIGINAL)
        else {
            return Ok(());
        };
        let reason = "the segment was compacted, but the checkpoint that records this is missing".to_owned();
        Err(self.damaged(names::log(&self.dir, *base, *generation), 0, *base, reason))
    }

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
        let mut segment = self.read_again(disk, mark, file)?;
        let closed = segment.close_index(disk, &self.dir);
        self.opened.extend(segment.files());
        closed.map_err(|error| self.io(error))?;
        Ok(segment)
    }

    /// Reads what the checkpoint knows of a segment whose index is unusable, or whose leader epochs are lost.
    fn read_again(&mut self, disk: &dyn Disk, mark: &SegmentMark, file: FileId) -> Result<Segment, OpenLogError> {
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
            return Ok(segment);
        }
        let size = mark.size;
        let next = mark.next;
        let reason =
            format!("the segment ends at offset {}, but should end at offset {next} and byte {size}", segment.next);
        Err(self.damaged(mark.path(&self.dir), segment.size, segment.next.min(next), reason))
    }

    /// Prepares to read on where the checkpoint left off.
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
                // What is there of it must not come back when another one has taken its place.
                self.remove_stale(disk, &path)?;
                self.read_again(disk, mark, file)?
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
    fn read_on(&mut self, disk: &mut dyn Disk) -> Result<(), OpenLogError> {
        let unread = std::mem::take(&mut self.unread);
        let mut files = unread.iter();
        while let Some(&(base, generation)) = files.as_slice().first() {
            if base != self.next {
                break;
            }
            files.next();
            self.close_last(disk)?;
            self.next = base;
            let (file, _) = self.open_file(disk, &names::log(&self.dir, base, generation))?;
            // What an earlier process left of the index is not trusted: it is written again when the segment is closed.
            remove_if_there(disk, &names::index(&self.dir, base, generation)).map_err(|error| self.io(error))?;
            self.segments.insert(base, Segment::empty(base, generation, file));
            let scanner = Scanner::new(disk, file, 0).map_err(|error| self.io(error))?;
            self.scan(disk, base, scanner)?;
        }
        self.require_floor()?;
        for &file in files {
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
            let segment = self.segments.get_mut(&base).expect("as above");
            segment.note(&header, interval);
            self.next = segment.next;
            self.ended.note(&mut self.producers, &header, scanner.batch(&header));

            let epoch = LeaderEpoch(header.partition_leader_epoch);
            if self.epochs.latest() > Some(epoch) {
                // They belong to deleted records, or the batch would be misplaced.
                self.epochs = LeaderEpochs::default();
            }
            self.epochs.assign(epoch, Offset(header.base_offset));
        }
        self.recovery.bytes_read += scanner.position() - from;
        if scanner.position() < scanner.len() && !planted::is(Bug::TornTailKept) {
            self.count_rest(disk, &scanner, base, self.next).map_err(|error| self.io(error))?;
            let file = self.segments.get(&base).expect("as above").file;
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
    fn count_rest(&mut self, disk: &dyn Disk, scanner: &Scanner, base: Offset, next: Offset) -> io::Result<()> {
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

    /// The next good batch of a segment; the end, or a tear, both of which end it; or damage.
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

    /// Why a good batch cannot stand where it does.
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
        let fits = segment.relative(Offset(header.next_offset())).is_some() && u32::try_from(segment.size).is_ok();
        (!fits).then(|| format!("a batch at offset {base} is too far from its segment's start"))
    }

    /// Closes the segment that was read last, as the roll had done.
    fn close_last(&mut self, disk: &mut dyn Disk) -> Result<(), OpenLogError> {
        let Some(mut last) = self.segments.last_entry() else { return Ok(()) };
        let next = last.get().next;
        let closed = last.get_mut().close_index(disk, &self.dir);
        let snapshot = disk.replace(&names::snapshot(&self.dir, next), &self.producers.to_bytes(next));
        closed.and(snapshot.map(|()| true)).map_err(|error| self.io(error))?;
        Ok(())
    }

    fn remove_segment(&mut self, disk: &mut dyn Disk, name: (Offset, Generation)) -> Result<(), OpenLogError> {
        let (base, generation) = name;
        let (file, _) = self.open_file(disk, &names::log(&self.dir, base, generation))?;
        let counted = Scanner::new(disk, file, 0).and_then(|scanner| self.count_rest(disk, &scanner, base, base));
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

    /// All that was synced must have been found.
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

/// A segment as its checkpoint remembers it.
pub(super) fn marked_segment(mark: &SegmentMark, file: FileId, index: Index) -> Segment {
    let SegmentMark { base, generation, next, size, max_timestamp, first_timestamp, undated_since, .. } = *mark;
    let empty = Segment::empty(base, generation, file);
    Segment { next, size, max_timestamp, first_timestamp, undated_since, index, ..empty }
}

/// The leader epochs in the file that they had before checkpoints held them; none if that is unusable.
fn old_epochs(disk: &mut dyn Disk, dir: &LogPath) -> io::Result<Option<LeaderEpochs>> {
    let bytes = read_file(disk, &dir.join(names::LEADER_EPOCHS), SMALL_FILE_BYTES_MAX)?;
    Ok(bytes.and_then(|bytes| LeaderEpochs::from_bytes(&bytes).ok()))
}

pub(super) fn read_small<T>(
    disk: &mut dyn Disk,
    dir: &LogPath,
    name: &str,
    parse: impl FnOnce(&[u8]) -> Result<T, SmallFileError>,
) -> Result<Option<T>, OpenLogError> {
    let path = dir.join(name);
    let bytes = read_file(disk, &path, SMALL_FILE_BYTES_MAX);
    let bytes = bytes.map_err(|error| OpenLogError::Io { dir: dir.clone(), error })?;
    let parsed = bytes.as_deref().map(parse).transpose();
    parsed.map_err(|error| damaged(dir, path, 0, Offset(0), error.to_string()))
}

/// What to do about a partition's log that cannot be used.
pub fn remedy(dir: &LogPath) -> String {
    format!(
        "restore {dir} from a backup, or move it away and restart: the partition is then replicated from its other \
         replicas, and loses its records only if there are none"
    )
}

fn damaged(dir: &LogPath, file: LogPath, position: u64, offset: Offset, reason: String) -> OpenLogError {
    let remedy = remedy(dir);
    OpenLogError::Damaged { file, position, offset, reason, remedy }
}
