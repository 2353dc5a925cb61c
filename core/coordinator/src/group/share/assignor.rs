//! Assigns the partitions of a share group.
//!
//! Every subscriber of a topic gets all its partitions, so that none is idle while records wait. A fetch visits each
//! partition of its member, so those of a large topic are divided instead, and each gets several members. That target is
//! a function of the members and the metadata, so it is not stored. Members learn of a change at different times, so a
//! member keeps a partition until one of its new members has it.

use highwater_metadata::{Image, Topic};
use highwater_wire::Uuid;
use highwater_wire::share_group_heartbeat::TopicPartitions;

use super::{Member, ShareGroup};

/// The name of Kafka's only assignor for share groups.
pub(super) const NAME: &str = "simple";

/// The partitions of one topic for each subscriber, unless [`MEMBERS_MIN`] needs more.
const PARTITIONS_MAX: usize = 64;

/// The members of each partition, if there are as many. The others serve it while one hangs.
const MEMBERS_MIN: usize = 3;

/// A member's next assignment, sorted.
pub(super) fn assign(group: &ShareGroup, member: &str, image: &Image) -> Vec<TopicPartitions> {
    let topics = group.members[member].metadata.subscribed_topic_names.iter().filter_map(|name| image.topic(name));
    let mut assigned: Vec<_> = topics
        .map(|topic| TopicPartitions { topic_id: Uuid(topic.id.0), partitions: assign_topic(group, member, topic) })
        .collect();
    assigned.sort_unstable_by_key(|topic| topic.topic_id.0);
    assigned
}

fn assign_topic(group: &ShareGroup, member: &str, topic: &Topic) -> Vec<i32> {
    let subscribers: Vec<_> = group.members.iter().filter(|(_, member)| member.subscribes_to(topic)).collect();
    let rank = subscribers.iter().position(|(id, _)| &***id == member).expect("the member subscribes to the topic");
    let has = |rank: usize, index: i32| subscribers[rank].1.has_partition(topic, index);

    let is_assigned = |&index: &i32| {
        let target = || target_ranks(index as usize, topic.partition_count(), subscribers.len());
        target().any(|other| other == rank) || has(rank, index) && !target().any(|other| has(other, index))
    };
    (0..topic.partition_count() as i32).filter(is_assigned).collect()
}

/// The subscribers that should read a partition, by their rank in the order of member ids.
fn target_ranks(index: usize, partitions: usize, subscribers: usize) -> impl Iterator<Item = usize> {
    let members = (subscribers * PARTITIONS_MAX / partitions).max(MEMBERS_MIN).min(subscribers);
    (0..members).map(move |place| (index * members + place) % subscribers)
}

impl Member {
    pub(super) fn subscribes_to(&self, topic: &Topic) -> bool {
        self.metadata.subscribed_topic_names.binary_search_by_key(&&*topic.name, String::as_str).is_ok()
    }

    fn has_partition(&self, topic: &Topic, index: i32) -> bool {
        let topics = &self.assignment.assigned_partitions;
        let found = topics.binary_search_by_key(&topic.id.0, |assigned| assigned.topic_id.0);
        found.is_ok_and(|at| topics[at].partitions.binary_search(&index).is_ok())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_subscriber_gets_partitions_and_their_numbers_differ_by_one_at_most() {
        for (partitions, subscribers) in [(1, 100), (6, 1), (6, 4), (6, 6), (6, 10), (100, 7), (1000, 200), (1000, 4)] {
            let mut counts = vec![0; subscribers];
            for rank in (0..partitions).flat_map(|index| target_ranks(index, partitions, subscribers)) {
                counts[rank] += 1;
            }
            counts.sort_unstable();
            assert!(
                counts[0] >= partitions.min(PARTITIONS_MAX / 2) && counts[subscribers - 1] - counts[0] <= 1,
                "{counts:?}"
            );
        }
    }
}
