//! A topic's load spreads over the shards of each broker, and a stopped broker's over the other brokers.

use super::*;

/// Each character is the rack of a broker.
const LAYOUTS: [&str; 10] = ["a", "aa", "aaa", "aaaa", "aaaaa", "aaaaaaaa", "abab", "aabbcc", "aaabbc", "abcabcabcabc"];

/// The brokers have these numbers of shards in turn.
fn cluster(racks: &str, shards: &[u16]) -> Cluster {
    let mut cluster = Cluster::new(0);
    for ((broker, rack), shards) in (1..).zip(racks.chars()).zip(shards.iter().cycle()) {
        cluster.shards = *shards;
        cluster.start_in(broker, Start::Clean, Some(&rack.to_string()));
    }
    cluster
}

fn create(cluster: &mut Cluster, partitions: usize, factor: usize) {
    let topic = wanted("t", partitions.try_into().unwrap(), factor.try_into().unwrap());
    assert_eq!(cluster.create_topic(topic), (0, String::new()));
}

/// How many of the partitions that `is_counted` selects are on each shard of a broker.
fn per_shard(cluster: &Cluster, broker: i32, is_counted: impl Fn(&Partition) -> bool) -> Vec<usize> {
    let image = cluster.controller.image();
    let shards = image.broker(BrokerId(broker)).unwrap().shards;
    let mut counts = vec![0; shards.into()];
    for (topic, index, _) in image.partitions().filter(|(.., partition)| is_counted(partition)) {
        let owner = ShardId::owner_of(PartitionId { topic: topic.id, index }, shards);
        counts[usize::from(owner.0) - 1] += 1;
    }
    counts
}

/// How many of the partitions that prefer `broker` each other broker leads, or is about to lead.
fn heirs(cluster: &Cluster, broker: i32) -> Vec<usize> {
    let mut counts = BTreeMap::<BrokerId, usize>::new();
    for (.., partition) in cluster.controller.image().partitions() {
        if partition.replicas[0] == BrokerId(broker) {
            *counts.entry(partition.successor.or(partition.leader).unwrap()).or_default() += 1;
        }
    }
    assert!(!counts.contains_key(&BrokerId(broker)));
    counts.into_values().collect()
}

/// With four brokers of four shards, one shard of each used to lead all of that broker's partitions.
#[test]
fn a_topic_uses_all_shards_of_each_broker() {
    let shard_counts: [&[u16]; 8] = [&[1], &[2], &[3], &[4], &[6], &[16], &[4, 8], &[2, 3, 4]];
    for racks in LAYOUTS {
        for shards in shard_counts {
            let mut cluster = cluster(racks, shards);
            let shards_multiple = if shards == [2, 3, 4] { 12 } else { usize::from(shards[shards.len() - 1]) };
            create(&mut cluster, racks.len() * shards_multiple, racks.len().min(3));

            for &broker in cluster.running.keys() {
                let led = per_shard(&cluster, broker, |partition| partition.leader == Some(BrokerId(broker)));
                assert!(led.iter().all(|count| *count == led[0]), "{racks} {shards:?}: broker {broker} leads {led:?}");
            }
        }
    }
}

#[test]
fn shards_are_about_even_for_any_number_of_partitions() {
    for racks in LAYOUTS {
        for partitions in [7, 50, 100] {
            let mut cluster = cluster(racks, &[4]);
            create(&mut cluster, partitions, racks.len().min(3));

            for &broker in cluster.running.keys() {
                let led = per_shard(&cluster, broker, |partition| partition.leader == Some(BrokerId(broker)));
                let held = per_shard(&cluster, broker, |partition| partition.replicas.contains(&BrokerId(broker)));
                for counts in [led, held] {
                    let spread = counts.iter().max().unwrap() - counts.iter().min().unwrap();
                    assert!(spread <= 2, "{racks}, {partitions} partitions: broker {broker} has {counts:?}");
                }
            }
        }
    }
}

/// All partitions of a leader used to have the same followers, and the first of those inherited them all.
#[test]
fn the_leaders_of_a_stopped_broker_go_to_all_brokers_that_may_hold_them() {
    const LED: usize = 24;
    let cases = [
        ("aaa", 2, 2),
        ("aaa", 3, 2),
        ("aaaa", 2, 3),
        ("aaaa", 3, 3),
        ("aaaaaa", 3, 5),
        ("abab", 2, 2),
        ("aabbcc", 3, 4),
        ("abcabcabc", 3, 6),
    ];
    for (racks, factor, expected_heirs) in cases {
        for is_killed in [false, true] {
            let mut cluster = cluster(racks, &[4]);
            create(&mut cluster, racks.len() * LED, factor);
            if is_killed {
                cluster.kill(&[2]);
            } else {
                cluster.stop(2);
            }

            let heirs = heirs(&cluster, 2);
            let is_even = heirs.iter().all(|count| *count <= LED.div_ceil(expected_heirs) + 1);
            assert!(heirs.len() == expected_heirs && is_even, "{racks}, {factor} replicas: {heirs:?}");
        }
    }
}

#[test]
fn partitions_with_the_same_replicas_go_to_different_followers() {
    for (topics, partitions) in [(1, 12), (12, 1), (4, 3)] {
        let mut cluster = Cluster::new(3);
        for number in 0..topics {
            let assign = |partition_index| CreatableReplicaAssignment { partition_index, broker_ids: vec![1, 2, 3] };
            let assignments = (0..partitions).map(assign).collect();
            cluster.create_topic(CreatableTopic { assignments, ..wanted(&format!("t{number}"), -1, -1) });
        }

        cluster.stop(1);
        assert_eq!(heirs(&cluster, 1), [6, 6], "{topics} topics");
        cluster.kill(&[1]);
        assert_eq!(heirs(&cluster, 1), [6, 6], "{topics} topics");
    }
}
