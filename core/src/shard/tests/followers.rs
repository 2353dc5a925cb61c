//! When a waiting follower receives a new high watermark.

use highwater_wire::Uuid;
use highwater_wire::fetch::ReplicaState;

use super::*;
use crate::limits::WATERMARK_LINGER;

/// A follower has the one record of `t`, and does not know that it is committed.
fn world(pairs: &[(&str, &str)]) -> World {
    let listeners = ("listeners", "PLAINTEXT://127.0.0.1:9092,INTERNAL://127.0.0.1:9093");
    let mut world = World::with(MemoryDisk::new(), &[pairs, &[listeners]].concat());
    world.controller_decides(Request::Bootstrap { cluster_id: "test".to_owned(), founder: None });
    world.start();
    world.create_topic("t", 1);
    world.append(0, &["first"]);
    let mut request = fetch(&[(0, 1)], 500);
    request.replica_state = ReplicaState { replica_id: 2, ..Default::default() };
    request.topics[0].topic_id = Uuid(world.controller.image().topic("t").unwrap().id.0);
    let row = &mut request.topics[0].partitions[0];
    (row.log_start_offset, row.high_watermark) = (0, 0);
    world.connect(1, None);
    world.send(request, 18);
    world
}

/// The high watermark in the response to the follower, and whether records came with it.
fn told(world: &mut World) -> (i64, bool) {
    let row = world.fetched().responses.remove(0).partitions.remove(0);
    (row.high_watermark, !row.records.is_empty())
}

#[test]
fn it_travels_with_the_next_records() {
    let mut world = world(&[]);
    assert!(world.answers.is_empty());
    let request = AnyRequest::from(produce(0, "t", 0, batch(&["second"])));
    let frame = request.encode_frame(12, 0, None).unwrap().bytes.slice(4..);
    let opened = ConnectionInput::Opened { listener: 0, peer: Ipv4Addr::LOCALHOST.into(), certificate: None };
    for input in [opened, ConnectionInput::Frame(frame, None)] {
        world.handle(Input::Connection(ConnectionId(2), input));
    }
    assert_eq!(told(&mut world), (1, true));
}

#[test]
fn it_is_told_alone_when_no_records_come_soon() {
    let mut world = world(&[]);
    world.advance(WATERMARK_LINGER / 2);
    assert!(world.answers.is_empty());
    world.advance(WATERMARK_LINGER / 2);
    assert_eq!(told(&mut world), (1, false));
}

#[test]
fn it_is_told_at_once_where_consumers_read_from_followers() {
    let selector = "org.apache.kafka.common.replica.RackAwareReplicaSelector";
    assert_eq!(told(&mut world(&[("replica.selector.class", selector)])), (1, false));
}
