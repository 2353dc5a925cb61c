//! Kafka's `range` assignor, which the group leader runs.

use std::collections::BTreeMap;
use std::ops::Range;

use highwater_wire::consumer_protocol::TopicPartition;
use highwater_wire::join_group::JoinGroupResponseMember;
use highwater_wire::sync_group::SyncGroupRequestAssignment;
use highwater_wire::{ConsumerProtocolAssignment, ConsumerProtocolSubscription, EncodeError};

use super::requests::CONSUMER_PROTOCOL_VERSION;
use crate::metadata::{Metadata, may_pass};

/// The subscribers of each topic, in assignment order. A member with an unreadable subscription gets nothing.
pub(super) fn subscribers(members: &[JoinGroupResponseMember]) -> BTreeMap<String, Vec<&str>> {
    let mut subscribers: BTreeMap<String, Vec<&str>> = BTreeMap::new();
    for member in members {
        let subscription = ConsumerProtocolSubscription::from_bytes(&member.metadata);
        for topic in subscription.map(|subscription| subscription.topics).unwrap_or_default() {
            subscribers.entry(topic).or_default().push(&member.member_id);
        }
    }
    subscribers.values_mut().for_each(|members| members.sort_unstable());
    subscribers
}

/// The partition count of each topic, 0 for a missing topic; `None` while metadata is pending.
pub(super) fn partition_counts<'a>(
    topics: impl Iterator<Item = &'a String>,
    metadata: &mut Metadata,
) -> Option<BTreeMap<String, usize>> {
    let mut counts = BTreeMap::new();
    let mut are_known = true;
    for topic in topics {
        match partition_count(topic, metadata) {
            Some(count) => _ = counts.insert(topic.clone(), count),
            None => are_known = false,
        }
    }
    are_known.then_some(counts)
}

/// The same for one topic, which is watched from now on.
pub(super) fn partition_count(topic: &str, metadata: &mut Metadata) -> Option<usize> {
    metadata.watch(topic, false);
    metadata.partition_count(topic)?.map_or_else(|code| (!may_pass(code)).then_some(0), Some)
}

/// An assignment for each member.
///
/// # Errors
/// An assignment cannot be encoded.
pub(super) fn by_range(
    members: &[JoinGroupResponseMember],
    subscribers: &BTreeMap<String, Vec<&str>>,
    counts: &BTreeMap<String, usize>,
) -> Result<Vec<SyncGroupRequestAssignment>, EncodeError> {
    let mut given: BTreeMap<&str, Vec<TopicPartition>> = BTreeMap::new();
    for (topic, members) in subscribers {
        for (member, partitions) in members.iter().zip(ranges(counts[topic], members.len())) {
            let partitions = partitions.map(|index| i32::try_from(index).expect("an index on the wire")).collect();
            given.entry(member).or_default().push(TopicPartition { topic: topic.clone(), partitions });
        }
    }
    let assignment = |member: &JoinGroupResponseMember| {
        let assigned_partitions = given.remove(member.member_id.as_str()).unwrap_or_default();
        let assignment = ConsumerProtocolAssignment { assigned_partitions, user_data: None };
        let assignment = assignment.to_bytes(CONSUMER_PROTOCOL_VERSION)?;
        Ok(SyncGroupRequestAssignment { member_id: member.member_id.clone(), assignment })
    };
    members.iter().map(assignment).collect()
}

/// Partitions as the consumer protocol lists them.
pub(super) fn listed<'a>(partitions: impl Iterator<Item = &'a crate::TopicPartition>) -> Vec<TopicPartition> {
    let topics = crate::admin::by_topic(partitions.map(|partition| (partition, partition.index.0)));
    topics.into_iter().map(|(topic, partitions)| TopicPartition { topic, partitions }).collect()
}

/// Splits `count` partitions into a range for each of `members`, the first ones longer by one where it does not divide.
pub(super) fn ranges(count: usize, members: usize) -> impl Iterator<Item = Range<usize>> {
    let (each, longer) = (count / members, count % members);
    let start = move |member: usize| member * each + member.min(longer);
    (0..members).map(move |member| start(member)..start(member + 1))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_cover_every_partition_once() {
        let split = |count, members| ranges(count, members).collect::<Vec<_>>();
        assert_eq!(split(7, 3), [0..3, 3..5, 5..7]);
        assert_eq!(split(2, 3), [0..1, 1..2, 2..2]);
        assert_eq!(split(0, 2), [0..0, 0..0]);
    }
}
