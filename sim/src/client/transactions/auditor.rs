//! Reads all committed records to the end, for the oracle to check.

use std::collections::BTreeSet;

use highwater_client_machine::{Event, Operation, Position, TopicPartition};
use highwater_core::ids::PartitionIndex;

use super::{Program, Scene};
use crate::oracle::ledger::{Books, COPIES, LEDGER, TOPICS};

#[derive(Clone, Debug, Default)]
pub struct Auditor {
    /// None before it begins.
    unread: Option<BTreeSet<TopicPartition>>,
    books: Books,
}

impl Program for Auditor {
    fn transactional_id(&self) -> Option<String> {
        None
    }

    fn step(&mut self, scene: &mut Scene<'_>) -> Vec<Operation> {
        if self.unread.is_some() {
            return Vec::new();
        }
        let of_topic =
            |topic| (0..scene.options.partitions).map(move |index| TopicPartition::new(topic, PartitionIndex(index)));
        let all = self.unread.insert(TOPICS.into_iter().flat_map(of_topic).collect());
        all.iter()
            .map(|partition| Operation::Assign { partition: partition.clone(), from: Position::Earliest })
            .collect()
    }

    fn take(&mut self, event: Event, scene: &mut Scene<'_>) -> Result<(), String> {
        match event {
            Event::Fetched { partition, records, .. } => {
                for record in records {
                    let entry = scene.see(&record);
                    match partition.topic.as_str() {
                        LEDGER => *self.books.ledger.entry(entry).or_default() += 1,
                        COPIES => *self.books.copies.entry(entry).or_default() += 1,
                        _ => self.books.balances.extend(record.key.map(|key| (key[0], entry.transaction))),
                    }
                }
            }
            Event::ReachedEnd { partition, offset }
                if offset.0 >= scene.oracle.committed_end((&partition.topic, partition.index.0)) =>
            {
                let was_last =
                    self.unread.as_mut().is_some_and(|unread| unread.remove(&partition) && unread.is_empty());
                if was_last {
                    scene.oracle.note(scene.oracle.ledger.judge(&self.books));
                }
            }
            Event::ConsumeFailed { error, .. } => return Err(error.to_string()),
            _ => {}
        }
        Ok(())
    }

    fn is_over(&self, _: &Scene<'_>) -> bool {
        self.unread.as_ref().is_some_and(BTreeSet::is_empty)
    }
}
