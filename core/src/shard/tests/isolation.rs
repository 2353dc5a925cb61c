//! A broker that has lost contact with the controller, and whose follower does not fetch.

use highwater_wire::{FindCoordinatorRequest, InitProducerIdRequest, ShareFetchRequest, Uuid, share_fetch};

use super::*;

const CLOSED: Flow = Flow::Close(CloseReason::Isolated);

fn isolated_world() -> World {
    let mut world = stale_image::world();
    world.advance(Duration::from_secs(4));
    set_lease_expired(&mut world, true);
    world
}

fn set_lease_expired(world: &mut World, is_expired: bool) {
    world.handle(Input::Shard(ShardId::CONTROLLER, ShardMessage::LeaseExpired(is_expired)));
}

fn leader_of(world: &mut World, topic: &str) -> i32 {
    let topics = Some(vec![MetadataRequestTopic { name: Some(topic.to_owned()), ..Default::default() }]);
    ask!(world, Metadata, MetadataRequest { topics, ..Default::default() }, 12).topics[0].partitions[0].leader_id
}

/// It used to acknowledge for as long as it was cut off, and truncated all of that when it returned.
#[test]
fn an_isolated_leader_acknowledges_only_what_no_other_broker_can_lead() {
    let mut world = isolated_world();
    assert_eq!(world.try_append(1, "t", batch(&["a"])), ErrorCode::None);
    assert_eq!(world.try_append(1, "shared", batch(&["a"])), ErrorCode::NotLeaderOrFollower);

    set_lease_expired(&mut world, false);
    assert_eq!(world.try_append(1, "shared", batch(&["a"])), ErrorCode::None);
}

/// It got NOT_ENOUGH_REPLICAS from its verification, after which librdkafka looks for no other leader.
#[test]
fn the_first_write_of_a_transaction_is_sent_elsewhere() {
    let mut world = isolated_world();
    let mut request = transactions::write(0, 0);
    request.topic_data[0].name = "shared".to_owned();

    let response = ask!(world, Produce, request, 12);
    assert_eq!(response.responses[0].partition_responses[0].error_code, ErrorCode::NotLeaderOrFollower.code());
}

/// Share consumers got neither records nor an error.
#[test]
fn a_share_consumer_is_sent_elsewhere() {
    let mut world = isolated_world();
    let topic_id = Uuid(world.controller.image().topic("shared").unwrap().id.0);
    let request = ShareFetchRequest {
        group_id: Some("g".to_owned()),
        member_id: Some("a".to_owned()),
        max_records: 1,
        topics: vec![share_fetch::FetchTopic { topic_id, partitions: vec![Default::default()] }],
        ..Default::default()
    };

    let response = ask!(world, ShareFetch, request, 1);
    assert_eq!(response.responses[0].partitions[0].error_code, ErrorCode::NotLeaderOrFollower.code());
}

#[test]
fn a_client_that_asks_for_an_unconfirmed_leader_is_sent_elsewhere() {
    let mut world = isolated_world();

    assert_eq!(leader_of(&mut world, "t"), 1);
    assert!(!world.flow.contains(&CLOSED));

    assert_eq!(leader_of(&mut world, "shared"), -1);
    assert!(world.flow.contains(&CLOSED));
}

/// Two brokers of a rack that was cut off named each other as leaders, and Java and kafka-go never asked a third.
#[test]
fn another_leader_is_named_only_while_it_names_itself() {
    let mut world = stale_image::world();
    let mut response = ask!(world, Metadata, MetadataRequest { topics: None, ..Default::default() }, 12);
    set_lease_expired(&mut world, true);

    for (own_view, silence_s, expected) in [(2, 1, 2), (-1, 1, -1), (2, 2, 2), (2, 3, -1)] {
        for topic in &mut response.topics {
            topic.partitions[0].leader_id = own_view;
        }
        let survey = world.shard.survey.as_mut().unwrap();
        survey.handle_response(world.now.mono, BrokerId(2), Some(response.clone().into()));
        world.advance(Duration::from_secs(silence_s));

        world.connect(0, None);
        assert_eq!(leader_of(&mut world, "far"), expected, "{own_view} after {silence_s} s");
    }

    set_lease_expired(&mut world, false);
    assert_eq!(leader_of(&mut world, "far"), 2);
}

/// A shard asked for its first block of ids only when its first producer came.
#[test]
fn an_idempotent_producer_starts_without_a_controller() {
    let mut world = isolated_world();
    world.lacks_controller = true;
    let request = InitProducerIdRequest { transactional_id: None, ..Default::default() };
    assert_eq!(ask!(world, InitProducerId, request, 4).error_code, 0);
}

/// A group of kafka-go read nothing for as long as its first bootstrap server was cut off.
#[test]
fn a_client_that_asks_only_this_broker_is_sent_to_a_possible_coordinator() {
    let mut world = stale_image::world();
    let find = |world: &mut World, key: &str, version| {
        ask!(world, FindCoordinator, FindCoordinatorRequest { key: key.into(), ..Default::default() }, version).node_id
    };
    let group = ('a'..='z').map(String::from).find(|group| find(&mut world, group, 0) == 1).unwrap();

    world.advance(Duration::from_secs(4));
    set_lease_expired(&mut world, true);
    assert_eq!([0, 3].map(|version| find(&mut world, &group, version)), [2, -1]);
}
