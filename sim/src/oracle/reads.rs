//! Checks every record that a client reads against what was sent and acknowledged.

use std::rc::Rc;

use bytes::Bytes;
use highwater_wire::records::Record;

use super::batches::{self, Found};
use super::history::Lookup;
use super::{Oracle, Place, Violation};
use crate::records::RecordId;

impl Oracle {
    /// Whether a broker's view of a partition counts. After an unclean election only the new leader's does, since
    /// others may not know of it yet.
    pub fn may_be_believed(&self, place: Place, broker: usize) -> bool {
        let is_parted = self.partitions.get(&place).is_some_and(|partition| partition.unclean_epoch.is_some());
        !is_parted || self.leader(place) == Some(broker)
    }

    /// Decodes a batch into records that match what producers sent there. Any other record is a violation.
    ///
    /// # Errors
    /// The batch is corrupt.
    pub fn open_batch(&mut self, place: Place, base_offset: i64, batch: Bytes) -> Result<Rc<[Found]>, String> {
        if let Some(found) = self.batches.known(place, base_offset, &batch) {
            return Ok(found);
        }
        let mut found = Vec::new();
        for record in batches::open(&mut self.codecs, &batch)? {
            match self.identify(place, &record) {
                Ok(id) => found.push(Found { id, offset: record.offset, timestamp: record.timestamp }),
                Err(violation) => self.violate(violation),
            }
        }
        Ok(self.batches.learn(place, base_offset, &batch, found))
    }

    fn identify(&self, place: Place, record: &Record) -> Result<RecordId, Violation> {
        let phantom = |why: String| Violation {
            property: "NoPhantom",
            witness: format!("{place} offset {}: {why}: {}", record.offset, brief(record)),
        };
        let id = RecordId::of(record).ok_or_else(|| phantom("no producer writes such a record".to_owned()))?;
        let writer = self.writers.get(id.writer).ok_or_else(|| phantom("no producer has this number".to_owned()))?;
        let sent = writer.sent(id).ok_or_else(|| phantom("it was not sent yet".to_owned()))?;
        if sent.place != place {
            return Err(phantom(format!("it was sent to {}", sent.place)));
        }
        let expected = writer.record(self.seed, id);
        let same = expected.key == record.key && expected.value == record.value && expected.headers == record.headers;
        if !same {
            return Err(phantom(format!("its bytes differ from what was sent, {}", brief(&expected))));
        }
        if !self.topics[place.topic].log_append_time && expected.timestamp != record.timestamp {
            return Err(phantom(format!("its timestamp was {}", expected.timestamp)));
        }
        Ok(id)
    }

    /// A record was read at its offset. `era` is that of the question.
    pub fn read(&mut self, place: Place, era: u32, found: &Found) {
        let result = self.try_read(place, era, found);
        self.note(result);
    }

    fn try_read(&mut self, place: Place, era: u32, found: &Found) -> Result<(), Violation> {
        let writer = &self.writers[found.id.writer];
        if writer.sent(found.id).is_some_and(|sent| sent.refused) {
            let witness = format!("{place} offset {}: {} was rejected, but is in the log", found.offset, found.id);
            return Err(Violation { property: "NoPhantom", witness });
        }
        let known = self.partition_id(place);
        let partition = self.partitions.entry(place).or_default();
        if partition.era != era {
            return Ok(());
        }
        let start = || known.map_or(0, |known| self.replicas.start_of(known).0);
        partition.note_read(place, found, writer.idempotent, start)
    }

    /// Whether a fetch of `offset` in an era may fail as out of range. `end` is the known end offset when it was sent:
    /// later records may not have existed when the leader handled it.
    pub fn may_be_out_of_range(&self, place: Place, era: u32, offset: i64, end: i64) -> bool {
        // Retention may have advanced the start of a partition that no client has used.
        let start = self.start_of(place);
        let Some(partition) = self.partitions.get(&place) else { return offset != 0 || start > 0 };
        offset > end || offset < partition.delete_asked.max(start) || partition.era != era
    }

    /// One more than the highest offset known to any client.
    pub fn end_at_least(&self, place: Place) -> i64 {
        self.partitions.get(&place).map_or(0, |partition| partition.slots.len() as i64)
    }

    /// Records the result of a lookup by timestamp: `found` is a timestamp and an offset.
    pub fn looked_up(&mut self, place: Place, era: u32, timestamp: i64, found: Option<(i64, i64)>, end_at_asking: i64) {
        // An unacknowledged deletion may be lost with the leader that responded.
        let start_at_most = self.start_of(place);
        let partition = self.partitions.entry(place).or_default();
        if partition.era == era {
            partition.lookups.push(Lookup { timestamp, found, end_at_asking, start_at_most });
        }
    }
}

fn brief(record: &Record) -> String {
    let len = |bytes: &Option<bytes::Bytes>| bytes.as_ref().map(bytes::Bytes::len);
    let (key, value) = (len(&record.key), len(&record.value));
    format!("timestamp {}, key {key:?}, value {value:?}, {} headers", record.timestamp, record.headers.len())
}
