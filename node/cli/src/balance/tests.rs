use std::collections::BTreeSet;

use proptest::collection::vec;
use proptest::prelude::*;

use super::*;

const TOLERANCE: u8 = 5;

/// Eligible brokers 0, 1, ..., one for each letter, which is its rack.
fn brokers(racks: &str) -> Vec<Broker> {
    racks.chars().zip(0..).map(|(rack, id)| Broker { id, rack: Some(rack.to_string()), is_eligible: true }).collect()
}

/// A topic whose partitions lie round-robin on the first `spread` brokers.
fn topic(topic: usize, sizes: impl IntoIterator<Item = u64>, factor: i32, spread: i32) -> Vec<Partition> {
    let partition = |(bytes, index): (u64, i32)| Partition {
        topic,
        bytes,
        replicas: (0..factor).map(|replica| (index + replica) % spread).collect(),
        is_pinned: false,
    };
    sizes.into_iter().zip(0..).map(partition).collect()
}

fn balanced(brokers: &[Broker], partitions: &[Partition]) -> Vec<Partition> {
    let mut after = partitions.to_vec();
    for change in plan(brokers, partitions, TOLERANCE) {
        after[change.partition].replicas = change.replicas;
    }
    after
}

/// For each broker, the sum of `weight(partition, position of its replica)`.
fn totals(brokers: &[Broker], partitions: &[Partition], weight: impl Fn(&Partition, usize) -> u64) -> Vec<u64> {
    let mut totals = vec![0; brokers.len()];
    for partition in partitions {
        for (at, broker) in partition.replicas.iter().enumerate() {
            totals[*broker as usize] += weight(partition, at);
        }
    }
    totals
}

fn sizes(brokers: &[Broker], partitions: &[Partition]) -> Vec<u64> {
    totals(brokers, partitions, |partition, _| partition.bytes)
}

fn copied(before: &[Partition], after: &[Partition]) -> u64 {
    let added = |old: &Partition, new: &Partition| new.replicas.iter().filter(|id| !old.replicas.contains(id)).count();
    before.iter().zip(after).map(|(old, new)| old.bytes * added(old, new) as u64).sum()
}

/// The number of replicas in each rack, the fullest first.
fn crowding(brokers: &[Broker], partition: &Partition) -> Vec<usize> {
    let mut racks = BTreeMap::new();
    partition.replicas.iter().for_each(|id| *racks.entry(&brokers[*id as usize].rack).or_insert(0) += 1);
    let mut counts: Vec<usize> = racks.into_values().collect();
    counts.sort_by_key(|count| Reverse(*count));
    counts
}

#[test]
fn a_fourth_broker_gets_a_quarter_of_bytes_empty_partitions_and_leaders() {
    let brokers = brokers("aaaa");
    let before = [topic(0, [1000; 12], 3, 3), topic(1, [0; 16], 3, 3)].concat();
    let after = balanced(&brokers, &before);
    assert_eq!(sizes(&brokers, &after), [9000; 4]);
    assert_eq!(copied(&before, &after), 9000, "nothing moves between the old brokers");
    assert_eq!(totals(&brokers, &after, |_, _| 1), [21; 4]);
    assert_eq!(totals(&brokers, &after, |_, at| u64::from(at == 0)), [7; 4]);
}

#[test]
fn the_largest_topic_does_not_end_up_on_the_new_broker() {
    let brokers = brokers("aaaa");
    let after = balanced(&brokers, &[topic(0, [1000; 12], 1, 3), topic(1, [500; 72], 1, 3)].concat());
    assert_eq!(totals(&brokers, &after[..12], |_, _| 1), [3; 4]);
}

#[test]
fn racks_take_precedence_over_sizes() {
    let check = |racks: &str, expected: [u64; 4]| {
        let brokers = brokers(racks);
        assert_eq!(sizes(&brokers, &balanced(&brokers, &topic(0, [1; 12], 3, 3))), expected, "{racks}");
    };
    check("abca", [6, 12, 12, 6]);
    check("aaab", [8, 8, 8, 12]);
    check("abcd", [9, 9, 9, 9]);
}

#[test]
fn leadership_is_relayed_between_brokers_that_share_no_partition() {
    let partition = |replicas: [i32; 2]| Partition { topic: 0, bytes: 1, replicas: replicas.into(), is_pinned: false };
    let (brokers, before) = (brokers("aaaa"), [[0, 1], [0, 2], [1, 3], [2, 3]].map(partition));
    assert_eq!(totals(&brokers, &balanced(&brokers, &before), |_, at| u64::from(at == 0)), [1; 4]);
}

#[test]
fn a_move_that_only_shifts_the_imbalance_is_not_made() {
    assert_eq!(plan(&brokers("aa"), &topic(0, [1000, 10], 1, 1), TOLERANCE).len(), 1);
    assert_eq!(plan(&brokers("aaaa"), &topic(0, [1000], 3, 3), TOLERANCE), []);
    assert_eq!(plan(&[], &topic(0, [1000], 3, 3), TOLERANCE), []);
    assert_eq!(plan(&brokers("a"), &[], TOLERANCE), []);
}

#[test]
fn thousands_of_brokers_in_unequal_racks_are_planned() {
    let brokers = brokers(&["abc".repeat(300), "a".repeat(1100)].concat());
    let after = balanced(&brokers, &topic(0, (0..4000).map(|index| 1000 + index % 97), 3, 900));
    assert!(sizes(&brokers, &after).iter().all(|bytes| *bytes > 0));
}

/// Any brokers, and any assignment to them.
fn any_cluster() -> impl Strategy<Value = (Vec<Broker>, Vec<Partition>)> {
    vec((proptest::option::of(0..3u8), proptest::bool::weighted(0.85)), 1..8).prop_flat_map(|drawn| {
        let broker = |((rack, is_eligible), id): ((Option<u8>, bool), i32)| Broker {
            id,
            rack: rack.map(|rack| rack.to_string()),
            is_eligible,
        };
        let brokers: Vec<Broker> = drawn.into_iter().zip(0..).map(broker).collect();
        let ids: Vec<i32> = brokers.iter().map(|broker| broker.id).collect();
        let replicas = proptest::sample::subsequence(ids, 1..=brokers.len().min(4)).prop_shuffle();
        let bytes = prop_oneof![Just(0), 0..1000u64, 0..1_000_000u64];
        let partition = (0..4usize, bytes, replicas, proptest::bool::weighted(0.1))
            .prop_map(|(topic, bytes, replicas, is_pinned)| Partition { topic, bytes, replicas, is_pinned });
        (Just(brokers), vec(partition, 0..40))
    })
}

proptest! {
    #[test]
    fn a_plan_keeps_factors_racks_and_what_may_not_move((brokers, before) in any_cluster()) {
        for (old, new) in before.iter().zip(&balanced(&brokers, &before)) {
            let (was, is) = (BTreeSet::from_iter(&old.replicas), BTreeSet::from_iter(&new.replicas));
            prop_assert_eq!((is.len(), new.replicas.len()), (was.len(), was.len()));
            prop_assert!(was.symmetric_difference(&is).all(|id| brokers[**id as usize].is_eligible));
            prop_assert!(!old.is_pinned || old.replicas == new.replicas);
            let (was, is) = (crowding(&brokers, old), crowding(&brokers, new));
            prop_assert!(is.len() >= was.len() && is[0] <= was[0], "racks {was:?} became {is:?}");
        }
    }

    #[test]
    fn partitions_use_as_many_racks_as_they_can((mut brokers, before) in any_cluster()) {
        brokers.iter_mut().for_each(|broker| broker.is_eligible = true);
        let racks = brokers.iter().map(|broker| &broker.rack).collect::<BTreeSet<_>>().len();
        for partition in balanced(&brokers, &before).iter().filter(|partition| !partition.is_pinned) {
            prop_assert_eq!(crowding(&brokers, partition).len(), racks.min(partition.replicas.len()));
        }
    }

    #[test]
    fn a_balanced_cluster_needs_no_second_plan((brokers, before) in any_cluster()) {
        prop_assert_eq!(plan(&brokers, &balanced(&brokers, &before), TOLERANCE), []);
    }

    #[test]
    fn new_brokers_get_their_share_and_little_else_moves(
        drawn in vec(500..1500u64, 100..200), factor in 1..=3, old in 3..6, new in 1..3,
    ) {
        let brokers = brokers(&"a".repeat((old + new) as usize));
        let before = topic(0, drawn, factor, old);
        let after = balanced(&brokers, &before);
        let (was, is) = (sizes(&brokers, &before), sizes(&brokers, &after));
        let mean = was.iter().sum::<u64>() / brokers.len() as u64;
        let gap = is.iter().max().unwrap() - is.iter().min().unwrap();
        prop_assert!(gap <= (mean * u64::from(TOLERANCE) / 100).max(1500 * 3 / 2), "{was:?} became {is:?}");
        let needed: u64 = was.iter().map(|bytes| mean.saturating_sub(*bytes)).sum();
        prop_assert!(copied(&before, &after) <= needed + needed / 10 + 1500 * new as u64, "{was:?} became {is:?}");
    }
}
