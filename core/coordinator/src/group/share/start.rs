//! Where a share group starts in the topics that it begins to read.
//!
//! A group owes every record that is appended after the response to its subscription, whenever it first fetches. So
//! that response waits until the leaders have stored their start offsets. A partition without a leader takes no
//! records, so it is enough to store its leader epoch: the group owes all records of later epochs.
//!
//! Until the upgrade from 0.1.6 is complete, a leader chooses the start offset at the first fetch.

use std::collections::BTreeMap;

use highwater_base::ids::{BrokerId, PartitionId};
use highwater_metadata::features::{has_share_groups, is_upgrade_complete};
use highwater_metadata::{Image, Topic};
use highwater_wire::group_records::SharePartitionValue;
use highwater_wire::start_share_partitions::UnstartedPartition;
use highwater_wire::{StartSharePartitionsRequest, Uuid};

use super::{GroupDraft, ShareGroup, position_record};
use crate::group::KnownGroups;

/// The requests that have leaders choose start offsets, each with its destination.
pub type StartRequests = Vec<(BrokerId, StartSharePartitionsRequest)>;

impl KnownGroups {
    /// The requests for all partitions that have a leader, and in which a share group has no start offset.
    pub fn share_start_requests(&self, image: &Image) -> StartRequests {
        let mut all = Vec::new();
        for (id, group) in &self.groups {
            let Some(share) = &group.share else { continue };
            let topics = share.topics.keys().filter_map(|topic| image.topic_by_id(*topic));
            let unstarted = share.unstarted(image, topics).into_iter().map(|(partition, _)| partition);
            all.extend(requests(image, id, unstarted));
        }
        all
    }
}

impl GroupDraft<'_, '_> {
    /// Lists the topics, and returns the requests that must succeed before the group is sure to get their new records.
    pub(super) fn start_topics(&mut self, topics: &[&Topic]) -> StartRequests {
        let image = self.draft.coordinator.image();
        self.add_topics(topics.iter().copied());

        let mut led = Vec::new();
        for (id, position) in self.group.unstarted(image, topics.iter().copied()) {
            let Some(partition) = image.partition(id).filter(|_| position.end_epoch < 0) else { continue };
            if partition.leader.is_some() {
                led.push(id);
                continue;
            }

            // Without its state id, a leader that has loaded the position before must load it again.
            let owed = SharePartitionValue { state_id: 0, end_epoch: partition.leader_epoch.0, ..position };
            self.record(position_record(&self.id, id, Some(owed)));
        }
        requests(image, &self.id, led)
    }
}

impl ShareGroup {
    /// The positions without a start offset in these topics; none while leaders could not serve a request for one.
    fn unstarted<'t>(
        &self,
        image: &Image,
        topics: impl Iterator<Item = &'t Topic>,
    ) -> Vec<(PartitionId, SharePartitionValue)> {
        if !is_upgrade_complete(image) || !has_share_groups(image) {
            return Vec::new();
        }
        let positions = topics.flat_map(Topic::partition_ids).filter_map(|id| Some((id, self.position(id)?)));
        positions.filter(|(_, position)| position.end_offset < 0).collect()
    }
}

/// One request for each leader of the partitions.
fn requests(image: &Image, group: &str, partitions: impl IntoIterator<Item = PartitionId>) -> StartRequests {
    let mut by_leader = BTreeMap::<BrokerId, Vec<UnstartedPartition>>::new();
    for id in partitions {
        let Some(leader) = image.partition(id).and_then(|partition| partition.leader) else { continue };
        let row = UnstartedPartition { topic_id: Uuid(id.topic.0), partition_index: id.index.0 };
        by_leader.entry(leader).or_default().push(row);
    }

    let request = |partitions| StartSharePartitionsRequest { group_id: group.to_owned(), partitions };
    by_leader.into_iter().map(|(leader, partitions)| (leader, request(partitions))).collect()
}
