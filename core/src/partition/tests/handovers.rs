//! A leader that hands over, as planned or because its disk is full.

use super::*;

/// The controller used to elect a follower at once, and the old leader then truncated these records.
#[test]
fn a_full_leader_hands_over_to_a_follower_that_has_the_records_of_acks_1() {
    let mut cluster = Cluster::new(3, 2);
    cluster.partitioned = vec![2, 3];
    cluster.produce_at(1, "a", Acks::Leader);
    cluster.controller.mark_full(1);
    cluster.publish();
    cluster.settle();
    assert_eq!(cluster.controller.leader(), Some(1));

    cluster.partitioned = vec![2];
    cluster.settle();
    assert_eq!(cluster.controller.leader(), Some(3));
    assert_eq!(cluster.log(3), ["a"]);
}

#[test]
fn a_leader_confirms_its_planned_successor_once_that_has_the_records_of_acks_1() {
    let mut cluster = Cluster::new(3, 2);
    cluster.partitioned = vec![2];
    cluster.produce_at(1, "a", Acks::Leader);
    cluster.controller.plan_successor(2);
    cluster.publish();
    cluster.settle();
    assert_eq!(cluster.controller.leader(), Some(1));

    cluster.partitioned.clear();
    cluster.settle();
    assert_eq!(cluster.controller.leader(), Some(2));
    assert_eq!(cluster.log(2), ["a"]);
}

/// The planned successor was elected at the time limit, although another follower had every record.
#[test]
fn a_leader_that_must_go_confirms_any_follower_that_has_caught_up() {
    let mut cluster = Cluster::new(3, 2);
    cluster.partitioned = vec![2];
    cluster.produce_at(1, "a", Acks::Leader);
    cluster.controller.drain(1);
    cluster.controller.plan_successor(2);
    cluster.publish();
    cluster.settle();
    assert_eq!(cluster.controller.leader(), Some(3));
    assert_eq!(cluster.log(3), ["a"]);
}
