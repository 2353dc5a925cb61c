//! Raft entries as log batches, each with one record.
//!
//! The batch's offset is the entry's index, and its leader epoch is the entry's term. The record's value holds the
//! entry's kind and data. Decisions are opaque to this module.

use std::io;

use bytes::Bytes;
use highwater_base::ids::Offset;
use highwater_base::limits::METADATA_BATCH_BYTES_MAX;
use highwater_base::time::Now;
use highwater_storage::disk::Disk;
use highwater_storage::log::{Log, ReadError};
use highwater_wire::records::{BatchBuilder, BatchError, Compression, Record, SoundBatches, records};
use prost::Message as _;
use raft::eraftpb::{Entry, EntryType};

/// The bytes that a batch needs besides its decision.
pub(super) const BATCH_OVERHEAD_BYTES: usize = 256;

/// The size of one read, unless a batch is larger.
const READ_BYTES: u64 = 1024 * 1024;

/// The record value of an entry.
#[derive(Clone, PartialEq, prost::Message)]
struct Value {
    #[prost(oneof = "Body", tags = "1, 2")]
    body: Option<Body>,
}

/// The first entry of a term is empty and has no body.
#[derive(Clone, PartialEq, prost::Oneof)]
enum Body {
    /// A decision of the quorum's owner.
    #[prost(bytes = "bytes", tag = "1")]
    Decision(Bytes),
    /// A membership change in Raft's encoding; empty when leaving a joint configuration.
    #[prost(bytes = "bytes", tag = "2")]
    Members(Bytes),
}

/// Why the entries of a log cannot be read.
#[derive(Debug, thiserror::Error)]
pub(super) enum EntryError {
    #[error(transparent)]
    Read(#[from] ReadError),
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error(transparent)]
    Batch(#[from] BatchError),
    #[error("the batch at offset {0} is not a Raft entry")]
    Foreign(i64),
    #[error("the record at offset {0}: it was written by a newer version of Highwater")]
    Newer(i64),
}

/// The batch of an entry.
pub(super) fn to_batch(entry: &Entry, now: Now) -> Bytes {
    let body = match entry.get_entry_type() {
        EntryType::EntryNormal if entry.data.is_empty() => None,
        EntryType::EntryNormal => Some(Body::Decision(entry.data.clone())),
        EntryType::EntryConfChange | EntryType::EntryConfChangeV2 => Some(Body::Members(entry.data.clone())),
    };
    let value = Value { body }.encode_to_vec().into();
    let index = i64::try_from(entry.index).expect("indexes are offsets");
    let term = i32::try_from(entry.term).expect("terms are leader epochs: larger ones are not let in");
    let mut batch = BatchBuilder::new(Compression::None).base_offset(index).leader_epoch(term);
    batch.push(&Record { timestamp: now.wall.0, value: Some(value), ..Record::default() });
    batch.build()
}

/// All entries that a log holds, in order.
pub(super) fn read_all(log: &Log, disk: &dyn Disk) -> Result<Vec<Entry>, EntryError> {
    let mut from = log.start_offset();
    let end = log.end_offset();
    let mut entries = Vec::new();
    while from < end {
        let read = log.read(disk, from, end, READ_BYTES, true)?;
        for slice in &read.slices {
            for batch in SoundBatches(slice.read()?) {
                let (header, bytes) = batch?;
                entries.push(from_batch(&bytes, header.base_offset, header.partition_leader_epoch)?);
                from = Offset(header.next_offset());
            }
        }
        assert!(!read.slices.is_empty(), "a read below the end finds a batch");
    }
    Ok(entries)
}

/// The entry that a batch holds.
pub(super) fn from_batch(batch: &Bytes, index: i64, term: i32) -> Result<Entry, EntryError> {
    let mut records = records(batch, METADATA_BATCH_BYTES_MAX.into())?;
    let record = records.next().ok_or(EntryError::Foreign(index))??;
    let value = record.value.ok_or(EntryError::Foreign(index))?;
    let value = Value::decode(value.clone()).map_err(|_| EntryError::Newer(index)).map(|read| (read, value.len()))?;

    let mut entry = Entry::default();
    (entry.index, entry.term) = match (u64::try_from(index), u64::try_from(term)) {
        (Ok(index), Ok(term)) if term > 0 && records.next().is_none() => (index, term),
        _ => return Err(EntryError::Foreign(index)),
    };

    match value {
        (Value { body: None }, 0) => {}
        (Value { body: None }, _) => return Err(EntryError::Newer(index)),
        (Value { body: Some(Body::Decision(data)) }, _) => entry.data = data,
        (Value { body: Some(Body::Members(data)) }, _) => {
            entry.set_entry_type(EntryType::EntryConfChangeV2);
            entry.data = data;
        }
    }
    Ok(entry)
}
