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
use super::producers::Producers;
use super::scan::Headers;
use super::{Log, Segment, names};
use crate::disk::{Disk, read_file};

/// Bytes of a snapshot that is worth reading.
const SNAPSHOT_BYTES_MAX: u64 = 256 * 1024 * 1024;

impl Log {
    /// Gives up the claim that what lies at `offset` and beyond is durable. Returns where the log will end, which is
    /// before `offset` where a batch contains it: the caller lowers the recovery point to there.
    ///
    /// # Errors
    /// An I/O error.
    pub fn prepare_truncation(&mut self, disk: &mut dyn Disk, offset: Offset) -> io::Result<Offset> {
        self.prepared = None;
        self.abandon_compaction(disk)?;
        let end = self.end_if_truncated(disk, offset)?;
        if self.checkpointed <= end {
            self.lowered.get_or_insert(0);
            return Ok(end);
        }
        let truncated = self.segments.range(..=offset).next_back();
        let (base, generation) =
            truncated.map_or((self.start, Generation::ORIGINAL), |(base, truncated)| (*base, truncated.generation));
        let before = self.segments.range(..base).map(|(_, segment)| SegmentMark::of(segment));
        let truncated = SegmentMark::unread(base, generation);
        let segments = before.chain([truncated]).collect();
        let producers = self.producers_before(disk, base)?;
        let (cleaned, epochs) = (self.cleaned.min(base), Some(self.epochs.clone()));
        let checkpoint =
            Checkpoint { offset: base, cleaned, segments, producers, ended: self.ended.before(base), epochs };
        self.lowered = Some(self.publish(disk, &checkpoint)?);
        Ok(end)
    }

    /// Where the last batch ends that lies wholly below `offset`.
    fn end_if_truncated(&self, disk: &dyn Disk, offset: Offset) -> io::Result<Offset> {
        let Some((_, segment)) = self.segments.range(..=offset).next_back() else { return Ok(self.start) };
        let mut headers = Headers::new(disk, segment.file, segment.size);
        let (mut position, mut end) = (0, segment.base);
        while let Some(header) = headers.at(position)?.filter(|header| header.next_offset() <= offset.0) {
            position += header.size_in_bytes() as u64;
            end = Offset(header.next_offset());
        }
        Ok(end)
    }

    /// Whether the log may be truncated to `offset` now, because nothing durable claims a higher offset.
    pub fn may_truncate_to(&self, offset: Offset) -> bool {
        self.checkpointed <= offset && self.lowered.is_none_or(|change| self.durability.is_change_synced(change))
    }

    /// Truncates the log to `offset`, or to the start of the batch that contains it, and rolls back the derived state.
    ///
    /// # Errors
    /// An I/O error.
    ///
    /// # Panics
    /// If [`Self::may_truncate_to`] does not hold.
    pub fn truncate_to(&mut self, disk: &mut dyn Disk, offset: Offset) -> io::Result<()> {
        assert!(self.may_truncate_to(offset), "the durable offset is lowered before a truncation");
        (self.prepared, self.lowered) = (None, None);
        self.abandon_compaction(disk)?;
        // Segments that compaction has replaced must free their names for those created after the truncation.
        self.purge(disk)?;
        if offset >= self.end_offset() {
            return Ok(());
        }
        let base =
            *self.segments.range(..=offset).next_back().expect("a log is not truncated below its first segment").0;
        let removed = self.segments.split_off(&Offset(base.0 + 1));
        for (_, segment) in removed {
            self.remove_files(disk, segment)?;
        }
        self.truncate_last(disk, offset)?;
        let end = self.end_offset();
        self.cleaned = self.cleaned.min(end);
        if self.start > end {
            // The batch that holds the start went as a whole.
            self.move_start(disk, end)?;
        }
        if !planted::is(Bug::EpochsKeptBehindCut) {
            self.epochs.truncate_end(end);
        }
        if !planted::is(Bug::ProducersKeptBehindCut) {
            (self.producers, self.producers_from) = (self.producers_before(disk, end)?, Offset(0));
        }
        self.ended.truncate(end);
        self.durability.truncate(end);
        Ok(())
    }

    /// Truncates the last segment, which becomes active, and rebuilds its index.
    fn truncate_last(&mut self, disk: &mut dyn Disk, offset: Offset) -> io::Result<()> {
        let (dir, interval) = (self.dir.clone(), self.config.index_interval_bytes);
        let last = self.active_mut();
        let size = last.locate(disk, offset)?;
        disk.truncate(last.file, size)?;
        let mut truncated = Segment::empty(last.base, last.generation, last.file);
        let mut headers = Headers::new(disk, truncated.file, size);
        while truncated.size < size {
            let header = headers.at(truncated.size)?.expect("the file goes on");
            truncated.note(&header, interval);
        }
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
        self.rolled_at = self.durability.touch_directory();
        self.truncation_change = self.rolled_at;
        Ok(())
    }

    /// The producers' state before `offset`: the newest snapshot below it, and the batches since.
    fn producers_before(&self, disk: &mut dyn Disk, offset: Offset) -> io::Result<Producers> {
        let mut producers = Producers::default();
        let mut from = self.start;
        for base in self.segments.range(..=offset).rev().map(|(base, _)| *base) {
            let bytes = read_file(disk, &names::snapshot(&self.dir, base), SNAPSHOT_BYTES_MAX)?;
            if let Some(snapshot) = bytes.and_then(|bytes| Producers::from_bytes(&bytes, base).ok()) {
                (producers, from) = (snapshot, base);
                break;
            }
        }
        let first = self.segments.range(..=from).next_back().map_or(from, |(base, _)| *base);
        for segment in self.segments.range(first..).map(|(_, segment)| segment) {
            let mut headers = Headers::new(disk, segment.file, segment.size);
            let mut position = 0;
            while let Some(header) = headers.at(position)?.filter(|header| header.next_offset() <= offset.0) {
                producers.update(&header, headers.marker_at(position, &header)?);
                position += header.size_in_bytes() as u64;
            }
        }
        Ok(producers)
    }
}
