//! The records of one batch, which are kept until it is acknowledged: a retry encodes them again.

use std::sync::Arc;

use bytes::Bytes;
use highwater_base::ids::CommandId;
use highwater_base::time::{Instant, Now};
use highwater_wire::records::{BatchBuilder, Record, RecordParts};

use crate::{OutgoingRecord, PackedRecords};

/// What a record may take in a batch beyond its key, value and headers.
const RECORD_OVERHEAD_BYTES: usize = 32;

#[derive(Debug, Default)]
pub(super) struct BatchRecords {
    pieces: Vec<Piece>,
    len: usize,
}

/// A record that is not acknowledged yet.
#[derive(Debug)]
pub(super) struct Pending {
    pub id: CommandId,
    pub created_at: Instant,
    pub size: usize,
    pub record: Record,
}

/// The records of one `ProducePacked`, which the batches of all their partitions share.
#[derive(Debug)]
pub(super) struct PendingList {
    pub id: CommandId,
    pub created_at: Now,
    pub records: PackedRecords,
}

#[derive(Debug)]
enum Piece {
    Single(Pending),
    /// Some records of a list, by their indexes.
    Listed(Arc<PendingList>, Vec<usize>),
}

impl BatchRecords {
    pub fn len(&self) -> usize {
        self.len
    }

    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    pub fn push(&mut self, pending: Pending) {
        self.len += 1;
        self.pieces.push(Piece::Single(pending));
    }

    #[inline]
    pub fn push_listed(&mut self, list: &Arc<PendingList>, index: usize) {
        self.len += 1;
        match self.pieces.last_mut() {
            Some(Piece::Listed(last, indexes)) if Arc::ptr_eq(last, list) => indexes.push(index),
            Some(Piece::Listed(..) | Piece::Single(_)) | None => {
                self.pieces.push(Piece::Listed(Arc::clone(list), vec![index]));
            }
        }
    }

    pub fn created_at(&self) -> Instant {
        match self.pieces.first().expect("a batch has records") {
            Piece::Single(pending) => pending.created_at,
            Piece::Listed(list, _) => list.created_at.mono,
        }
    }

    pub fn encode(&self, builder: &mut BatchBuilder) {
        for piece in &self.pieces {
            match piece {
                Piece::Single(pending) => builder.push(&pending.record),
                Piece::Listed(list, indexes) => {
                    for index in indexes {
                        let record = list.records.at(*index);
                        builder.push_parts(record.timestamp.unwrap_or(list.created_at.wall).0, &record.parts);
                    }
                }
            }
        }
    }

    /// The id and length of each run of records from one command.
    pub fn runs(&self) -> impl Iterator<Item = (CommandId, usize)> {
        let runs = self.pieces.chunk_by(|one, next| one.id() == next.id());
        runs.map(|run| (run[0].id(), run.iter().map(Piece::len).sum()))
    }

    /// Removes the second half, and returns it with its size.
    pub fn split_off_half(&mut self) -> (Self, usize) {
        let mut first = Vec::with_capacity(self.len);
        for piece in self.pieces.drain(..) {
            match piece {
                Piece::Single(pending) => first.push(pending),
                Piece::Listed(list, indexes) => first.extend(indexes.iter().map(|index| list.unpack(*index))),
            }
        }

        let second = first.split_off(first.len() / 2);
        let size = second.iter().map(|pending| pending.size).sum();
        *self = Self::of(first);
        (Self::of(second), size)
    }

    fn of(records: Vec<Pending>) -> Self {
        Self { len: records.len(), pieces: records.into_iter().map(Piece::Single).collect() }
    }
}

impl Pending {
    pub fn new(id: CommandId, created_at: Instant, record: Record) -> Self {
        let parts =
            RecordParts { key: record.key.as_deref(), value: record.value.as_deref(), headers: &record.headers };
        Self { id, created_at, size: record_size(parts), record }
    }
}

impl PendingList {
    /// A copy of one record.
    pub fn unpack(&self, index: usize) -> Pending {
        let OutgoingRecord { timestamp, key, value, headers, .. } = self.records.at(index).into();
        let timestamp = timestamp.unwrap_or(self.created_at.wall).0;
        Pending::new(self.id, self.created_at.mono, Record { offset: 0, timestamp, key, value, headers })
    }
}

impl Piece {
    fn id(&self) -> CommandId {
        match self {
            Self::Single(pending) => pending.id,
            Self::Listed(list, _) => list.id,
        }
    }

    fn len(&self) -> usize {
        match self {
            Self::Single(_) => 1,
            Self::Listed(_, indexes) => indexes.len(),
        }
    }
}

/// The most that a record takes in a batch.
#[inline]
pub(super) fn record_size(RecordParts { key, value, headers }: RecordParts<'_>) -> usize {
    let mut size = key.map_or(0, <[u8]>::len) + value.map_or(0, <[u8]>::len) + RECORD_OVERHEAD_BYTES;
    for (name, value) in headers {
        size += name.len() + value.as_ref().map_or(0, Bytes::len) + RECORD_OVERHEAD_BYTES;
    }
    size
}
