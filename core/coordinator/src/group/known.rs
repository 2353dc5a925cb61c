//! All groups of a coordinator at one point of its log.
//!
//! Cloning is cheap, so reads are served from a committed snapshot and need not wait for uncommitted records.

use std::collections::BTreeSet;
use std::sync::Arc;

use highwater_base::ids::{Offset, PartitionId};
use highwater_metadata::{Image, Topic};
use rpds::RedBlackTreeMapSync as Map;

use super::machine::Group;
use super::{GroupCall, GroupId, GroupResponse, Standing, consumer, groups, offsets, share};

/// A snapshot of a coordinator's groups.
#[derive(Clone, Debug)]
pub struct KnownGroups {
    pub(super) groups: Map<GroupId, Group>,
    pub(super) pending: offsets::PendingOffsets,
    /// The unfinished records of share groups, by state id.
    pub(super) share_pages: Map<i64, share::Pages>,
    /// The latest metadata image.
    pub(super) image: Arc<Image>,
}

impl KnownGroups {
    /// No groups.
    pub(super) fn new(image: Arc<Image>) -> Self {
        Self {
            groups: Map::new_sync(),
            pending: offsets::PendingOffsets::default(),
            share_pages: Map::new_sync(),
            image,
        }
    }

    /// The response to a read-only call; `None` for other calls.
    pub fn read(&self, call: &GroupCall) -> Option<GroupResponse> {
        Some(match call {
            GroupCall::OffsetFetch { group, requires_stable } => {
                GroupResponse::OffsetFetch(offsets::fetch(self, group, *requires_stable))
            }
            GroupCall::DescribeGroups { version, groups: ids } => {
                GroupResponse::DescribeGroups(groups::describe(self, *version, ids))
            }
            GroupCall::ListGroups(request) => GroupResponse::ListGroups(Ok(groups::list(self, request))),
            GroupCall::ConsumerGroupDescribe(ids) => {
                GroupResponse::ConsumerGroupDescribe(consumer::describe(self, ids))
            }
            GroupCall::Share(call) => GroupResponse::Share(share::read(self, call)?),
            GroupCall::JoinGroup { .. }
            | GroupCall::SyncGroup(_)
            | GroupCall::Heartbeat(_)
            | GroupCall::LeaveGroup(_)
            | GroupCall::OffsetCommit { .. }
            | GroupCall::OffsetDelete(_)
            | GroupCall::DeleteGroups(_)
            | GroupCall::ConsumerGroupHeartbeat { .. } => return None,
        })
    }

    /// The status of each group that has or had members.
    pub fn standings(&self) -> impl Iterator<Item = (&str, Standing)> {
        self.groups.iter().filter_map(|(id, group)| Some((&**id, group.standing()?)))
    }

    /// The next offset that each group will read in each partition.
    pub fn offsets(&self) -> impl Iterator<Item = (&str, PartitionId, Offset)> {
        self.groups.iter().flat_map(|(id, group)| {
            group.offsets.positions(&self.image).map(move |(partition, offset)| (&**id, partition, offset))
        })
    }

    /// The partitions in which a group has no offset, of the topics that it subscribes to or has other offsets in. A
    /// subscription outlasts the restarts of a crash loop.
    pub fn uncommitted(&self) -> impl Iterator<Item = (&str, PartitionId)> {
        self.groups.iter().flat_map(|(id, group)| {
            let committed: BTreeSet<_> = group.offsets.positions(&self.image).map(|(partition, _)| partition).collect();
            let subscribed = group.subscriptions().filter_map(|name| Some(self.image.topic(name)?.id));
            let mut topics: BTreeSet<_> = committed.iter().map(|partition| partition.topic).chain(subscribed).collect();
            topics.extend(group.absence.lagging_topics());

            let partitions = topics.into_iter().filter_map(|topic| self.image.topic_by_id(topic));
            let partitions = partitions.flat_map(Topic::partition_ids);
            partitions.filter(move |partition| !committed.contains(partition)).map(move |partition| (&**id, partition))
        })
    }

    /// The group with this id, created if it does not exist.
    pub(super) fn entry(&mut self, id: &str) -> &mut Group {
        if !self.groups.contains_key(id) {
            self.groups.insert_mut(id.into(), Group::default());
        }
        self.groups.get_mut(id).expect("it was made above, if it was not there")
    }
}
