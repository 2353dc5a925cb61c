//! Checks a cluster that was restored from the bucket against the logs of the original.
//!
//! Properties:
//! * **RestoredPrefix**: a `read_committed` consumer gets the records that were committed within the cut, at their
//!   offsets, and no others.
//! * **RestoredState**: each key of a compacted topic has the value that it had at the cut.
//! * **OriginUntouched**: neither the restore nor the new cluster writes or deletes anything of the old generation.

use std::collections::BTreeMap;

use bytes::Bytes;
use highwater_core::ids::{Offset, PartitionId};
use highwater_core::metadata::is_internal;
use highwater_core::remote::point::RestorePoint;
use highwater_wire::fetch::PartitionData;
use highwater_wire::records::Record;

use super::journal::outcomes;
use super::points::{image_of, start_of};
use super::reads::{aborted_in, batches_in};
use crate::oracle::replicas::Failure;
use crate::oracle::{Oracle, Violation};

/// What a restored cluster must have.
#[derive(Debug)]
pub struct Origin {
    /// The generation of the original.
    pub generation: u64,
    /// The covered partitions.
    pub logs: BTreeMap<PartitionId, ExpectedLog>,
}

/// One partition at the cut.
#[derive(Debug)]
pub struct ExpectedLog {
    /// Its start offset.
    pub start: i64,
    /// Whether retention may move that.
    pub may_expire: bool,
    cut: i64,
    /// The committed records. An offset has several after an unclean election.
    records: BTreeMap<i64, Vec<Record>>,
    is_compacted: bool,
    /// Whether the new cluster's coordinators append to it.
    is_internal: bool,
    has_lost_records: bool,
}

impl Oracle {
    /// Prepares the oracle of a cluster that is restored from one of the points of `original`.
    pub fn inherit(&mut self, original: &mut Self, point: &RestorePoint) {
        let image = image_of(point);
        let mut logs = BTreeMap::new();
        for log in &point.logs {
            let id = log.partition();
            let topic = image.topic_by_id(id.topic).expect("a point's metadata has its logs");
            let config = &topic.config;
            let mut records = BTreeMap::<_, Vec<_>>::new();
            for visible in original.visible_records(id).into_iter().filter(|visible| visible.committed_at < log.end) {
                records.entry(visible.record.offset).or_default().push(visible.record);
            }
            let expected = ExpectedLog {
                start: start_of(log),
                may_expire: config.cleanup_policy.delete && config.retention_ms.or(config.retention_bytes).is_some(),
                cut: log.end,
                records,
                is_compacted: config.cleanup_policy.compact,
                is_internal: is_internal(&topic.name),
                has_lost_records: original.replicas.has_lost_records(id),
            };

            self.replicas.delete_asked(id, Offset(expected.start));
            self.tiers.journals.insert(id, original.tiers.journals.remove(&id).unwrap_or_default().truncated(log.end));
            logs.insert(id, expected);
        }
        self.tiers.origin = Some(Origin { generation: point.generation, logs });
    }

    /// Where a reader of a restored partition must find its first record.
    pub fn restored_start(&self, id: PartitionId) -> i64 {
        let expected = self.expected(id);
        if expected.may_expire { expected.start.max(self.replicas.start_of(id).0) } else { expected.start }
    }

    /// The records that a `read_committed` consumer takes from a response, and the offset after its batches.
    pub fn committed_records(&mut self, row: &PartitionData, offset: i64) -> (Vec<Record>, i64) {
        let batches = batches_in(row).unwrap_or_else(|(property, witness)| {
            self.violate(Violation { property, witness });
            Vec::new()
        });
        let outcomes = outcomes(&batches, aborted_in(row));
        let kept = batches.iter().filter(|(header, _)| !header.is_control() && !outcomes.contains(&(*header, true)));
        let records = kept.flat_map(|(_, bytes)| self.records_of(bytes)).filter(|record| record.offset >= offset);
        (records.collect(), batches.last().map_or(offset, |(header, _)| header.next_offset()))
    }

    /// Checks the records of a restored partition, which were read up to its end.
    pub fn judge_restored(&mut self, id: PartitionId, records: &[Record], end: i64) {
        let judged = self.expected(id).judge(records, self.restored_start(id), end);
        self.note(
            judged.map_err(|(property, what)| Violation { property, witness: format!("partition {id}: {what}") }),
        );
    }

    fn expected(&self, id: PartitionId) -> &ExpectedLog {
        &self.tiers.origin.as_ref().expect("the cluster is restored").logs[&id]
    }
}

impl ExpectedLog {
    fn judge(&self, records: &[Record], start: i64, end: i64) -> Result<(), Failure> {
        let cut = self.cut;
        if end < cut {
            return Err(("RestoredPrefix", format!("it ends at {end}, but was cut at {cut}")));
        }
        let (restored, appended) = records.split_at(records.partition_point(|record| record.offset < cut));
        let is_known = |record: &Record| self.records.get(&record.offset).is_some_and(|known| known.contains(record));
        let unknown = restored.iter().find(|record| !is_known(record));
        if let Some(record) = unknown.or(appended.first().filter(|_| !self.is_internal)) {
            return Err(("RestoredPrefix", format!("the record at {} was not committed before {cut}", record.offset)));
        }

        let mut expected = self.records.range(start..).flat_map(|(_, records)| records);
        if !self.is_compacted {
            let is_missing =
                |due: &&Record| restored.binary_search_by_key(&due.offset, |record| record.offset).is_err();
            return match expected.find(is_missing) {
                Some(due) => {
                    Err(("RestoredPrefix", format!("the record at {} of {start}..{cut} is missing", due.offset)))
                }
                None => Ok(()),
            };
        }

        let due = state(expected.chain(appended));
        let found = state(records.iter().filter(|record| record.offset >= start));
        match due.keys().chain(found.keys()).find(|key| due.get(*key) != found.get(*key)) {
            Some(key) if !self.has_lost_records => {
                let what = format!("at {cut}, {key:?} had the record at {:?}, not {:?}", due.get(key), found.get(key));
                Err(("RestoredState", what))
            }
            Some(_) | None => Ok(()),
        }
    }
}

/// The offset of each key's value, after these records.
fn state<'a>(records: impl Iterator<Item = &'a Record>) -> BTreeMap<&'a Option<Bytes>, i64> {
    let mut state = BTreeMap::new();
    for record in records {
        if record.value.is_some() {
            state.insert(&record.key, record.offset);
        } else {
            state.remove(&record.key);
        }
    }
    state
}
