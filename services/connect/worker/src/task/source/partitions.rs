//! Notices that the topic of a captured table has got other partitions, which moves its keys.
//!
//! The number is committed with the records that were placed by it. The source learns of each change after that commit,
//! and again at every start, so no crash hides one.

use std::sync::Arc;

use highwater_client_machine::OutgoingRecord;
use highwater_connect_api::{Object, Source, repair};

use super::Writer;

impl Writer<'_> {
    /// Takes the first of some records for one topic, which was `original` before the transforms.
    pub(super) fn note_route(&mut self, original: &Arc<str>, record: &OutgoingRecord) {
        let is_captured = record.headers.iter().any(|(key, _)| key == repair::COLUMNS_HEADER);
        if is_captured && record.key.is_some() && !self.pipeline.reads_outbox() {
            self.open.routes.insert(Arc::clone(original), Arc::clone(&record.topic));
        }
    }

    /// Adds the changed numbers to the transaction, whose records are acknowledged. Returns whether there are any.
    pub(super) fn store_partition_counts(&mut self) -> bool {
        let mut has_changed = false;
        for (original, routed) in &self.open.routes {
            let Some(count) = self.producer.partition_count(routed) else { continue };
            let partition = repair::partition_of_count(original);
            let changes = match self.stored.offsets.get(&partition).and_then(parse) {
                Some((stored, _)) if stored == count as u64 => continue,
                Some((_, changes)) => changes.saturating_add(1),
                None => 0,
            };

            let offset =
                Object::from_iter([("count".to_owned(), count.into()), ("changes".to_owned(), changes.into())]);
            self.stored.offsets.insert(partition.clone(), offset.clone());
            self.open.offsets.insert(partition, Some(offset));
            has_changed |= changes > 0;
        }
        has_changed
    }

    pub(super) fn report_partition_changes(&self, source: &mut dyn Source) {
        for (partition, offset) in &self.stored.offsets {
            if let Some(topic) = repair::counted_topic(partition)
                && let Some((_, changes @ 1..)) = parse(offset)
            {
                source.note_partition_changes(&topic, changes);
            }
        }
    }
}

/// The number of partitions, and how often it has changed.
fn parse(offset: &Object) -> Option<(u64, u64)> {
    offset.get("count")?.as_u64().zip(offset.get("changes")?.as_u64())
}
