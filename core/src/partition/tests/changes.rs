//! The checks that skip unchanged replicas.

use super::*;

/// Breaks an invariant in a broker's replica, which has been checked before.
fn check_after_damage(broker: i32) {
    let mut cluster = Cluster::new(2, 1);
    let partitions = cluster.node(broker).partitions_mut();
    partitions.check_within(Scope::All);
    partitions.forget_changes();
    assert_eq!(partitions.copies_within(Scope::Changed).count(), 0);

    partitions.replicas.get_mut(PARTITION).unwrap().high_watermark = Offset(9);
    partitions.check_within(Scope::Changed);
}

#[test]
#[should_panic(expected = "nothing beyond the log's end can be seen")]
fn a_leader_is_checked_again_after_a_change() {
    check_after_damage(1);
}

#[test]
#[should_panic(expected = "nothing beyond the log's end can be seen")]
fn a_follower_is_checked_again_after_a_change() {
    check_after_damage(2);
}
