//! The fetched batches of one partition. They are decompressed one at a time, when their records are needed.
//!
//! Not every codec states the decompressed size, and none has to be believed. So decompression is tried with growing
//! limits, each of which is reserved first.

use bytes::{Buf as _, Bytes};
use highwater_base::ids::Offset;
use highwater_client_machine::TopicPartition;
use highwater_wire::records::{
    BatchError, BatchHeader, Batches, Codecs, Compression, Record, RecordIter, recompress, records, verify_crc,
};

use crate::Proxy;
use crate::failure::Failure;
use crate::memory::{Reservation, SMALL_BYTES_MAX};
use crate::workers::Lane;

/// The most memory for one decompressed batch.
const BATCH_BYTES_MAX: usize = 64 << 20;
/// The memory limits with which decompression is tried, each with where it runs: inline or on a worker thread.
const ATTEMPTS: [(usize, Lane); 3] =
    [(64 << 10, Lane::Inline), (SMALL_BYTES_MAX, Lane::Decompression), (BATCH_BYTES_MAX, Lane::Heavy)];
/// The most memory for the headers of one record, which are parsed and converted on the proxy's thread.
const HEADERS_BYTES_MAX: usize = 2 << 20;
/// The memory of a header beyond its name and value.
pub(super) const HEADER_COST: usize = 64;

/// The fetched batches of one partition. A clone shares the memory, and has a position of its own.
#[derive(Clone)]
pub struct Backlog {
    partition: TopicPartition,
    position: Offset,
    /// Whole batches, as they were fetched. Reading continues in the first.
    batches: Bytes,
    open: Option<OpenBatch>,
}

/// The first batch, decompressed.
#[derive(Clone)]
struct OpenBatch {
    header: BatchHeader,
    records: RecordIter,
}

impl Backlog {
    pub(crate) fn new(partition: TopicPartition, position: Offset, batches: Bytes) -> Self {
        Self { partition, position, batches, open: None }
    }

    /// The partition of the records.
    pub fn partition(&self) -> &TopicPartition {
        &self.partition
    }

    /// The offset below which every record has been taken.
    pub fn position(&self) -> Offset {
        self.position
    }

    /// The next record. Its key and value keep the memory of their batch reserved.
    ///
    /// # Errors
    /// Its batch is corrupt or too large, or there is no memory for it now. The position then stays.
    pub async fn next(&mut self, proxy: &Proxy) -> Result<Option<Record>, Failure> {
        self.take(proxy).await.map_err(|failure| failure.at_record(&self.partition, self.position.0))
    }

    /// The offset after the last batch.
    pub(super) fn end(&self) -> Offset {
        let last = Batches(self.batches.clone()).flatten().last();
        last.map_or(self.position, |(header, _)| Offset(header.next_offset()))
    }

    /// The size of the remaining batches, as they were fetched.
    pub(super) fn bytes(&self) -> usize {
        self.batches.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.batches.is_empty()
    }

    /// Releases the decompressed batch, and keeps the position.
    pub(crate) fn close(&mut self) {
        self.open = None;
    }

    pub(super) fn clear(&mut self) {
        self.close();
        self.batches = Bytes::new();
    }

    async fn take(&mut self, proxy: &Proxy) -> Result<Option<Record>, Failure> {
        while !self.is_empty() {
            proxy.workers.maybe_yield().await;
            let mut open = match self.open.take() {
                Some(open) => open,
                None => self.open_first(proxy).await?,
            };

            let record = open.records.next().transpose().map_err(corrupt)?;
            let has_more = open.records.views().next().is_some();
            if let Some(record) = record.as_ref().filter(|_| has_more) {
                self.position = Offset(record.offset.saturating_add(1));
                self.open = Some(open);
            } else {
                self.position = Offset(open.header.next_offset());
                self.batches.advance(open.header.size_in_bytes());
            }

            if self.is_empty() {
                self.clear();
            }
            // Compaction can leave a batch without records.
            if record.is_some() {
                return Ok(record);
            }
        }
        Ok(None)
    }

    async fn open_first(&self, proxy: &Proxy) -> Result<OpenBatch, Failure> {
        let header = BatchHeader::parse(&self.batches).map_err(corrupt)?;
        let from = self.position;
        for (limit, lane) in ATTEMPTS.into_iter().filter(|(limit, _)| *limit >= header.size_in_bytes()) {
            let batch = self.batches.slice(..header.size_in_bytes());
            let reservation = proxy.memory.decompressed.reserve(limit).await?;
            let turn = proxy.workers.turn(lane).await?;
            match turn.run(move || decompress(&batch, from, reservation)).await? {
                Ok(records) => return Ok(OpenBatch { header, records }),
                Err(BatchError::TooLarge(_)) => {}
                Err(error) => return Err(corrupt(error)),
            }
        }

        let message = format!(
            "Its batch is too large for HTTP: the limits are {BATCH_BYTES_MAX} bytes after decompression, and \
             {HEADERS_BYTES_MAX} for the headers of a record. Use a Kafka client, or continue at offset {}.",
            header.next_offset()
        );
        Err(Failure::new(422, message))
    }
}

/// The records of a batch from an offset on, if they fit into the reservation.
fn decompress(batch: &[u8], from: Offset, mut reservation: Reservation) -> Result<RecordIter, BatchError> {
    verify_crc(batch)?;
    let limit = reservation.bytes();
    let plain = recompress(&mut Codecs::default(), batch, Compression::None, None, limit as u64, limit)?;

    // Records are parsed one at a time, so only the largest set of headers counts.
    let header = BatchHeader::parse(&plain)?;
    let mut rest = &plain[BatchHeader::LEN..];
    let mut headers_bytes = 0;
    let mut skipped = 0;
    for index in 0..header.record_count {
        let malformed = || BatchError::Record { index, reason: "its lengths disagree" };
        let (offset_delta, bytes) = measure(&mut rest).ok_or_else(malformed)?;
        headers_bytes = bytes.max(headers_bytes);
        skipped += usize::from(header.base_offset.saturating_add(offset_delta) < from.0);
    }
    if headers_bytes > HEADERS_BYTES_MAX || plain.len() + headers_bytes > limit {
        return Err(BatchError::TooLarge(limit as u64));
    }

    reservation.shrink_to(plain.len() + headers_bytes);
    let mut records = records(&reservation.attach(plain), limit as u64)?;
    for record in records.by_ref().take(skipped) {
        record?;
    }
    Ok(records)
}

/// Passes one record without allocating. Returns its offset delta, and the memory that its parsed headers take.
fn measure(rest: &mut &[u8]) -> Option<(i64, usize)> {
    let (_attributes, mut fields) = take_field(rest)?.split_first()?;
    let _timestamp_delta = take_varint(&mut fields)?;
    let offset_delta = take_varint(&mut fields)?;
    let _key = take_field(&mut fields)?;
    let _value = take_field(&mut fields)?;
    let header_count = usize::try_from(take_varint(&mut fields)?).ok()?;
    Some((offset_delta, header_count.checked_mul(HEADER_COST)?.checked_add(fields.len())?))
}

/// A null field is empty.
fn take_field<'a>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = usize::try_from(take_varint(rest)?).unwrap_or(0);
    rest.split_off(..length)
}

fn take_varint(rest: &mut &[u8]) -> Option<i64> {
    let last = rest.iter().take(10).position(|byte| *byte < 0x80)?;
    let groups = rest.split_off(..=last)?.iter().rev();
    let zigzag = groups.fold(0, |number: u64, byte| number << 7 | u64::from(byte & 0x7f));
    Some((zigzag >> 1).cast_signed() ^ -(zigzag & 1).cast_signed())
}

fn corrupt(error: BatchError) -> Failure {
    Failure::new(50002, format_args!("Its batch is corrupt: {error}"))
}
