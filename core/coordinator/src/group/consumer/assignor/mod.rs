//! The server-side assignors.

mod incremental;
mod range;
mod uniform;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use highwater_base::ids::TopicId;
pub(super) use incremental::rebalance;

use super::Assignment;
use crate::group::MemberId;

/// The assignor that balances partition counts.
pub(super) const UNIFORM: &str = "uniform";

/// The assignor of groups whose members request none.
pub(super) const DEFAULT: &str = UNIFORM;

/// The input of an assignor.
pub(super) struct Input {
    /// The members and their subscriptions, ordered by id.
    pub subscribers: Vec<Subscriber>,
    /// The partition count of every subscribed topic.
    pub partition_counts: BTreeMap<TopicId, i32>,
}

/// A member, as an assignor sees it.
pub(super) struct Subscriber {
    pub id: MemberId,
    pub instance_id: Option<Arc<str>>,
    /// The subscribed topics that exist.
    pub topics: BTreeSet<TopicId>,
    /// Its previous target assignment.
    pub target: Arc<Assignment>,
}

/// Whether there is an assignor of this name.
pub(super) fn is_supported(name: &str) -> bool {
    matches!(name, UNIFORM | "range")
}

/// Computes each member's target assignment.
pub(super) fn assign(assignor: &str, input: &Input) -> BTreeMap<MemberId, Assignment> {
    let targets = match assignor {
        "range" => range::assign(input),
        _ => uniform::assign(input),
    };
    input.subscribers.iter().map(|subscriber| Arc::clone(&subscriber.id)).zip(targets).collect()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::group::consumer::ConsumerMember;
    use crate::group::consumer::totals::Totals;

    fn input(counts: &[i32], wanted: &[Vec<u8>], targets: &[Assignment]) -> Input {
        let topic = |index: u8| TopicId(u128::from(index) + 1);
        let subscribers = wanted.iter().enumerate().map(|(index, topics)| Subscriber {
            id: format!("m{index}").into(),
            instance_id: None,
            topics: topics.iter().copied().map(topic).collect(),
            target: Arc::new(targets.get(index).cloned().unwrap_or_default()),
        });
        let partition_counts = (0..).zip(counts).map(|(index, count)| (topic(index), *count)).collect();
        Input { subscribers: subscribers.collect(), partition_counts }
    }

    fn loads(targets: &BTreeMap<MemberId, Assignment>) -> Vec<usize> {
        targets.values().map(|target| target.values().map(BTreeSet::len).sum()).collect()
    }

    fn moved(before: &BTreeMap<MemberId, Assignment>, after: &BTreeMap<MemberId, Assignment>) -> usize {
        let partitions = |targets: &BTreeMap<MemberId, Assignment>| {
            let mut all = BTreeMap::new();
            for (member, target) in targets {
                all.extend(
                    target
                        .iter()
                        .flat_map(|(topic, indexes)| indexes.iter().map(|index| ((*topic, *index), member.clone()))),
                );
            }
            all
        };
        let after = partitions(after);
        partitions(before)
            .iter()
            .filter(|(partition, member)| after.get(*partition).is_some_and(|now| now != *member))
            .count()
    }

    #[test]
    fn uniform_moves_no_more_than_it_must() {
        let first = assign("uniform", &input(&[6, 6], &[vec![0, 1]], &[]));
        assert_eq!(loads(&first), [12]);
        let targets: Vec<_> = first.values().cloned().collect();
        let four = input(&[6, 6], &vec![vec![0, 1]; 4], &targets);
        let second = assign("uniform", &four);
        assert_eq!(loads(&second), [3, 3, 3, 3]);
        assert_eq!(moved(&first, &second), 9);
        let targets: Vec<_> = second.values().cloned().collect();
        let third = assign("uniform", &input(&[6, 6], &vec![vec![0, 1]; 2], &targets));
        assert_eq!(loads(&third), [6, 6]);
        assert_eq!(moved(&second, &third), 6, "only what belonged to who left");
    }

    #[test]
    fn range_gives_runs_in_the_order_of_the_members() {
        let targets = assign("range", &input(&[5, 2], &[vec![0, 1], vec![0, 1], vec![0]], &[]));
        let text: Vec<_> =
            targets.values().map(|target| format!("{:?}", target.values().collect::<Vec<_>>())).collect();
        assert_eq!(text, ["[{0, 1}, {0}]", "[{2, 3}, {1}]", "[{4}]"]);
    }

    proptest! {
        /// Members join and leave, and topics grow.
        #[test]
        fn the_incremental_assignor_balances_and_moves_no_more_than_the_full_one(
            steps in prop::collection::vec((prop::collection::btree_set(0..9u8, 1..9), 0..4i32, 0..4i32), 1..5),
        ) {
            let (mut targets, mut counts) = (BTreeMap::<MemberId, Assignment>::new(), [0, 0]);
            for (members, first_growth, second_growth) in steps {
                counts = [counts[0] + first_growth * 3, counts[1] + second_growth];
                let ids = members.iter().map(|number| MemberId::from(format!("m{number}")));
                let before: BTreeMap<_, _> =
                    ids.map(|id| (id.clone(), targets.remove(&id).unwrap_or_default())).collect();
                let mut totals = Totals::default();
                for (id, target) in &before {
                    totals.set_member(&ConsumerMember::new(id), target, true);
                    totals.set_target(target, true);
                }
                let kept: Vec<_> = before.values().cloned().collect();
                let input = input(&counts, &vec![vec![0, 1]; kept.len()], &kept);
                let free = totals.untargeted(&input.partition_counts).unwrap();
                targets = before.clone();
                targets.extend(rebalance(totals.loads, free, |id| Arc::new(before[id].clone())));

                let full: BTreeMap<_, _> = before.keys().cloned().zip(uniform::assign(&input)).collect();
                let sorted_loads = |targets| loads(targets).into_iter().collect::<std::collections::BinaryHeap<_>>();
                prop_assert_eq!(sorted_loads(&targets).into_sorted_vec(), sorted_loads(&full).into_sorted_vec());
                prop_assert!(moved(&before, &targets) <= moved(&before, &full));
                let mut after = Totals::default();
                targets.values().for_each(|target| after.set_target(target, true));
                prop_assert_eq!(after.untargeted(&input.partition_counts), Some(Vec::new()));
            }
        }

        #[test]
        fn every_wanted_partition_has_one_owner_that_wants_it(
            counts in prop::collection::vec(0..9i32, 4),
            wanted in prop::collection::vec(prop::collection::vec(0..4u8, 0..4), 1..6),
            earlier in prop::collection::vec(prop::collection::vec(0..4u8, 0..4), 1..6),
            assignor in prop::sample::select(vec!["uniform", "range"]),
        ) {
            let before: Vec<_> = assign(assignor, &input(&counts, &earlier, &[])).into_values().collect();
            let input = input(&counts, &wanted, &before);
            let targets = assign(assignor, &input);
            let mut owned = BTreeSet::new();
            for subscriber in &input.subscribers {
                for (topic, indexes) in &targets[&subscriber.id] {
                    prop_assert!(subscriber.topics.contains(topic));
                    prop_assert!(indexes.iter().all(|index| owned.insert((*topic, *index))));
                }
            }
            let wanted: BTreeSet<_> = input.subscribers.iter().flat_map(|one| &one.topics).collect();
            let all: usize = wanted.iter().map(|topic| input.partition_counts[topic] as usize).sum();
            prop_assert_eq!(owned.len(), all);
            if assignor == "uniform" {
                let loads = loads(&targets);
                for (subscriber, load) in input.subscribers.iter().zip(&loads) {
                    for (other, other_load) in input.subscribers.iter().zip(&loads) {
                        let could_take = targets[&subscriber.id].keys().any(|topic| other.topics.contains(topic));
                        prop_assert!(!could_take || *load <= other_load + 1, "{:?}", loads);
                    }
                }
            }
        }
    }
}
