//! A batch that is decompressed once, and from which smaller batches are cut many times, as share groups need.

use std::ops::Range;

use bytes::Bytes;

use super::compression::seal;
use super::record::{take_slice, take_varlong};
use super::{BatchError, BatchHeader, Codecs, Compression, records_with};

/// The uncompressed records of a batch, with the position of each.
#[derive(Clone, Debug)]
pub struct IndexedBatch {
    header: BatchHeader,
    records: Bytes,
    /// Each record's offset delta and position.
    index: Vec<(i32, u32)>,
}

/// The fields of a record that precede its value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct IndexedRecord<'a> {
    /// Its offset in the partition.
    pub offset: i64,
    /// Milliseconds since the Unix epoch, or -1.
    pub timestamp: i64,
    /// The key.
    pub key: Option<&'a [u8]>,
}

impl IndexedBatch {
    /// Indexes one whole batch, whose records may decompress to `limit` bytes.
    ///
    /// # Errors
    /// The batch is malformed, or exceeds the limit.
    pub fn new(codecs: &mut Codecs, batch: &Bytes, limit: u32) -> Result<Self, BatchError> {
        let all = records_with(codecs, batch, limit.into())?;
        let header = all.header;
        let mut rest = &all.rest[..];
        let mut index = Vec::new();
        let mut expected = header.base_offset..header.next_offset();
        for number in 0..header.record_count {
            let position = (all.rest.len() - rest.len()) as u32;
            let record = IndexedRecord::take(&header, &mut rest)
                .filter(|record| expected.contains(&record.offset))
                .ok_or(BatchError::Record { index: number, reason: "it is malformed or out of order" })?;
            expected.start = record.offset + 1;
            index.push(((record.offset - header.base_offset) as i32, position));
        }
        Ok(Self { header, records: all.rest, index })
    }

    /// The memory that it needs in addition to the batch.
    pub fn extra_bytes(&self) -> usize {
        let is_shared = self.header.compression() == Ok(Compression::None);
        size_of_val(&self.index[..]) + if is_shared { 0 } else { self.records.len() }
    }

    /// The records at these offsets.
    pub fn records(&self, offsets: &Range<i64>) -> impl Iterator<Item = IndexedRecord<'_>> + use<'_> {
        let mut rest = self.locate(offsets).1;
        std::iter::from_fn(move || IndexedRecord::take(&self.header, &mut rest))
    }

    /// The size of the records at these offsets.
    pub fn bytes_of(&self, offsets: &Range<i64>) -> usize {
        self.locate(offsets).1.len()
    }

    /// An uncompressed batch with only the records in these ascending ranges. They keep their offsets, as after
    /// compaction.
    pub fn select(&self, ranges: &[Range<i64>]) -> Bytes {
        let mut header = BatchHeader { record_count: 0, ..self.header };
        header.set_compression(Compression::None);

        let mut batch = vec![0; BatchHeader::LEN];
        for offsets in ranges {
            let (count, bytes) = self.locate(offsets);
            header.record_count += count as i32;
            batch.extend_from_slice(bytes);
        }
        seal(&mut batch, header);
        batch.into()
    }

    /// The number and the bytes of the records at these offsets.
    fn locate(&self, offsets: &Range<i64>) -> (usize, &[u8]) {
        let base = self.header.base_offset;
        let number_of = |offset| self.index.partition_point(|(delta, _)| base + i64::from(*delta) < offset);
        let position_of = |number: usize| self.index.get(number).map_or(self.records.len(), |entry| entry.1 as usize);
        let first = number_of(offsets.start);
        let end = number_of(offsets.end).max(first);
        (end - first, &self.records[position_of(first)..position_of(end)])
    }
}

impl<'a> IndexedRecord<'a> {
    #[inline]
    fn take(header: &BatchHeader, rest: &mut &'a [u8]) -> Option<Self> {
        let mut fields = take_slice(rest)??.get(1..)?;
        let timestamp = header.timestamp(take_varlong(&mut fields)?);
        let offset = header.base_offset.checked_add(take_varlong(&mut fields)?)?;
        Some(Self { offset, timestamp, key: take_slice(&mut fields)? })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::records::{BatchBuilder, Record, records, verify_crc};

    #[test]
    fn selected_records_keep_their_offsets_timestamps_and_contents() {
        let record = |offset: i64| Record {
            offset,
            timestamp: 1000 - offset,
            key: Some(offset.to_string().into()),
            value: Some("value".into()),
            headers: vec![("name".to_owned(), None)],
        };
        for compression in [Compression::None, Compression::Zstd] {
            let mut builder = BatchBuilder::new(compression).base_offset(10);
            for offset in 10..16 {
                builder.push(&record(offset));
            }
            let indexed = IndexedBatch::new(&mut Codecs::default(), &builder.build(), 1000).unwrap();

            let selected = indexed.select(&[11..12, 14..99]);
            verify_crc(&selected).unwrap();
            let read: Vec<_> = records(&selected, 1000).unwrap().map(Result::unwrap).collect();
            assert_eq!(read, [11, 14, 15].map(record));

            let listed: Vec<_> = indexed.records(&(12..13)).collect();
            assert_eq!(listed, [IndexedRecord { offset: 12, timestamp: 988, key: Some(b"12") }]);
        }
    }
}
