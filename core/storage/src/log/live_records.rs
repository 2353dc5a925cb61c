//! Finds the records that a `read_committed` consumer gets or may yet get, between markers and aborted records.

use std::io;
use std::ops::Range;

use highwater_base::ids::Offset;

use super::read::View;
use super::scan::Headers;
use super::transactions::EndedTransactions;
use crate::disk::Disk;

/// The most batch headers that one search reads.
const BATCHES_MAX: usize = 256;

/// The offset after the last live record below the high watermark, or 0 if there is none.
pub(super) fn end(
    disk: &dyn Disk,
    log: View<'_>,
    ended: &EndedTransactions,
    high_watermark: Offset,
) -> io::Result<Offset> {
    let mut end = high_watermark;
    for _ in 0..BATCHES_MAX {
        let Some(segment) = log.segments.range(..end).next_back().filter(|_| end > log.start) else {
            return Ok(Offset(0));
        };

        let last = end.advanced(-1);
        let header = Headers::new(disk, segment.file, segment.size).at(segment.locate(disk, last)?)?;
        end = match header.filter(|header| header.base_offset <= last.0) {
            Some(header) if ended.has_live_records(&header) => break,
            Some(header) => Offset(header.base_offset),
            // Compaction has left a gap.
            None => last.min(segment.next),
        };
    }
    Ok(end)
}

/// The first timestamp up to `timestamp_max` of a batch at `offsets` that has live records.
pub(super) fn first_timestamp(
    disk: &dyn Disk,
    log: View<'_>,
    ended: &EndedTransactions,
    offsets: Range<Offset>,
    timestamp_max: i64,
) -> io::Result<Option<i64>> {
    let mut next = offsets.start.max(log.start);
    for _ in 0..BATCHES_MAX {
        let Some(segment) = log.segments.ending_after(next).next().filter(|_| next < offsets.end) else { break };

        next = match Headers::new(disk, segment.file, segment.size).at(segment.locate(disk, next)?)? {
            Some(header) if ended.has_live_records(&header) && header.first_timestamp() <= timestamp_max => {
                return Ok(Some(header.first_timestamp()));
            }
            Some(header) => Offset(header.next_offset()),
            None => segment.next,
        };
    }
    Ok(None)
}
