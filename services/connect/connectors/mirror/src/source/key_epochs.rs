//! Copies the records of a new [key epoch](repair::KEY_EPOCH_HEADER) after the older ones of the task's other partitions.
//!
//! The copy's sinks order epochs only among the records that have arrived. So a partition is held at its first record
//! of an epoch, until each other one is held too, or is copied up to the end that it had by then.

use std::collections::BTreeMap;

use highwater_base::ids::Offset;
use highwater_client_machine::admin::offsets::LATEST;
use highwater_client_machine::{Operation, Position};
use highwater_connect_api::{Result, TopicPartition, repair};
use highwater_wire::records::Record;

use super::{Copied, SourceTask};

/// The key epochs of one topic.
#[derive(Default)]
pub(super) struct KeyEpochs {
    /// The highest epoch whose older records are all handed on.
    reached: i64,
    /// The epoch that is awaited, and the ends that no older record can follow.
    awaited: Option<(i64, BTreeMap<TopicPartition, i64>)>,
}

impl SourceTask {
    /// Queues a partition's next records, up to one that has to wait.
    pub(super) fn queue_or_hold(&mut self, partition: TopicPartition, mut records: Vec<Record>) {
        let Some(copied) = self.partitions.get_mut(&partition) else { return };
        let reached = self.key_epochs.get(&partition.topic).map_or(0, |epochs| epochs.reached);
        let must_wait = |record: &Record| !copied.held.is_empty() || repair::key_epoch(&record.headers) > reached;
        if let Some(first) = records.iter().position(must_wait) {
            // Otherwise an interruption would look the end up again, and skip these records.
            if !matches!(copied.position, Position::Offset(_)) {
                copied.position = Position::Offset(Offset(records[0].offset));
            }
            copied.held.extend(records.drain(first..));
            self.consumer.operate([Operation::Pause(vec![partition.clone()])]);
        }

        if !records.is_empty() {
            self.fetched.push_back((partition, records.into_iter()));
        }
    }

    /// Queues the held records that need not wait any longer.
    pub(super) async fn release_held(&mut self) -> Result<()> {
        let mut lowest: BTreeMap<String, i64> = BTreeMap::new();
        for (partition, copied) in &self.partitions {
            let Some(held) = copied.held_epoch() else { continue };
            let epoch = lowest.entry(partition.topic.clone()).or_insert(held);
            *epoch = held.min(*epoch);
        }

        for (topic, epoch) in lowest {
            if !self.is_reached(&topic, epoch).await? {
                continue;
            }
            self.key_epochs.insert(topic.clone(), KeyEpochs { reached: epoch, awaited: None });

            let mut released = Vec::new();
            for (partition, copied) in &mut self.partitions {
                if partition.topic == topic && copied.held_epoch() == Some(epoch) {
                    released.push((partition.clone(), std::mem::take(&mut copied.held)));
                }
            }
            for (partition, records) in released {
                self.consumer.operate([Operation::Resume(vec![partition.clone()])]);
                self.queue_or_hold(partition, records);
            }
        }
        Ok(())
    }

    async fn is_reached(&mut self, topic: &str, epoch: i64) -> Result<bool> {
        let of_topic = self.partitions.iter().filter(|(partition, _)| partition.topic == topic);
        let unheld: Vec<_> = of_topic.filter(|(_, copied)| copied.is_listed && copied.held.is_empty()).collect();

        let epochs = self.key_epochs.entry(topic.to_owned()).or_default();
        let mut ends = match epochs.awaited.take() {
            Some((awaited, ends)) if awaited == epoch => ends,
            Some(_) | None => BTreeMap::new(),
        };

        // A leader that has not reported its end is asked again at the next check.
        let unknown: Vec<_> =
            unheld.iter().map(|(partition, _)| *partition).filter(|id| !ends.contains_key(id)).collect();
        if !unknown.is_empty() {
            ends.extend(self.replicas.source.offsets_of(topic, unknown.into_iter(), LATEST).await?);
        }

        let is_reached = unheld.iter().all(|(partition, copied)| match (copied.position, ends.get(partition)) {
            (Position::Offset(next), Some(end)) => next.0 >= *end,
            _ => false,
        });
        epochs.awaited = Some((epoch, ends));
        Ok(is_reached)
    }
}

impl Copied {
    fn held_epoch(&self) -> Option<i64> {
        self.held.first().map(|record| repair::key_epoch(&record.headers))
    }
}
