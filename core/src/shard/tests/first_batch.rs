//! The first batches of an idempotent producer.

use highwater_wire::DeleteTopicsRequest;

use super::*;
use crate::ids::Ticket;
use crate::log::REJECTION_DOUBT;
use crate::message::{Acks, PartitionRequest};

const ACCEPTED: ErrorCode = ErrorCode::None;
const DEFERRED: ErrorCode = ErrorCode::NotEnoughReplicas;

fn sequenced(sequence: i32) -> Bytes {
    let mut builder = BatchBuilder::new(Compression::None).producer(7, 0, sequence);
    builder.push(&Record { timestamp: 1_000_000, ..Record::default() });
    builder.build()
}

fn send(world: &mut World, sequence: i32) -> ErrorCode {
    world.try_append(-1, "t", sequenced(sequence))
}

fn delete_topic(world: &mut World) {
    let request = DeleteTopicsRequest { topic_names: vec!["t".into()], timeout_ms: 1000, ..Default::default() };
    ask!(world, DeleteTopics, request, 5);
}

/// Batch 0 was rejected while batch 1 was in flight.
#[track_caller]
fn assert_order_is_kept(world: &mut World) {
    assert_eq!([1, 2].map(|sequence| send(world, sequence)), [DEFERRED; 2]);
    assert_eq!([0, 1, 2].map(|sequence| send(world, sequence)), [ACCEPTED; 3]);
}

/// The second batch used to be appended. librdkafka then reported the first as delivered, which the log never got.
#[test]
fn a_second_batch_does_not_overtake_a_rejected_first_one() {
    for is_used in [false, true] {
        let mut world = World::new();
        if is_used {
            world.append(0, &["of another producer"]);
        }

        world.set_space_level(SpaceLevel::Full);
        assert_eq!(send(&mut world, 0), ErrorCode::KafkaStorageError);
        world.set_space_level(SpaceLevel::Ample);

        assert_eq!([1, 1].map(|sequence| send(&mut world, sequence)), [ErrorCode::NotEnoughReplicas; 2]);
        assert_eq!([0, 1].map(|sequence| send(&mut world, sequence)), [ErrorCode::None; 2]);
    }
}

#[test]
fn a_batch_that_came_before_its_topic_is_not_overtaken() {
    let mut world = World::new();
    delete_topic(&mut world);
    assert_eq!(send(&mut world, 0), ErrorCode::UnknownTopicOrPartition);

    world.create_topic("t", 2);
    assert_order_is_kept(&mut world);
}

/// The gateway's shard knows of a topic before the partition's shard does.
#[test]
fn a_batch_that_came_before_its_log_is_not_overtaken() {
    let mut world = World::new();
    delete_topic(&mut world);
    let request = PartitionRequest::Produce {
        acks: Acks::All,
        deadline: world.now.mono + Duration::from_secs(1),
        batches: vec![(PartitionId { topic: TopicId(1), index: PartitionIndex(0) }, sequenced(0))],
        transaction: None,
        earlier: Default::default(),
    };
    world.handle(Input::Shard(SHARD, ShardMessage::PartitionRequest { ticket: Ticket(u64::MAX), request }));

    world.create_topic("t", 2);
    assert_order_is_kept(&mut world);
}

#[test]
fn a_corrupt_batch_is_not_overtaken() {
    let mut world = World::new();
    let mut corrupt = sequenced(0).to_vec();
    *corrupt.last_mut().unwrap() ^= 1;
    assert_eq!(world.try_append(-1, "t", corrupt.into()), ErrorCode::CorruptMessage);
    assert_order_is_kept(&mut world);
}

#[test]
fn a_rejected_batch_is_not_overtaken_on_another_connection() {
    let mut world = World::new();
    world.set_space_level(SpaceLevel::Full);
    assert_eq!(send(&mut world, 0), ErrorCode::KafkaStorageError);
    world.set_space_level(SpaceLevel::Ample);

    world.handle(Input::Connection(CLIENT, ConnectionInput::Closed));
    let peer = IpAddr::V4(Ipv4Addr::LOCALHOST);
    world.handle(Input::Connection(CLIENT, ConnectionInput::Opened { listener: 0, peer, certificate: None }));
    assert_order_is_kept(&mut world);
}

/// A restart begins a leader epoch, as a change of leader does.
#[test]
fn a_batch_that_an_earlier_leader_has_rejected_is_not_overtaken() {
    assert_order_is_kept(&mut World::new().restart());
}

#[test]
fn a_forgotten_producer_goes_on_after_a_retry_with_a_new_leader() {
    let mut world = World::new().restart();
    assert_eq!([40, 41].map(|sequence| send(&mut world, sequence)), [DEFERRED; 2]);
    assert_eq!([40, 41].map(|sequence| send(&mut world, sequence)), [ACCEPTED; 2]);
}

#[test]
fn a_forgotten_producer_gets_no_error_if_nothing_has_failed() {
    let mut world = World::new();
    assert_eq!(send(&mut world, 0), ACCEPTED);
    delete_topic(&mut world);
    world.create_topic("t", 2);
    assert_eq!([1, 2].map(|sequence| send(&mut world, sequence)), [ACCEPTED; 2]);

    let mut world = World::new().restart();
    world.advance(REJECTION_DOUBT);
    assert_eq!([40, 41].map(|sequence| send(&mut world, sequence)), [ACCEPTED; 2]);
}

/// One partition knew the producer and wrote its batch, and the other deferred its own. kafkajs then took back the
/// sequence numbers of both, and its next record was acknowledged as a duplicate.
#[test]
fn a_request_of_kafkajs_is_not_deferred_in_part() {
    let mut world = World::new().restart();
    let mut request = produce(-1, "t", 0, sequenced(0));
    request.topic_data[0].partition_data.push(PartitionProduceData { index: 1, records: sequenced(40).into() });

    let response = ask!(world, Produce, request, 7);
    let codes: Vec<_> = response.responses[0].partition_responses.iter().map(|row| row.error_code).collect();
    assert_eq!(codes, [0, 0]);
}
