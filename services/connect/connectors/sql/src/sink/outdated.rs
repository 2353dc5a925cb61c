//! Partitions that wait for a truncation, because a table's rows prevent a migration.
//!
//! A new snapshot begins with a truncation, which undoes all earlier writes to the table. Those records are discarded
//! as they arrive, so in a topic with one table the truncation may be any distance ahead.
//!
//! * A partition commits no offset until its truncation is in the queue, so a restart reads the records again.
//! * The table keeps its rows until then.

use std::collections::BTreeMap;

use highwater_connect_api::{Record, Result, TopicPartition};

use super::change::{Change, Extras};
use super::queue::{Queue, origin};
use super::settings::{Action, Settings};
use crate::dialect::TableName;

/// For each waiting partition, the table whose truncation it waits for.
#[derive(Default)]
pub struct OutdatedTables(BTreeMap<TopicPartition, TableName>);

impl OutdatedTables {
    pub fn insert(&mut self, partition: TopicPartition, table: TableName) {
        self.0.insert(partition, table);
    }

    pub fn blocks(&self, partition: &TopicPartition) -> bool {
        self.0.contains_key(partition)
    }

    /// Discards each table's records up to its truncation, and releases the partitions that have received it.
    pub fn skip_to_truncations(&mut self, queue: &mut Queue, settings: &Settings) {
        self.0.retain(|partition, table| !skip_to_truncation(queue, partition, table, settings));
    }

    /// Forgets partitions that the task no longer reads.
    pub fn close(&mut self, partitions: &[TopicPartition]) {
        self.0.retain(|partition, _| !partitions.contains(partition));
    }
}

/// Returns whether the queue has the truncation.
fn skip_to_truncation(queue: &mut Queue, partition: &TopicPartition, table: &TableName, settings: &Settings) -> bool {
    let mut superseded = Vec::new();
    let mut is_found = false;
    for record in queue.records(partition) {
        match effect(record, settings) {
            Ok(Some((other, _))) if other != *table => {}
            Ok(Some((_, Action::Truncate))) => {
                is_found = true;
                break;
            }
            Ok(_) => superseded.push(origin(record).clone()),
            // It stays, to be rejected when the partition continues.
            Err(_) => {}
        }
    }

    if !is_found {
        // The worker retains everything after the first queued record, so the rest must count towards the limit.
        let pairs = queue.records(partition).map(origin).zip(&superseded);
        let leading = pairs.take_while(|(queued, superseded)| queued.offset == superseded.offset).count();
        superseded.truncate(leading);
    }

    for origin in &superseded {
        queue.remove(origin);
    }
    is_found
}

/// What a record does to which table, unless the settings skip it.
fn effect(record: &Record, settings: &Settings) -> Result<Option<(TableName, Action)>> {
    let extras = Extras::new(record, settings)?;
    let change = Change::new(record, &extras, settings)?;
    Ok(change.map(|change| (change.table, change.action)))
}
