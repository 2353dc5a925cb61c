//! A stretch of a log that a job reads for an upload.
//!
//! It pins its files, so retention, compaction and DeleteRecords do not change what it returns.

use std::collections::VecDeque;
use std::io;
use std::ops::{Range, RangeInclusive};

use bytes::Bytes;
use highwater_base::ids::{Offset, ProducerId};
use highwater_base::planted::{self, Bug};
use highwater_wire::records::{BatchHeader, verify_crc};

use super::leader_epochs::LeaderEpochs;
use super::names::Generation;
use super::scan::Headers;
use super::segments::Segments;
use super::transactions::EndedTransactions;
use crate::disk::{Disk, Pin};

/// An aborted transaction's producer, and its offsets up to the marker.
pub(super) type AbortedRange = (ProducerId, RangeInclusive<Offset>);

/// A range of a log that a job reads for an upload.
#[derive(Clone, Debug)]
pub struct Export {
    segments: VecDeque<PinnedSegment>,
    /// The offsets that are still to be returned.
    offsets: Range<Offset>,
    aborted: Vec<AbortedRange>,
    epochs: LeaderEpochs,
}

#[derive(Clone, Debug)]
struct PinnedSegment {
    bytes: Pin,
    /// The part of the file that is still to be read.
    positions: Range<u64>,
    /// The offsets in that part.
    offsets: Range<i64>,
    /// A position at which the index has a batch, and that batch's offset.
    hint: Option<(u64, i64)>,
    is_compacted: bool,
    appended_ms: Option<i64>,
}

impl Export {
    /// Pins the `stored` batches at `offsets`. Of the segments after the first, it takes only enough for `bytes_max`.
    pub(super) fn pin(
        disk: &dyn Disk,
        stored: &Segments,
        ended: &EndedTransactions,
        epochs: &LeaderEpochs,
        mut offsets: Range<Offset>,
        bytes_max: u64,
    ) -> io::Result<Self> {
        let mut segments = VecDeque::new();
        let mut bytes = 0;
        for segment in stored.ending_after(offsets.start).filter(|segment| !segment.is_empty()) {
            if segment.base >= offsets.end || bytes >= bytes_max {
                offsets.end = offsets.end.min(segment.base);
                break;
            }
            let mut hint = None;
            match segment.relative(offsets.start) {
                Some(relative) => hint = segment.index.last_where(disk, |entry| entry.relative_offset <= relative)?,
                None => bytes += segment.size,
            }
            segments.push_back(PinnedSegment {
                bytes: disk.pin(segment.file),
                positions: 0..segment.size,
                offsets: segment.base.0..segment.next.0,
                hint: hint.map(|entry| (entry.position.into(), segment.base.0 + i64::from(entry.relative_offset))),
                is_compacted: segment.generation != Generation::ORIGINAL,
                appended_ms: segment.appended_ms,
            });
        }

        let aborted = ended.aborted_ranges(offsets.clone());
        Ok(Self { segments, offsets, aborted, epochs: epochs.clone() })
    }

    /// Reads and verifies the next batches: at most `bytes_max`, unless the first is larger. `None` at the end.
    ///
    /// # Errors
    /// An I/O error; [`io::ErrorKind::InvalidData`] if a batch is corrupt.
    pub fn next_batches(&mut self, bytes_max: u64) -> io::Result<Option<Bytes>> {
        while let Some(segment) = self.segments.front_mut().filter(|_| !self.offsets.is_empty()) {
            let Some(first) = segment.seek(self.offsets.start)? else {
                self.segments.pop_front();
                continue;
            };
            let left = segment.positions.end - segment.positions.start;
            let mut bytes = vec![0; first.size_in_bytes().max(left.min(bytes_max) as usize)];
            segment.bytes.read_exact_at(segment.positions.start, &mut bytes)?;

            let mut len = 0;
            while let Ok(header) = BatchHeader::parse(&bytes[len..])
                && let Some(batch) = bytes[len..].get(..header.size_in_bytes())
                && !self.offsets.is_empty()
            {
                verify_crc(batch).map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))?;
                segment.pass(&header)?;
                // The checksum does not cover the epoch.
                let epoch = self.epochs.epoch_at(Offset(header.last_offset()));
                if epoch.is_some_and(|epoch| epoch.0 != header.partition_leader_epoch) {
                    return Err(misplaced(&header));
                }
                self.offsets.start = Offset(header.next_offset());
                if self.offsets.start <= self.offsets.end {
                    len += batch.len();
                }
            }

            bytes.truncate(len);
            bytes.shrink_to_fit();
            return Ok((len > 0).then(|| bytes.into()));
        }
        Ok(None)
    }

    /// When the batches that [`Self::next_batches`] has just returned were appended at the latest, if that is known.
    pub fn appended_ms(&self) -> Option<i64> {
        self.segments.front()?.appended_ms
    }

    /// The aborted transactions that reach into these offsets, each up to its marker.
    pub fn aborted_between(&self, offsets: Range<i64>) -> impl Iterator<Item = &AbortedRange> {
        self.aborted.iter().filter(move |(_, aborted)| {
            let overlaps = aborted.start().0 < offsets.end && aborted.end().0 >= offsets.start;
            overlaps && !(aborted.end().0 >= offsets.end && planted::is(Bug::TierLaterAbortOmitted))
        })
    }
}

impl PinnedSegment {
    /// Moves to the first batch that ends above `offset`, and returns its header.
    fn seek(&mut self, offset: Offset) -> io::Result<Option<BatchHeader>> {
        let bytes = Pin::clone(&self.bytes);
        let mut headers = Headers::pinned(&bytes, self.positions.end);
        if let Some((position, base)) = self.hint.take()
            && headers.maybe_at(position)?.is_some_and(|header| header.base_offset == base)
        {
            self.positions.start = position;
            self.offsets.start = base;
        }

        while let Some(header) = headers.at(self.positions.start)? {
            if header.next_offset() > offset.0 {
                return Ok(Some(header));
            }
            // A corrupt length or offset could otherwise hide records.
            headers.verify(self.positions.start, &header)?;
            self.pass(&header)?;
        }
        Ok(None)
    }

    /// Moves past the next batch. Its checksum does not cover its offset, so one after a gap must leave space for its
    /// successor.
    fn pass(&mut self, header: &BatchHeader) -> io::Result<()> {
        let position = self.positions.start + header.size_in_bytes() as u64;
        let mut end = self.offsets.end;
        if header.base_offset > self.offsets.start && !self.is_compacted {
            end = Headers::pinned(&self.bytes, self.positions.end).at(position)?.map_or(end, |next| next.base_offset);
        }
        if header.base_offset < self.offsets.start || header.next_offset() > end {
            return Err(misplaced(header));
        }
        self.positions.start = position;
        self.offsets.start = header.next_offset();
        Ok(())
    }
}

fn misplaced(header: &BatchHeader) -> io::Error {
    let reason = format!("the batch with offset {} has an offset or epoch that cannot be there", header.base_offset);
    io::Error::new(io::ErrorKind::InvalidData, reason)
}

#[cfg(test)]
mod tests {
    use highwater_wire::records::Batches;

    use super::*;
    use crate::log::fixtures::three_segments;

    #[test]
    fn an_export_has_the_batches_that_end_within_its_offsets() {
        let (disk, segments) = three_segments();
        let ended = EndedTransactions::default();
        let epochs = LeaderEpochs::default();
        let offsets = Offset(3)..Offset(11);
        let mut export = Export::pin(&disk, &segments, &ended, &epochs, offsets, u64::MAX).unwrap();

        let mut exported = Vec::new();
        while let Some(bytes) = export.next_batches(u64::MAX).unwrap() {
            exported.extend(Batches(bytes).map(|batch| batch.unwrap().0.base_offset));
        }
        assert_eq!(exported, [2, 4, 6, 8]);
    }
}
