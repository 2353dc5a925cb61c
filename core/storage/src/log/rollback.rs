//! Works out what a log was before an offset, for a truncation. Nothing here changes the log.
//!
//! The producers' state is a snapshot plus the batches since. An unusable snapshot is replaced by an older one only if
//! the batches in between are all still there. Otherwise the result could have a transaction open whose marker
//! compaction has dropped, or lack a producer whose records were deleted, so the log counts as damaged.
//!
//! A log that appends directly has little in the page cache, so it begins at its checkpoint if that is nearer.
//!
//! Deliberately absent: the checksums of large batches, except next to the cut. A truncation blocks its shard, and
//! should not read a whole segment.

use std::io;

use highwater_base::ids::Offset;
use highwater_wire::records::BatchHeader;

use super::checkpoint::{Checkpoint, SegmentMark};
use super::names::{self, Generation};
use super::producers::Producers;
use super::recovery::marked_segment;
use super::scan::Headers;
use super::{Log, Segment};
use crate::disk::{Disk, FileSlice, LogPath, read_file};

/// Bytes of a snapshot that is worth reading.
const SNAPSHOT_BYTES_MAX: u64 = 256 * 1024 * 1024;

/// A truncation may wait for the disk to read the headers of so many direct appends.
const COLD_APPENDS_MAX: u64 = 16;

/// The producers' state before an offset.
pub(super) struct EarlierProducers {
    pub producers: Producers,
    /// The snapshot that should have been its basis, if that is missing or corrupt.
    pub unusable_snapshot: Option<LogPath>,
}

impl Log {
    /// The bytes that a truncation to `offset` reads, if they are worth reading in the background first.
    ///
    /// # Errors
    /// An I/O error.
    pub fn read_by_truncation(&self, disk: &mut dyn Disk, offset: Offset) -> io::Result<Option<FileSlice>> {
        let Some((_, segment)) = self.segments.range(..=offset).next_back() else { return Ok(None) };
        let from = self.checkpoint_before(disk, offset)?.map_or(0, |(mark, _)| mark.size);
        let len = segment.estimate(offset).saturating_sub(from);
        let is_long = self.config.direct_bytes_min.is_some_and(|append| len > COLD_APPENDS_MAX * append);
        Ok(is_long.then(|| FileSlice::new(disk.pin(segment.file), from, len)))
    }

    /// A segment as it was when its last batch ended at or below `offset`.
    ///
    /// # Errors
    /// An I/O error; [`io::ErrorKind::InvalidData`] if a corrupt batch would move the cut.
    pub(super) fn segment_before(&self, disk: &mut dyn Disk, segment: &Segment, offset: Offset) -> io::Result<Segment> {
        let mut kept = match self.checkpoint_before(disk, offset)? {
            Some((mark, _)) => marked_segment(&mark, segment.file, segment.index.before(mark.size)),
            None => Segment::empty(segment.base, segment.generation, segment.file),
        };
        let mut headers = Headers::new(disk, segment.file, segment.size);
        let mut last = None;
        while kept.next < offset
            && let Some(header) = headers.at(kept.size)?
        {
            if header.next_offset() > offset.0 {
                headers.verify(kept.size, &header)?;
                break;
            }
            if header.base_offset < kept.next.0 || header.last_offset_delta < 0 || header.next_offset() > segment.next.0
            {
                return Err(invalid(format!("the batch at byte {} has offsets that cannot be there", kept.size)));
            }
            last = Some((kept.size, header));
            kept.note(&header, self.config.index_interval_bytes);
        }
        if let Some((position, header)) = last {
            headers.verify(position, &header)?;
        }
        Ok(kept)
    }

    /// The producers' state before `offset`.
    ///
    /// # Errors
    /// An I/O error; [`io::ErrorKind::InvalidData`] if the state cannot be known.
    pub(super) fn producers_before(&self, disk: &mut dyn Disk, offset: Offset) -> io::Result<EarlierProducers> {
        let (resumed, (from, mut earlier)) = match self.checkpoint_before(disk, offset)? {
            Some((mark, producers)) => {
                (Some((mark.size, mark.next)), (mark.base, EarlierProducers { producers, unusable_snapshot: None }))
            }
            None => (None, self.snapshot_before(disk, offset)?),
        };
        for segment in self.segments.range(from..offset.max(from)).map(|(_, segment)| segment) {
            let mut headers = Headers::new(disk, segment.file, segment.size);
            let (mut position, mut next) = resumed.unwrap_or((0, segment.base));
            while next < offset
                && let Some(header) = headers.at(position)?.filter(|header| header.next_offset() <= offset.0)
            {
                headers.verify_if_small(position, &header)?;
                earlier.producers.update(&header, headers.marker_at(position, &header)?);
                (position, next) = after(position, &header);
            }
        }
        Ok(earlier)
    }

    /// The active segment and the producers as of the checkpoint, if that lies between its base and `offset`.
    fn checkpoint_before(&self, disk: &mut dyn Disk, offset: Offset) -> io::Result<Option<(SegmentMark, Producers)>> {
        let active = self.active();
        if self.config.direct_bytes_min.is_none() || self.checkpointed <= active.base || offset < self.checkpointed {
            return Ok(None);
        }
        let bytes = read_file(disk, &self.dir.join(names::CHECKPOINT), SNAPSHOT_BYTES_MAX)?.unwrap_or_default();
        let Ok(Checkpoint { mut segments, producers, .. }) = Checkpoint::from_bytes(&bytes) else { return Ok(None) };
        let mark = segments.pop().filter(|mark| (mark.base, mark.generation) == (active.base, active.generation));
        Ok(mark.map(|mark| (mark, producers)))
    }

    /// The newest usable snapshot at or below `offset`, and where it was taken.
    fn snapshot_before(&self, disk: &mut dyn Disk, offset: Offset) -> io::Result<(Offset, EarlierProducers)> {
        let first = self.segments.keys().next().copied();
        let mut unusable_snapshot = None;
        for (&base, segment) in self.segments.range(..=offset).rev() {
            if unusable_snapshot.is_some() && segment.generation != Generation::ORIGINAL {
                break;
            }
            let path = names::snapshot(&self.dir, base);
            let producers = match read_file(disk, &path, SNAPSHOT_BYTES_MAX)? {
                Some(bytes) => Producers::from_bytes(&bytes, base).ok(),
                // A log begins without a snapshot, and without producers.
                None => (Some(base) == first).then(Producers::default),
            };
            match producers {
                Some(producers) => return Ok((base, EarlierProducers { producers, unusable_snapshot })),
                None => unusable_snapshot.get_or_insert(path),
            };
        }
        match unusable_snapshot {
            Some(path) if !self.producers.is_empty() => Err(invalid(format!(
                "the producer snapshot {path} is missing or corrupt, and the batches to rebuild it from have been \
                 deleted or compacted"
            ))),
            _ => Ok((offset, EarlierProducers { producers: Producers::default(), unusable_snapshot })),
        }
    }
}

fn after(position: u64, header: &BatchHeader) -> (u64, Offset) {
    (position + header.size_in_bytes() as u64, Offset(header.next_offset()))
}

fn invalid(reason: String) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, reason)
}
