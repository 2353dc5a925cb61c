//! Reading a log: locates batches without parsing their records.

use std::io;
use std::ops::Range;

use highwater_base::ids::Offset;

use super::scan::Headers;
use super::segment::Segment;
use super::segments::Segments;
use crate::disk::{Disk, EncryptedRun, FileSlice};
use crate::encryption::{OVERHEAD, PartitionKeys};

/// Whole batches in a log's files.
#[derive(Clone, Debug, Default)]
pub struct LogRead {
    /// Where they lie, in order.
    pub slices: Vec<FileSlice>,
    /// Bytes of all slices.
    pub bytes: u64,
    /// The segment and the position at which they end.
    reached: (Offset, u64),
}

/// The reason why a read failed.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    /// The log does not reach there.
    #[error("the log has the offsets from {start} to {end}")]
    OutOfRange {
        /// The log's start.
        start: Offset,
        /// The log's end.
        end: Offset,
    },
    /// The disk failed.
    #[error("cannot read the log: {0}")]
    Io(#[from] io::Error),
}

/// What a reader sees of a log.
#[derive(Clone, Copy)]
pub(super) struct View<'a> {
    pub segments: &'a Segments,
    /// The log start offset.
    pub start: Offset,
    /// The keys that decrypt the batches, if the topic is encrypted.
    pub keys: Option<&'a PartitionKeys>,
}

impl View<'_> {
    /// Finds the whole batches at `offsets` that fit into `bytes_max`; with `at_least_one` the first may be larger.
    pub fn read(
        &self,
        disk: &dyn Disk,
        offsets: Range<Offset>,
        bytes_max: u64,
        at_least_one: bool,
    ) -> Result<LogRead, ReadError> {
        self.check_range(offsets.start)?;
        self.read_with(disk, offsets, bytes_max, at_least_one, |_, _, bytes| Ok(Some(bytes)))
    }

    pub fn check_range(&self, from: Offset) -> Result<(), ReadError> {
        let end = self.segments.end_offset();
        if from < self.start || from > end {
            return Err(ReadError::OutOfRange { start: self.start, end });
        }
        Ok(())
    }

    /// Like [`Self::read`], with only those parts of each segment's bytes that `select` returns.
    pub fn read_with<Parts: IntoIterator<Item = Range<u64>>>(
        &self,
        disk: &dyn Disk,
        Range { start: from, end }: Range<Offset>,
        bytes_max: u64,
        at_least_one: bool,
        select: impl Fn(&dyn Disk, &Segment, Range<u64>) -> io::Result<Parts>,
    ) -> Result<LogRead, ReadError> {
        let mut read = LogRead::default();
        for segment in self.segments.ending_after(from) {
            if segment.base >= end || from >= end {
                break;
            }

            let begin = segment.locate(disk, from)?;
            let limit = segment.locate_end(disk, end)?;
            let taken =
                take_from(disk, segment, begin, limit, bytes_max - read.bytes, at_least_one && read.bytes == 0)?;
            if taken > begin {
                for part in select(disk, segment, begin..taken)? {
                    let slice = self.slice(disk, segment, part.start, part.end)?;
                    read.bytes = read.bytes.saturating_add(slice.len);
                    read.slices.push(slice);
                    read.reached = (segment.base, part.end);
                }
            }

            if taken < limit || read.bytes >= bytes_max {
                break;
            }
        }
        Ok(read)
    }

    /// The batches between two places of a segment, as readers get them.
    fn slice(&self, disk: &dyn Disk, segment: &Segment, from: u64, to: u64) -> io::Result<FileSlice> {
        let stored = FileSlice::new(disk.pin(segment.file), from, to - from);
        let Some(keys) = self.keys else { return Ok(stored) };
        let count = segment.count_at(disk, to)?.wrapping_sub(segment.count_at(disk, from)?);
        let len =
            stored.len.checked_sub(u64::from(count) * OVERHEAD as u64).filter(|len| *len > 0).ok_or_else(|| {
                let reason = format!("{count} encrypted batches do not fit between the bytes {from} and {to}");
                io::Error::new(io::ErrorKind::InvalidData, reason)
            })?;
        Ok(FileSlice { len, encrypted: Some(EncryptedRun { keys: keys.clone(), stored_len: stored.len }), ..stored })
    }
}

impl LogRead {
    /// An offset above all its records. The `segments` must not have changed since it was read.
    pub(super) fn end_offset(&self, disk: &dyn Disk, segments: &Segments) -> io::Result<Offset> {
        let (base, position) = self.reached;
        let Some(segment) = segments.get(base).filter(|_| self.bytes > 0) else { return Ok(Offset(0)) };
        let next = Headers::new(disk, segment.file, segment.size).at(position)?;
        Ok(next.map_or(segment.next, |header| Offset(header.base_offset)))
    }
}

/// Where to stop taking batches of a segment: at `limit`, or after what fits into `budget`.
fn take_from(
    disk: &dyn Disk,
    segment: &Segment,
    begin: u64,
    limit: u64,
    budget: u64,
    at_least_one: bool,
) -> io::Result<u64> {
    if limit.saturating_sub(begin) <= budget {
        return Ok(limit.max(begin));
    }
    let boundary = segment.last_boundary(disk, begin, begin + budget)?.min(limit);
    if boundary == begin && at_least_one {
        return segment.batch_end(disk, begin);
    }
    Ok(boundary)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::log::fixtures::{batch, three_segments, view};

    #[test]
    fn a_read_takes_the_whole_batches_that_fit() {
        let (disk, segments) = three_segments();
        let len = batch(2, 1000).len() as u64;
        for (from, end, bytes_max, at_least_one, batches, reached) in [
            (3, 12, u64::MAX, false, 5, 12),
            (2, 7, u64::MAX, false, 2, 6),
            (2, 12, 3 * len - 1, false, 2, 6),
            (2, 12, 1, true, 1, 4),
            (2, 12, 1, false, 0, 0),
        ] {
            let read = view(&segments, 0).read(&disk, Offset(from)..Offset(end), bytes_max, at_least_one).unwrap();
            assert_eq!(read.bytes, batches * len, "from {from} to {end} in {bytes_max}");
            assert_eq!(read.end_offset(&disk, &segments).unwrap(), Offset(reached));
        }
    }

    #[test]
    fn deleted_and_future_offsets_are_out_of_range() {
        let (_, segments) = three_segments();
        let readable = [2, 3, 12, 13].map(|from| view(&segments, 3).check_range(Offset(from)).is_ok());
        assert_eq!(readable, [false, true, true, false]);
    }
}
