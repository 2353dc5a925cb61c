//! Reading a log: locates batches without parsing their records.

use std::io;
use std::ops::Range;

use highwater_base::ids::Offset;

use super::Log;
use super::scan::Headers;
use super::segment::Segment;
use crate::disk::{Disk, FileSlice};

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

impl Log {
    /// Finds whole batches from the one that contains `from`, or follows it after a gap, up to `end`, in at most
    /// `bytes_max` bytes; with `at_least_one` the first batch may be larger.
    ///
    /// # Errors
    /// `from` lies outside of the log, or the disk fails.
    pub fn read(
        &self,
        disk: &dyn Disk,
        from: Offset,
        end: Offset,
        bytes_max: u64,
        at_least_one: bool,
    ) -> Result<LogRead, ReadError> {
        self.check_range(from)?;
        self.read_with(disk, from..end, bytes_max, at_least_one, |_, _, bytes| Ok(Some(bytes)))
    }

    pub(super) fn check_range(&self, from: Offset) -> Result<(), ReadError> {
        if from < self.start || from > self.end_offset() {
            return Err(ReadError::OutOfRange { start: self.start, end: self.end_offset() });
        }
        Ok(())
    }

    /// Like [`Self::read`], with only those parts of each segment's bytes that `select` returns.
    pub(super) fn read_with<Parts: IntoIterator<Item = Range<u64>>>(
        &self,
        disk: &dyn Disk,
        Range { start: from, end }: Range<Offset>,
        bytes_max: u64,
        at_least_one: bool,
        select: impl Fn(&dyn Disk, &Segment, Range<u64>) -> io::Result<Parts>,
    ) -> Result<LogRead, ReadError> {
        let mut read = LogRead::default();
        for segment in self.segments_from(from) {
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

    /// An offset above all records of `read`, since which the log must not have changed.
    ///
    /// # Errors
    /// The disk fails.
    pub fn end_of(&self, disk: &dyn Disk, read: &LogRead) -> io::Result<Offset> {
        let (base, position) = read.reached;
        let Some(segment) = self.segments.get(&base).filter(|_| read.bytes > 0) else { return Ok(Offset(0)) };
        let next = Headers::new(disk, segment.file, segment.size).at(position)?;
        Ok(next.map_or(segment.next, |header| Offset(header.base_offset)))
    }

    /// About how many bytes a read from `from` up to `end` would find; never 0 if there is something.
    pub fn bytes_between(&self, from: Offset, end: Offset) -> u64 {
        let from = from.max(self.start);
        let first = self.segments.range(..=from).next_back().map_or(from, |(base, _)| *base);
        if from >= end || first >= end {
            return 0;
        }
        let estimates = self
            .segments
            .range(first..end)
            .map(|(_, segment)| segment.estimate(end).saturating_sub(segment.estimate(from)));
        estimates.sum::<u64>().max(u64::from(from < self.end_offset()))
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
