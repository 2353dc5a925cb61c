//! Partitions that leave a broker and come back, and logs that somebody has moved away.

use super::*;

/// Broker 3 has a copy of three records, or had one.
fn three_records() -> World {
    let mut world = World::new(3, 1);
    for value in ["a", "b", "c"] {
        world.produce(value);
        world.settle();
    }
    world
}

impl World {
    fn place(&mut self, replicas: &[i32]) {
        self.controller.place(replicas);
        self.publish();
        self.settle();
    }

    /// Nothing but the partition's own directory is left.
    fn check_directories(&mut self) {
        for (id, node) in &self.nodes {
            let expected = usize::from(node.has_copy());
            assert_eq!(node.directories().len(), expected, "broker {id} has {:?}", node.directories());
        }
    }
}

/// The recovery point of the log that had gone kept the broker from starting, every time.
#[test]
fn a_partition_that_comes_back_while_its_broker_is_down_is_copied_again() {
    let mut world = three_records();
    world.place(&[1, 2]);
    assert!(!world.node(3).has_copy());
    world.check_directories();
    world.kill(3, false);
    world.place(&[1, 2, 3]);
    world.start(3);
    world.pass(Duration::from_secs(2));
    world.check_converged();
    world.check_directories();
}

/// The sync that the old log had asked for ended on the new one.
#[test]
fn a_partition_that_goes_and_comes_back_during_one_sync_is_copied_again() {
    let mut world = World::new(3, 1);
    world.produce("a");
    world.settle();
    world.stuck_disks = vec![3];
    world.produce("b");
    world.settle();
    assert!(world.node(3).is_syncing());
    for replicas in [&[1, 2][..], &[1, 2, 3], &[1, 2], &[1, 2, 3]] {
        world.place(replicas);
    }
    world.stuck_disks.clear();
    world.pass(Duration::from_secs(2));
    world.check_converged();
    world.check_directories();
}

/// What was put aside first was in the way of what was to be put aside then.
#[test]
fn a_partition_that_goes_while_its_log_begins_again_can_come_back_and_go() {
    let mut world = World::new(3, 1);
    world.produce("a");
    world.settle();
    world.stuck_disks = vec![3];
    let now = world.now;
    world.node(3).put_log_aside(now);
    world.settle();
    world.place(&[1, 2]);
    world.stuck_disks.clear();
    world.settle();
    world.check_directories();
    world.place(&[1, 2, 3]);
    world.pass(Duration::from_secs(2));
    world.check_converged();
    world.place(&[1, 2]);
    world.check_directories();
    world.check_acknowledged(1);
}

/// An earlier version has left a directory that it had put aside, under the name that the next one would get.
#[test]
fn a_directory_that_was_left_over_is_in_nobodys_way() {
    let mut world = three_records();
    world.kill(3, false);
    let left_over = format!("{}.deleted", world.node(3).directories()[0]);
    world.node(3).make_directory(&left_over);
    world.start(3);
    world.settle();
    let now = world.now;
    world.node(3).make_directory(&left_over);
    world.node(3).put_log_aside(now);
    world.pass(Duration::from_secs(2));
    world.check_converged();
    assert_eq!(world.node(3).directories().len(), 2, "the next start removes it");
    world.kill(3, false);
    world.start(3);
    world.pass(Duration::from_secs(2));
    world.check_converged();
    world.check_directories();
}

/// Power is lost at every point on the way out and back, and keeps names without what the recovery points say, or the
/// other way round.
#[test]
fn a_partition_that_goes_and_comes_back_before_power_is_lost_is_copied_again() {
    for syncs in 0..8 {
        for (are_names_kept, are_points_kept) in [(false, false), (false, true), (true, false), (true, true)] {
            for comes_back_first in [false, true] {
                let mut world = three_records();
                world.stuck_disks = vec![3];
                world.place(&[1, 2]);
                world.end_syncs_of(3, syncs / 2);
                if comes_back_first {
                    world.place(&[1, 2, 3]);
                    world.end_syncs_of(3, syncs - syncs / 2);
                }
                world.node(3).lose_power(are_names_kept, are_points_kept);
                world.kill(3, true);
                world.stuck_disks.clear();
                world.place(&[1, 2, 3]);
                world.start(3);
                world.pass(Duration::from_secs(2));
                world.check_converged();
                world.check_directories();
            }
        }
    }
}

/// What a broker had of a topic that was deleted while it was down stayed on its disk for ever.
#[test]
fn what_a_broker_has_of_a_partition_that_left_while_it_was_down_goes() {
    let mut world = three_records();
    world.kill(3, false);
    world.node(3).become_member(7);
    world.start(3);
    world.pass(Duration::from_secs(2));
    world.kill(3, false);
    world.place(&[1, 2]);
    world.start(3);
    world.settle();
    world.check_directories();
    assert!(world.node(3).events.iter().any(|event| matches!(event, Event::OldDirectoryRemoved { .. })));
}

/// Who joins anew may get metadata that never knew of the topic: its records may be nowhere else.
#[test]
fn a_directory_that_the_metadata_may_never_have_known_stays() {
    let mut world = three_records();
    world.kill(3, false);
    world.node(3).become_member(7);
    world.start(3);
    world.pass(Duration::from_secs(2));
    world.kill(3, false);
    world.node(3).become_member(8);
    world.place(&[1, 2]);
    for _ in 0..2 {
        world.start(3);
        world.pass(Duration::from_secs(2));
        assert_eq!((world.node(3).has_copy(), world.node(3).directories().len()), (false, 1));
        world.kill(3, false);
    }
    assert!(world.node(3).events.iter().any(|event| matches!(event, Event::StrayDirectory { .. })));
}

/// The remedy that the message about a damaged log tells ended in a broker that did not start.
#[test]
fn a_log_that_was_moved_away_is_copied_again() {
    let mut world = three_records();
    world.kill(3, false);
    world.fence(3);
    world.settle();
    world.node(3).move_partition_away();
    world.start(3);
    world.pass(Duration::from_secs(2));
    world.check_converged();
}

/// What was synced last was claimed by the next sync only, which nobody had a reason to ask for.
#[test]
fn it_is_claimed_soon_that_there_is_something_to_lose() {
    let mut world = World::new(3, 1);
    world.produce("a");
    world.settle();
    for id in 1..=3 {
        assert_eq!(world.node(id).recovery_point(), Some(Offset(1)), "broker {id}");
    }
}

/// The shard that would own the metadata's log, were it a partition, took it for one that is gone.
#[test]
fn shards_leave_the_recovery_point_of_the_metadata_alone() {
    let mut world = three_records();
    world.kill(3, false);
    world.node(3).claim_metadata(Offset(7));
    world.start(3);
    world.pass(Duration::from_secs(2));
    world.kill(3, false);
    assert_eq!(world.node(3).claimed_of_metadata(), Some(Offset(7)));
}
