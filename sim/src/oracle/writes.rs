//! What producers have sent and what was acknowledged to them.

use highwater_wire::records::Record;

use super::{Oracle, Place};
use crate::records::{RecordId, Sent};

impl Oracle {
    /// Creates a producer's next record, which may be sent from now on.
    pub fn write(&mut self, writer: usize, sent: Sent) -> (RecordId, Record) {
        let id = self.writers[writer].push(writer, sent);
        (id, self.writers[writer].record(self.seed, id))
    }

    /// Whether a partition has only ever had one replica. With several, a record acknowledged by the leader alone may
    /// be lost with it.
    pub fn is_sole(&self, place: Place) -> bool {
        let Some(id) = self.partition_id(place) else { return self.topics[place.topic].replicas == 1 };
        // An added partition has as many replicas as the first one had at that time.
        let row = self.images.newest().and_then(|newest| newest.partition(id));
        row.is_some_and(|row| row.replicas.len() == 1) && !self.images.has_moved(id)
    }

    /// A batch was acknowledged at `offset`. `era` is the partition's era when it was sent.
    pub fn acked(&mut self, place: Place, era: u32, ids: &[RecordId], offset: i64) {
        let known = self.partition_id(place);
        let Self { partitions, replicas, writers, .. } = self;
        let partition = partitions.entry(place).or_default();
        if partition.era != era {
            return;
        }
        self.acked_records += ids.len() as u64;
        let start = || known.map_or(0, |known| replicas.start_of(known).0);
        let mut acked = ids.iter().copied().zip(offset..);
        let noted = acked.try_for_each(|record| {
            let idempotent = writers[record.0.writer].idempotent;
            partition.note_acked(place, record, idempotent, start)
        });
        self.note(noted);
    }

    /// How many records were acknowledged.
    pub fn acked_records(&self) -> u64 {
        self.acked_records
    }
}
