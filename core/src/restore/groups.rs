//! The records that a restore appends to `__consumer_offsets`.
//!
//! * Groups lose their members. One that has outlived the cluster could otherwise commit a position beyond the cut.
//! * The offsets of uncovered topics that name no topic id are deleted. The coordinator drops the others by itself.
//! * Offsets beyond the end of a truncated topic go back to that end, or the groups would skip its next records.

use std::collections::BTreeMap;

use bytes::Bytes;
use highwater_wire::group_records::{GroupMetadataValue, OffsetCommitKey, OffsetCommitValue};
use highwater_wire::records::{BatchBuilder, BatchHeader, Compression, ControlType, Marker, Record, records};
use highwater_wire::{GroupRecord, Uuid};

use super::Plan;
use crate::limits::DECOMPRESSED_BATCH_BYTES_MAX;
use crate::time::WallMs;

/// Collects them for one partition at a time.
pub(super) struct GroupReset<'a> {
    plan: &'a Plan,
    now: WallMs,
    /// The new values by key; `None` is a tombstone.
    changes: BTreeMap<Vec<u8>, Option<Bytes>>,
    /// The records of the open transactions, by producer.
    uncommitted: BTreeMap<i64, Vec<Bytes>>,
}

impl<'a> GroupReset<'a> {
    pub(super) fn new(plan: &'a Plan, now: WallMs) -> Self {
        Self { plan, now, changes: BTreeMap::new(), uncommitted: BTreeMap::new() }
    }

    /// Looks through the next batch.
    pub(super) fn note(&mut self, header: &BatchHeader, batch: &Bytes) {
        if header.is_control() {
            let batches = self.uncommitted.remove(&header.producer_id).unwrap_or_default();
            if Marker::of(header, batch).is_some_and(|marker| marker.control == ControlType::Commit) {
                for batch in &batches {
                    self.note_committed(batch);
                }
            }
        } else if header.is_transactional() {
            self.uncommitted.entry(header.producer_id).or_default().push(batch.clone());
        } else {
            self.note_committed(batch);
        }
    }

    /// A record that cannot be read is left for the coordinator to report.
    fn note_committed(&mut self, batch: &Bytes) {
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
        self.uncommitted.clear();
        std::mem::take(&mut self.changes).into_iter().rev().map(|(key, value)| {
            let mut batch = BatchBuilder::new(Compression::None);
            batch.push(&Record { timestamp: self.now.0, key: Some(key.into()), value, ..Record::default() });
            batch.build()
        })
    }

    fn note_offset(&mut self, key: &[u8], name: OffsetCommitKey, committed: OffsetCommitValue) {
        self.changes.remove(key);
        if committed.topic_id == Uuid::ZERO && self.plan.uncovered.binary_search(&name.topic).is_ok() {
            self.changes.insert(key.to_vec(), None);
        } else if self.plan.truncated.binary_search(&name.topic).is_ok()
            && let Some((id, _)) = self.plan.image.partition_named((&name.topic, name.partition))
            && let Some(log) = self.plan.point.log(id).filter(|log| log.end < committed.offset)
        {
            let rewound = OffsetCommitValue { offset: log.end, leader_epoch: -1, ..committed };
            let (_, value) = GroupRecord::OffsetCommit(name, Some(rewound)).encode().expect("it was decoded");
            self.changes.insert(key.to_vec(), value);
        }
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
            GroupRecord::OffsetCommit(name, Some(offset)) => self.note_offset(key, name, offset),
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
