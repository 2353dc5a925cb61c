//! A leader whose disk is full.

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
