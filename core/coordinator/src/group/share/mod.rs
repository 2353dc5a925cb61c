//! Share groups: their members, and the durable state of their records.
//!
//! Kafka keeps that state with a separate share coordinator. Here it is in the group's own log, so creating, resetting
//! and deleting it are atomic with the check that the group is empty.
//!
//! Invariants, asserted by [`ShareGroup::check`]:
//! * No member is ahead of the group epoch.
//! * The group has a position only in the topics that it lists.
//!
//! Source: KIP-932. Deliberately absent: locks and sessions, which only the partitions' leaders know; expiry of empty
//! groups, as in Kafka.

mod admin;
mod assignor;
mod membership;
mod pages;
mod request;
mod start;
mod state;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use highwater_base::ids::{PartitionId, PartitionIndex, TopicId};
use highwater_metadata::{Image, Topic};
use highwater_wire::group_records::{
    ShareGroupCurrentMemberAssignmentValue, ShareGroupMemberMetadataValue, ShareGroupMetadataKey,
    ShareGroupMetadataValue, ShareGroupStatePartitionMetadataKey, ShareGroupStatePartitionMetadataValue,
    SharePartitionKey, SharePartitionValue, TopicInfo, TopicPartitionsInfo,
};
use highwater_wire::{ErrorCode, GroupRecord, Uuid};
use rpds::RedBlackTreeMapSync as Map;

pub use self::admin::SharePosition;
pub(super) use self::admin::{remove_deleted_topics, remove_group, sweep_pages};
pub(super) use self::membership::decide_expiry;
pub(super) use self::pages::Pages;
pub use self::request::{ShareCall, ShareReply};
pub(super) use self::request::{decide, read};
pub use self::start::StartRequests;
use super::draft::Draft;
use super::{GroupId, KnownGroups, MemberId, Standing};

/// The type of a share group, and its protocol type.
pub const SHARE_PROTOCOL: &str = "share";

/// The deleted topics whose names a group remembers.
const DELETED_TOPICS_MAX: usize = 1000;

/// One share group.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct ShareGroup {
    epoch: i32,
    members: Map<MemberId, Member>,
    /// Each topic, with the partitions that it had when the group began to read it.
    topics: Arc<BTreeMap<TopicId, TopicPartitionsInfo>>,
    /// Topics that the group has read until they were deleted, the latest last.
    deleted_topics: Arc<[TopicInfo]>,
    /// Only the partitions that a leader has loaded, that were reset, or that had no leader at the subscription.
    positions: Map<PartitionId, SharePartitionValue>,
}

#[derive(Clone, Debug, Default, PartialEq)]
struct Member {
    /// Its topics are sorted.
    metadata: ShareGroupMemberMetadataValue,
    /// Its topics and partitions are sorted.
    assignment: ShareGroupCurrentMemberAssignmentValue,
}

impl ShareGroup {
    pub fn member_ids(&self) -> impl Iterator<Item = &MemberId> {
        self.members.keys()
    }

    pub fn standing(&self) -> Standing {
        let state = if self.members.is_empty() { "Empty" } else { "Stable" };
        Standing { protocol: SHARE_PROTOCOL, state, generation: self.epoch, members: self.members.size() }
    }

    /// Applies one of the group's records. After compaction they may come in any order.
    pub fn apply(&mut self, record: &GroupRecord) {
        match record {
            GroupRecord::ShareGroupMetadata(_, Some(value)) => self.epoch = value.epoch,
            GroupRecord::ShareGroupMemberMetadata(key, Some(value)) => {
                self.member_entry(&key.member_id).metadata = value.clone();
            }
            GroupRecord::ShareGroupMemberMetadata(key, None) => {
                self.members.remove_mut(key.member_id.as_str());
            }
            GroupRecord::ShareGroupCurrentMemberAssignment(key, Some(value)) => {
                self.member_entry(&key.member_id).assignment = value.clone();
            }
            // The tombstone of the member's metadata follows.
            GroupRecord::ShareGroupCurrentMemberAssignment(_, None) => {}
            GroupRecord::ShareGroupStatePartitionMetadata(_, value) => {
                let topics = value.iter().flat_map(|value| &value.initialized_topics);
                self.topics = Arc::new(topics.map(|topic| (TopicId(topic.topic_id.0), topic.clone())).collect());
                self.deleted_topics = value.iter().flat_map(|value| &value.deleting_topics).cloned().collect();
            }
            GroupRecord::SharePartition(key, Some(value)) => {
                self.positions.insert_mut(partition_id(key.topic_id, key.partition_index), value.clone());
            }
            GroupRecord::SharePartition(key, None) => {
                self.positions.remove_mut(&partition_id(key.topic_id, key.partition_index));
            }
            other => unreachable!("not a record within a share group: {other:?}"),
        }
    }

    /// Asserts the module's invariants.
    pub fn check(&self) {
        for (id, member) in &self.members {
            assert!(member.assignment.member_epoch <= self.epoch, "{id} is not ahead of its group");
        }
        assert!(self.positions.keys().all(|id| self.topics.contains_key(&id.topic)), "positions are in listed topics");
    }

    /// The position in a partition, if the group reads its topic. Until it is stored, its state id is 0.
    fn position(&self, id: PartitionId) -> Option<SharePartitionValue> {
        if let Some(position) = self.positions.get(&id) {
            return Some(position.clone());
        }

        // All records of a partition that was added later are new to the group, whatever `share.auto.offset.reset` says.
        let was_added = self.topics.get(&id.topic)?.partitions.last() < Some(&id.index.0);
        Some(unstored_position(if was_added { 0 } else { -1 }))
    }

    /// The names of the topics that the group reads, or has read until they were deleted.
    fn topic_names(&self) -> impl Iterator<Item = &String> {
        let listed = self.topics.values().map(|listed| &listed.topic_name);
        listed.chain(self.deleted_topics.iter().map(|deleted| &deleted.topic_name))
    }

    /// The topics that were created again and are not listed yet. The group owes all their records.
    fn successors<'i>(&self, image: &'i Image) -> Vec<&'i Topic> {
        let names: BTreeSet<&String> = self.topic_names().collect();
        let topics = names.into_iter().filter_map(|name| image.topic(name));
        topics.filter(|topic| !self.topics.contains_key(&topic.id)).collect()
    }

    /// Whether the group has waited for a topic that it does not list, or has read an earlier one of its name.
    fn expects(&self, topic: &Topic) -> bool {
        self.topic_names().any(|name| **name == *topic.name)
            || self.members.values().any(|member| member.subscribes_to(topic))
    }

    fn member_entry(&mut self, id: &str) -> &mut Member {
        if !self.members.contains_key(id) {
            self.members.insert_mut(id.into(), Member::default());
        }
        self.members.get_mut(id).expect("it was inserted if it was missing")
    }
}

/// A working copy of a share group, to which the records of a decision are applied as they are made.
struct GroupDraft<'d, 'c> {
    draft: &'d mut Draft<'c>,
    id: GroupId,
    group: ShareGroup,
}

impl<'d, 'c> GroupDraft<'d, 'c> {
    fn existing(draft: &'d mut Draft<'c>, id: &str) -> Result<Self, ErrorCode> {
        let group = find(draft.coordinator.known(), id)?.clone();
        Ok(Self { draft, id: id.into(), group })
    }

    /// Creates the group unless the id is in use.
    fn existing_or_new(draft: &'d mut Draft<'c>, id: &str) -> Result<Self, ErrorCode> {
        if id.is_empty() || draft.coordinator.group(id).is_some() {
            return Self::existing(draft, id);
        }
        let mut created = Self { draft, id: id.into(), group: ShareGroup::default() };
        created.bump_epoch();
        Ok(created)
    }

    fn record(&mut self, record: GroupRecord) {
        self.group.apply(&record);
        self.draft.record(record);
    }

    fn bump_epoch(&mut self) {
        let key = ShareGroupMetadataKey { group_id: self.id.to_string() };
        let value = ShareGroupMetadataValue { epoch: self.group.epoch.saturating_add(1), metadata_hash: 0 };
        self.record(GroupRecord::ShareGroupMetadata(key, Some(value)));
    }

    /// Lists those of the topics that are new to the group.
    fn add_topics<'t>(&mut self, topics: impl IntoIterator<Item = &'t Topic>) {
        let is_new = |topic: &&Topic| !self.group.topics.contains_key(&topic.id);
        // An expected topic has only added partitions, which are read from their start.
        let describe = |topic: &Topic| TopicPartitionsInfo {
            topic_id: Uuid(topic.id.0),
            topic_name: topic.name.to_string(),
            partitions: if self.group.expects(topic) {
                Vec::new()
            } else {
                (0..topic.partition_count() as i32).collect()
            },
        };

        let added: Vec<_> = topics.into_iter().filter(is_new).map(describe).collect();
        if !added.is_empty() {
            self.record_topics(
                self.group.topics.values().cloned().chain(added).collect(),
                self.group.deleted_topics.to_vec(),
            );
        }
    }

    fn record_topics(&mut self, initialized_topics: Vec<TopicPartitionsInfo>, mut deleting_topics: Vec<TopicInfo>) {
        deleting_topics.retain(|deleted| initialized_topics.iter().all(|topic| topic.topic_name != deleted.topic_name));
        deleting_topics.drain(..deleting_topics.len().saturating_sub(DELETED_TOPICS_MAX));

        let key = ShareGroupStatePartitionMetadataKey { group_id: self.id.to_string() };
        let value = ShareGroupStatePartitionMetadataValue { initialized_topics, deleting_topics, ..Default::default() };
        let value = Some(value).filter(|value| *value != ShareGroupStatePartitionMetadataValue::default());
        self.record(GroupRecord::ShareGroupStatePartitionMetadata(key, value));
    }
}

fn find<'k>(known: &'k KnownGroups, id: &str) -> Result<&'k ShareGroup, ErrorCode> {
    let missing = if id.is_empty() { ErrorCode::InvalidGroupId } else { ErrorCode::GroupIdNotFound };
    known.groups.get(id).and_then(|group| group.share.as_ref()).ok_or(missing)
}

fn partition_id(topic: Uuid, index: i32) -> PartitionId {
    PartitionId { topic: TopicId(topic.0), index: PartitionIndex(index) }
}

fn unstored_position(end_offset: i64) -> SharePartitionValue {
    SharePartitionValue { end_offset, end_epoch: -1, ..Default::default() }
}

fn position_record(group: &str, id: PartitionId, position: Option<SharePartitionValue>) -> GroupRecord {
    let key = SharePartitionKey { group_id: group.to_owned(), topic_id: Uuid(id.topic.0), partition_index: id.index.0 };
    GroupRecord::SharePartition(key, position)
}

/// State ids for one decision. They are random because a counter would restart when a group is deleted.
fn new_state_ids(entropy: u128) -> std::ops::RangeFrom<i64> {
    (entropy as u64 >> 2).cast_signed() + 1..
}
