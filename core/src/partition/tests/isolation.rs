//! Replicas on brokers that have no lease from the controller.

use super::*;

const SILENCE: Duration = Duration::from_secs(4);

fn expire_leases(cluster: &mut Cluster) {
    for node in cluster.nodes.values_mut() {
        node.data_mut().handle(cluster.now, DataInput::LeaseExpired(true), &mut Outbox::default());
    }
    cluster.pass(SILENCE);
}

fn is_leader_unconfirmed(cluster: &mut Cluster) -> bool {
    cluster.node(1).partitions_mut().replicas.leaders[&PARTITION].is_unconfirmed
}

#[test]
fn replicas_serve_for_as_long_as_they_reach_each_other() {
    let mut cluster = Cluster::new(3, 2);
    expire_leases(&mut cluster);

    for is_cut_off in [false, true, false] {
        cluster.partitioned = if is_cut_off { vec![3] } else { Vec::new() };
        cluster.pass(SILENCE);

        assert_eq!(is_leader_unconfirmed(&mut cluster), is_cut_off);
        let followers = [2, 3].map(|id| cluster.node(id).partitions_mut().replicas.followers[&PARTITION].is_cut_off);
        assert_eq!(followers, [false, is_cut_off]);
    }
}

/// A leader that was alone in its ISR went on acknowledging after an eligible replica had been elected.
#[test]
fn a_leader_also_needs_the_fetches_of_eligible_replicas() {
    let mut cluster = Cluster::new(3, 2);
    cluster.partitioned = vec![2, 3];
    cluster.fence(2);
    cluster.fence(3);
    expire_leases(&mut cluster);
    assert!(!is_leader_unconfirmed(&mut cluster));

    cluster.controller.make_eligible(3);
    cluster.publish();
    cluster.pass(SILENCE);
    assert!(is_leader_unconfirmed(&mut cluster));
}
