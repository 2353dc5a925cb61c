//! What tasks have produced, and their member has yet to send or count.
//!
//! The *member* is the consumer group member that runs the tasks. A *step* is a task's unit of work, such as one input
//! record; its output can be undone until it ends. A *channel* is a topic whose writers report their event time, and a
//! *lane* is a sequence of its records that keeps its order.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use highwater_client_machine::{OutgoingRecord, PackedRecord, PackedRecords};
use highwater_wire::records::{Record as Fetched, RecordParts};

use super::late::Lateness;
use super::{PendingLetter, SourcePlaces};
use crate::progress::Authors;
use crate::rejections::Rejections;
use crate::state::Blob;
use crate::task::KeyHomes;
use crate::topology::{Graph, NodeId, TopicId};
use crate::{Deviations, DropReason, Error};

/// Numbers of dropped records, by operator and reason.
pub(crate) type Drops = BTreeMap<(NodeId, DropReason), u64>;

#[derive(Default)]
pub(crate) struct Output {
    pub records: PackedRecords,
    /// The dead letters that lack their source records.
    pub letters: Vec<PendingLetter>,
    /// Roughly the memory of `records` and `letters`.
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
    pub key_homes: KeyHomes,
    pub processed: u64,
    pub dropped: Drops,
    /// The error of the last record that was skipped.
    pub skipped: Option<String>,
    /// The errors of the records before which the member is to stop, once it has repeated the work before them.
    pub failures: Vec<Error>,
    /// The one of them that a task has reached.
    pub reached_failure: Option<Error>,
    /// The timestamp of the last record that was ahead of the wall clock, if that matters to an operator.
    pub ahead: Option<i64>,
    /// Set if the current unit of failure is late.
    pub(super) lateness: Option<Lateness>,
    /// The input record of the cached entry that is about to be forwarded, if that may be late.
    pub cached_input: Option<Box<(TopicId, Fetched)>>,
    /// The source records of the cached entry that is about to be forwarded.
    pub cached_sources: SourcePlaces,
    /// Those of the result that is being forwarded, if one is. The input record is then not its source.
    pub(super) result_sources: Option<SourcePlaces>,
    /// What the current step has dropped.
    pub(super) step_drops: Vec<(NodeId, DropReason)>,
    pub scratch: Vec<u8>,
    pub(super) key_scratch: Vec<u8>,
    /// The number and the payload bytes of the records that were last taken. The next ones are likely to be as many.
    last_taken: (usize, usize),
}

/// The size of an [`Output`] at some point of a step.
#[derive(Clone, Copy)]
pub(super) struct Extent {
    records: usize,
    letters: usize,
    bytes: usize,
    overtaken: usize,
    calls: usize,
    drops: usize,
}

impl Output {
    pub fn push(&mut self, record: OutgoingRecord) {
        self.push_copy((&record).into());
    }

    #[inline]
    pub fn push_copy(&mut self, record: PackedRecord<'_>) {
        if self.records.is_empty() {
            let (records, bytes) = self.last_taken;
            self.records.reserve(records, bytes + bytes / 8);
        }
        self.bytes += PackedRecords::ENTRY_BYTES + parts_bytes(record.parts);
        self.records.push(record);
    }

    /// Notes a topic that the topology does not name, and that may not exist.
    pub fn note_destination(&mut self, topic: &Arc<str>) {
        if !self.destinations.contains(topic) {
            self.destinations.insert(Arc::clone(topic));
        }
    }

    pub fn take(&mut self) -> Vec<OutgoingRecord> {
        self.take_packed().unpack().collect()
    }

    pub fn take_packed(&mut self) -> PackedRecords {
        if !self.records.is_empty() {
            self.last_taken = (self.records.len(), self.records.payload_bytes());
        }
        self.bytes = 0;
        self.authors = Authors::default();
        self.overtaken.clear();
        self.destinations.clear();
        std::mem::take(&mut self.records)
    }

    /// Forgets work that will be repeated.
    pub fn discard(&mut self) {
        self.take_packed();
        self.letters.clear();
        self.cached_sources.clear();
        self.result_sources = None;
        self.calls.clear();
        self.lateness = None;
        self.step_drops.clear();
        self.dropped.clear();
        self.key_homes.roll_back();
    }

    /// Counts the last drop this many more times.
    pub fn repeat_last_drop(&mut self, times: usize) {
        let last = self.step_drops.last().copied();
        self.step_drops.extend(std::iter::repeat_n(last, times).flatten());
    }

    /// Counts the step's drops, which can no longer be undone, also in the `totals` of its task.
    #[inline]
    pub fn end_step(&mut self, graph: &Graph, totals: &mut Deviations) {
        while let Some((node, reason)) = self.step_drops.pop() {
            *self.dropped.entry((node, reason)).or_default() += 1;
            totals.count_dropped(&graph.nodes[node].name, reason);
        }
        graph.tally.drain_into(totals);
        self.rejections.end_step();
    }

    #[inline]
    pub(super) fn extent(&self) -> Extent {
        Extent {
            records: self.records.len(),
            letters: self.letters.len(),
            bytes: self.bytes,
            overtaken: self.overtaken.len(),
            calls: self.calls.len(),
            drops: self.step_drops.len(),
        }
    }

    pub(super) fn truncate(&mut self, extent: Extent) {
        self.records.truncate(extent.records);
        self.letters.truncate(extent.letters);
        self.bytes = extent.bytes;
        self.overtaken.truncate(extent.overtaken);
        self.calls.truncate(extent.calls);
        self.step_drops.truncate(extent.drops);

        let is_kept = |range: &Range<usize>| range.end <= extent.records;
        assert!(self.overtaken.iter().all(is_kept), "a range is noted after its last record");
    }
}

pub(crate) fn payload_bytes(record: &OutgoingRecord) -> usize {
    parts_bytes(PackedRecord::from(record).parts)
}

#[inline]
pub(crate) fn parts_bytes(RecordParts { key, value, headers }: RecordParts<'_>) -> usize {
    let headers: usize = headers.iter().map(|(name, value)| name.len() + value.as_ref().map_or(0, Bytes::len)).sum();
    key.map_or(0, <[u8]>::len) + value.map_or(0, <[u8]>::len) + headers
}
