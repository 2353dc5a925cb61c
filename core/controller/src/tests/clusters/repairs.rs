//! What leaders propose because a replica is damaged.

use super::*;

fn propose(cluster: &mut Cluster, isr: &[i32], (successor, evicted): (i32, i32)) -> ErrorCode {
    let (leader, proposal) = cluster.proposal("t", isr);
    cluster.propose("t", leader, PartitionData { successor, evicted, ..proposal })
}

#[test]
fn an_evicted_replica_does_not_become_eligible() {
    let mut cluster = Cluster::new(3);
    cluster.create("t", &[1, 2, 3]);
    assert_eq!(cluster.alter("t", &[1, 3]), ErrorCode::None);
    assert_eq!(propose(&mut cluster, &[1, 3], (-1, 3)), ErrorCode::InvalidRequest, "it must leave the ISR");
    assert_eq!(propose(&mut cluster, &[1], (-1, 3)), ErrorCode::None);
    cluster.check("t", "on 1,2,3 isr 1 led by 1 in 1");
}

#[test]
fn a_leader_hands_over_to_the_isr_member_that_it_names() {
    let mut cluster = Cluster::new(3);
    cluster.create("t", &[1, 2, 3]);
    assert_eq!(propose(&mut cluster, &[1, 3], (2, -1)), ErrorCode::InvalidRequest);
    assert_eq!(propose(&mut cluster, &[1, 2, 3], (3, -1)), ErrorCode::NewLeaderElected);
    cluster.check("t", "on 1,2,3 isr 1,2,3 led by 3 in 1");
}
