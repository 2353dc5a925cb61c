//! The batch that ends a transaction in a partition.

use bytes::Bytes;

use super::{BatchBuilder, BatchHeader, Compression, ControlType, Record, records};

/// What such a batch says beyond its header.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Marker {
    /// How the transaction ends.
    pub control: ControlType,
    /// The epoch of the coordinator that says so.
    pub coordinator_epoch: i32,
}

impl Marker {
    /// The marker in a whole batch; none if it holds records, or compaction has emptied it.
    pub fn of(header: &BatchHeader, batch: &[u8]) -> Option<Self> {
        if !header.is_control() {
            return None;
        }
        let record = records(&Bytes::copy_from_slice(batch), batch.len() as u64).ok()?.next()?.ok()?;
        let epoch = record.value.as_deref()?.get(size_of::<i16>()..)?.first_chunk()?;
        Some(Self { control: record.control_type()?, coordinator_epoch: i32::from_be_bytes(*epoch) })
    }

    /// The batch for one producer.
    pub fn to_batch(self, producer_id: i64, producer_epoch: i16, timestamp: i64) -> Bytes {
        let mut batch = BatchBuilder::new(Compression::None)
            .producer(producer_id, producer_epoch, BatchHeader::NONE)
            .transactional()
            .control();
        batch.push(&Record::marker(self.control, self.coordinator_epoch, timestamp));
        batch.build()
    }
}

impl ControlType {
    /// As requests say it.
    pub fn of(commits: bool) -> Self {
        if commits { Self::Commit } else { Self::Abort }
    }
}
