//! Computes the target assignment.

use std::collections::BTreeMap;

use highwater_base::ids::TopicId;
use highwater_metadata::{Image, Topic};
use highwater_wire::GroupRecord;
use highwater_wire::group_records::{
    ConsumerGroupTargetAssignmentMemberKey, ConsumerGroupTargetAssignmentMemberValue,
    ConsumerGroupTargetAssignmentMetadataKey, ConsumerGroupTargetAssignmentMetadataValue,
};

use super::assignor::{self, Input, Subscriber};
use super::member::assignment_to;
use super::{Assignment, Consumer, ConsumerGroup};
use crate::group::MemberId;

impl Consumer<'_, '_> {
    /// Computes the target assignment for the group epoch, unless it is up to date.
    pub(super) fn update_targets(&mut self) {
        if self.group.epoch <= self.group.assignment_epoch {
            return;
        }
        let image = self.draft.coordinator.image();
        let partition_counts = self.group.partition_counts(image);
        let adjusted = self.group.adjust_targets(&partition_counts);
        let targets = adjusted.unwrap_or_else(|| self.group.compute_targets(image, partition_counts));
        for (member, target) in targets {
            if *self.group.target(&member) != target {
                self.record_target(&member, &target);
            }
        }
        self.record_target_epoch(self.group.epoch);
    }

    pub(super) fn record_target(&mut self, member: &MemberId, target: &Assignment) {
        let key =
            ConsumerGroupTargetAssignmentMemberKey { group_id: self.id.to_string(), member_id: member.to_string() };
        let value = ConsumerGroupTargetAssignmentMemberValue { topic_partitions: assignment_to(target) };
        self.record(GroupRecord::ConsumerGroupTargetAssignmentMember(key, Some(value)));
    }

    pub(super) fn record_target_epoch(&mut self, assignment_epoch: i32) {
        let key = ConsumerGroupTargetAssignmentMetadataKey { group_id: self.id.to_string() };
        let assignment_timestamp = self.draft.now.wall.0;
        let value = ConsumerGroupTargetAssignmentMetadataValue { assignment_epoch, assignment_timestamp };
        self.record(GroupRecord::ConsumerGroupTargetAssignmentMetadata(key, Some(value)));
    }
}

impl ConsumerGroup {
    /// The assignor that most members ask for.
    pub(super) fn preferred_assignor(&self) -> &str {
        self.totals.assignors.iter().max_by_key(|(_, count)| *count).map_or(assignor::DEFAULT, |(name, _)| name)
    }

    /// The partition count of every subscribed topic.
    fn partition_counts(&self, image: &Image) -> BTreeMap<TopicId, i32> {
        let count = |topic: &Topic| i32::try_from(topic.partition_count()).expect("partitions are numbered by an i32");
        self.wanted_by_any().filter_map(|name| image.topic(name)).map(|topic| (topic.id, count(topic))).collect()
    }

    /// The targets that change, if they can be found without visiting every member.
    fn adjust_targets(&self, partition_counts: &BTreeMap<TopicId, i32>) -> Option<BTreeMap<MemberId, Assignment>> {
        if self.preferred_assignor() != assignor::UNIFORM || self.totals.subscriptions.iter().nth(1).is_some() {
            return None;
        }
        let free = self.totals.untargeted(partition_counts)?;
        Some(assignor::rebalance(self.totals.loads.clone(), free, |member| self.target(member)))
    }

    fn compute_targets(
        &self,
        image: &Image,
        partition_counts: BTreeMap<TopicId, i32>,
    ) -> BTreeMap<MemberId, Assignment> {
        let subscribers = self.members().map(|member| {
            let topics = self.subscribed_ids(member, image);
            let target = self.target(&member.id);
            Subscriber { id: member.id.clone(), instance_id: member.instance_id.clone(), topics, target }
        });
        let subscribers = subscribers.collect();
        assignor::assign(self.preferred_assignor(), &Input { subscribers, partition_counts })
    }
}
