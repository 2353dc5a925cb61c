//! The assignors that a subscriber can offer, and run as its group's leader.

use std::collections::BTreeMap;

use highwater_base::ids::PartitionIndex;

use super::assigning::ranges;
use super::sticky::{self, Candidate};
use crate::boundary::TopicPartition;

/// How a consumer group divides its partitions. The coordinator picks one that all members offer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Assignor {
    /// Balances with few moves, and revokes only the partitions that move (KIP-429).
    CooperativeSticky,
    /// Gives each member a range of each topic. It is eager: every rebalance revokes all partitions.
    Range,
    /// Gives the partitions to the members in turn. It is eager too.
    RoundRobin,
}

impl Assignor {
    /// The assignor's name in the protocol.
    pub fn name(self) -> &'static str {
        match self {
            Self::CooperativeSticky => "cooperative-sticky",
            Self::Range => "range",
            Self::RoundRobin => "roundrobin",
        }
    }

    pub(super) fn is_eager(self) -> bool {
        self != Self::CooperativeSticky
    }

    /// The partitions of each member, given each topic's partition count.
    pub(super) fn shares(self, members: &[Candidate], counts: &BTreeMap<String, usize>) -> Vec<Vec<TopicPartition>> {
        match self {
            Self::CooperativeSticky => sticky::shares(members, counts),
            Self::Range => by_range(members, counts),
            Self::RoundRobin => in_turn(members, counts),
        }
    }
}

fn by_range(members: &[Candidate], counts: &BTreeMap<String, usize>) -> Vec<Vec<TopicPartition>> {
    let mut shares = vec![Vec::new(); members.len()];
    for (topic, count) in counts {
        let subscribers = subscribers(members, topic);
        for (member, range) in subscribers.iter().zip(ranges(*count, subscribers.len())) {
            shares[*member].extend(range.map(|index| partition(topic, index)));
        }
    }
    shares
}

fn in_turn(members: &[Candidate], counts: &BTreeMap<String, usize>) -> Vec<Vec<TopicPartition>> {
    let mut shares = vec![Vec::new(); members.len()];
    let mut turn = 0;
    for (topic, count) in counts {
        let subscribers = subscribers(members, topic);
        for index in 0..*count {
            shares[subscribers[turn % subscribers.len()]].push(partition(topic, index));
            turn += 1;
        }
    }
    shares
}

/// The positions of a topic's subscribers, ordered by member id. That of a static member begins with its instance id.
fn subscribers(members: &[Candidate], topic: &str) -> Vec<usize> {
    let mut subscribers: Vec<_> = (0..members.len()).filter(|member| members[*member].topics.contains(topic)).collect();
    assert!(!subscribers.is_empty(), "only subscribed topics are assigned");
    subscribers.sort_by_key(|member| &members[*member].id);
    subscribers
}

fn partition(topic: &str, index: usize) -> TopicPartition {
    TopicPartition::new(topic, PartitionIndex(i32::try_from(index).expect("partitions are numbered by i32")))
}

#[cfg(test)]
mod tests {
    use highwater_wire::ConsumerProtocolSubscription;

    use super::*;

    #[test]
    fn eager_assignors_follow_member_ids_and_subscriptions() {
        let members = [("second", "a b c"), ("first", "a b")].map(|(id, topics)| {
            let topics = topics.split(' ').map(str::to_owned).collect();
            let subscription = ConsumerProtocolSubscription { topics, ..Default::default() };
            Candidate::new((id.to_owned(), subscription.to_bytes(1).unwrap()))
        });
        let counts = [("a".to_owned(), 3), ("b".to_owned(), 3), ("c".to_owned(), 1)].into();
        let check = |assignor: Assignor, expected: [&str; 2]| {
            let text =
                |share: &Vec<TopicPartition>| share.iter().map(ToString::to_string).collect::<Vec<_>>().join(" ");
            assert_eq!(assignor.shares(&members, &counts).iter().map(text).collect::<Vec<_>>(), expected);
        };
        check(Assignor::Range, ["a-2 b-2 c-0", "a-0 a-1 b-0 b-1"]);
        check(Assignor::RoundRobin, ["a-1 b-0 b-2 c-0", "a-0 a-2 b-1"]);
    }
}
