//! Large requests that wait, on a shard with memory for two of them.

use super::*;

/// Each fetch for so many partitions counts as about 450 kB.
const PARTITIONS: i32 = 1000;

/// A shard whose budget for waiting requests is 1.2 MB.
fn small_world() -> World {
    let mut world = World::new();
    let config = BrokerConfig::clone(world.controller.image().broker_config());
    let config =
        Arc::new(BrokerConfig { waiting_request_bytes_max: 1_200_000, queued_max_unsynced_bytes: 600_000, ..config });
    world.shard.gateway = Gateway::new(SHARD, 1, config, &[7; 32]);
    world.publish();
    world
}

/// Sends a request on a new connection. Returns its response if that comes at once, and the evicted connections.
fn send_from(world: &mut World, id: u64, request: impl Into<AnyRequest>) -> (Option<AnyResponse>, Vec<u64>) {
    let request = request.into();
    let frame = request.encode_frame(12, 0, None).unwrap().bytes.slice(4..);
    let opened = ConnectionInput::Opened { listener: 0, peer: Ipv4Addr::LOCALHOST.into(), certificate: None };
    world.asked = [(0, request.key(), 12)].into();
    world.handle(Input::Connection(ConnectionId(id), opened));
    world.handle(Input::Connection(ConnectionId(id), ConnectionInput::Frame(frame, None)));

    let evicted = world.events.drain(..).filter_map(|event| match event {
        Event::ConnectionClosed { connection, reason: CloseReason::Evicted(ApiKey::Fetch) } => Some(connection.0),
        _ => None,
    });
    let evicted = evicted.collect();
    (world.answers.pop(), evicted)
}

fn evicted_by(world: &mut World, id: u64, request: FetchRequest) -> Vec<u64> {
    send_from(world, id, request).1
}

fn large_fetch(max_wait_ms: i32) -> FetchRequest {
    let partitions: Vec<_> = (0..PARTITIONS).map(|partition| (partition, 0)).collect();
    fetch(&partitions, max_wait_ms)
}

/// Regression: each connection could keep a request of the largest size for five minutes.
#[test]
fn the_oldest_large_request_gives_way_and_small_ones_stay() {
    let mut world = small_world();
    assert!(evicted_by(&mut world, 10, fetch(&[(0, 0)], 60_000)).is_empty());
    assert!(evicted_by(&mut world, 11, large_fetch(60_000)).is_empty());
    assert!(evicted_by(&mut world, 12, large_fetch(60_000)).is_empty());

    assert_eq!(evicted_by(&mut world, 14, large_fetch(60_000)), [11]);
    assert!(world.flow.contains(&Flow::Close(CloseReason::Evicted(ApiKey::Fetch))));

    world.handle(Input::Connection(ConnectionId(14), ConnectionInput::Closed));
    assert!(evicted_by(&mut world, 15, large_fetch(60_000)).is_empty(), "a client that leaves frees its share");
}

#[test]
fn large_long_polls_pause_no_other_client() {
    let mut world = small_world();
    assert!(evicted_by(&mut world, 10, large_fetch(60_000)).is_empty());
    assert!(evicted_by(&mut world, 11, large_fetch(60_000)).is_empty());
    world.flow.clear();

    send_from(&mut world, 12, produce(-1, "t", 0, batch(&["a"])));
    assert_eq!(world.flow, []);
}

#[test]
fn a_short_fetch_counts_as_the_partitions_of_its_session() {
    let mut world = small_world();
    let (response, _) = send_from(&mut world, 10, FetchRequest { session_epoch: 0, ..large_fetch(0) });
    let Some(AnyResponse::Fetch(FetchResponse { session_id, .. })) = response else { panic!("{response:?}") };
    let next = |session_epoch: i32| FetchRequest { session_id, session_epoch, ..fetch(&[], 60_000) };

    assert!(evicted_by(&mut world, 11, next(1)).is_empty());
    assert!(evicted_by(&mut world, 12, next(2)).is_empty());
    assert_eq!(evicted_by(&mut world, 13, next(3)), [11]);
}
