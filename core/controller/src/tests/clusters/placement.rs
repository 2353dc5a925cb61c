//! Replica placement and reassignment.

use highwater_metadata::OFFSETS_TOPIC;
use highwater_metadata::config::SCHEMAS_TOPIC;

use super::*;

#[test]
fn a_reassignment_ends_when_its_new_replicas_are_in_sync() {
    let mut cluster = Cluster::new(4);
    cluster.create("t", &[1, 2, 3]);
    assert_eq!(cluster.reassign("t", Some(&[4, 2, 3])), ErrorCode::None);
    cluster.check("t", "on 4,2,3,1 adding 4 removing 1 isr 1,2,3 led by 1 in 0");
    let list = |cluster: &mut Cluster| {
        let request = ListPartitionReassignmentsRequest::default();
        let answer = cluster.ask(ControllerRequest::ListPartitionReassignments(request));
        let ControllerResponse::ListPartitionReassignments(listed) = answer else { panic!("{answer:?}") };
        listed.topics.iter().map(|topic| topic.partitions[0].adding_replicas.clone()).collect::<Vec<_>>()
    };
    assert_eq!(list(&mut cluster), [[4]]);
    assert_eq!(cluster.alter("t", &[1, 2]), ErrorCode::None);
    cluster.check("t", "on 4,2,3,1 adding 4 removing 1 isr 1,2 led by 1 in 0");
    assert_eq!(cluster.alter("t", &[1, 2, 4]), ErrorCode::None);
    cluster.confirm("t");
    cluster.check("t", "on 4,2,3 isr 2,4 led by 4 in 1");
    assert!(list(&mut cluster).is_empty());
}

/// With two replicas only one must be in sync, and that one may have lost its disk unnoticed. A reassignment must not
/// drop the only complete replica.
#[test]
fn fewer_replicas_are_no_reason_to_drop_one_that_counts() {
    let mut cluster = Cluster::new(3);
    cluster.create("t", &[2, 1, 3]);
    cluster.kill(&[3]);
    cluster.start(3, Start::Clean);
    cluster.kill(&[1]);
    cluster.start(1, Start::Clean);
    cluster.check("t", "on 2,1,3 isr 2 elr 1 led by 2 in 0");
    assert_eq!(cluster.reassign("t", Some(&[3, 2])), ErrorCode::None);
    cluster.check("t", "on 3,2,1 removing 1 isr 2 elr 1 led by 2 in 0");
    cluster.kill(&[2]);
    cluster.check("t", "on 3,2,1 removing 1 isr 1 elr 2 led by 1 in 1");
    assert_eq!(cluster.alter("t", &[1, 3]), ErrorCode::None);
    cluster.start(2, Start::Clean);
    assert_eq!(cluster.alter("t", &[1, 3, 2]), ErrorCode::None);
    cluster.confirm("t");
    cluster.check("t", "on 3,2 isr 3,2 led by 3 in 2");
}

/// A reassignment has added the only complete replica, whose broker is briefly down. A second reassignment must not
/// delete it.
#[test]
fn another_reassignment_does_not_drop_the_only_copy_that_is_whole() {
    let mut cluster = Cluster::new(3);
    cluster.create("t", &[2]);
    assert_eq!(cluster.reassign("t", Some(&[1, 3])), ErrorCode::None);
    assert_eq!(cluster.alter("t", &[2, 1]), ErrorCode::None);
    cluster.kill(&[2]);
    cluster.kill(&[1]);
    cluster.check("t", "on 1,3,2 adding 1,3 removing 2 elr 1 led by nobody in 2");
    assert_eq!(cluster.reassign("t", Some(&[3])), ErrorCode::InvalidReplicaAssignment);
    assert_eq!(cluster.reassign("t", None), ErrorCode::InvalidReplicaAssignment);
    cluster.start(1, Start::Clean);
    assert_eq!(cluster.alter("t", &[1, 3]), ErrorCode::None);
    cluster.check("t", "on 1,3 isr 1,3 led by 1 in 4");
}

/// Those that may be elected have everything too, but they are down.
#[test]
fn another_reassignment_does_not_drop_the_only_replica_that_can_lead() {
    let mut cluster = Cluster::new(5);
    cluster.create("t", &[2, 3, 4]);
    assert_eq!(cluster.reassign("t", Some(&[1, 5, 3])), ErrorCode::None);
    assert_eq!(cluster.alter("t", &[2, 3, 4, 1]), ErrorCode::None);
    cluster.kill(&[2, 3, 4]);
    cluster.check("t", "on 1,5,3,2,4 adding 1,5 removing 2,4 isr 1 elr 2,3,4 led by 1 in 1");
    assert_eq!(cluster.reassign("t", Some(&[2, 3, 4])), ErrorCode::InvalidReplicaAssignment);
}

#[test]
fn a_reassignment_can_be_cancelled_or_replaced() {
    let mut cluster = Cluster::new(5);
    cluster.create("t", &[1, 2]);
    assert_eq!(cluster.reassign("t", None), ErrorCode::NoReassignmentInProgress);
    assert_eq!(cluster.reassign("t", Some(&[3, 4])), ErrorCode::None);
    assert_eq!(cluster.alter("t", &[1, 2, 3]), ErrorCode::None);
    assert_eq!(cluster.reassign("t", Some(&[1, 5])), ErrorCode::None);
    cluster.check("t", "on 1,5,2 adding 5 removing 2 isr 1,2 led by 1 in 1");
    assert_eq!(cluster.reassign("t", None), ErrorCode::None);
    cluster.check("t", "on 1,2 isr 1,2 led by 1 in 2");
    assert_eq!(cluster.reassign("t", Some(&[2, 1])), ErrorCode::None);
    cluster.check("t", "on 2,1 isr 1,2 led by 1 in 2");
    assert_eq!(cluster.reassign("t", Some(&[2, 1, 3])), ErrorCode::None);
    assert_eq!(cluster.reassign("t", Some(&[1])), ErrorCode::None);
    cluster.check("t", "on 1 isr 1 led by 1 in 3");
    assert_eq!(cluster.reassign("t", Some(&[])), ErrorCode::InvalidReplicaAssignment);
    assert_eq!(cluster.reassign("t", Some(&[7])), ErrorCode::InvalidReplicaAssignment);
    assert_eq!(cluster.reassign("none", Some(&[1])), ErrorCode::UnknownTopicOrPartition);
}

#[test]
fn leadership_goes_back_to_preferred_leaders_when_asked_or_by_time() {
    let mut cluster = Cluster::new(2);
    cluster.create("t", &[1, 2]);
    cluster.kill(&[1]);
    cluster.start(1, Start::Clean);
    assert_eq!(cluster.elect(0, "t"), ErrorCode::PreferredLeaderNotAvailable);
    assert_eq!(cluster.alter("t", &[2, 1]), ErrorCode::None);
    cluster.check("t", "on 1,2 isr 2,1 led by 2 in 1");
    assert_eq!(cluster.elect(0, "t"), ErrorCode::None);
    cluster.confirm("t");
    cluster.check("t", "on 1,2 isr 2,1 led by 1 in 2");
    assert_eq!(cluster.elect(0, "t"), ErrorCode::ElectionNotNeeded);

    cluster.kill(&[1]);
    cluster.start(1, Start::Clean);
    assert_eq!(cluster.alter("t", &[2, 1]), ErrorCode::None);
    cluster.pass(1000);
    cluster.check("t", "on 1,2 isr 2,1 led by 2 in 3");
    cluster.pass(300_000);
    cluster.confirm("t");
    cluster.check("t", "on 1,2 isr 2,1 led by 1 in 4");
}

#[test]
fn a_drained_broker_gets_rid_of_its_leaders_then_of_its_replicas() {
    let mut cluster = Cluster::new(4);
    cluster.create("t", &[1, 2, 3]);
    cluster.create("everywhere", &[1, 2, 3, 4]);
    cluster.drain(1, true);
    cluster.confirm("t");
    cluster.confirm("everywhere");
    cluster.check("t", "on 4,2,3,1 adding 4 removing 1 isr 1,2,3 led by 3 in 1");
    cluster.check("everywhere", "on 1,2,3,4 isr 1,2,3,4 led by 2 in 1");
    assert_eq!(cluster.alter("t", &[1, 2, 3, 4]), ErrorCode::None);
    cluster.check("t", "on 4,2,3 isr 2,3,4 led by 3 in 2");
    assert_eq!(cluster.create_topic(wanted("new", 9, 3)).0, 0);
    let new = cluster.controller.image().topic("new").unwrap();
    assert!(new.partitions().all(|(_, partition)| !partition.replicas.contains(&BrokerId(1))));

    cluster.start(5, Start::Clean);
    cluster.check("everywhere", "on 5,2,3,4,1 adding 5 removing 1 isr 1,2,3,4 led by 2 in 1");
    cluster.drain(1, false);
    assert_eq!(cluster.reassign("everywhere", None), ErrorCode::None);
    cluster.check("everywhere", "on 2,3,4,1 isr 1,2,3,4 led by 2 in 2");
}

#[test]
fn a_stopped_broker_can_be_unregistered() {
    let mut cluster = Cluster::new(2);
    cluster.create("t", &[1, 2]);
    let unregister = |cluster: &mut Cluster, broker_id| match cluster
        .ask(ControllerRequest::UnregisterBroker(UnregisterBrokerRequest { broker_id }))
    {
        ControllerResponse::UnregisterBroker(response) => ErrorCode::try_from(response.error_code).unwrap(),
        other => panic!("{other:?}"),
    };
    assert_eq!(unregister(&mut cluster, 1), ErrorCode::InvalidRequest);
    assert_eq!(unregister(&mut cluster, 7), ErrorCode::BrokerIdNotRegistered);
    cluster.kill(&[2]);
    cluster.kill(&[1]);
    cluster.check("t", "on 1,2 elr 1 led by nobody in 1");
    assert_eq!(unregister(&mut cluster, 1), ErrorCode::None);
    cluster.check("t", "on 1,2 led by nobody in 1");
    cluster.start(1, Start::Clean);
    cluster.check("t", "on 1,2 led by nobody in 1");
}

#[test]
fn defaults_follow_the_clusters_size() {
    let mut cluster = Cluster::new(1);
    let check = |cluster: &mut Cluster, name: &str, factor, expected: (usize, usize)| {
        assert_eq!(cluster.create_topic(wanted(name, 1, factor)), (0, String::new()));
        let partition = cluster.partition(name);
        assert_eq!((partition.replicas.len(), partition.isr_min), expected, "{name}");
    };
    check(&mut cluster, "one", -1, (1, 1));
    cluster.start(2, Start::Clean);
    check(&mut cluster, "two", -1, (2, 1));
    cluster.start(3, Start::Clean);
    cluster.start(4, Start::Clean);
    check(&mut cluster, "three", -1, (3, 2));
    check(&mut cluster, "four", 4, (4, 2));
    check(&mut cluster, "single", 1, (1, 1));

    // What was there before stays as it is until it is moved.
    assert_eq!(cluster.partition("one").isr_min, 1);
    assert_eq!(cluster.reassign("one", Some(&[1, 2, 3])), ErrorCode::None);
    assert_eq!(cluster.partition("one").isr_min, 1);
    let isr = [1, 2, 3];
    assert_eq!(cluster.alter("one", &isr), ErrorCode::None);
    assert_eq!(cluster.partition("one").isr_min, 2);
}

#[test]
fn replicas_spread_over_racks_and_leaders_over_brokers() {
    let mut cluster = Cluster::new(0);
    let racks = [(1, "a"), (2, "a"), (3, "b"), (4, "b"), (5, "c"), (6, "c")];
    for (broker, rack) in racks {
        let (_, epoch) = cluster.register(broker, Start::Clean, Some(rack));
        cluster.running.insert(broker, epoch);
        cluster.beat(broker);
    }
    assert_eq!(cluster.create_topic(wanted("t", 12, 3)).0, 0);
    let (mut leaders, mut replicas) = (BTreeMap::new(), BTreeMap::new());
    for (_, partition) in cluster.controller.image().topic("t").unwrap().partitions() {
        let mut seen: Vec<_> = partition.replicas.iter().map(|id| racks[id.0 as usize - 1].1).collect();
        seen.sort_unstable();
        assert_eq!(seen, ["a", "b", "c"], "{partition:?}");
        *leaders.entry(partition.replicas[0]).or_insert(0) += 1;
        partition.replicas.iter().for_each(|id| *replicas.entry(*id).or_insert(0) += 1);
    }
    assert_eq!(leaders.into_values().collect::<Vec<_>>(), [2; 6]);
    assert_eq!(replicas.into_values().collect::<Vec<_>>(), [6; 6]);
}

#[test]
fn topics_of_one_partition_spread_too() {
    let mut cluster = Cluster::new(3);
    for topic in 0..9 {
        assert_eq!(cluster.create_topic(wanted(&format!("t{topic}"), 1, 1)).0, 0);
    }
    let mut leaders = BTreeMap::new();
    for (_, _, partition) in cluster.controller.image().partitions() {
        *leaders.entry(partition.leader).or_insert(0) += 1;
    }
    assert_eq!(leaders.into_values().collect::<Vec<_>>(), [3; 3]);
}

#[test]
fn fenced_brokers_are_avoided_but_not_at_the_price_of_a_replica() {
    let mut cluster = Cluster::new(3);
    cluster.kill(&[3]);
    assert_eq!(cluster.create_topic(wanted("two", 6, 2)).0, 0);
    assert_eq!(cluster.create_topic(wanted("three", 1, -1)).0, 0);
    let two = cluster.controller.image().topic("two").unwrap();
    assert!(two.partitions().all(|(_, partition)| !partition.replicas.contains(&BrokerId(3))));
    let three = cluster.partition("three");
    assert_eq!((three.replicas.len(), three.isr.len(), three.isr_min), (3, 2, 2));
    cluster.kill(&[1, 2]);
    let (code, message) = cluster.create_topic(wanted("none", 1, 1));
    assert_eq!(code, ErrorCode::InvalidReplicationFactor.code());
    assert_eq!(message, "all brokers are fenced or shutting down");
}

#[test]
fn the_schemas_topic_gets_up_to_three_replicas_when_brokers_come() {
    let mut cluster = Cluster::new(1);
    cluster.create(SCHEMAS_TOPIC, &[1]);
    for (broker, replicas) in [(2, &[1, 2][..]), (3, &[1, 2, 3]), (4, &[1, 2, 3])] {
        cluster.start(broker, Start::Clean);
        assert_eq!(cluster.partition(SCHEMAS_TOPIC).replicas.len(), replicas.len());
        assert_eq!(cluster.alter(SCHEMAS_TOPIC, replicas), ErrorCode::None);
    }
}

#[test]
fn the_offsets_topic_gets_the_replicas_that_it_lacks_when_brokers_come() {
    let mut cluster = Cluster::new(1);
    let topic = CreatableTopic { replication_factor: 1, ..wanted(OFFSETS_TOPIC, 4, 1) };
    assert_eq!(cluster.create_topic(topic), (0, String::new()));
    cluster.create("other", &[1]);
    let counts = |cluster: &Cluster, name| {
        let topic = cluster.controller.image().topic(name).unwrap();
        topic.partitions().map(|(_, partition)| partition.replicas.len()).collect::<Vec<_>>()
    };
    cluster.start(2, Start::Clean);
    assert_eq!(counts(&cluster, OFFSETS_TOPIC), [2; 4]);
    assert_eq!(cluster.alter(OFFSETS_TOPIC, &[1, 2]), ErrorCode::None);
    cluster.start(3, Start::Clean);
    assert_eq!(counts(&cluster, OFFSETS_TOPIC), [3, 2, 2, 2], "the others get there one step after the other");
    assert_eq!(counts(&cluster, "other"), [1], "who creates a topic says how many replicas it has");
    let topic = cluster.controller.image().topic(OFFSETS_TOPIC).unwrap();
    let preferred: std::collections::BTreeSet<_> = topic.partitions().map(|(_, it)| it.replicas[0]).collect();
    assert!(preferred.len() > 1, "leadership is spread too: {preferred:?}");
}
