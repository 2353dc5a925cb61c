//! Partitions that are reassigned away from a broker and back, and logs that an operator has removed.

use super::*;

/// A cluster in which broker 3 has a replica with three records.
fn three_records() -> Cluster {
    let mut cluster = Cluster::new(3, 1);
    for value in ["a", "b", "c"] {
        cluster.produce(value);
        cluster.settle();
    }
    cluster
}

impl Cluster {
    fn place(&mut self, replicas: &[i32]) {
        self.controller.place(replicas);
        self.publish();
        self.settle();
    }

    /// Nothing but the partition's own directory is left.
    fn check_directories(&mut self) {
        for (id, node) in &self.nodes {
            let expected = usize::from(node.has_replica());
            assert_eq!(node.directories().len(), expected, "broker {id} has {:?}", node.directories());
        }
    }
}

/// Regression: the recovery point of the removed log prevented every start of the broker.
#[test]
fn a_partition_that_comes_back_while_its_broker_is_down_is_replicated_again() {
    let mut cluster = three_records();
    cluster.place(&[1, 2]);
    assert!(!cluster.node(3).has_replica());
    cluster.check_directories();
    cluster.kill(3, false);
    cluster.place(&[1, 2, 3]);
    cluster.start(3);
    cluster.pass(Duration::from_secs(2));
    cluster.check_converged();
    cluster.check_directories();
}

/// Regression: the old log's fsync was credited to the new log.
#[test]
fn a_partition_that_goes_and_comes_back_during_one_sync_is_replicated_again() {
    let mut cluster = Cluster::new(3, 1);
    cluster.produce("a");
    cluster.settle();
    cluster.stuck_disks = vec![3];
    cluster.produce("b");
    cluster.settle();
    assert!(cluster.node(3).is_syncing());
    for replicas in [&[1, 2][..], &[1, 2, 3], &[1, 2], &[1, 2, 3]] {
        cluster.place(replicas);
    }
    cluster.stuck_disks.clear();
    cluster.pass(Duration::from_secs(2));
    cluster.check_converged();
    cluster.check_directories();
}

/// Regression: the first renamed directory had the name that the second one needed.
#[test]
fn a_partition_that_goes_while_its_log_begins_again_can_come_back_and_go() {
    let mut cluster = Cluster::new(3, 1);
    cluster.produce("a");
    cluster.settle();
    cluster.stuck_disks = vec![3];
    cluster.node(3).restart_log();
    cluster.settle();
    cluster.place(&[1, 2]);
    cluster.stuck_disks.clear();
    cluster.settle();
    cluster.check_directories();
    cluster.place(&[1, 2, 3]);
    cluster.pass(Duration::from_secs(2));
    cluster.check_converged();
    cluster.place(&[1, 2]);
    cluster.check_directories();
    cluster.check_acknowledged(1);
}

/// An earlier version has left a renamed directory under the name that the next one would get.
#[test]
fn a_directory_that_was_left_over_is_in_nobodys_way() {
    let mut cluster = three_records();
    cluster.kill(3, false);
    let left_over = format!("{}.deleted", cluster.node(3).directories()[0]);
    cluster.node(3).make_directory(&left_over);
    cluster.start(3);
    cluster.settle();
    cluster.node(3).make_directory(&left_over);
    cluster.node(3).restart_log();
    cluster.pass(Duration::from_secs(2));
    cluster.check_converged();
    assert_eq!(cluster.node(3).directories().len(), 2, "the next start removes it");
    cluster.kill(3, false);
    cluster.start(3);
    cluster.pass(Duration::from_secs(2));
    cluster.check_converged();
    cluster.check_directories();
}

/// Power is lost at every step of the reassignment and its reversal. Directory entries survive without the recovery
/// points, or the other way round.
#[test]
fn a_partition_that_goes_and_comes_back_before_power_is_lost_is_replicated_again() {
    for syncs in 0..8 {
        for (are_names_kept, are_points_kept) in [(false, false), (false, true), (true, false), (true, true)] {
            for comes_back_first in [false, true] {
                let mut cluster = three_records();
                cluster.stuck_disks = vec![3];
                cluster.place(&[1, 2]);
                cluster.end_syncs_of(3, syncs / 2);
                if comes_back_first {
                    cluster.place(&[1, 2, 3]);
                    cluster.end_syncs_of(3, syncs - syncs / 2);
                }
                cluster.node(3).lose_power(are_names_kept, are_points_kept);
                cluster.kill(3, true);
                cluster.stuck_disks.clear();
                cluster.place(&[1, 2, 3]);
                cluster.start(3);
                cluster.pass(Duration::from_secs(2));
                cluster.check_converged();
                cluster.check_directories();
            }
        }
    }
}

/// Regression: the log of a topic that was deleted while the broker was down stayed on disk forever.
#[test]
fn what_a_broker_has_of_a_partition_that_left_while_it_was_down_goes() {
    let mut cluster = three_records();
    cluster.kill(3, false);
    cluster.node(3).become_member(7);
    cluster.start(3);
    cluster.pass(Duration::from_secs(2));
    cluster.kill(3, false);
    cluster.place(&[1, 2]);
    cluster.start(3);
    cluster.settle();
    cluster.check_directories();
    assert!(cluster.node(3).events.iter().any(|event| matches!(event, Event::OldDirectoryRemoved { .. })));
}

/// A node that rejoins may get metadata that never had the topic, so this may be the only replica of its records.
#[test]
fn a_directory_that_the_metadata_may_never_have_known_stays() {
    let mut cluster = three_records();
    cluster.kill(3, false);
    cluster.node(3).become_member(7);
    cluster.start(3);
    cluster.pass(Duration::from_secs(2));
    cluster.kill(3, false);
    cluster.node(3).become_member(8);
    cluster.place(&[1, 2]);
    for _ in 0..2 {
        cluster.start(3);
        cluster.pass(Duration::from_secs(2));
        assert_eq!((cluster.node(3).has_replica(), cluster.node(3).directories().len()), (false, 1));
        cluster.kill(3, false);
    }
    assert!(cluster.node(3).events.iter().any(|event| matches!(event, Event::StrayDirectory { .. })));
}

/// Regression: the broker did not start after the remedy that the error message for a corrupt log advises.
#[test]
fn a_log_that_was_moved_away_is_replicated_again() {
    let mut cluster = three_records();
    cluster.kill(3, false);
    cluster.fence(3);
    cluster.settle();
    cluster.node(3).move_partition_away();
    cluster.start(3);
    cluster.pass(Duration::from_secs(2));
    cluster.check_converged();
}

/// Regression: the recovery point was written only by the next fsync, and nothing requested one.
#[test]
fn the_first_fsync_is_soon_followed_by_a_recovery_point() {
    let mut cluster = Cluster::new(3, 1);
    cluster.produce("a");
    cluster.settle();
    for id in 1..=3 {
        assert_eq!(cluster.node(id).recovery_point(), Some(Offset(1)), "broker {id}");
    }
}

/// Regression: the shard to which the metadata log's id maps treated that log as a removed partition.
#[test]
fn shards_leave_the_recovery_point_of_the_metadata_alone() {
    let mut cluster = three_records();
    cluster.kill(3, false);
    cluster.node(3).claim_metadata(Offset(7));
    cluster.start(3);
    cluster.pass(Duration::from_secs(2));
    cluster.kill(3, false);
    assert_eq!(cluster.node(3).claimed_of_metadata(), Some(Offset(7)));
}
