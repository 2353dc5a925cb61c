//! The records that a restore appends to `__consumer_offsets`.
//!
//! * Groups lose their members. One that has outlived the cluster could otherwise commit a position beyond the cut.
//! * The offsets of uncovered topics that name no topic id are deleted. The coordinator drops the others by itself.

use std::collections::BTreeMap;

use bytes::Bytes;
use highwater_wire::group_records::GroupMetadataValue;
use highwater_wire::records::{BatchBuilder, Compression, Record, records};
use highwater_wire::{GroupRecord, Uuid};

use crate::limits::DECOMPRESSED_BATCH_BYTES_MAX;
use crate::time::WallMs;

/// Collects them for one partition at a time.
pub(super) struct GroupReset<'a> {
    /// In order.
    uncovered: &'a [String],
    now: WallMs,
    /// The new values by key; `None` is a tombstone.
    changes: BTreeMap<Vec<u8>, Option<Bytes>>,
}

impl<'a> GroupReset<'a> {
    pub(super) fn new(uncovered: &'a [String], now: WallMs) -> Self {
        Self { uncovered, now, changes: BTreeMap::new() }
    }

    /// Looks through the next batch. A record that cannot be read is left for the coordinator to report.
    pub(super) fn note(&mut self, batch: &Bytes) {
        for record in records(batch, DECOMPRESSED_BATCH_BYTES_MAX).into_iter().flatten().map_while(Result::ok) {
            let Some(key) = record.key else { continue };
            if record.value.is_none() {
                self.changes.remove(&key[..]);
            } else if let Ok(Some(record)) = GroupRecord::decode(&key, record.value.as_ref()) {
                self.note_value(&key, record);
            }
        }
    }

    /// The batches for all that was noted since the last call. A member's assignments go before the member.
    pub(super) fn take_batches(&mut self) -> impl Iterator<Item = Bytes> {
        std::mem::take(&mut self.changes).into_iter().rev().map(|(key, value)| {
            let mut batch = BatchBuilder::new(Compression::None);
            batch.push(&Record { timestamp: self.now.0, key: Some(key.into()), value, ..Record::default() });
            batch.build()
        })
    }

    fn note_value(&mut self, key: &[u8], record: GroupRecord) {
        match record {
            GroupRecord::GroupMetadata(name, Some(group)) if !group.members.is_empty() => {
                let empty = GroupMetadataValue {
                    protocol_type: group.protocol_type,
                    generation: group.generation.saturating_add(1),
                    protocol: None,
                    leader: None,
                    current_state_timestamp: self.now.0,
                    members: Vec::new(),
                };
                let (_, value) = GroupRecord::GroupMetadata(name, Some(empty)).encode().expect("it was decoded");
                self.changes.insert(key.to_vec(), value);
            }
            GroupRecord::GroupMetadata(..) => {
                self.changes.remove(key);
            }
            GroupRecord::OffsetCommit(name, Some(offset))
                if offset.topic_id == Uuid::ZERO && self.uncovered.binary_search(&name.topic).is_ok() =>
            {
                self.changes.insert(key.to_vec(), None);
            }
            GroupRecord::ConsumerGroupMemberMetadata(..)
            | GroupRecord::ConsumerGroupTargetAssignmentMember(..)
            | GroupRecord::ConsumerGroupCurrentMemberAssignment(..)
            | GroupRecord::ConsumerGroupRegularExpression(..)
            | GroupRecord::ShareGroupMemberMetadata(..)
            | GroupRecord::ShareGroupCurrentMemberAssignment(..) => {
                self.changes.insert(key.to_vec(), None);
            }
            GroupRecord::OffsetCommit(..)
            | GroupRecord::ConsumerGroupMetadata(..)
            | GroupRecord::ConsumerGroupPartitionMetadata(..)
            | GroupRecord::ConsumerGroupTargetAssignmentMetadata(..)
            | GroupRecord::ShareGroupMetadata(..)
            | GroupRecord::ShareGroupStatePartitionMetadata(..)
            | GroupRecord::SharePartition(..)
            | GroupRecord::SharePage(..) => {}
        }
    }
}
