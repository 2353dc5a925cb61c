//! Input on the inter-node listener is validated as strictly as a client's.

use highwater_wire::{EnvelopeRequest, EnvelopeResponse};

use super::*;

const PEER: ConnectionId = ConnectionId(2);
const LISTENERS: &str = "PLAINTEXT://127.0.0.1:9092,INTERNAL://127.0.0.1:9093";

/// A broker with a listener for clients and one for other brokers, and a connection on each.
fn world() -> World {
    let mut world = World::with(MemoryDisk::new(), &[("listeners", LISTENERS)]);
    world.controller_decides(Request::Bootstrap { cluster_id: "test".to_owned(), founder: None });
    world.start();
    let peer = IpAddr::V4(Ipv4Addr::LOCALHOST);
    world.handle(Input::Connection(PEER, ConnectionInput::Opened { listener: 1, peer, certificate: None }));
    world
}

/// The header of a request in a flexible version, and what follows it.
fn frame(api: ApiKey, version: i16, body: &[u8]) -> Bytes {
    let (key, version) = ((api as i16).to_be_bytes(), version.to_be_bytes());
    [&key[..], &version, &[0, 0, 0, 1], &[0xff, 0xff], &[0], body].concat().into()
}

fn is_closed(world: &World, id: ConnectionId) -> bool {
    world.events.iter().any(|event| matches!(event, Event::ConnectionClosed { connection, .. } if *connection == id))
}

#[test]
fn garbage_of_a_peer_closes_its_connection_with_an_event_and_does_nothing_else() {
    let garbage = [
        Bytes::new(),
        Bytes::from_static(&[0xff; 40]),
        frame(ApiKey::RaftMessages, 0, &[0xff; 40]),
        frame(ApiKey::RaftMessages, 99, &[]),
        frame(ApiKey::JoinQuorum, 0, &[0x7f; 7]),
        frame(ApiKey::BrokerRegistration, 4, &[0xfe; 30]),
        frame(ApiKey::BrokerHeartbeat, 1, &[1]),
        frame(ApiKey::Envelope, 0, &[0x80; 9]),
        frame(ApiKey::AlterPartition, 3, &[0xff; 30]),
    ];
    for bytes in garbage {
        let mut world = world();
        let before = Arc::clone(world.controller.image());
        world.handle(Input::Connection(PEER, ConnectionInput::Frame(bytes.clone(), None)));
        assert!(is_closed(&world, PEER), "{bytes:?}");
        assert!(world.halt.is_none() && *world.controller.image() == before, "{bytes:?}");
        world.send(MetadataRequest::default(), 12);
        assert_eq!(world.answers.len(), 1, "clients do not notice: {bytes:?}");
    }
}

#[test]
fn what_brokers_say_to_each_other_is_not_heard_from_clients() {
    for api in [ApiKey::RaftMessages, ApiKey::JoinQuorum, ApiKey::BrokerRegistration, ApiKey::AlterPartition] {
        let mut world = world();
        let version = *api.versions().end();
        world.handle(Input::Connection(CLIENT, ConnectionInput::Frame(frame(api, version, &[]), None)));
        assert!(is_closed(&world, CLIENT), "{api:?}");
    }
}

/// An admin tool is pointed at the inter-node listener of a broker that is not the active controller. Its request was
/// taken for a forwarded one, which only an envelope can reject, and the broker crashed.
#[test]
fn an_admin_request_without_an_envelope_is_forwarded_like_a_clients() {
    let mut world = world();
    world.connect(1, None);
    world.create_topic("t", 1);
    assert_eq!(world.was_forwarded, Some(false));
}

/// A producer is pointed at the inter-node listener of a broker that is not the active controller. The broker's own
/// request for producer ids was taken for another broker's, so it was not sent on, and the producer never got an id.
#[test]
fn a_request_for_producer_ids_on_behalf_of_a_client_is_sent_to_the_active_controller() {
    let mut world = world();
    world.connect(1, None);
    world.send(highwater_wire::InitProducerIdRequest { transactional_id: None, ..Default::default() }, 4);
    assert_eq!(world.was_forwarded, Some(false));
}

/// Sends another broker's envelope with a request that creates a topic.
fn send_envelope(world: &mut World) {
    let topic = CreatableTopic { name: "t".into(), num_partitions: 1, replication_factor: 1, ..Default::default() };
    let request = AnyRequest::from(CreateTopicsRequest { topics: vec![topic], ..Default::default() });
    let request_data = request.encode_frame(7, 1, None).unwrap().bytes.slice(4..);
    world.connect(1, None);
    world.send(EnvelopeRequest { request_data, ..Default::default() }, 0);
}

fn envelope_response(world: &mut World) -> EnvelopeResponse {
    let Some(AnyResponse::Envelope(response)) = world.answers.pop() else { panic!("the envelope has no response") };
    response
}

/// Regression: a broker became the controller before its shards had metadata. Its response named no image, so the
/// forwarding broker acknowledged a deletion that one of its own shards had not applied.
#[test]
fn a_shard_without_metadata_rejects_an_envelope() {
    let mut world = World::with(MemoryDisk::new(), &[("listeners", LISTENERS)]);
    world.lacks_controller = true;
    send_envelope(&mut world);
    assert_eq!(world.was_forwarded, None);
    assert_eq!(envelope_response(&mut world).error_code, ErrorCode::NotController.code());
}

/// Regression: the active controller's own broker was unregistered, so its shards kept their last image. Responses
/// named that one, and the forwarding broker acknowledged a change before it had applied it.
#[test]
fn an_envelope_names_the_committed_image_if_the_shards_cannot_adopt_it() {
    let mut world = world();
    world.lacks_controller = true;
    send_envelope(&mut world);

    let asker = world.last_asker.expect("the controller is asked");
    let response = Box::new(ControllerResponse::CreateTopics(Default::default()));
    let message = ShardMessage::ControllerResponse { asker, response, unadopted: Some(Offset(1000)) };
    world.handle(Input::Shard(ShardId::CONTROLLER, message));
    assert_eq!(envelope_response(&mut world).image_offset, 1000);
}
