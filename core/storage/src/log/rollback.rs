//! Works out what a log was before an offset, for a truncation. Nothing here changes its records.
//!
//! The producers' state is a snapshot plus the batches since. An unusable snapshot is replaced by an older one only if
//! the batches in between are all still there. Otherwise the result could have a transaction open whose marker
//! compaction has dropped, or lack a producer whose records were deleted, so the log counts as damaged.
//!
//! The shard reads only the batches after a [`RollbackPoint`]: the checkpoint, or the result of a [`RollbackScan`],
//! which runs in the background.
//!
//! Deliberately absent: the checksums of large batches, except next to the truncation point.

use std::io;

use highwater_base::ids::Offset;

use super::checkpoint::Checkpoint;
use super::config::LogConfig;
use super::names::{self, Generation};
use super::producers::Producers;
use super::recovery::marked_segment;
use super::scan::Headers;
use super::segment::Segment;
use super::segments::Segments;
use super::tiering::initial_producers;
use super::truncation::Truncation;
use crate::disk::{Disk, LogPath, Pin, read_file};

/// The size limit of a producer snapshot or a checkpoint that is read.
pub(super) const SNAPSHOT_BYTES_MAX: u64 = 256 * 1024 * 1024;

/// A truncation may wait for the disk to read or free so many direct appends.
const INLINE_APPENDS_MAX: u64 = 16;

/// The bytes that a truncation may read or free on the shard's thread, in a log without direct I/O.
const INLINE_BYTES_MAX: u64 = 1024 * 1024;

/// A segment and the producers as they were at the end of one of its batches.
#[derive(Debug)]
pub struct RollbackPoint {
    segment: Segment,
    producers: Producers,
    /// The log's last truncation. Another one may replace the batches that this was read from.
    truncation: u64,
}

/// Advances a [`RollbackPoint`] to the offset of a truncation, without access to the log.
#[derive(Debug)]
pub struct RollbackScan {
    point: RollbackPoint,
    bytes: Pin,
    len: u64,
    target: Target,
}

/// How far a segment is read.
#[derive(Clone, Copy, Debug)]
struct Target {
    offset: Offset,
    segment_end: Offset,
    index_interval_bytes: u32,
}

/// The producers' state before an offset.
pub(super) struct EarlierProducers {
    pub producers: Producers,
    /// The snapshot that should have been its basis, if that is missing or corrupt.
    pub unusable_snapshot: Option<LogPath>,
}

/// What a rollback reads of a log.
pub(super) struct Rollback<'a> {
    pub dir: &'a LogPath,
    pub config: &'a LogConfig,
    pub segments: &'a Segments,
    /// The producers' state at the log end offset.
    pub producers: &'a Producers,
    pub truncation: &'a Truncation,
    /// The offset of the checkpoint on disk.
    pub checkpointed: Offset,
}

impl Rollback<'_> {
    /// The reads of a truncation to `offset`, if they are worth doing in the background first.
    pub fn scan(&self, disk: &mut dyn Disk, offset: Offset) -> io::Result<Option<RollbackScan>> {
        let Some(segment) = self.segments.floor(offset) else { return Ok(None) };
        let base = segment.base;
        let nearest = self.point_before(disk, offset)?;
        let from = nearest.as_ref().map_or(0, |point| point.segment.size);
        if is_inline(self.config, segment.estimate(offset).saturating_sub(from)) {
            return Ok(None);
        }

        let point = match nearest {
            Some(point) => point,
            None => {
                // The truncation itself reports an unusable snapshot.
                let (_, EarlierProducers { producers, unusable_snapshot: None }) = self.snapshot_before(disk, base)?
                else {
                    return Ok(None);
                };
                self.point(Segment::empty(base, segment.generation, segment.file), producers)
            }
        };

        let target = self.target(segment, offset);
        Ok(Some(RollbackScan { point, bytes: disk.pin(segment.file), len: segment.size, target }))
    }

    /// A segment as it was when its last batch ended at or below `offset`.
    ///
    /// # Errors
    /// An I/O error; [`io::ErrorKind::InvalidData`] if a corrupt batch would move the truncation point.
    pub fn segment_before(&self, disk: &mut dyn Disk, segment: &Segment, offset: Offset) -> io::Result<Segment> {
        let mut kept = match self.point_before(disk, offset)? {
            Some(point) => point.segment,
            None => Segment::empty(segment.base, segment.generation, segment.file),
        };
        extend(&mut kept, Headers::new(disk, segment.file, segment.size), self.target(segment, offset))?;
        kept.appended_ms = segment.appended_ms.filter(|_| !kept.is_empty());
        Ok(kept)
    }

    /// The producers' state before `offset`.
    ///
    /// # Errors
    /// An I/O error; [`io::ErrorKind::InvalidData`] if the state cannot be known.
    pub fn producers_before(&self, disk: &mut dyn Disk, offset: Offset) -> io::Result<EarlierProducers> {
        let point = self.point_before(disk, offset)?;
        let resumed = point.as_ref().map(|point| (point.segment.size, point.segment.next));
        let (from, mut earlier) = match point {
            Some(RollbackPoint { segment, producers, .. }) => {
                (segment.base, EarlierProducers { producers, unusable_snapshot: None })
            }
            None => self.snapshot_before(disk, offset)?,
        };

        for segment in self.segments.range(from..offset.max(from)) {
            let headers = Headers::new(disk, segment.file, segment.size);
            replay(&mut earlier.producers, headers, resumed.unwrap_or((0, segment.base)), offset)?;
        }
        Ok(earlier)
    }

    /// A known point at or below `offset`, in the segment that holds it.
    fn point_before(&self, disk: &mut dyn Disk, offset: Offset) -> io::Result<Option<RollbackPoint>> {
        let holder = self.segments.floor(offset).map(|segment| (segment.base, segment.file));
        if let Some(RollbackPoint { segment, producers, .. }) = self.truncation.rollback_point()
            && holder == Some((segment.base, segment.file))
            && segment.next <= offset
        {
            let index = segment.index.before(segment.size);
            let segment = Segment { index, path_in_wal: segment.path_in_wal.clone(), ..*segment };
            return Ok(Some(self.point(segment, producers.clone())));
        }
        self.checkpoint_before(disk, offset)
    }

    /// The checkpoint, if it lies between the active segment's base and `offset`, and saves reads from the disk.
    fn checkpoint_before(&self, disk: &mut dyn Disk, offset: Offset) -> io::Result<Option<RollbackPoint>> {
        let active = self.segments.active();
        let is_cheap = self.config.direct_bytes_min.is_none() && is_inline(self.config, active.size);
        if is_cheap || self.checkpointed <= active.base || offset < self.checkpointed {
            return Ok(None);
        }

        let bytes = read_file(disk, &self.dir.join(names::CHECKPOINT), SNAPSHOT_BYTES_MAX)?.unwrap_or_default();
        let Ok(Checkpoint { mut segments, producers, .. }) = Checkpoint::from_bytes(&bytes) else { return Ok(None) };
        let mark = segments.pop().filter(|mark| (mark.base, mark.generation) == (active.base, active.generation));
        Ok(mark.map(|mark| self.point(marked_segment(&mark, active.file, active.index.before(mark.size)), producers)))
    }

    fn point(&self, segment: Segment, producers: Producers) -> RollbackPoint {
        RollbackPoint { segment, producers, truncation: self.truncation.last_change() }
    }

    fn target(&self, segment: &Segment, offset: Offset) -> Target {
        Target { offset, segment_end: segment.next, index_interval_bytes: self.config.index_interval_bytes }
    }

    /// The newest usable snapshot at or below `offset`, and where it was taken.
    fn snapshot_before(&self, disk: &mut dyn Disk, offset: Offset) -> io::Result<(Offset, EarlierProducers)> {
        let first = self.segments.first().base;
        let mut unusable_snapshot = None;
        for segment in self.segments.range(..=offset).rev() {
            // A compacted segment may lack batches that a replay from an older snapshot needs.
            if unusable_snapshot.is_some() && segment.generation != Generation::ORIGINAL {
                break;
            }

            let base = segment.base;
            let path = names::snapshot(self.dir, base);
            let producers = match read_file(disk, &path, SNAPSHOT_BYTES_MAX)? {
                Some(bytes) => Producers::from_bytes(&bytes, base).ok(),
                // A log begins without a snapshot.
                None if base == first => Some(initial_producers(disk, self.dir, base)?.unwrap_or_default()),
                None => None,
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

impl RollbackPoint {
    /// Whether `change` was the log's last truncation when this point was read.
    pub(super) fn follows_truncation(&self, change: u64) -> bool {
        self.truncation == change
    }
}

impl RollbackScan {
    /// Reads the batches. `None` if that fails: the truncation then reads for itself, and reports the error.
    pub fn run(self) -> Option<Box<RollbackPoint>> {
        let Self { mut point, bytes, len, target } = self;
        let from = (point.segment.size, point.segment.next);
        extend(&mut point.segment, Headers::pinned(&bytes, len), target).ok()?;
        replay(&mut point.producers, Headers::pinned(&bytes, len), from, point.segment.next).ok()?;
        Some(Box::new(point))
    }
}

/// Whether a truncation may read or free so many bytes on the caller's thread.
pub(super) fn is_inline(config: &LogConfig, bytes: u64) -> bool {
    bytes <= config.direct_bytes_min.map_or(INLINE_BYTES_MAX, |append| INLINE_APPENDS_MAX * append)
}

/// Adds the batches that end at or below the target to `kept`.
fn extend(kept: &mut Segment, mut headers: Headers<'_>, target: Target) -> io::Result<()> {
    let mut last = None;
    while kept.next < target.offset
        && let Some(header) = headers.at(kept.size)?
    {
        let end = Offset(header.next_offset());
        if end > target.offset {
            headers.verify(kept.size, &header)?;
            break;
        }
        if header.base_offset < kept.next.0 || header.last_offset_delta < 0 || end > target.segment_end {
            return Err(invalid(format!("the batch at byte {} has offsets that cannot be there", kept.size)));
        }

        last = Some((kept.size, header));
        kept.note(&header, target.index_interval_bytes);
    }

    // The last batch decides the new log end offset, so its header must be intact.
    last.map_or(Ok(()), |(position, header)| headers.verify(position, &header))
}

/// Applies the batches to `producers` that begin at a position and offset, and end at or below `end`.
fn replay(producers: &mut Producers, mut headers: Headers<'_>, from: (u64, Offset), end: Offset) -> io::Result<()> {
    let (mut position, mut next) = from;
    while next < end
        && let Some(header) = headers.at(position)?.filter(|header| header.next_offset() <= end.0)
    {
        headers.verify_if_small(position, &header)?;
        producers.update(&header, headers.marker_at(position, &header)?);
        position += header.size_in_bytes() as u64;
        next = Offset(header.next_offset());
    }
    Ok(())
}

fn invalid(reason: String) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, reason)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::log::fixtures::{dir, header_at, produced, segments_of};

    #[test]
    fn a_missing_snapshot_is_rebuilt_only_while_all_earlier_batches_are_there() {
        let batches = [0, 1, 2, 3].map(|sequence| produced(1, 0, sequence, 1));
        let (mut disk, mut segments) = segments_of(&[&batches[..2], &batches[2..]]);
        let mut expected = Producers::default();
        for (offset, batch) in (0..3).zip(&batches) {
            expected.update(&header_at(offset, batch), None);
        }
        let mut producers_before = |segments: &Segments| {
            let rollback = Rollback {
                dir: &dir(),
                config: &LogConfig::default(),
                segments,
                producers: &expected,
                truncation: &Truncation::default(),
                checkpointed: Offset(0),
            };
            rollback.producers_before(&mut disk, Offset(3))
        };

        let earlier = producers_before(&segments).unwrap();
        assert_eq!(earlier.producers, expected);
        assert_eq!(earlier.unusable_snapshot, Some(names::snapshot(&dir(), Offset(2))));

        // Compaction may have removed batches of the first segment.
        segments.iter_mut().next().unwrap().generation = Generation(1);
        assert_eq!(producers_before(&segments).err().map(|error| error.kind()), Some(io::ErrorKind::InvalidData));
    }
}
