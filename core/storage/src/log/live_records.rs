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

#[cfg(test)]
mod tests {
    use highwater_wire::records::ControlType;

    use super::*;
    use crate::log::fixtures::{batch, header_at, in_transaction, marker, segments_of, view};
    use crate::log::producers::Producers;

    #[test]
    fn aborted_records_and_markers_are_skipped() {
        let batches = [batch(1, 500), in_transaction(1), marker(1, ControlType::Abort), batch(1, 2000)];
        let (disk, segments) = segments_of(&[&batches[..2], &batches[2..]]);
        let mut producers = Producers::default();
        let mut ended = EndedTransactions::default();
        for (offset, batch) in (0..).zip(&batches) {
            ended.note(&mut producers, &header_at(offset, batch), batch);
        }

        for (start, high_watermark, expected) in [(0, 4, 4), (0, 3, 1), (1, 3, 0)] {
            assert_eq!(end(&disk, view(&segments, start), &ended, Offset(high_watermark)).unwrap(), Offset(expected));
        }
        for (from, end, expected) in [(0, 4, Some(500)), (1, 4, Some(2000)), (1, 3, None)] {
            let found = first_timestamp(&disk, view(&segments, 0), &ended, Offset(from)..Offset(end), i64::MAX);
            assert_eq!(found.unwrap(), expected);
        }
    }
}
