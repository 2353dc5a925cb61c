//! Brokers that report a full disk.

use super::*;

fn cluster() -> Cluster {
    let mut cluster = Cluster::new(3);
    cluster.create("t", &[1, 2, 3]);
    cluster
}

fn report_full(cluster: &mut Cluster, broker: i32) {
    let current_metadata_offset = cluster.offset;
    cluster.send(broker, BrokerHeartbeatRequest { current_metadata_offset, is_disk_full: true, ..Default::default() });
}

fn hand_over(cluster: &mut Cluster, isr: &[i32], successor: i32) {
    let (leader, proposal) = cluster.proposal("t", isr);
    assert_eq!(cluster.propose("t", leader, PartitionData { successor, ..proposal }), ErrorCode::NewLeaderElected);
}

#[test]
fn a_full_broker_hands_over_and_stays_only_in_the_isrs_that_need_it() {
    let mut cluster = cluster();
    report_full(&mut cluster, 1);
    cluster.check("t", "on 1,2,3 isr 1,2,3 led by 1 in 0");
    hand_over(&mut cluster, &[1, 2, 3], 2);
    cluster.check("t", "on 1,2,3 isr 2,3 led by 2 in 1");

    report_full(&mut cluster, 2);
    hand_over(&mut cluster, &[2, 3], 3);
    cluster.check("t", "on 1,2,3 isr 2,3 led by 3 in 2");
    report_full(&mut cluster, 3);
    cluster.check("t", "on 1,2,3 isr 2,3 led by 3 in 2");
}

/// Until the partition epoch changes, the leader's high watermark waits for the member that it has proposed.
#[test]
fn a_proposal_to_add_a_full_broker_ends_without_it() {
    let mut cluster = cluster();
    report_full(&mut cluster, 3);
    let before = cluster.partition("t").partition_epoch;
    assert_eq!(cluster.alter("t", &[1, 2, 3]), ErrorCode::None);
    cluster.check("t", "on 1,2,3 isr 1,2 led by 1 in 0");
    assert!(cluster.partition("t").partition_epoch > before);

    cluster.beat(3);
    assert_eq!(cluster.alter("t", &[1, 2, 3]), ErrorCode::None);
    cluster.check("t", "on 1,2,3 isr 1,2,3 led by 1 in 0");
}

#[test]
fn new_partitions_avoid_a_full_broker() {
    let mut cluster = cluster();
    report_full(&mut cluster, 1);
    cluster.create("assigned", &[1, 2, 3]);
    cluster.check("assigned", "on 1,2,3 isr 2,3 led by 2 in 0");
    cluster.create_topic(wanted("placed", 1, 2));
    assert!(!cluster.partition("placed").replicas.contains(&BrokerId(1)));
}
