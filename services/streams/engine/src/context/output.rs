//! What tasks have produced, and their member has yet to send or count.
//!
//! The *member* is the consumer group member that runs the tasks. A *step* is a task's unit of work, such as one input
//! record; its output can be undone until it ends. A *channel* is a topic whose writers report their event time, and a
//! *lane* is a sequence of its records that keeps its order.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use highwater_client_machine::OutgoingRecord;

use crate::progress::Authors;
use crate::rejections::Rejections;
use crate::state::Blob;
use crate::topology::NodeId;
use crate::{DropReason, Result};

/// Outgoing keys and values are cut from buffers of this size.
const ARENA_BYTES: usize = 64 << 10;

/// Numbers of dropped records, by operator and reason.
pub(crate) type Drops = BTreeMap<(NodeId, DropReason), u64>;

#[derive(Default)]
pub(crate) struct Output {
    pub records: Vec<OutgoingRecord>,
    /// Roughly the memory of `records`.
    pub bytes: usize,
    /// The lanes of those `records` that go to a channel.
    pub authors: Authors,
    /// The indexes of the current step's `records` that a join has emitted after later ones.
    pub overtaken: Vec<Range<usize>>,
    /// The records that the current step has passed to asynchronous operators, as their stores keep them.
    pub calls: Vec<(NodeId, Blob)>,
    /// The computed and dead-letter topics of `records`.
    pub destinations: BTreeSet<Arc<str>>,
    pub rejections: Rejections,
    pub processed: u64,
    pub dropped: Drops,
    /// The error of the last record that was skipped.
    pub skipped: Option<String>,
    /// What the current step has dropped.
    pub(super) step_drops: Vec<(NodeId, DropReason)>,
    pub(super) scratch: Vec<u8>,
    arena: BytesMut,
}

/// The size of an [`Output`] at some point of a step.
#[derive(Clone, Copy)]
pub(super) struct Extent {
    records: usize,
    bytes: usize,
    overtaken: usize,
    calls: usize,
    drops: usize,
}

impl Output {
    #[inline]
    pub fn push(&mut self, record: OutgoingRecord) {
        self.bytes += size_of::<OutgoingRecord>() + payload_bytes(&record);
        self.records.push(record);
    }

    /// Adds a record for a topic that the topology does not name, and that may not exist.
    pub fn push_to_destination(&mut self, record: OutgoingRecord) {
        if !self.destinations.contains(&record.topic) {
            self.destinations.insert(Arc::clone(&record.topic));
        }
        self.push(record);
    }

    pub fn take(&mut self) -> Vec<OutgoingRecord> {
        self.bytes = 0;
        self.authors = Authors::default();
        self.overtaken.clear();
        self.destinations.clear();
        std::mem::take(&mut self.records)
    }

    /// Forgets work that will be repeated.
    pub fn discard(&mut self) {
        self.take();
        self.calls.clear();
        self.step_drops.clear();
        self.dropped.clear();
    }

    /// Counts the step's drops, which can no longer be undone.
    #[inline]
    pub fn end_step(&mut self) {
        while let Some(drop) = self.step_drops.pop() {
            *self.dropped.entry(drop).or_default() += 1;
        }
        self.rejections.end_step();
    }

    #[inline]
    pub fn copy(&mut self, parts: &[&[u8]]) -> Bytes {
        let len = parts.iter().map(|part| part.len()).sum::<usize>();
        if self.arena.capacity() < len {
            self.arena = BytesMut::with_capacity(len.max(ARENA_BYTES));
        }

        for part in parts {
            self.arena.extend_from_slice(part);
        }
        self.arena.split().freeze()
    }

    /// Encodes a key or a value into the arena. The closure returns false for null, which gives `None`.
    #[inline]
    pub(super) fn write(&mut self, write: impl FnOnce(&mut Vec<u8>) -> Result<bool>) -> Result<Option<Bytes>> {
        let mut scratch = std::mem::take(&mut self.scratch);
        scratch.clear();
        let bytes = write(&mut scratch)?.then(|| self.copy(&[&scratch]));
        self.scratch = scratch;
        Ok(bytes)
    }

    #[inline]
    pub(super) fn extent(&self) -> Extent {
        Extent {
            records: self.records.len(),
            bytes: self.bytes,
            overtaken: self.overtaken.len(),
            calls: self.calls.len(),
            drops: self.step_drops.len(),
        }
    }

    pub(super) fn truncate(&mut self, extent: Extent) {
        self.records.truncate(extent.records);
        self.bytes = extent.bytes;
        self.overtaken.truncate(extent.overtaken);
        self.calls.truncate(extent.calls);
        self.step_drops.truncate(extent.drops);

        let is_kept = |range: &Range<usize>| range.end <= extent.records;
        assert!(self.overtaken.iter().all(is_kept), "a range is noted after its last record");
    }
}

#[inline]
pub(crate) fn payload_bytes(record: &OutgoingRecord) -> usize {
    let len = |bytes: &Option<Bytes>| bytes.as_ref().map_or(0, Bytes::len);
    let headers: usize = record.headers.iter().map(|(name, value)| name.len() + len(value)).sum();
    len(&record.key) + len(&record.value) + headers
}
