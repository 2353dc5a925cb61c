//! Keeps the batches that compaction has emptied from consumers.
//!
//! Replicas need them, because they mark the start of a leader epoch or hold a producer's last sequence numbers. But
//! kafka-go panics at two in a row, and loses its position at a response that has nothing else. So a consumer gets one
//! only if no record follows, since it could not reach the end of the log otherwise.

use std::io;
use std::ops::Range;

use highwater_base::ids::Offset;

use super::read::{LogRead, ReadError, View};
use super::scan::Headers;
use super::segment::Segment;
use super::segments::Segments;
use crate::disk::{CacheMiss, Disk, FileSlice};

/// The most empty batches that one read skips before its first record. They take 4 MB.
const SKIPPED_MAX: usize = 65_536;

/// Like [`View::read`], without empty batches.
pub(super) fn read(
    disk: &dyn Disk,
    log: View<'_>,
    offsets: Range<Offset>,
    bytes_max: u64,
    at_least_one: bool,
) -> Result<LogRead, ReadError> {
    log.check_range(offsets.start)?;
    match first_record(disk, log.segments, offsets.clone())? {
        FirstRecord::From(from) => log.read_with(disk, from..offsets.end, bytes_max, at_least_one, ranges_with_records),
        FirstRecord::Beyond(last) => log.read(disk, last, bytes_max, at_least_one),
    }
}

fn first_record(disk: &dyn Disk, segments: &Segments, offsets: Range<Offset>) -> io::Result<FirstRecord> {
    let mut last = offsets.start..offsets.start;
    let mut skipped = 0;
    for segment in segments.ending_after(offsets.start).take_while(|segment| segment.base < offsets.end) {
        let mut position = segment.locate(disk, offsets.start)?;
        let mut headers = Headers::new(disk, segment.file, segment.size);
        while let Some(header) = headers.at(position)? {
            if header.base_offset >= offsets.end.0 || skipped == SKIPPED_MAX {
                return Ok(FirstRecord::Beyond(last));
            }
            if header.record_count != 0 {
                return Ok(FirstRecord::From(last.end));
            }

            headers.verify(position, &header)?;
            last = last.end..Offset(header.next_offset()).clamp(last.end, offsets.end);
            position += header.size_in_bytes() as u64;
            skipped += 1;
        }
    }
    Ok(FirstRecord::Beyond(last))
}

/// The result of skipping empty batches.
enum FirstRecord {
    /// A read from this offset begins with a record.
    From(Offset),
    /// None was found. These offsets hold the last empty batch.
    Beyond(Range<Offset>),
}

/// The parts of `bytes` between its empty batches.
fn ranges_with_records(disk: &dyn Disk, segment: &Segment, bytes: Range<u64>) -> io::Result<Vec<Range<u64>>> {
    let mut headers = Headers::new(disk, segment.file, bytes.end);
    let mut ranges: Vec<Range<u64>> = Vec::new();
    let mut position = bytes.start;
    while let Some(header) =
        headers.at(position).map_err(|error| widen_miss(error, disk, segment, position..bytes.end))?
    {
        let end = position + header.size_in_bytes() as u64;
        if header.record_count == 0 {
            // A flipped bit must not hide a batch.
            headers.verify(position, &header)?;
        } else if let Some(last) = ranges.last_mut().filter(|last| last.end == position) {
            last.end = end;
        } else {
            ranges.push(position..end);
        }
        position = end;
    }
    Ok(ranges)
}

/// Makes one prefetch load all remaining headers.
fn widen_miss(error: io::Error, disk: &dyn Disk, segment: &Segment, rest: Range<u64>) -> io::Error {
    match error.downcast::<CacheMiss>() {
        Ok(_) => io::Error::other(CacheMiss(
            FileSlice::new(disk.pin(segment.file), rest.start, rest.end - rest.start).into(),
        )),
        Err(error) => error,
    }
}
