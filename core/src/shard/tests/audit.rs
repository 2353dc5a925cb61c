//! A change takes effect only when its audit record is durable.

use highwater_wire::delete_records::{DeleteRecordsPartition, DeleteRecordsTopic};
use highwater_wire::{DeleteRecordsRequest, InitProducerIdRequest};

use super::*;
use crate::event::AccessEvent;

/// A broker whose audit records become durable when the test says so.
fn world() -> World {
    let mut world = World::secured(&[("auto.create.topics.enable", "true")]);
    world.events.clear();
    world.holds_audit = true;
    world
}

/// The call and the resource of the only change that has begun since the last look.
fn announced(world: &mut World) -> (u64, String) {
    let events = world.access_events();
    let [AccessEvent::ChangeBegan { call, changes, .. }] = &events[..] else { panic!("not one change: {events:?}") };
    (*call, changes[0].resource.clone())
}

fn delete_all_records() -> DeleteRecordsRequest {
    let partitions = vec![DeleteRecordsPartition { partition_index: 0, offset: -1 }];
    DeleteRecordsRequest { topics: vec![DeleteRecordsTopic { name: "t".to_owned(), partitions }], timeout_ms: 1000 }
}

#[test]
fn a_topic_is_created_after_its_record_even_automatically() {
    let topic =
        CreatableTopic { name: "new".to_owned(), num_partitions: 1, replication_factor: 1, ..Default::default() };
    let creation = CreateTopicsRequest { topics: vec![topic], timeout_ms: 1000, ..Default::default() };
    let topics = Some(vec![MetadataRequestTopic { name: Some("new".to_owned()), ..Default::default() }]);
    let first_use = MetadataRequest { topics, allow_auto_topic_creation: true, ..Default::default() };

    for (request, version) in [(AnyRequest::from(creation), 7), (first_use.into(), 12)] {
        let mut world = world();
        world.send(request, version);
        let (call, resource) = announced(&mut world);
        assert_eq!(resource, "new");
        assert!(world.controller.image().topic("new").is_none());

        world.handle(Input::AuditSynced(call));
        assert!(world.controller.image().topic("new").is_some());
        assert_eq!(world.access_events().last(), Some(&AccessEvent::ChangeEnded { call }));
    }
}

#[test]
fn a_producer_waits_for_a_record_only_if_it_may_fence_another() {
    let mut world = world();
    let idempotent = InitProducerIdRequest {
        transactional_id: None,
        transaction_timeout_ms: 1000,
        producer_id: -1,
        producer_epoch: -1,
    };
    assert_eq!(ask!(world, InitProducerId, idempotent.clone(), 4).error_code, 0);
    world.append(0, &["a"]);
    assert_eq!(world.access_events(), []);

    transactions::find(&mut world);
    world.send(InitProducerIdRequest { transactional_id: Some("billing".to_owned()), ..idempotent }, 4);
    world.sync_all();
    let (call, resource) = announced(&mut world);
    assert_eq!((resource.as_str(), world.answers.len()), ("billing", 0));

    world.handle(Input::AuditSynced(call));
    world.sync_all();
    assert_eq!(world.answers.len(), 1);
}

#[test]
fn a_write_does_not_overtake_a_change_of_its_connection() {
    let mut world = world();
    world.append(0, &["old"]);
    world.send(delete_all_records(), 2);
    world.send(produce(-1, "t", 0, batch(&["new"])), 12);
    world.sync_all();
    assert_eq!(world.answers.len(), 0);

    let (call, _) = announced(&mut world);
    world.handle(Input::AuditSynced(call));
    world.sync_all();
    world.sync_recovery_points();
    let [AnyResponse::DeleteRecords(deleted), AnyResponse::Produce(_)] = &world.answers[..] else {
        panic!("other responses: {:?}", world.answers)
    };
    assert_eq!(deleted.topics[0].partitions[0].low_watermark, 1);
}

#[test]
fn another_connection_does_not_wait_for_a_change() {
    let mut world = world();
    let other = ConnectionId(2);
    let peer = Ipv4Addr::LOCALHOST.into();
    let certificate = Some("CN=root".to_owned());
    world.handle(Input::Connection(other, ConnectionInput::Opened { listener: 0, peer, certificate }));

    let frame = AnyRequest::from(delete_all_records()).encode_frame(2, 0, None).unwrap().bytes;
    world.handle(Input::Connection(other, ConnectionInput::Frame(frame.slice(4..), None)));
    assert_eq!(announced(&mut world).1, "t");

    world.append(0, &["a"]);
}
