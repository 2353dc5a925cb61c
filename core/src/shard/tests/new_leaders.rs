//! A client at the wrong broker receives the leader and its address (KIP-951). A suspected leader is not returned.

use highwater_wire::create_topics::CreatableReplicaAssignment;
use highwater_wire::metadata::{MetadataRequest, MetadataRequestTopic};
use highwater_wire::{BrokerHeartbeatRequest, Uuid};

use super::*;
use crate::ids::{BrokerId, Ticket};
use crate::metadata::features::CapabilityLevel;

/// A broker with a topic `far` that another broker leads.
pub(super) fn world() -> World {
    with_other_broker(World::new())
}

pub(super) fn with_other_broker(mut world: World) -> World {
    let config = Arc::clone(world.controller.image().broker_config());
    let mut other = Registration { broker: BrokerId(2), ..Registration::new(&config, Incarnation(2), 2) };
    other.endpoints[0].port = 9099;
    world.controller_decides(Request::Register(other));
    heartbeat(&mut world, false);
    let assignments = vec![CreatableReplicaAssignment { partition_index: 0, broker_ids: vec![2] }];
    let topic = CreatableTopic {
        name: "far".to_owned(),
        num_partitions: -1,
        replication_factor: -1,
        assignments,
        ..Default::default()
    };
    world.send(CreateTopicsRequest { topics: vec![topic], timeout_ms: 1000, ..Default::default() }, 7);
    let Some(AnyResponse::CreateTopics(response)) = world.answers.pop() else { panic!("no answer") };
    assert_eq!(response.topics[0].error_code, 0, "{response:?}");
    world
}

/// The other broker says that it lives, or wants to be fenced.
fn heartbeat(world: &mut World, want_fence: bool) {
    send_heartbeat(world, BrokerHeartbeatRequest { broker_id: 2, want_fence, ..Default::default() });
}

fn send_heartbeat(world: &mut World, heartbeat: BrokerHeartbeatRequest) {
    let broker_epoch = world.controller.image().broker(BrokerId(heartbeat.broker_id)).unwrap().epoch;
    let heartbeat = BrokerHeartbeatRequest {
        broker_epoch,
        current_metadata_offset: broker_epoch,
        capability_level: CapabilityLevel::OWN.0,
        ..heartbeat
    };
    let origin = Origin::client(SHARD, Ticket(0));
    let request = ControllerRequest::BrokerHeartbeat(heartbeat);
    world.controller_decides(Request::Ask { origin, entropy: 0, seed: Default::default(), request });
}

#[test]
fn a_producer_at_the_wrong_broker_is_told_who_leads() {
    let mut world = world();
    for (version, expected) in [(9, -1), (10, 2), (12, 2)] {
        world.send(produce(-1, "far", 0, batch(&["a"])), version);
        let response = world.produced().remove(0);
        let row = &response.responses[0].partition_responses[0];
        assert_eq!(row.error_code, ErrorCode::NotLeaderOrFollower.code());
        assert_eq!(row.current_leader.leader_id, expected, "version {version}");
        let endpoints: Vec<_> = response.node_endpoints.iter().map(|node| (node.node_id, node.port)).collect();
        assert_eq!(endpoints, if expected == 2 { vec![(2, 9099)] } else { vec![] }, "version {version}");
    }
}

#[test]
fn a_consumer_at_the_wrong_broker_is_told_who_leads() {
    let mut world = world();
    let mut request = fetch(&[(0, 0)], 500);
    request.topics[0].topic = String::new();
    request.topics[0].topic_id = Uuid(world.controller.image().topic("far").unwrap().id.0);
    world.send(request, 16);
    let response = world.fetched();
    assert_eq!(response.responses[0].partitions[0].current_leader.leader_id, 2);
    assert_eq!((response.node_endpoints[0].node_id, response.node_endpoints[0].port), (2, 9099));
}

/// Requests the leader of a topic's first partition while broker 2 is suspected.
fn ask_while_suspected(world: &mut World, topic: &str) {
    world.handle(Input::Shard(SHARD, ShardMessage::Suspected(BrokerId(2))));
    let topics = Some(vec![MetadataRequestTopic { name: Some(topic.to_owned()), ..Default::default() }]);
    world.send(MetadataRequest { topics, ..Default::default() }, 12);
}

fn told_leader(world: &mut World) -> Option<i32> {
    let AnyResponse::Metadata(response) = world.answers.pop()? else { panic!("metadata were asked for") };
    Some(response.topics[0].partitions[0].leader_id)
}

/// librdkafka asked at once, was told of the leader that had just been killed, and asked again only after two seconds.
#[test]
fn metadata_wait_for_the_word_on_a_leader_whose_connection_broke() {
    let mut world = world();
    ask_while_suspected(&mut world, "t");
    assert_eq!(told_leader(&mut world), Some(1), "other leaders are told at once");
    ask_while_suspected(&mut world, "far");
    world.publish();
    assert_eq!(told_leader(&mut world), None);
    heartbeat(&mut world, true);
    world.publish();
    assert_eq!(told_leader(&mut world), Some(-1));
}

#[test]
fn a_suspected_leader_that_is_alive_is_returned_when_the_wait_ends() {
    let mut world = world();
    ask_while_suspected(&mut world, "far");
    world.advance(crate::limits::SUSPECTED_LEADER_WAIT_MAX / 2);
    ask_while_suspected(&mut world, "far");
    world.advance(crate::limits::SUSPECTED_LEADER_WAIT_MAX / 2);
    assert_eq!([told_leader(&mut world), told_leader(&mut world)], [Some(2); 2]);
}

#[test]
fn a_failed_broker_stays_listed_for_a_moment_and_only_beside_its_topics() {
    let listed = |world: &mut World, names: Option<&[&str]>| {
        let topic = |name: &&str| MetadataRequestTopic { name: Some((*name).to_owned()), ..Default::default() };
        let topics = names.map(|names| names.iter().map(topic).collect());
        world.send(MetadataRequest { topics, ..Default::default() }, 12);
        let Some(AnyResponse::Metadata(response)) = world.answers.pop() else { panic!("no answer") };
        response.brokers.iter().map(|broker| broker.node_id).collect::<Vec<_>>()
    };
    let mut world = world();
    world.handle(Input::Shard(SHARD, ShardMessage::Suspected(BrokerId(2))));
    heartbeat(&mut world, true);
    world.publish();

    assert_eq!(listed(&mut world, Some(&["far"])), [1, 2]);
    for others in [None, Some(&[][..]), Some(&["t"])] {
        assert_eq!(listed(&mut world, others), [1], "{others:?}");
    }
    world.advance(Duration::from_secs(1));
    assert_eq!(listed(&mut world, Some(&["far"])), [1]);
}

/// After a shutdown of all brokers, a follower returned first and led without the last records of `acks=1`.
#[test]
fn a_leader_that_stops_with_its_followers_acknowledges_nothing_alone() {
    let mut world = stale_image::world();
    for broker_id in [1, 2] {
        send_heartbeat(&mut world, BrokerHeartbeatRequest { broker_id, want_shut_down: true, ..Default::default() });
    }
    world.publish();

    world.send(produce(1, "shared", 0, batch(&["a"])), 12);
    world.sync_all();
    assert_eq!(world.answers, []);
}

#[test]
fn a_leader_that_stops_names_what_it_has_acknowledged_alone() {
    let mut world = stale_image::world();
    for topic in ["t", "shared"] {
        assert_eq!(world.try_append(1, topic, batch(&["a", "b"])), ErrorCode::None);
    }
    world.handle(Input::Stop);

    let named = world.events.iter().filter_map(|event| match event {
        Event::StopsUnreplicated { topic, offsets, .. } => Some((topic.as_str(), offsets.start.0..offsets.end.0)),
        _ => None,
    });
    assert_eq!(named.collect::<Vec<_>>(), [("shared", 0..2)]);
}
