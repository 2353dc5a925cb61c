//! Elections after a power loss, which may have cost any replica its last write.

use super::*;

/// Brokers with the topic `t` on all of them.
fn cluster(brokers: &[i32]) -> Cluster {
    let mut cluster = Cluster::new(0);
    brokers.iter().for_each(|broker| cluster.start(*broker, Start::Clean));
    cluster.create("t", brokers);
    cluster
}

fn leader(cluster: &Cluster) -> Option<i32> {
    cluster.partition("t").leader.map(|leader| leader.0)
}

/// All brokers lose power, and the leader's last WAL write is damaged. If it led again, the others would truncate
/// acknowledged records.
#[test]
fn after_a_blackout_the_longest_of_two_replicas_leads() {
    let mut cluster = cluster(&[1, 2, 3]);
    cluster.kill(&[1, 2, 3]);
    cluster.start(1, Start::Unclean);
    assert_eq!(cluster.report("t", 1, 0, 299), ErrorCode::None);
    assert_eq!(leader(&cluster), None);
    cluster.start(2, Start::Unclean);
    assert_eq!(leader(&cluster), None);
    cluster.report("t", 2, 0, 300);
    cluster.check("t", "on 1,2,3 isr 2 elr 1,3 led by 2 in 2");
    assert_eq!(cluster.alter("t", &[2, 1]), ErrorCode::None);
    assert!(cluster.partition("t").unverified.is_empty() && cluster.partition("t").reported_logs.is_empty());
}

/// The brokers register before the controller has fenced anybody, so the first of them is not in the ELR.
#[test]
fn after_a_blackout_any_two_replicas_suffice() {
    for (end_offset, expected) in [(299, 3), (300, 3), (301, 1)] {
        let mut cluster = cluster(&[1, 2, 3]);
        [1, 3].into_iter().for_each(|broker| cluster.start(broker, Start::Unclean));
        cluster.kill(&[2]);
        assert_eq!(cluster.partition("t").elr, [3, 2].map(BrokerId));
        cluster.report("t", 3, 0, 300);
        assert_eq!(leader(&cluster), None);
        cluster.report("t", 1, 0, end_offset);
        assert_eq!(leader(&cluster), Some(expected));
    }
}

/// The others may have committed records between its two power losses.
#[test]
fn a_replica_that_left_the_isr_before_the_blackout_verifies_no_other() {
    let mut cluster = cluster(&[1, 2, 3]);
    [1, 1, 3].into_iter().for_each(|broker| cluster.start(broker, Start::Unclean));
    cluster.kill(&[2]);
    cluster.report("t", 1, 0, 100);
    cluster.report("t", 3, 0, 299);
    assert_eq!(leader(&cluster), None);
}

#[test]
fn a_replica_outside_the_elr_does_not_stand_in_for_a_running_member() {
    let mut cluster = cluster(&[1, 2, 3]);
    [1, 3, 2].into_iter().for_each(|broker| cluster.start(broker, Start::Unclean));
    cluster.report("t", 1, 0, 100);
    cluster.report("t", 3, 0, 299);
    assert_eq!(leader(&cluster), None);
    cluster.report("t", 2, 0, 300);
    assert_eq!(leader(&cluster), Some(2));
}

#[test]
fn a_replica_that_was_out_of_sync_verifies_no_other() {
    let mut cluster = cluster(&[1, 2, 3]);
    cluster.kill(&[1]);
    cluster.kill(&[2, 3]);
    [1, 3].into_iter().for_each(|broker| cluster.start(broker, Start::Unclean));
    cluster.report("t", 1, 0, 100);
    cluster.report("t", 3, 0, 299);
    assert_eq!(leader(&cluster), None);
}

#[test]
fn a_replica_that_has_kept_its_page_cache_leads_without_a_comparison() {
    let mut cluster = cluster(&[1, 2, 3]);
    cluster.kill(&[1, 2, 3]);
    cluster.start(1, Start::Unclean);
    cluster.start(2, Start::Killed);
    assert_eq!(leader(&cluster), Some(2));
}

#[test]
fn a_report_counts_only_for_its_leader_epoch_and_until_the_next_power_loss() {
    let mut cluster = cluster(&[1, 2, 3]);
    cluster.kill(&[1, 2, 3]);
    [1, 2].into_iter().for_each(|broker| cluster.start(broker, Start::Unclean));
    let log = LogRange { start_offset: 0, end_offset: 400, last_epoch: 0 };
    let late = PartitionData { leader_epoch: 0, log, ..Default::default() };
    assert_eq!(cluster.propose("t", 1, late), ErrorCode::FencedLeaderEpoch);
    cluster.report("t", 1, 0, 400);
    cluster.start(1, Start::Unclean);
    cluster.report("t", 2, 0, 300);
    assert_eq!(leader(&cluster), None);
    cluster.report("t", 1, 0, 299);
    assert_eq!(leader(&cluster), Some(2));
}

/// With a minimum ISR of one, the broker that registers first leaves the ISR, and the last one alone is eligible.
#[test]
fn the_only_eligible_replica_yields_to_one_that_continues_its_log() {
    for (last_epoch, end_offset, expected) in [(4, 300, 2), (4, 301, 1), (5, 301, 2), (3, 301, 2)] {
        let mut cluster = cluster(&[1, 2]);
        [1, 2].into_iter().for_each(|broker| cluster.start(broker, Start::Unclean));
        cluster.report("t", 2, 4, 300);
        assert_eq!(leader(&cluster), None);
        cluster.report("t", 1, last_epoch, end_offset);
        assert_eq!(leader(&cluster), Some(expected), "{last_epoch} {end_offset}");
        assert!(!cluster.partition("t").is_recovering);
    }
}

#[test]
fn the_only_eligible_replica_does_not_wait_for_replicas_that_are_down() {
    let mut cluster = cluster(&[1, 2]);
    cluster.kill(&[2]);
    cluster.start(1, Start::Unclean);
    assert_eq!(leader(&cluster), Some(1));
}

#[test]
fn an_unclean_election_does_not_wait_for_replicas_that_are_down() {
    let waiting = || {
        let mut cluster = cluster(&[1, 2, 3]);
        cluster.kill(&[1, 2, 3]);
        cluster.start(3, Start::Unclean);
        cluster.report("t", 3, 0, 300);
        cluster
    };
    let (mut requested, mut enabled) = (waiting(), waiting());
    assert_eq!(requested.elect(1, "t"), ErrorCode::None);
    enabled.set("t", "unclean.leader.election.enable", Some("true"));
    assert_eq!([leader(&requested), leader(&enabled)], [Some(3); 2]);
}
