//! An extent: consecutive batches of one partition as the leader has stored them, followed by a footer.
//!
//! The batches are divided into blocks, which are read, verified and cached whole. The footer lists the blocks, and every
//! aborted transaction that reaches into the extent, also if its marker lies later.

use std::io;
use std::ops::Range;

use bytes::Bytes;
use highwater_metadata::remote::{ObjectId, Span};
use highwater_storage::encryption::has_plaintext_checksum;
use highwater_storage::log::Export;
use highwater_storage::log::small_file::SmallFileError;
use highwater_wire::fetch::AbortedTransaction;
use highwater_wire::records::{BatchHeader, Batches, crc32c};

use crate::framing::Framed;
use crate::manifest::Entry;

/// The number of blocks in an extent of full size.
const BLOCKS_PER_EXTENT: u64 = 8;

/// An extent in memory, ready for its upload.
#[derive(Debug)]
pub struct Extent {
    span: Span,
    footer: Bytes,
    blocks: Vec<Bytes>,
}

/// The end of an extent.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Footer {
    /// The blocks, in order.
    #[prost(message, repeated, tag = "1")]
    pub blocks: Vec<Block>,
    /// The aborted transactions, in the order of their markers.
    #[prost(message, repeated, tag = "2")]
    pub aborted: Vec<Aborted>,
}

/// A run of whole batches in an extent.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Block {
    /// Its records.
    #[prost(message, required, tag = "1")]
    pub span: Span,
    /// Where it begins in the object.
    #[prost(uint64, tag = "2")]
    pub position: u64,
    /// The CRC-32C of its bytes.
    #[prost(fixed32, tag = "3")]
    pub checksum: u32,
}

/// An aborted transaction.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Aborted {
    /// Its producer id.
    #[prost(int64, tag = "1")]
    pub producer_id: i64,
    /// The offset of its first record.
    #[prost(int64, tag = "2")]
    pub first: i64,
    /// The offset of its marker.
    #[prost(int64, tag = "3")]
    pub marker: i64,
}

impl Extent {
    /// Reads the next extent of about `bytes_max` from a log; `None` at the end. No record counts as appended after
    /// `now_ms`. This blocks, so it belongs in a job.
    ///
    /// # Errors
    /// An I/O error or a corrupt batch; [`io::ErrorKind::Unsupported`] for a batch in the first layout of encryption.
    pub fn read(source: &mut Export, bytes_max: u64, now_ms: i64) -> io::Result<Option<Self>> {
        let block_bytes = bytes_max.div_ceil(BLOCKS_PER_EXTENT);
        let mut footer = Footer::default();
        let mut blocks = Vec::new();
        let mut position = 0;
        while position + block_bytes <= bytes_max
            && let Some(bytes) = source.next_batches(block_bytes)?
        {
            let appended_ms = source.appended_ms().map_or(now_ms, |appended_ms| appended_ms.min(now_ms));
            let span = span_of(&bytes, appended_ms)?;
            footer.blocks.push(Block { span, position, checksum: crc32c(&[&bytes]) });
            position += bytes.len() as u64;
            blocks.push(bytes);
        }

        let Some(span) = footer.span() else { return Ok(None) };
        for (producer, offsets) in source.aborted_between(span.base..span.end) {
            footer.aborted.push(Aborted { producer_id: producer.0, first: offsets.start().0, marker: offsets.end().0 });
        }
        Ok(Some(Self { span, footer: footer.to_bytes(), blocks }))
    }

    /// The records that it has.
    pub fn span(&self) -> Span {
        self.span
    }

    /// The headers of its batches.
    pub fn headers(&self) -> impl Iterator<Item = BatchHeader> {
        self.blocks.iter().flat_map(|block| Batches(block.clone()).flatten()).map(|(header, _)| header)
    }

    /// Its entry in a manifest, and the contents of its object.
    pub fn into_object(mut self, object: ObjectId) -> (Entry, Vec<Bytes>) {
        let footer_bytes = u32::try_from(self.footer.len()).expect("a log has few enough aborted transactions");
        self.blocks.push(self.footer);
        (Entry { object, span: self.span, footer_bytes }, self.blocks)
    }
}

impl Framed for Footer {
    const TAG: [u8; 4] = *b"HWft";
}

impl Footer {
    /// Parses the bytes at the [`Entry::footer_range`] of an extent.
    ///
    /// # Errors
    /// They are corrupt, or belong to another extent.
    pub fn of(entry: &Entry, bytes: &[u8]) -> Result<Self, SmallFileError> {
        let footer = Self::from_bytes(bytes)?;
        if footer.span() == Some(entry.span) { Ok(footer) } else { Err(SmallFileError::Damaged) }
    }

    /// The blocks that end above `offset`.
    pub fn blocks_from(&self, offset: i64) -> &[Block] {
        &self.blocks[self.blocks.partition_point(|block| block.span.end <= offset)..]
    }

    /// The aborted transactions that reach into these offsets.
    pub fn aborted_between(&self, offsets: Range<i64>) -> Vec<AbortedTransaction> {
        let ended = self.aborted.partition_point(|aborted| aborted.marker < offsets.start);
        self.aborted[ended..]
            .iter()
            .filter(|aborted| aborted.first < offsets.end)
            .map(|aborted| AbortedTransaction { producer_id: aborted.producer_id, first_offset: aborted.first })
            .collect()
    }

    fn span(&self) -> Option<Span> {
        self.blocks.iter().map(|block| block.span).reduce(Span::followed_by)
    }
}

impl Block {
    /// Where it lies in the object.
    pub fn range(&self) -> Range<u64> {
        self.position..self.position.saturating_add(self.span.bytes)
    }

    /// Checks the bytes that were read from that range.
    ///
    /// # Errors
    /// They are not those that were uploaded.
    pub fn verify(&self, bytes: &[u8]) -> Result<(), SmallFileError> {
        let is_intact = bytes.len() as u64 == self.span.bytes && crc32c(&[bytes]) == self.checksum;
        if is_intact { Ok(()) } else { Err(SmallFileError::Damaged) }
    }
}

fn span_of(batches: &Bytes, appended_ms: i64) -> io::Result<Span> {
    let mut span =
        Span { base: i64::MAX, end: 0, bytes: batches.len() as u64, max_timestamp: -1, newest_ms: appended_ms };
    for (header, batch) in Batches(batches.clone()).flatten() {
        if has_plaintext_checksum(&batch) {
            let reason = "the log has batches in the first layout of encryption; run `highwater log reencrypt`";
            return Err(io::Error::new(io::ErrorKind::Unsupported, reason));
        }

        span.base = span.base.min(header.base_offset);
        span.end = header.next_offset();
        // A batch that compaction has emptied has no record with its timestamp.
        if header.record_count > 0 {
            span.max_timestamp = span.max_timestamp.max(header.max_timestamp);
        }
    }

    span.newest_ms = appended_ms.max(span.max_timestamp);
    Ok(span)
}
