//! Tasks that read from another system.

use std::collections::BTreeMap;
use std::fmt;

use highwater_client_machine::{OutgoingRecord, TopicPartition};

use crate::{Error, Object, Pending, Record, Result, repair};

/// A task that reads from another system. It never produces: the worker commits each batch's records and offsets in one
/// transaction, which may hold several batches.
///
/// After an error, and at any await point when the task has to stop, the worker drops the source. Its successor starts
/// from the committed offsets, so they alone must say what comes next.
pub trait Source {
    /// Returns the next records, at most a few thousand or a few megabytes. If there are none, it waits for them, and
    /// returns an empty batch after about a second.
    fn poll(&mut self) -> Pending<'_, Result<SourceBatch>>;

    /// The [repairs](repair) that begin or end in the last batch, in order.
    fn take_repair_steps(&mut self) -> Vec<repair::Step> {
        Vec::new()
    }

    /// Reports how often the captured records for `topic`, before any transform, have met another number of partitions.
    /// The same report may come again.
    fn note_partition_changes(&mut self, _topic: &str, _changes: u64) {}

    /// The notices of another cluster's repairs that are committed with the last batch, which must have an offset.
    fn take_notices(&mut self) -> Vec<repair::NoticeRecord> {
        Vec::new()
    }

    /// Reports that `errors.tolerance` has skipped this many records of the last batch. Returns further offsets for it.
    fn handle_skipped(&mut self, _count: u64) -> Vec<SourceOffset> {
        Vec::new()
    }

    /// Returns records that say where the batches since the last commit were written. They are committed with those
    /// batches, and pass neither transforms nor converters. It is also called after an interrupted poll.
    fn annotate(&mut self, _written: &Committed) -> Vec<OutgoingRecord> {
        Vec::new()
    }

    /// Reports that all batches returned so far are committed. Only now may the other system discard them.
    fn confirm<'a>(&'a mut self, _committed: &'a Committed) -> Pending<'a, Result<()>> {
        Box::pin(async { Ok(()) })
    }
}

/// The result of one [`Source::poll`].
#[derive(Debug, Default)]
pub struct SourceBatch {
    /// The records, in order.
    pub records: Vec<Record>,
    /// An error for each record that the source could not read, and that `offsets` have moved past. Unless
    /// `errors.tolerance` allows that, the task fails and nothing of this batch is written.
    pub unreadable: Vec<Error>,
    /// The position after these records, for each source partition that has moved. It may move without records.
    pub offsets: Vec<SourceOffset>,
    /// Whether the next poll returns records without waiting. The worker may then delay its commit.
    pub has_more: bool,
    /// Whether the batch ends inside a transaction of the other system. With `transaction.boundary=connector`, the
    /// worker does not commit there.
    pub is_partial: bool,
    /// How far the source is behind after this batch.
    pub lag: Lag,
}

/// How far a task is behind its input, in the units that it knows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Lag {
    /// Records or rows not yet read.
    pub records: Option<u64>,
    /// Bytes not yet read, or retained for this task by the other system.
    pub bytes: Option<u64>,
    /// The age of the last record read, in milliseconds; 0 if there is nothing to read.
    pub ms: Option<u64>,
}

/// What one transaction has committed.
#[derive(Debug, Default)]
pub struct Committed {
    /// The last offset of each source partition that has moved.
    pub offsets: SourceOffsets,
    /// For each partition written to, the offset after its last record.
    pub ends: BTreeMap<TopicPartition, i64>,
}

/// The offset of each source partition.
pub type SourceOffsets = BTreeMap<SourcePartition, Object>;

/// The position in one source partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SourceOffset {
    /// The source partition.
    pub partition: SourcePartition,
    /// A flat object, such as `{"position": 512}`. `None` deletes the offset.
    pub offset: Option<Object>,
}

/// A part of a source's input that has an offset, such as `{"filename": "a.txt"}`. The order of its fields is ignored.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SourcePartition(String);

impl SourcePartition {
    /// The partition with these fields.
    pub fn new<K: Into<String>, V: Into<serde_json::Value>>(fields: impl IntoIterator<Item = (K, V)>) -> Self {
        let sorted: BTreeMap<String, serde_json::Value> =
            fields.into_iter().map(|(name, value)| (name.into(), value.into())).collect();
        Self(serde_json::to_string(&sorted).expect("the keys are strings"))
    }

    /// Its fields.
    pub fn fields(&self) -> Object {
        serde_json::from_str(&self.0).expect("it was printed from an object")
    }
}

/// As JSON.
impl fmt::Display for SourcePartition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}
