//! The final check of a partition, after an auditor has read it from its start to its end.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::coordination::judge_groups;
use super::{Oracle, Place};
use crate::records::RecordId;

impl Oracle {
    /// An auditor starts reading a partition.
    pub fn audit_begins(&mut self, place: Place) {
        let partition = self.partitions.entry(place).or_default();
        partition.slots.iter_mut().for_each(|slot| slot.audited = false);
    }

    /// Checks a partition that an auditor has read from `log_start` to `end`.
    pub fn judge(&mut self, place: Place, log_start: i64, end: i64) {
        let start = self.start_of(place);
        // Brokers expire tombstones by their clocks alone.
        let tombstones_may_go = self.forgets || !self.clocks_late.is_empty();
        let deleted =
            if self.forgets && self.topics[place.topic].compact { self.maybe_deleted(place) } else { BTreeSet::new() };
        let topic = &self.topics[place.topic];
        let partition = self.partitions.entry(place).or_default();
        let key = |id: RecordId| {
            let record = self.writers[id.writer].record(self.seed, id);
            let may_go = tombstones_may_go && (record.value.is_none() || deleted.contains(&record.key));
            (record.key, may_go)
        };
        let result = partition.judge_log_start(place, log_start, start).and_then(|()| match topic.compact {
            true => partition.judge_compacted(place, log_start, key),
            false => {
                partition.judge_slots(place, log_start, end).and_then(|()| partition.judge_lookups(place, log_start))
            }
        });
        // In a compacted log, one replica may still have records that another had removed when it was read.
        let library = self.library.as_ref().filter(|_| !topic.compact);
        let result = result.and_then(|()| judge_groups((&self.groups, library), place, partition, log_start));
        self.note(result);
    }

    /// The keys of tombstones that were sent to a partition but never acknowledged or read. They may have been written
    /// and expired.
    fn maybe_deleted(&self, place: Place) -> BTreeSet<Option<Bytes>> {
        let slots = self.partitions.get(&place).into_iter().flat_map(|partition| &partition.slots);
        let known: BTreeSet<RecordId> = slots.flat_map(|slot| [slot.acked, slot.read]).flatten().collect();
        let sent = self.writers.iter().enumerate().flat_map(|(number, writer)| writer.sent_to(number, place));
        let records = sent.filter(|id| !known.contains(id)).map(|id| self.writers[id.writer].record(self.seed, id));
        records.filter(|record| record.value.is_none()).map(|record| record.key).collect()
    }
}
