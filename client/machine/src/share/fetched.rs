//! One partition's part of a ShareFetch response. It is decoded batch by batch, which bounds the decompressed bytes.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use highwater_base::limits::DECOMPRESSED_BATCH_BYTES_MAX;
use highwater_wire::records::{BatchError, BatchHeader, Batches, Record, records, verify_crc};
use highwater_wire::share_acknowledge::AcknowledgeType;
use highwater_wire::share_fetch::AcquiredRecords;

use super::boundary::{AcquiredRecord, Origin, RecordLock, ShareError};

#[derive(Debug)]
pub(super) struct Fetched {
    pub origin: Arc<Origin>,
    bytes: Bytes,
    /// The acquired offsets that are not decoded yet, with their delivery counts.
    acquired: VecDeque<(Range<i64>, u16)>,
    /// After a corrupt batch, an offset without a record is not known to be a gap.
    is_damaged: bool,
}

/// The acquired part of a batch.
#[derive(Debug, Default)]
pub(super) struct Decoded {
    pub records: Vec<AcquiredRecord>,
    /// Acquired offsets without a record, which the client acknowledges by itself.
    pub skipped: Vec<(Range<i64>, AcknowledgeType)>,
    /// The size of all records of the batch, since they share one buffer.
    pub bytes: usize,
    pub error: Option<ShareError>,
}

impl Fetched {
    pub fn new(origin: Origin, bytes: Bytes, ranges: &[AcquiredRecords]) -> Self {
        let convert = |range: &AcquiredRecords| {
            (range.first_offset..range.last_offset.saturating_add(1), range.delivery_count.unsigned_abs())
        };
        let mut acquired: Vec<_> = ranges.iter().map(convert).filter(|(offsets, _)| !offsets.is_empty()).collect();
        acquired.sort_by_key(|(offsets, _)| offsets.start);
        Self { origin: Arc::new(origin), bytes, acquired: acquired.into(), is_damaged: false }
    }

    /// Whether only offsets without records can be left.
    pub fn is_at_end(&self) -> bool {
        self.bytes.is_empty() || self.acquired.is_empty()
    }

    /// Decodes the next batch. After the last one, it also skips the remaining offsets.
    pub fn decode_batch(&mut self) -> Decoded {
        let mut decoded = Decoded::default();
        match Batches(self.bytes.clone()).next() {
            Some(Ok((header, batch))) => {
                self.bytes = self.bytes.slice(batch.len()..);
                if let Err(error) = self.decode_records(&header, &batch, &mut decoded) {
                    self.note_damage(&error.to_string(), &mut decoded);
                }
            }
            Some(Err(error)) => {
                self.bytes.clear();
                self.note_damage(&error.to_string(), &mut decoded);
            }
            None => self.is_damaged |= !std::mem::take(&mut self.bytes).is_empty(),
        }

        if self.is_at_end() {
            self.skip_below(i64::MAX, &mut decoded);
        }
        decoded
    }

    fn decode_records(&mut self, header: &BatchHeader, batch: &Bytes, decoded: &mut Decoded) -> Result<(), BatchError> {
        verify_crc(batch)?;
        let is_acquired = self.acquired.front().is_some_and(|(offsets, _)| offsets.start <= header.last_offset());
        if is_acquired && !header.is_control() {
            for record in records(batch, DECOMPRESSED_BATCH_BYTES_MAX)? {
                self.add_if_acquired(record?, decoded);
            }
        }
        self.skip_below(header.next_offset(), decoded);
        Ok(())
    }

    fn add_if_acquired(&mut self, record: Record, decoded: &mut Decoded) {
        decoded.bytes += size_of_record(&record);
        self.skip_below(record.offset, decoded);
        if let Some((_, delivery_count)) = self.take_below(record.offset.saturating_add(1)) {
            let lock = RecordLock { origin: Arc::clone(&self.origin), offset: record.offset };
            decoded.records.push(AcquiredRecord { record, delivery_count, lock });
        }
    }

    fn skip_below(&mut self, end: i64, decoded: &mut Decoded) {
        let kind = if self.is_damaged { AcknowledgeType::Release } else { AcknowledgeType::Gap };
        while let Some((offsets, _)) = self.take_below(end) {
            decoded.skipped.push((offsets, kind));
        }
    }

    /// Removes the part of the first range that is below `end`.
    fn take_below(&mut self, end: i64) -> Option<(Range<i64>, u16)> {
        let (offsets, delivery_count) = self.acquired.front_mut().filter(|(offsets, _)| offsets.start < end)?;
        if offsets.end <= end {
            return self.acquired.pop_front();
        }
        Some((std::mem::replace(&mut offsets.start, end)..end, *delivery_count))
    }

    fn note_damage(&mut self, reason: &str, decoded: &mut Decoded) {
        self.is_damaged = true;
        decoded.error = self.acquired.front().map(|(offsets, _)| ShareError::Damaged {
            partition: self.origin.partition.clone(),
            offset: offsets.start,
            reason: reason.to_owned(),
        });
    }
}

fn size_of_record(record: &Record) -> usize {
    let len = |part: &Option<Bytes>| part.as_ref().map_or(0, Bytes::len);
    let headers = record.headers.iter().map(|header| size_of_val(header) + header.0.len() + len(&header.1));
    size_of::<Record>() + len(&record.key) + len(&record.value) + headers.sum::<usize>()
}
