//! Everything that places a replica keeps the spread over the racks.

use highwater_metadata::OFFSETS_TOPIC;
use highwater_wire::create_topics::CreatableTopicConfig;

use super::*;

/// Broker N is in the N-th of `racks`.
fn cluster(racks: &str) -> Cluster {
    let mut cluster = Cluster::new(0);
    for (broker, rack) in (1..).zip(racks.split(' ')) {
        cluster.start_in(broker, Start::Clean, Some(rack));
    }
    cluster
}

/// The sorted racks of a partition's target replicas.
fn racks_of(cluster: &Cluster, topic: &str) -> String {
    let rack = |id| cluster.controller.image().broker(id).unwrap().rack.clone().unwrap();
    let mut racks: Vec<_> = cluster.partition(topic).replicas_after().map(rack).collect();
    racks.sort();
    racks.join(" ")
}

#[test]
fn a_topic_that_is_created_during_an_outage_is_spread_if_it_can_take_writes() {
    for (down, expected) in [(&[3, 6][..], "a b c"), (&[2, 3, 5, 6], "a a b")] {
        let mut cluster = cluster("a b c a b c");
        cluster.kill(down);
        cluster.create_topic(wanted("t", 1, 3));
        assert_eq!(racks_of(&cluster, "t"), expected);
        assert_eq!(cluster.partition("t").isr.len(), 2);
    }
}

#[test]
fn a_higher_minimum_gets_as_many_running_replicas() {
    let mut cluster = cluster("a b c a b c");
    cluster.kill(&[3, 6]);
    let mut topic = wanted("t", 1, 3);
    topic.configs.push(CreatableTopicConfig { name: "min.insync.replicas".into(), value: Some("3".into()) });
    cluster.create_topic(topic);
    assert_eq!(cluster.partition("t").isr.len(), 3);
}

#[test]
fn a_drained_replica_stays_in_its_rack_until_all_of_that_is_drained() {
    let mut cluster = cluster("a b c a b c");
    cluster.create("t", &[1, 2, 3]);
    cluster.drain(3, true);
    assert_eq!(cluster.partition("t").adding, [BrokerId(6)]);
    cluster.alter("t", &[1, 2, 3, 6]);

    cluster.drain(3, false);
    cluster.kill(&[3]);
    cluster.drain(6, true);
    assert_eq!(racks_of(&cluster, "t"), "a b c");
    cluster.drain(3, true);
    assert_eq!(racks_of(&cluster, "t"), "a a b");
}

#[test]
fn an_internal_topic_spreads_to_a_new_rack_unless_an_operator_objects() {
    let mut cluster = cluster("a a b");
    cluster.create_topic(wanted(OFFSETS_TOPIC, 1, 3));
    cluster.start_in(4, Start::Clean, Some("c"));
    assert_eq!(racks_of(&cluster, OFFSETS_TOPIC), "a b c");

    assert_eq!(cluster.reassign(OFFSETS_TOPIC, Some(&[1, 2, 3])), ErrorCode::None);
    cluster.start_in(5, Start::Clean, Some("c"));
    assert_eq!(racks_of(&cluster, OFFSETS_TOPIC), "a a b");
}
