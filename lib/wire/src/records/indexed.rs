//! A batch that is decompressed once, and from which smaller batches are cut many times, as share groups need.

use std::io::{self, BufRead, Read};
use std::ops::Range;

use bytes::Bytes;

use super::compression::{decompressor, seal};
use super::record::{Fault, split, take_slice, take_varlong};
use super::{BatchError, BatchHeader, Codecs, Compression, records_with};

/// The longest encoding of a record's length.
const LENGTH_BYTES_MAX: usize = 5;

/// The uncompressed records of a batch or of a part of it, with the position of each.
#[derive(Clone, Debug)]
pub struct IndexedBatch {
    header: BatchHeader,
    offsets: Range<i64>,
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
            index.push((take_offset_delta(&header, number, &mut expected, &mut rest)?, position));
        }
        Ok(Self { header, offsets: header.base_offset..header.next_offset(), records: all.rest, index })
    }

    /// Divides a compressed batch into parts of about `part_bytes` of records, and indexes the one that has `offset`.
    /// No more than that is in memory at a time. An uncompressed batch is indexed whole.
    ///
    /// # Errors
    /// As [`Self::new`].
    pub fn part(
        codecs: &mut Codecs,
        batch: &Bytes,
        limit: u32,
        offset: i64,
        part_bytes: usize,
    ) -> Result<Self, BatchError> {
        let (header, body) = split(batch)?;
        let mut source = match header.compression()? {
            Compression::None => return Self::new(codecs, batch, limit),
            codec => decompressor(&mut codecs.decoder, codec, body, limit.into()),
        };

        let mut offsets = header.base_offset..header.next_offset();
        let mut expected = offsets.clone();
        let mut records = Vec::new();
        let mut index = Vec::new();
        for number in 0..header.record_count {
            if records.len() >= part_bytes {
                if offset < expected.start {
                    offsets.end = expected.start;
                    break;
                }
                offsets.start = expected.start;
                records.clear();
                index.clear();
            }
            let position = records.len();
            copy_record(&mut source, &mut records)
                .map_err(|error| Fault::from(error).into_error(number, limit.into()))?;
            index
                .push((take_offset_delta(&header, number, &mut expected, &mut &records[position..])?, position as u32));
        }

        // A decoder that stops within a frame cannot be used again.
        let is_drained = source.fill_buf().is_ok_and(<[u8]>::is_empty);
        drop(source);
        codecs.decoder.take_if(|_| !is_drained);
        Ok(Self { header, offsets, records: Bytes::copy_from_slice(&records), index })
    }

    /// The offsets whose records it has.
    pub fn offsets(&self) -> Range<i64> {
        self.offsets.clone()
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

/// Takes the record with this `number`, which must be at one of the `expected` offsets, and narrows those.
fn take_offset_delta(
    header: &BatchHeader,
    number: i32,
    expected: &mut Range<i64>,
    rest: &mut &[u8],
) -> Result<i32, BatchError> {
    let record = IndexedRecord::take(header, rest)
        .filter(|record| expected.contains(&record.offset))
        .ok_or(BatchError::Record { index: number, reason: "it is malformed or out of order" })?;
    expected.start = record.offset + 1;
    Ok((record.offset - header.base_offset) as i32)
}

/// Appends the next record with its length to `out`, as far as `source` has it.
fn copy_record(source: &mut dyn BufRead, out: &mut Vec<u8>) -> io::Result<()> {
    let position = out.len();
    for byte in (&mut *source).bytes().take(LENGTH_BYTES_MAX) {
        let byte = byte?;
        out.push(byte);
        if byte < 0x80 {
            break;
        }
    }
    let length = take_varlong(&mut &out[position..]).and_then(|length| u64::try_from(length).ok());
    source.take(length.unwrap_or(0)).read_to_end(out).map(drop)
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
