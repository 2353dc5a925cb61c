//! Stretches of a log in memory, from which a share partition delivers.
//!
//! A job reads, decrypts and checks a chunk, drops its markers and aborted batches, and decompresses it if single
//! records are needed. The shard then serves many small fetches from it without parsing anything again. Of a batch that
//! decompresses to more than a chunk, only a part is kept.

use std::collections::BTreeSet;
use std::io;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use highwater_wire::fetch::AbortedTransaction;
use highwater_wire::records::{BatchError, BatchHeader, Codecs, Compression, IndexedBatch, SoundBatches};

use crate::disk::FileSlice;
use crate::limits::DECOMPRESSED_BATCH_BYTES_MAX;

/// The most that one job reads, unless the first batch is larger. It also stops when it has decompressed as much.
pub(crate) const CHUNK_BYTES: usize = 1 << 20;

/// The input of the job that makes a [`Chunk`].
#[derive(Debug)]
pub struct ChunkRead {
    /// The offsets that `slices` cover, with any gaps around them.
    pub(crate) offsets: Range<i64>,
    pub(crate) slices: Vec<FileSlice>,
    /// The transactions to drop.
    pub(crate) aborted: Vec<AbortedTransaction>,
    pub(crate) needs_index: bool,
}

/// All records that a group may get from a range of offsets.
#[derive(Debug)]
pub struct Chunk {
    pub(crate) offsets: Range<i64>,
    batches: Vec<Batch>,
    /// The offsets that have records, in order, each with the number of its batch.
    spans: Vec<(Range<i64>, usize)>,
    pub(crate) bytes: usize,
}

#[derive(Clone, Debug)]
pub(crate) struct Batch {
    pub header: BatchHeader,
    pub bytes: Bytes,
    index: Option<Arc<IndexedBatch>>,
}

impl ChunkRead {
    pub(super) fn run(mut self) -> io::Result<Chunk> {
        let invalid = |error| io::Error::new(io::ErrorKind::InvalidData, error);
        let stored = self.slices.iter().map(FileSlice::read).collect::<io::Result<Vec<_>>>()?;
        let stored_bytes = stored.iter().map(Bytes::len).sum();
        let mut chunk = Chunk { offsets: self.offsets, batches: Vec::new(), spans: Vec::new(), bytes: stored_bytes };

        self.aborted.sort_unstable_by_key(|aborted| -aborted.first_offset);
        let mut aborting = BTreeSet::new();
        let mut codecs = Codecs::default();
        for batch in stored.into_iter().flat_map(SoundBatches) {
            let (header, bytes) = batch.map_err(invalid)?;
            if chunk.bytes > stored_bytes + CHUNK_BYTES {
                chunk.offsets.end = chunk.offsets.end.min(header.base_offset);
                break;
            }
            while let Some(begun) = self.aborted.pop_if(|aborted| aborted.first_offset <= header.last_offset()) {
                aborting.insert(begun.producer_id);
            }

            if header.is_control() {
                aborting.remove(&header.producer_id);
            } else if !(header.is_transactional() && aborting.contains(&header.producer_id)) {
                chunk.push(Batch { header, bytes, index: None }, self.needs_index, &mut codecs).map_err(invalid)?;
            }
        }
        Ok(chunk)
    }
}

impl Chunk {
    /// Looks at the beginning of `wanted`. Returns consecutive records and their batch, or offsets without records.
    pub(crate) fn front_of(&mut self, wanted: Range<i64>) -> (Range<i64>, Option<&mut Batch>) {
        let next = self.spans.get(self.spans.partition_point(|(span, _)| span.end <= wanted.start));
        let (end, batch) = match next {
            Some((span, batch)) if span.start <= wanted.start => (span.end, Some(&mut self.batches[*batch])),
            Some((span, _)) => (span.start, None),
            None => (self.offsets.end, None),
        };
        (wanted.start..end.min(wanted.end), batch)
    }

    fn push(&mut self, mut batch: Batch, needs_index: bool, codecs: &mut Codecs) -> Result<(), BatchError> {
        let mut offsets = batch.header.base_offset..batch.header.next_offset();
        let has_gaps = i64::from(batch.header.record_count) != offsets.end - offsets.start;
        if needs_index || has_gaps {
            let index = index_of(&batch.bytes, self.offsets.start, codecs)?;
            offsets = index.offsets();
            if offsets.end < batch.header.next_offset() {
                self.offsets.end = offsets.end;
            }
            self.bytes += size_of::<IndexedBatch>() + index.extra_bytes();
            batch.index = Some(index);
        }

        let number = self.batches.len();
        let spans_before = self.spans.len();
        if let Some(index) = batch.index.as_ref().filter(|_| has_gaps) {
            for record in index.records(&offsets) {
                match self.spans[spans_before..].last_mut() {
                    Some((span, _)) if span.end == record.offset => span.end += 1,
                    _ => self.spans.push((record.offset..record.offset + 1, number)),
                }
            }
        } else {
            self.spans.push((offsets.clone(), number));
        }

        self.offsets.start = self.offsets.start.min(offsets.start);
        self.bytes += size_of::<Batch>() + size_of_val(&self.spans[spans_before..]);
        self.batches.push(batch);
        Ok(())
    }
}

impl Batch {
    /// The batch's index; `None` if the shard would have to decompress for it.
    pub fn index(&mut self) -> Option<&Arc<IndexedBatch>> {
        if self.index.is_none() && self.header.compression() == Ok(Compression::None) {
            self.index = index_of(&self.bytes, self.header.base_offset, &mut Codecs::default()).ok();
        }
        self.index.as_ref()
    }

    /// The first offset of the part that is indexed, unless that is the whole batch.
    pub fn part_start(&self) -> Option<i64> {
        let offsets = self.index.as_ref()?.offsets();
        (offsets != (self.header.base_offset..self.header.next_offset())).then_some(offsets.start)
    }

    /// The size of a batch that has the records at `offsets`, of which there are some.
    pub fn bytes_for(&mut self, offsets: &Range<i64>) -> usize {
        let whole = if self.part_start().is_some() { usize::MAX } else { self.bytes.len() };
        if offsets.end - offsets.start == i64::from(self.header.record_count) {
            return whole;
        }
        self.index().map_or(whole, |index| whole.min(BatchHeader::LEN + index.bytes_of(offsets)))
    }

    /// A batch with just the records in `ranges`, or this one if that would be no smaller.
    pub fn select(self, ranges: &[Range<i64>]) -> Bytes {
        let is_part = self.part_start().is_some();
        let Some(index) = self.index else { return self.bytes };
        let selected: usize = ranges.iter().map(|offsets| index.bytes_of(offsets)).sum();
        if is_part || BatchHeader::LEN + selected < self.bytes.len() { index.select(ranges) } else { self.bytes }
    }
}

fn index_of(batch: &Bytes, offset: i64, codecs: &mut Codecs) -> Result<Arc<IndexedBatch>, BatchError> {
    IndexedBatch::part(codecs, batch, DECOMPRESSED_BATCH_BYTES_MAX as u32, offset, CHUNK_BYTES).map(Arc::new)
}
