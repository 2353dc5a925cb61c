//! The rows of a push query's tables on Debezium's topics, which later events may repeat or delete.
//!
//! They are kept only while they fit into the query's memory. A larger table is still streamed, up to the first event
//! that needs them.
//!
//! An event from before the query's start may fail, and be overwritten by a later one. So its error is *deferred* until
//! its partition has been read up to that start.

use std::collections::BTreeMap;

use highwater_sql_expr::value::weight;
use highwater_streams_engine::{CapturedChange, Error, Record, Repair, Result};

use crate::codec::debezium::Event;
use crate::records::RecordError;
use crate::topology::{Key, Row};

const ENTRY_BYTES: usize = 100;
const DEFERRED_BYTES: usize = 500;
const FORGOTTEN: &str =
    "the change needs earlier rows, which exceed half of highwater.query.memory.bytes. Use a persistent query";

/// Rows by key, each with the offset of its event.
type Rows = BTreeMap<Key, (i64, Row)>;

pub(super) struct CapturedRows {
    /// By the index of their partition. `None` once they have exceeded `bytes_max`.
    rows: Option<BTreeMap<usize, Rows>>,
    /// The columns that the events of each partition have had.
    columns: BTreeMap<usize, Vec<u8>>,
    /// The highest event time in each partition.
    times: BTreeMap<usize, i64>,
    /// Offsets and errors, by partition and key. Only a truncation overwrites an event without a key.
    deferred: BTreeMap<(usize, Key), (i64, RecordError)>,
    bytes: usize,
    bytes_max: usize,
}

impl CapturedRows {
    pub fn new(bytes_max: usize) -> Self {
        Self {
            rows: Some(BTreeMap::new()),
            columns: BTreeMap::new(),
            times: BTreeMap::new(),
            deferred: BTreeMap::new(),
            bytes: 0,
            bytes_max,
        }
    }

    pub fn bytes(&self) -> usize {
        self.bytes + self.deferred.len() * DEFERRED_BYTES
    }

    /// Keeps the error of an event until a later one overwrites it. Fails with it if there is no memory left.
    pub fn defer(&mut self, index: usize, key: Key, offset: i64, error: RecordError) -> Result<(), RecordError> {
        if self.deferred.len() * DEFERRED_BYTES > self.bytes_max {
            return Err(error);
        }
        self.deferred.insert((index, key), (offset, error));
        Ok(())
    }

    /// The offset and the error of a partition's first event that has failed and was not overwritten.
    pub fn first_deferred(&self, index: usize) -> Option<&(i64, RecordError)> {
        let failures = self.deferred.range((index, None)..(index + 1, None)).map(|(_, failure)| failure);
        failures.min_by_key(|(offset, _)| *offset)
    }

    /// The updates that an event makes. Its topic has this many `partitions`.
    pub fn apply(
        &mut self,
        index: usize,
        offset: i64,
        event: Record<Key, Event>,
        partitions: i32,
    ) -> Result<Vec<Record<Key, Option<Row>>>> {
        let Record { key, value: event, timestamp } = event;
        self.times.insert(index, self.time_of(index).max(timestamp));
        let columns = self.columns.entry(index).or_default();
        let Some(all) = &mut self.rows else {
            return match event.change(&|| Err(Error::record(FORGOTTEN)), partitions, columns)? {
                CapturedChange::Row(row) => {
                    self.set_row(index, &key, offset, None);
                    Ok(vec![Record::new(key, row, timestamp)])
                }
                CapturedChange::Nothing => Ok(Vec::new()),
                CapturedChange::Clear => Err(Error::record(FORGOTTEN)),
            };
        };

        let rows = all.entry(index).or_default();
        let change = event.change(&|| Ok(rows.get(&key).map(|(_, row)| row.clone())), partitions, columns)?;
        let mut updates = Vec::new();
        match change {
            CapturedChange::Row(row) => {
                self.set_row(index, &key, offset, row.clone());
                updates.push(Record::new(key, row, timestamp));
            }
            CapturedChange::Clear => {
                self.deferred.retain(|(other, _), _| *other != index);
                for (key, (_, old)) in std::mem::take(rows) {
                    self.bytes -= bytes_of(&key, &old);
                    updates.push(Record::new(key, None, timestamp));
                }
            }
            CapturedChange::Nothing => {}
        }
        Ok(updates)
    }

    /// Deletes the stale rows of a partition, and returns their keys. Fails with the reason why it cannot.
    pub fn repair(&mut self, index: usize, repair: &Repair) -> Result<Vec<Key>, String> {
        let rows = self.rows.as_mut().ok_or(FORGOTTEN)?.entry(index).or_default();
        let stale: Vec<_> =
            rows.iter().filter(|(_, (offset, _))| *offset < repair.begin).map(|(key, _)| key.clone()).collect();
        if let Some(objection) = repair.objection.as_ref().filter(|_| !stale.is_empty()) {
            return Err(objection.clone());
        }

        for key in &stale {
            self.set_row(index, key, repair.begin, None);
        }
        Ok(stale)
    }

    /// A time that none of a partition's rows exceeds.
    pub fn time_of(&self, index: usize) -> i64 {
        self.times.get(&index).copied().unwrap_or(0)
    }

    pub fn row(&self, index: usize, key: &Key) -> Option<Row> {
        self.rows.as_ref()?.get(&index)?.get(key).map(|(_, row)| row.clone())
    }

    /// Overwrites a key's row, and the error of its last event.
    pub fn set_row(&mut self, index: usize, key: &Key, offset: i64, row: Option<Row>) {
        if key.is_some() && !self.deferred.is_empty() {
            self.deferred.remove(&(index, key.clone()));
        }

        let Some(all) = &mut self.rows else { return };
        let rows = all.entry(index).or_default();
        self.bytes -= rows.remove(key).map_or(0, |(_, old)| bytes_of(key, &old));
        if let Some(row) = row {
            self.bytes += bytes_of(key, &row);
            rows.insert(key.clone(), (offset, row));
        }

        if self.bytes > self.bytes_max {
            self.forget();
        }
    }

    fn forget(&mut self) {
        self.rows = None;
        self.bytes = 0;
    }
}

fn bytes_of(key: &Key, row: &Row) -> usize {
    ENTRY_BYTES + key.as_ref().map_or(0, Vec::len) + row.0.iter().map(weight).sum::<usize>()
}

#[cfg(test)]
mod tests {
    use highwater_sql_expr::Value;

    use super::*;
    use crate::codec::debezium::{PLACEHOLDER, Truncation};

    #[test]
    fn a_table_that_exceeds_the_memory_fails_only_at_an_event_that_needs_its_rows() {
        let update = |text: &str| Event::Update {
            row: Some(Row(vec![Value::String(text.to_owned())])),
            is_refilling: true,
            presence: None,
        };
        for (bytes_max, is_kept) in [(1000, true), (10, false)] {
            let mut rows = CapturedRows::new(bytes_max);
            let mut succeeds = |event| rows.apply(0, 0, Record::new(Some(vec![1]), event, 0), 1).is_ok();
            assert!(succeeds(update("first")) && succeeds(update("second")));
            assert_eq!(succeeds(update(PLACEHOLDER)), is_kept);
            assert_eq!(succeeds(Event::Truncation(Truncation::OfReplacement)), is_kept);
        }
    }
}
