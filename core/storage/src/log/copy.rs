//! Copies a log's files while another process writes, compacts and deletes them.
//!
//! A copy begins with the log's checkpoint and the segments that it lists, and then follows the appends. If retention
//! or compaction removes a file before it is copied, the copy *restarts* from the newer checkpoint, and keeps the
//! segments that this still lists.
//!
//! Invariants:
//! * The source is only read. At most one of its files stays open between calls.
//! * After [`LogCopy::advance`] the target is a log that recovery opens without truncating anything. It has every batch
//!   that was acknowledged before the call, verified by its checksum, and no padding.
//! * Without a restart, the copy only gains batches as they were appended. No later compaction shows in it.
//!
//! Deliberately absent: a source that is truncated meanwhile, as a follower's may be; syncing the target.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use highwater_base::ids::{FileId, Offset};
use highwater_wire::describe_producers::ProducerState;
use highwater_wire::records::BatchHeader;

use super::checkpoint::{Checkpoint, SegmentMark};
use super::end_file::verified_end;
use super::names::{self, Generation, Kind};
use super::producers::Producers;
use super::recovery::{OpenLogError, read_small};
use super::scan::{Headers, Scanned, Scanner};
use super::start::{start_from_bytes, start_to_bytes};
use crate::disk::{Disk, LogPath, OpenMode};
use crate::encryption::marker_of;

/// How often one call of [`LogCopy::advance`] restarts.
const RESTARTS_MAX: usize = 100;

/// Bytes that are written to the target at once.
const WRITE_BYTES: usize = 1024 * 1024;

/// The copy of one log, at the same path on another disk.
#[derive(Debug)]
pub struct LogCopy {
    dir: LogPath,
    is_started: bool,
    segments: BTreeMap<SegmentName, Extent>,
    /// The end of a copy without segments.
    origin: Offset,
    producers: Producers,
    /// An open segment of the source, which stays readable when it is removed.
    held: Option<(SegmentName, FileId)>,
}

/// The two disks of a copy.
pub struct Transfer<'a> {
    /// The disk of the original.
    pub source: &'a mut dyn Disk,
    /// The disk of the copy.
    pub target: &'a mut dyn Disk,
    /// Receives each batch that is copied.
    pub observer: &'a mut dyn FnMut(&BatchHeader),
}

/// How a copy has caught up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Advanced {
    /// The observer has received exactly the batches after the previous end.
    Appended,
    /// The copy has taken over a checkpoint.
    Restarted,
}

/// Why a log cannot be copied.
#[derive(Debug, thiserror::Error)]
pub enum CopyError {
    /// Durable data is missing or corrupt. The log of a deleted partition looks the same.
    #[error("{file} is damaged: {reason}")]
    Damaged {
        /// The file or the log's directory.
        file: LogPath,
        /// What is wrong.
        reason: String,
    },
    /// The copy has restarted too often.
    #[error("retention or compaction removes the segments of {0} faster than they are copied")]
    Outpaced(LogPath),
    /// One of the disks failed, or the target is full.
    #[error(transparent)]
    Io(#[from] io::Error),
}

type SegmentName = (Offset, Generation);

/// The verified part of a segment's copy.
#[derive(Clone, Copy, Debug)]
struct Extent {
    next: Offset,
    size: u64,
    /// Its size before the latest batches were added.
    previous_size: u64,
}

/// The small files that say which segments a log has. A segment is removed only after one of them has changed.
#[derive(Default, PartialEq)]
struct Layout {
    start: Option<Offset>,
    /// With its bytes, since one of an earlier version cannot be written.
    checkpoint: Option<(Checkpoint, Vec<u8>)>,
}

impl LogCopy {
    /// The empty copy of the log in `dir`, whose parent must exist in the target.
    pub fn new(dir: LogPath) -> Self {
        Self {
            dir,
            is_started: false,
            segments: BTreeMap::new(),
            origin: Offset(0),
            producers: Producers::default(),
            held: None,
        }
    }

    /// The log's directory.
    pub fn dir(&self) -> &LogPath {
        &self.dir
    }

    /// The offset after the last copied batch.
    pub fn end_offset(&self) -> Offset {
        self.segments.last_key_value().map_or(self.origin, |(_, extent)| extent.next)
    }

    /// The producers' state at that offset.
    pub fn producers(&self) -> Vec<ProducerState> {
        self.producers.describe()
    }

    /// Catches up with the source, whose `recovery_point` was read before. A log that was not created yet is empty.
    ///
    /// # Errors
    /// See [`CopyError`]. The copy is unusable afterwards.
    pub fn advance(&mut self, transfer: &mut Transfer<'_>, recovery_point: Offset) -> Result<Advanced, CopyError> {
        if self.is_started {
            match self.follow(transfer, recovery_point) {
                Err(CopyError::Damaged { .. }) => {}
                followed => return followed.map(|()| Advanced::Appended),
            }
        }

        for _ in 0..RESTARTS_MAX {
            let layout = Layout::read(transfer.source, &self.dir)?;
            let is_from_zero = !self.is_started && layout == Layout::default();
            self.is_started = true;
            match self.restart(transfer, &layout).and_then(|()| self.follow(transfer, recovery_point)) {
                Ok(()) => return Ok(if is_from_zero { Advanced::Appended } else { Advanced::Restarted }),
                Err(CopyError::Damaged { .. }) if Layout::read(transfer.source, &self.dir)? != layout => {}
                Err(error) => return Err(error),
            }
        }
        Err(CopyError::Outpaced(self.dir.clone()))
    }

    /// Keeps the source's last segment open, so that its compaction causes no restart. The log must be a compacted one,
    /// whose files no version recycles.
    pub fn hold_last_segment(&mut self, source: &mut dyn Disk) {
        self.release(source);
        let Some(&(base, generation)) = self.segments.keys().next_back() else { return };
        // After an error, the next advance opens the file by its name.
        let file = source.open(&names::log(&self.dir, base, generation), OpenMode::Existing).ok();
        self.held = file.map(|file| ((base, generation), file));
    }

    /// Closes that segment.
    pub fn release(&mut self, source: &mut dyn Disk) {
        if let Some((_, file)) = self.held.take() {
            source.close(file);
        }
    }

    /// Ends the copy at `end`. Only batches that the last advance has [appended](Advanced::Appended) may be removed.
    ///
    /// # Errors
    /// An I/O error.
    pub fn finish(self, target: &mut dyn Disk, end: Offset) -> io::Result<()> {
        for (&(base, generation), extent) in self.segments.iter().filter(|(_, extent)| extent.next > end) {
            let path = names::log(&self.dir, base, generation);
            if base > end {
                target.remove(&path)?;
                continue;
            }
            let file = target.open(&path, OpenMode::Existing)?;
            let truncated = extent.position_of(target, file, end).and_then(|size| target.truncate(file, size));
            target.close(file);
            truncated?;
        }
        Ok(())
    }

    /// Removes the copy from the target.
    ///
    /// # Errors
    /// An I/O error.
    pub fn discard(mut self, target: &mut dyn Disk) -> io::Result<()> {
        self.keep_only(target, &[])?;
        target.remove(&self.dir)
    }

    /// Makes the copy equal to the log as of its checkpoint.
    fn restart(&mut self, transfer: &mut Transfer<'_>, layout: &Layout) -> Result<(), CopyError> {
        let listed = list_segments(transfer.source, &self.dir)?;
        let marks = layout.live_segments(&listed);
        self.keep_only(transfer.target, marks)?;
        for mark in marks {
            self.copy_checkpointed(transfer, mark)?;
        }

        for name in [names::TOMBSTONES, names::LEADER_EPOCHS] {
            transfer.maybe_copy(&self.dir, name)?;
        }
        if let Some(start) = layout.start {
            transfer.target.replace(&self.dir.join(names::START), &start_to_bytes(start))?;
        }
        if let Some((checkpoint, bytes)) = &layout.checkpoint {
            transfer.target.replace(&self.dir.join(names::CHECKPOINT), bytes)?;
            self.origin = checkpoint.offset;
            self.producers = checkpoint.producers.clone();
        } else {
            let first = listed.first().map(|(base, _)| *base);
            self.origin = first.filter(|_| first <= layout.start).unwrap_or_default();
            self.producers = Producers::default();
        }
        Ok(())
    }

    /// Leaves the copy's directory with no other files than the batches of these segments.
    fn keep_only(&mut self, target: &mut dyn Disk, marks: &[SegmentMark]) -> io::Result<()> {
        let kept: BTreeSet<_> = marks.iter().map(|mark| (mark.base, mark.generation)).collect();
        self.segments.retain(|name, _| kept.contains(name));

        target.create_dir(&self.dir)?;
        for entry in target.list(&self.dir)? {
            if segment_name(&entry.name).is_none_or(|name| !self.segments.contains_key(&name)) {
                target.remove(&self.dir.join(&entry.name))?;
            }
        }
        Ok(())
    }

    fn copy_checkpointed(&mut self, transfer: &mut Transfer<'_>, mark: &SegmentMark) -> Result<(), CopyError> {
        let name = (mark.base, mark.generation);
        if let Some(extent) = self.segments.get_mut(&name).filter(|extent| extent.size > mark.size) {
            // The producers' state is rebuilt from the batches after the checkpoint.
            extent.next = mark.next;
            extent.size = mark.size;
        }

        let Extent { next, size, .. } = self.copy_segment(transfer, name, mark.next)?;
        if (next, size) != (mark.next, mark.size) {
            let reason = format!("it has no valid batch at byte {size}, which is offset {next}");
            return Err(CopyError::Damaged { file: mark.path(&self.dir), reason });
        }

        transfer.maybe_copy(&self.dir, names::index(&self.dir, mark.base, mark.generation).name())?;
        transfer.maybe_copy(&self.dir, names::snapshot(&self.dir, mark.base).name())
    }

    /// Copies the batches after the end of the copy.
    fn follow(&mut self, transfer: &mut Transfer<'_>, recovery_point: Offset) -> Result<(), CopyError> {
        // The listing comes first. The end file then covers each recycled segment in it, and the checkpoint each
        // segment that was removed from it.
        let mut listed = list_segments(transfer.source, &self.dir)?;
        listed.extend(self.held.map(|(name, _)| name));
        let verified = verified_end(transfer.source, &self.dir)?;
        let checkpoint = read_small(transfer.source, &self.dir, names::CHECKPOINT, Checkpoint::from_bytes)?;
        let durable = checkpoint.map_or(recovery_point, |checkpoint| checkpoint.offset.max(recovery_point));

        let last = self.segments.keys().next_back().copied();
        for name in listed {
            let is_next = name == (self.end_offset(), Generation::ORIGINAL) && Some(name) > last;
            if is_next || Some(name) == last {
                let ceiling = verified.map_or(Offset(i64::MAX), |end| end.ceiling(name.0));
                self.copy_segment(transfer, name, ceiling.max(durable))?;
            }
        }

        let end = self.end_offset();
        if end < durable {
            let reason = format!("it has no valid batch at offset {end}, but was synced up to offset {durable}");
            return Err(CopyError::Damaged { file: self.dir.clone(), reason });
        }
        Ok(())
    }

    /// Continues the copy of one segment, up to `end` or the first invalid batch.
    fn copy_segment(
        &mut self,
        transfer: &mut Transfer<'_>,
        name: SegmentName,
        end: Offset,
    ) -> Result<Extent, CopyError> {
        let path = names::log(&self.dir, name.0, name.1);
        let (extent, mode) = match self.segments.get(&name) {
            Some(extent) => (*extent, OpenMode::Existing),
            None => (Extent { next: name.0, size: 0, previous_size: 0 }, OpenMode::New),
        };

        let held = self.held.take_if(|(held, _)| *held == name);
        let original = match held {
            Some((_, file)) => file,
            None => open_segment(transfer.source, &path)?,
        };
        let copied = transfer.target.open(&path, mode).and_then(|copy| {
            let copied = self.copy_batches(transfer, (original, copy), extent, end);
            transfer.target.close(copy);
            copied
        });
        transfer.source.close(original);
        let extent = copied?;

        self.segments.insert(name, extent);
        Ok(extent)
    }

    fn copy_batches(
        &mut self,
        transfer: &mut Transfer<'_>,
        (original, copy): (FileId, FileId),
        mut extent: Extent,
        end: Offset,
    ) -> io::Result<Extent> {
        transfer.target.truncate(copy, extent.size)?;
        extent.previous_size = extent.size;

        let mut scanner = Scanner::new(transfer.source, original, extent.size)?;
        let mut unwritten = Vec::new();
        while extent.next < end
            && let Scanned::Batch(header) = scanner.next(transfer.source)?
            && extent.is_followed_by(&header)
        {
            let batch = scanner.batch(&header);
            self.producers.update(&header, marker_of(&header, batch));
            (transfer.observer)(&header);
            extent.next = Offset(header.next_offset());

            unwritten.extend_from_slice(batch);
            if unwritten.len() >= WRITE_BYTES {
                transfer.target.append(copy, &[&unwritten])?;
                unwritten.clear();
            }
        }
        extent.size = transfer.target.append(copy, &[&unwritten])?;
        Ok(extent)
    }
}

impl Transfer<'_> {
    /// Copies a small file, if it exists.
    fn maybe_copy(&mut self, dir: &LogPath, name: &str) -> Result<(), CopyError> {
        if let Some(bytes) = read_small(self.source, dir, name, |bytes| Ok(bytes.to_vec()))? {
            self.target.replace(&dir.join(name), &bytes)?;
        }
        Ok(())
    }
}

impl Extent {
    /// A base offset lies outside its batch's checksum. Only a restore leaves a gap that is larger than a segment.
    fn is_followed_by(&self, header: &BatchHeader) -> bool {
        let gap = header.base_offset.saturating_sub(self.next.0);
        let gap_max = if super::gap::is_marker(header) { i64::MAX } else { i32::MAX.into() };
        (0..=gap_max).contains(&gap) && header.last_offset_delta >= 0
    }

    /// The position of the batch at `offset`, which is among the latest.
    fn position_of(&self, disk: &dyn Disk, file: FileId, offset: Offset) -> io::Result<u64> {
        let mut headers = Headers::new(disk, file, self.size);
        let mut position = self.previous_size;
        while let Some(header) = headers.at(position)?.filter(|header| header.base_offset < offset.0) {
            position += header.size_in_bytes() as u64;
        }
        Ok(position)
    }
}

impl Layout {
    fn read(disk: &mut dyn Disk, dir: &LogPath) -> Result<Self, OpenLogError> {
        let start = read_small(disk, dir, names::START, start_from_bytes)?;
        let parse = |bytes: &[u8]| Ok((Checkpoint::from_bytes(bytes)?, bytes.to_vec()));
        Ok(Self { start, checkpoint: read_small(disk, dir, names::CHECKPOINT, parse)? })
    }

    /// The checkpoint's segments without the closed ones below the log start offset, whose files may go at any time.
    fn live_segments(&self, listed: &BTreeSet<SegmentName>) -> &[SegmentMark] {
        let marks = self.checkpoint.as_ref().map_or(&[][..], |(checkpoint, _)| &checkpoint.segments);
        let is_closed = |mark: &SegmentMark| {
            Some(mark) != marks.last() || mark.size > 0 && listed.contains(&(mark.next, Generation::ORIGINAL))
        };
        let deleted = marks.iter().take_while(|mark| Some(mark.next) <= self.start && is_closed(mark)).count();
        &marks[deleted..]
    }
}

impl From<OpenLogError> for CopyError {
    fn from(error: OpenLogError) -> Self {
        match error {
            OpenLogError::Damaged { file, reason, .. } => Self::Damaged { file, reason },
            OpenLogError::Io { error, .. } => Self::Io(error),
        }
    }
}

fn list_segments(disk: &dyn Disk, dir: &LogPath) -> io::Result<BTreeSet<SegmentName>> {
    match disk.list(dir) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(BTreeSet::new()),
        listed => Ok(listed?.iter().filter_map(|entry| segment_name(&entry.name)).collect()),
    }
}

fn segment_name(file: &str) -> Option<SegmentName> {
    let Kind::Log(base, generation) = names::parse(file) else { return None };
    Some((base, generation))
}

fn open_segment(disk: &mut dyn Disk, path: &LogPath) -> Result<FileId, CopyError> {
    disk.open(path, OpenMode::Existing).map_err(|error| match error.kind() {
        io::ErrorKind::NotFound => CopyError::Damaged { file: path.clone(), reason: "it is missing".to_owned() },
        _ => CopyError::Io(error),
    })
}
