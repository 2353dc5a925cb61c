//! Committed offsets.
//!
//! An offset stores its topic's id. It becomes invalid when that topic is deleted, even before its tombstone is
//! written, so a new topic with the same name does not inherit it.
//!
//! Sources: KIP-211 (expiry), KIP-496 (deletion), KIP-848 (member epochs).

mod commit;
mod fetch;
mod pending;
mod sweep;

pub(super) use commit::{commit_error, decide_commit, decide_delete};
pub(super) use fetch::{fetch, fetch_error};
use highwater_base::ids::{Offset, PartitionId, TopicId};
use highwater_base::planted::{self, Bug};
use highwater_base::time::WallMs;
use highwater_metadata::Image;
use highwater_wire::GroupRecord;
use highwater_wire::group_records::{OffsetCommitKey, OffsetCommitValue};
pub(super) use pending::PendingOffsets;
use rpds::RedBlackTreeMapSync as Map;
pub(super) use sweep::{adopt, decide_sweep};

use super::draft::Draft;
use super::machine::Group;
use super::{GroupEvent, GroupId};

/// The offsets of one group, by topic and partition.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Offsets(Map<Box<str>, Map<i32, Committed>>);

/// A group's committed offset in one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Committed {
    /// The next offset to read.
    offset: i64,
    /// The leader epoch of the last record that was read, -1 if unknown.
    leader_epoch: i32,
    /// The client's commit metadata.
    metadata: Box<str>,
    committed_at: WallMs,
    /// The expiry time, if the client set a retention time.
    expires_at: Option<WallMs>,
    /// The topic id; zero if the record has none.
    topic: TopicId,
}

impl Committed {
    fn from_value(value: &OffsetCommitValue) -> Self {
        Self {
            offset: value.offset,
            leader_epoch: value.leader_epoch,
            metadata: value.metadata.as_str().into(),
            committed_at: WallMs(value.commit_timestamp),
            expires_at: (value.expire_timestamp != -1).then_some(WallMs(value.expire_timestamp)),
            topic: TopicId(value.topic_id.0),
        }
    }

    /// Whether the topic that it was committed for is still there.
    fn is_current(&self, name: &str, image: &Image) -> bool {
        match self.topic {
            _ if planted::is(Bug::OffsetsOfNamesake) => image.topic(name).is_some(),
            TopicId(0) => image.topic(name).is_some(),
            id => image.topic_by_id(id).is_some(),
        }
    }
}

impl Offsets {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Applies a record.
    pub fn apply(&mut self, key: &OffsetCommitKey, value: Option<&OffsetCommitValue>) {
        let topic = key.topic.as_str();
        let mut partitions = self.0.get(topic).cloned().unwrap_or_else(Map::new_sync);
        match value {
            Some(value) => partitions.insert_mut(key.partition, Committed::from_value(value)),
            None => {
                partitions.remove_mut(&key.partition);
            }
        }
        if partitions.is_empty() {
            self.0.remove_mut(topic);
        } else {
            self.0.insert_mut(topic.into(), partitions);
        }
    }

    /// The committed offset of each partition that still exists.
    pub fn positions(&self, image: &Image) -> impl Iterator<Item = (PartitionId, Offset)> {
        let current =
            self.iter().filter(|(topic, _, committed)| committed.offset >= 0 && committed.is_current(topic, image));
        current.filter_map(|(topic, index, committed)| {
            Some((image.partition_named((topic, index))?.0, Offset(committed.offset)))
        })
    }

    fn get(&self, topic: &str, partition: i32) -> Option<&Committed> {
        self.0.get(topic)?.get(&partition)
    }

    fn iter(&self) -> impl Iterator<Item = (&str, i32, &Committed)> {
        self.0.iter().flat_map(|(topic, partitions)| {
            partitions.iter().map(move |(partition, committed)| (&**topic, *partition, committed))
        })
    }
}

/// Removes all that a group has committed.
pub(super) fn remove_all(draft: &mut Draft<'_>, id: &GroupId, group: &Group) {
    let pending = draft.coordinator.known().pending.of_group(id);
    for (topic, partition) in group.offsets.iter().map(|(topic, partition, _)| (topic, partition)).chain(pending) {
        remove(draft, id, topic, partition);
    }
}

/// The event for a committed offset.
pub(super) fn committed(id: &str, topic: &str, partition: i32, offset: i64) -> GroupEvent {
    GroupEvent::Committed { group: id.into(), topic: topic.into(), partition, offset }
}

fn remove(draft: &mut Draft<'_>, id: &str, topic: &str, partition: i32) {
    let key = OffsetCommitKey { group: id.to_owned(), topic: topic.to_owned(), partition };
    draft.record(GroupRecord::OffsetCommit(key, None));
}
