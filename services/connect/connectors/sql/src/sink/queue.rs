//! The records that a sink task has received, and has neither committed to the database nor rejected.
//!
//! Most records leave within the `put` that brought them. They stay longer if their partition waits for the row that a
//! foreign key refers to. The worker pauses a partition whose backlog is full.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use highwater_connect_api::model::Value;
use highwater_connect_api::{Backlog, Origin, Record, SinkBatch, SinkOffsets, TopicPartition};

/// A partition is paused once this many of its records wait.
const RECORDS_MAX: usize = 10_000;
/// The memory that the waiting partitions share equally. One is paused once it has used its share.
const BYTES_MAX: usize = 64 << 20;

/// The records that are neither committed nor rejected, by partition.
#[derive(Default)]
pub struct Queue(BTreeMap<TopicPartition, Partition>);

#[derive(Default)]
struct Partition {
    /// By offset, with the time of arrival.
    records: BTreeMap<i64, (Record, Instant)>,
    /// The offset to commit once all these records are gone. It also covers records that the worker filtered out.
    end: i64,
}

impl Queue {
    pub fn push(&mut self, batch: SinkBatch) {
        for (partition, end) in batch.ends {
            self.0.entry(partition).or_default().end = end;
        }

        let now = Instant::now();
        for record in batch.records {
            let origin = origin(&record);
            // `batch.ends` names the partition of every record, so the loop above has added it.
            let partition = self.0.get_mut(&origin.partition).expect("a record moves the offset of its partition");
            partition.records.insert(origin.offset, (record, now));
        }
    }

    /// For each partition, the offset after all that was received.
    pub fn ends(&self) -> SinkOffsets {
        self.0.iter().map(|(id, partition)| (id.clone(), partition.end)).collect()
    }

    pub fn records(&self, partition: &TopicPartition) -> impl Iterator<Item = &Record> {
        self.0[partition].records.values().map(|(record, _)| record)
    }

    /// How long a record has been here.
    pub fn age(&self, origin: &Origin) -> Duration {
        let (_, arrived_at) = &self.0[&origin.partition].records[&origin.offset];
        arrived_at.elapsed()
    }

    pub fn remove(&mut self, origin: &Origin) {
        if let Some(partition) = self.0.get_mut(&origin.partition) {
            partition.records.remove(&origin.offset);
        }
    }

    /// Removes the records below committed offsets, and returns whether there were any.
    pub fn advance(&mut self, committed: &SinkOffsets) -> bool {
        let mut has_advanced = false;
        for (id, partition) in &mut self.0 {
            let Some(offset) = committed.get(id) else { continue };
            let uncommitted = partition.records.split_off(offset);
            let removed = std::mem::replace(&mut partition.records, uncommitted);
            has_advanced |= !removed.is_empty();
        }

        // A partition stays, even without records, until its end is committed.
        self.0.retain(|id, partition| committed.get(id) != Some(&partition.end));
        has_advanced
    }

    /// Drops the records of partitions that the task no longer reads.
    pub fn close(&mut self, partitions: &[TopicPartition]) {
        self.0.retain(|id, _| !partitions.contains(id));
    }

    /// For each partition, the first offset that waits, and whether the worker must pause the partition.
    pub fn backlogs(&self) -> Vec<Backlog> {
        let backlog = |(id, partition): (&TopicPartition, &Partition)| Backlog {
            partition: id.clone(),
            offset: partition.records.keys().next().copied().unwrap_or(partition.end),
            is_full: partition.records.len() >= RECORDS_MAX
                || self.records(id).map(record_bytes).sum::<usize>() >= BYTES_MAX / self.0.len(),
        };
        self.0.iter().map(backlog).collect()
    }
}

/// Where a record was read.
pub fn origin(record: &Record) -> &Origin {
    record.origin.as_ref().expect("a sink's record has an origin")
}

fn record_bytes(record: &Record) -> usize {
    let headers = record.headers.iter().map(|header| &header.data);
    headers.chain([&record.key, &record.value]).map(|data| value_bytes(&data.value)).sum()
}

/// Estimates the memory of a value. The converters have bounded its depth.
fn value_bytes(value: &Value) -> usize {
    let content = match value {
        Value::String(text) => text.len(),
        Value::Bytes(bytes) => bytes.len(),
        Value::Array(parts) | Value::Struct(parts) => parts.iter().map(value_bytes).sum(),
        Value::Map(entries) => entries.iter().map(|(key, value)| value_bytes(key) + value_bytes(value)).sum(),
        Value::Union(_, value) => value_bytes(value),
        _ => 0,
    };
    size_of::<Value>() + content
}
