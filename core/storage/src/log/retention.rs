//! Removing segments from the front of a log: by age, by size, or after DeleteRecords.
//!
//! A segment leaves the log at once, but its files are removed only when the new log start offset is durable. Before
//! that, recovery would treat a missing file as damage.

use std::io;
use std::ops::Range;

use bytes::BufMut;
use highwater_base::ids::Offset;
use highwater_base::planted::{self, Bug};
use highwater_base::time::Now;

use super::scan::Headers;
use super::small_file::{self, SmallFileError};
use super::{Log, LogConfig, Segment, names};
use crate::disk::{Disk, is_resource_exhausted};

const TAG: [u8; 4] = *b"HWst";
const VERSION: u16 = 1;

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

/// A segment whose files are still there.
#[derive(Debug)]
pub(super) struct Removing {
    segment: Segment,
    /// The change of the directory that must be durable first.
    change: u64,
}

impl Removing {
    /// A segment whose files may go once `change` is durable.
    pub(super) fn new(segment: Segment, change: u64) -> Self {
        Self { segment, change }
    }

    pub(super) fn into_segment(self) -> Segment {
        self.segment
    }
}

impl Log {
    /// Records the current time for segments whose timestamps do not give their age, which counts from then. Kafka uses
    /// the file's modification time, which a copied file does not preserve.
    pub fn note_time(&mut self, now: Now) {
        let is_new =
            |segment: &Segment| !segment.is_empty() && !segment.is_emptied() && !has_age(segment, &self.config);
        let undated: Vec<_> = self.segments.values_mut().filter(|segment| is_new(segment)).collect();
        if !undated.is_empty() {
            for segment in undated {
                segment.undated_since = Some(now.wall.0);
            }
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
        self.remove_expired(disk, self.expired(Some(now), high_watermark))
    }

    /// Removes the segments below the log start offset, without applying the retention time or size.
    ///
    /// # Errors
    /// As [`Self::apply_retention`].
    pub fn remove_deleted(&mut self, disk: &mut dyn Disk, high_watermark: Offset) -> io::Result<Vec<RemovedSegment>> {
        self.remove_expired(disk, self.expired(None, high_watermark))
    }

    fn remove_expired(&mut self, disk: &mut dyn Disk, count: usize) -> io::Result<Vec<RemovedSegment>> {
        self.purge(disk)?;
        match self.remove_checkpointed(disk, count) {
            Err(error) if is_resource_exhausted(&error) => Ok(Vec::new()),
            result => result,
        }
    }

    fn remove_checkpointed(&mut self, disk: &mut dyn Disk, mut count: usize) -> io::Result<Vec<RemovedSegment>> {
        if self.segments.values().take(count).any(|segment| segment.next > self.checkpointed()) {
            self.advance_checkpoint(disk)?;
        }

        // Recovery rebuilds the producers' state from the batches after the checkpoint, so those must stay.
        let covered = self.segments.values().take_while(|segment| segment.next <= self.checkpointed()).count();
        count = count.min(covered);
        if count == 0 { Ok(Vec::new()) } else { self.remove_oldest(disk, count) }
    }

    /// How many of the oldest segments have expired. Without `now`, only those below the log start offset count.
    fn expired(&self, now: Option<Now>, high_watermark: Offset) -> usize {
        let mut excess = match self.config.retention_bytes.filter(|_| self.config.delete && now.is_some()) {
            Some(keep) => self.size_bytes().saturating_sub(keep),
            None => 0,
        };

        let mut count = 0;
        for (index, segment) in self.segments.values().enumerate() {
            let is_oversize = excess > 0 && (segment.size <= excess || planted::is(Bug::RetentionTakesOneMore));
            let is_expired =
                is_oversize || segment.next <= self.start || now.is_some_and(|now| self.is_too_old(segment, now));
            let is_uncommitted = segment.next > high_watermark && !planted::is(Bug::RetentionPastWatermark);
            if segment.is_empty() || is_uncommitted || !is_expired && !segment.is_emptied() {
                break;
            }

            // A segment that compaction has emptied has no age, so it is removed with the next one that expires.
            excess = excess.saturating_sub(segment.size);
            if is_expired {
                count = index + 1;
            }
        }
        count
    }

    fn is_too_old(&self, segment: &Segment, now: Now) -> bool {
        let Some(limit) = self.config.retention_ms.filter(|_| self.config.delete) else { return false };
        let is_over = |time: i64| now.wall.0.saturating_sub(time) > limit;
        has_age(segment, &self.config) && segment.newest_time().is_some_and(is_over)
            || segment.first_timestamp.is_some_and(is_over) && planted::is(Bug::AgeOfFirstRecord)
    }

    fn remove_oldest(&mut self, disk: &mut dyn Disk, count: usize) -> io::Result<Vec<RemovedSegment>> {
        self.abandon_compaction(disk)?;
        if count == self.segments.len() {
            self.roll(disk)?;
        }

        let first_left = *self.segments.keys().nth(count).expect("the last segment stays");
        let change = self.move_start(disk, first_left.max(self.start))?;

        let kept = self.segments.split_off(&first_left);
        let removed = std::mem::replace(&mut self.segments, kept);
        let report = removed.values().map(|segment| RemovedSegment { base_offset: segment.base, bytes: segment.size });
        let report = report.collect();
        self.removing.extend(removed.into_values().map(|segment| Removing::new(segment, change)));
        Ok(report)
    }

    /// Sets the log start offset. Returns the change that must be durable before segments below it are removed.
    pub(super) fn move_start(&mut self, disk: &mut dyn Disk, start: Offset) -> io::Result<u64> {
        let start_batch = self.batch_of(disk, start)?;
        if !planted::is(Bug::StartNotWritten) {
            disk.replace(&self.dir.join(names::START), &start_to_bytes(start))?;
        }

        self.start = start;
        self.start_batch = start_batch;
        if !planted::is(Bug::MovedStartUnsynced) {
            self.start_change = self.durability.touch_directory();
        }
        self.epochs.truncate_start(start, start_batch);
        Ok(self.start_change)
    }

    /// The base offset of the batch that holds `offset`, or `offset` if none does.
    pub(super) fn batch_of(&self, disk: &dyn Disk, offset: Offset) -> io::Result<Offset> {
        Ok(self.batch_around(disk, offset)?.map_or(offset, |offsets| offsets.start))
    }

    /// The offsets of the batch that holds `offset` without beginning there.
    ///
    /// # Errors
    /// The disk fails, or a header is corrupt.
    pub fn batch_around(&self, disk: &dyn Disk, offset: Offset) -> io::Result<Option<Range<Offset>>> {
        // A batch lies in one segment. Most logs start with a segment, so opening them reads none.
        let around = self.segments.range(..=offset).next_back().filter(|(base, _)| **base < offset);
        let Some((_, segment)) = around else { return Ok(None) };
        let header = Headers::new(disk, segment.file, segment.size).at(segment.locate(disk, offset)?)?;
        let offsets = header.map(|header| Offset(header.base_offset)..Offset(header.next_offset()));
        Ok(offsets.filter(|offsets| offsets.start < offset))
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
        if offset > self.start {
            self.move_start(disk, offset)?;
        }
        Ok(())
    }

    /// Rolls if necessary, so that no new record shares a segment with those below `offset`. Returns the end of the
    /// last segment that begins below `offset`.
    ///
    /// # Errors
    /// The disk fails or is full.
    pub fn close_segments_before(&mut self, disk: &mut dyn Disk, offset: Offset) -> io::Result<Offset> {
        if self.active().base < offset && !self.active().is_empty() {
            self.roll(disk)?;
        }
        Ok(self.segments.range(..offset).next_back().map_or(Offset(0), |(_, segment)| segment.next))
    }

    /// Whether one of its files may hold records below `offset`, deleted or not.
    pub fn has_files_before(&self, offset: Offset) -> bool {
        self.segments.range(..offset).any(|(_, segment)| !segment.is_empty()) || !self.removing.is_empty()
    }

    /// Takes a segment whose removal from the log is durable.
    pub(super) fn take_removable(&mut self) -> Option<Segment> {
        let at = self.removing.iter().position(|removing| self.durability.is_change_synced(removing.change))?;
        self.removing.remove(at).map(Removing::into_segment)
    }

    /// Deletes the segments whose removal is durable. A log that recycles them does that when it prepares a sync.
    pub(super) fn purge(&mut self, disk: &mut dyn Disk) -> io::Result<()> {
        while !self.is_recycling()
            && let Some(segment) = self.take_removable()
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
        self.durability.forget(segment.file);
        disk.close(segment.file);
        remove_if_there(disk, &segment.path(&self.dir))?;
        self.remove_derived_files(disk, &segment)
    }

    /// Removes the index and the snapshot of a segment that has left the log.
    pub(super) fn remove_derived_files(&mut self, disk: &mut dyn Disk, segment: &Segment) -> io::Result<()> {
        let dir = &self.dir;
        let base = segment.base;
        if let Some(index) = segment.index.file() {
            self.durability.forget(index);
            disk.close(index);
        }
        remove_if_there(disk, &names::index(dir, base, segment.generation))?;

        // A compacted segment shares the producer snapshot with the one that it replaces.
        if !self.segments.contains_key(&base) {
            remove_if_there(disk, &names::snapshot(dir, base))?;
        }
        self.durability.touch_directory();
        Ok(())
    }
}

/// Removes a file, if it is there.
pub(super) fn remove_if_there(disk: &mut dyn Disk, path: &crate::disk::LogPath) -> io::Result<()> {
    match disk.remove(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

/// The contents of the file that says where the log starts.
pub(super) fn start_to_bytes(start: Offset) -> Vec<u8> {
    let mut contents = Vec::new();
    contents.put_i64(start.0);
    small_file::frame(TAG, VERSION, &contents)
}

/// Reads the file that says where the log starts.
pub(super) fn start_from_bytes(bytes: &[u8]) -> Result<Offset, SmallFileError> {
    let mut contents = small_file::unframe(TAG, VERSION, bytes)?;
    let start = Offset(contents.i64()?);
    contents.end()?;
    Ok(start)
}

fn has_age(segment: &Segment, config: &LogConfig) -> bool {
    if config.ages_from_append { segment.undated_since.is_some() } else { segment.newest_time().is_some() }
}
