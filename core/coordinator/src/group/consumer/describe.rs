//! ConsumerGroupDescribe.

use std::collections::BTreeSet;

use highwater_metadata::Image;
use highwater_wire::consumer_group_describe::{Assignment as Described, DescribedGroup, Member, TopicPartitions};
use highwater_wire::{ErrorCode, Uuid};

use super::{Assignment, ConsumerGroup, ConsumerMember};
use crate::group::KnownGroups;

/// Describes groups.
pub(in crate::group) fn describe(known: &KnownGroups, ids: &[String]) -> Vec<DescribedGroup> {
    ids.iter().map(|id| describe_one(known, id)).collect()
}

fn describe_one(known: &KnownGroups, id: &str) -> DescribedGroup {
    let group = known.groups.get(id);
    let Some((group, consumer)) = group.and_then(|group| Some((group, group.consumer.as_ref()?))) else {
        let error = if id.is_empty() { ErrorCode::InvalidGroupId } else { ErrorCode::GroupIdNotFound };
        return describe_error(id, error);
    };
    DescribedGroup { last_rebalance: group.describe_rebalance(), ..consumer.describe(id, &known.image) }
}

/// The entry for a group that cannot be described.
pub(in crate::group) fn describe_error(id: &str, error: ErrorCode) -> DescribedGroup {
    DescribedGroup {
        error_code: error.code(),
        error_message: Some(error.description().to_owned()),
        group_id: id.to_owned(),
        ..DescribedGroup::default()
    }
}

impl ConsumerGroup {
    fn describe(&self, id: &str, image: &Image) -> DescribedGroup {
        DescribedGroup {
            group_id: id.to_owned(),
            group_state: self.state().name().to_owned(),
            group_epoch: self.epoch,
            assignment_epoch: self.assignment_epoch,
            assignor_name: self.preferred_assignor().to_owned(),
            members: self.members().map(|member| self.describe_member(member, image)).collect(),
            ..DescribedGroup::default()
        }
    }

    fn describe_member(&self, member: &ConsumerMember, image: &Image) -> Member {
        let text = |text: &Option<std::sync::Arc<str>>| text.as_deref().map(str::to_owned);
        // The member may still read partitions that are pending revocation.
        let mut owned = Assignment::new();
        for (topic, index) in member.owned() {
            owned.entry(topic).or_default().insert(index);
        }

        Member {
            member_id: member.id.to_string(),
            instance_id: text(&member.instance_id),
            rack_id: text(&member.rack_id),
            member_epoch: member.epoch,
            client_id: member.client_id.to_string(),
            client_host: member.client_host.to_string(),
            subscribed_topic_names: member.topics.iter().cloned().collect(),
            // Kafka has no null here, and Java's client wants none.
            subscribed_topic_regex: Some(text(&member.regex).unwrap_or_default()),
            assignment: describe_assignment(&owned, image),
            target_assignment: describe_assignment(&self.target(&member.id), image),
            member_type: i8::from(member.classic.is_none()),
        }
    }
}

/// Deleted topics are omitted, since they have no name.
fn describe_assignment(assignment: &Assignment, image: &Image) -> Described {
    let topic = |(topic, indexes): (&highwater_base::ids::TopicId, &BTreeSet<i32>)| {
        Some(TopicPartitions {
            topic_id: Uuid(topic.0),
            topic_name: image.topic_by_id(*topic)?.name.to_string(),
            partitions: indexes.iter().copied().collect(),
        })
    };
    Described { topic_partitions: assignment.iter().filter_map(topic).collect() }
}
