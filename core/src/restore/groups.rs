//! The records that a restore appends to `__consumer_offsets`.
//!
//! * Groups lose their members. One that has outlived the cluster could otherwise commit a position beyond the cut.
//! * The offsets of uncovered topics that name no topic id are deleted. The coordinator drops the others by itself.
//! * Offsets beyond the end of a truncated topic go back to that end, or the groups would skip its next records.
//! * Offsets that would soon expire under the new node's retention count as committed now.

use std::collections::BTreeMap;

use bytes::Bytes;
use highwater_wire::group_records::{
    GroupMetadataValue, OffsetCommitKey, OffsetCommitValue, SharePartitionKey, SharePartitionValue,
};
use highwater_wire::records::{BatchBuilder, BatchHeader, Compression, ControlType, Marker, Record, records};
use highwater_wire::{GroupRecord, Uuid};

use super::Plan;
use crate::ids::{PartitionId, PartitionIndex, TopicId};
use crate::limits::DECOMPRESSED_BATCH_BYTES_MAX;
use crate::time::WallMs;

/// Collects the records that a restore appends to `__consumer_offsets`, for one partition at a time.
pub(super) struct GroupReset<'a> {
    plan: &'a Plan,
    now: WallMs,
    /// The new values by key; `None` is a tombstone.
    changes: BTreeMap<Vec<u8>, Option<Bytes>>,
    /// The records of the open transactions, by producer.
    uncommitted: BTreeMap<i64, Vec<Bytes>>,
    /// The offset of each key's newest record, which may follow a transaction's record and precede its marker.
    newest: BTreeMap<Vec<u8>, i64>,
}

impl<'a> GroupReset<'a> {
    pub(super) fn new(plan: &'a Plan, now: WallMs) -> Self {
        Self { plan, now, changes: BTreeMap::new(), uncommitted: BTreeMap::new(), newest: BTreeMap::new() }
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
            if self.newest.get(&key[..]) > Some(&record.offset) {
                continue;
            }
            self.newest.insert(key.to_vec(), record.offset);

            self.changes.remove(&key[..]);
            if record.value.is_some()
                && let Ok(Some(record)) = GroupRecord::decode(&key, record.value.as_ref())
            {
                self.note_value(&key, record);
            }
        }
    }

    /// The batches for all that was noted since the last call. A member's assignments go before the member.
    pub(super) fn take_batches(&mut self) -> impl Iterator<Item = Bytes> {
        self.uncommitted.clear();
        self.newest.clear();
        std::mem::take(&mut self.changes).into_iter().rev().map(|(key, value)| {
            let mut batch = BatchBuilder::new(Compression::None);
            batch.push(&Record { timestamp: self.now.0, key: Some(key.into()), value, ..Record::default() });
            batch.build()
        })
    }

    fn replace(&mut self, key: &[u8], record: &GroupRecord) {
        let (_, value) = record.encode().expect("it was decoded");
        self.changes.insert(key.to_vec(), value);
    }

    /// Whether half of the offsets' retention has passed since this time.
    fn is_old(&self, since_ms: i64) -> bool {
        let retention = self.plan.image.broker_config().groups.offsets_retention;
        u128::try_from(self.now.0.saturating_sub(since_ms)).is_ok_and(|age_ms| age_ms > retention.as_millis() / 2)
    }

    /// The end of a truncated partition, if it is below `offset`.
    fn end_below(&self, id: PartitionId, offset: i64) -> Option<i64> {
        let topic = self.plan.image.topic_by_id(id.topic)?;
        self.plan.truncated.binary_search_by(|name| name.as_str().cmp(&topic.name)).ok()?;
        Some(self.plan.point.log(id)?.end).filter(|end| *end < offset)
    }

    fn note_offset(&mut self, key: &[u8], name: OffsetCommitKey, committed: OffsetCommitValue) {
        let partition = self.plan.image.partition_named((&name.topic, name.partition));
        let commit_timestamp = self.now.0;
        let value = if committed.topic_id == Uuid::ZERO && self.plan.uncovered.binary_search(&name.topic).is_ok() {
            None
        } else if let Some(offset) = partition.and_then(|(id, _)| self.end_below(id, committed.offset)) {
            Some(OffsetCommitValue { offset, leader_epoch: -1, commit_timestamp, ..committed })
        } else if self.is_old(committed.commit_timestamp) {
            Some(OffsetCommitValue { commit_timestamp, ..committed })
        } else {
            return;
        };
        self.replace(key, &GroupRecord::OffsetCommit(name, value));
    }

    /// The leader ignores unfinished ranges beyond the new end, and the coordinator overwrites them as that advances.
    fn note_share_position(&mut self, key: &[u8], name: SharePartitionKey, position: SharePartitionValue) {
        let id = PartitionId { topic: TopicId(name.topic_id.0), index: PartitionIndex(name.partition_index) };
        if let Some(end_offset) = self.end_below(id, position.end_offset) {
            let rewound = SharePartitionValue { end_offset, end_epoch: -1, ..position };
            self.replace(key, &GroupRecord::SharePartition(name, Some(rewound)));
        }
    }

    fn note_value(&mut self, key: &[u8], record: GroupRecord) {
        match record {
            GroupRecord::GroupMetadata(name, Some(group))
                if !group.members.is_empty() || self.is_old(group.current_state_timestamp) =>
            {
                let empty = GroupMetadataValue {
                    protocol_type: group.protocol_type,
                    generation: group.generation.saturating_add(1),
                    protocol: None,
                    leader: None,
                    current_state_timestamp: self.now.0,
                    members: Vec::new(),
                };
                self.replace(key, &GroupRecord::GroupMetadata(name, Some(empty)));
            }
            GroupRecord::SharePartition(name, Some(position)) => self.note_share_position(key, name, position),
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
            | GroupRecord::GroupMetadata(..)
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
