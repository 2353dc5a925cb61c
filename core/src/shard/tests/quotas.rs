//! Which clients are throttled, and for how long.

use highwater_wire::AlterClientQuotasRequest;
use highwater_wire::alter_client_quotas::{OpData, QuotaChange};
use highwater_wire::describe_client_quotas::EntityData;

use super::*;
use crate::gateway::Gateway;

fn set(world: &mut World, entity: &[(&str, Option<&str>)], key: &str, value: f64) -> i16 {
    let entity = entity
        .iter()
        .map(|(kind, name)| EntityData { entity_type: (*kind).to_owned(), entity_name: name.map(str::to_owned) });
    let change =
        QuotaChange { entity: entity.collect(), ops: vec![OpData { key: key.to_owned(), value, remove: false }] };
    ask!(world, AlterClientQuotas, AlterClientQuotasRequest { entries: vec![change], validate_only: false }, 1).entries
        [0]
    .error_code
}

/// Produces a little more than 3,000 bytes, and returns the pause in whole seconds.
fn pause_s(world: &mut World) -> i32 {
    ask!(world, Produce, produce(-1, "t", 0, batch(&[&"x".repeat(3000)])), 12).throttle_time_ms / 1000
}

#[test]
fn a_client_beyond_its_quota_is_answered_first_and_then_not_read() {
    let mut world = World::new();
    assert_eq!(set(&mut world, &[("client-id", Some("test"))], "producer_byte_rate", 1000.0), 0);
    assert_eq!((pause_s(&mut world), &world.flow[..]), (2, &[Flow::Pause][..]));
    world.advance(Duration::from_secs(2));
    assert_eq!(world.flow, [Flow::Pause]);
    world.advance(Duration::from_millis(200));
    assert_eq!(world.flow, [Flow::Pause, Flow::Resume]);
}

#[test]
fn a_consumer_that_reconnects_gets_no_records_until_its_throttle_time_is_over() {
    let mut world = World::new();
    world.append(0, &[&"x".repeat(3000)]);
    set(&mut world, &[("user", None)], "consumer_byte_rate", 1000.0);
    let fetched = [0, 1000, 1100].map(|after_ms| {
        world.advance(Duration::from_millis(after_ms));
        world.connect(0, None);
        let response = ask!(world, Fetch, fetch(&[(0, 0)], 0), 12);
        (records_len(&response) / 1000, response.throttle_time_ms / 1000)
    });
    assert_eq!(fetched, [(3, 2), (0, 1), (3, 3)]);
}

#[test]
fn any_other_client_that_reconnects_is_served_only_after_its_throttle_time() {
    let create = |name: &str, num_partitions| {
        let topic = CreatableTopic { name: name.into(), num_partitions, replication_factor: 1, ..Default::default() };
        AnyRequest::from(CreateTopicsRequest { topics: vec![topic], ..Default::default() })
    };
    let write = || AnyRequest::from(produce(-1, "t", 0, batch(&[&"x".repeat(3000)])));
    let describe = || AnyRequest::from(MetadataRequest::default());
    for (key, rate, [first, second], version) in [
        ("producer_byte_rate", 1000.0, [write(), write()], 12),
        ("request_percentage", 0.0006, [describe(), describe()], 12),
        ("controller_mutation_rate", 1.0, [create("a", 13), create("b", 1)], 5),
    ] {
        let mut world = World::new();
        set(&mut world, &[("user", None)], key, rate);
        // The client does not wait for the response either.
        world.send(first, version);
        world.connect(0, None);
        world.answers.clear();
        world.send(second, version);
        world.send(highwater_wire::ApiVersionsRequest::default(), 0);
        let answered = [1900, 600].map(|after_ms| {
            world.advance(Duration::from_millis(after_ms));
            world.sync_all();
            world.answers.len()
        });
        assert_eq!(answered, [0, 2], "{key}");
    }
}

#[test]
fn a_deferred_request_is_served_before_clients_give_up_or_when_the_quota_changes() {
    let deferred = || {
        let mut world = World::new();
        set(&mut world, &[("user", None)], "producer_byte_rate", 1.0);
        pause_s(&mut world);
        world.connect(0, None);
        world.send(produce(-1, "t", 0, batch(&["a"])), 12);
        world
    };
    let (mut waited, mut freed) = (deferred(), deferred());
    waited.advance(crate::limits::DEFERRED_REQUEST_WAIT_MAX);
    let without_quotas = Arc::clone(World::new().controller.image());
    freed.shard.gateway.adopt(freed.now, without_quotas, &mut freed.out);
    assert_eq!((freed.out.flow.len(), freed.out.shards.len()), (1, 1), "it is resumed, and its request is passed on");
    waited.sync_all();
    assert_eq!(waited.produced().len(), 1);
}

#[test]
fn the_most_specific_quota_counts() {
    let mut world = World::new();
    let (user, client) = (("user", Some("ANONYMOUS")), ("client-id", Some("test")));
    let (any_user, any_client) = (("user", None), ("client-id", None));
    let weakest_first: [&[_]; 8] = [
        &[any_client],
        &[client],
        &[any_user],
        &[any_user, any_client],
        &[any_user, client],
        &[user],
        &[user, any_client],
        &[user, client],
    ];
    for (seconds, entity) in (1..).zip(weakest_first) {
        set(&mut world, entity, "producer_byte_rate", f64::from(3000 / seconds));
        assert_eq!(pause_s(&mut world), seconds - 1, "{entity:?}");
    }
}

#[test]
fn a_fetch_takes_about_a_second_of_its_quota() {
    let mut world = World::new();
    (0..10).for_each(|_| world.append(0, &[&"x".repeat(900)]));
    set(&mut world, &[("user", None)], "consumer_byte_rate", 2000.0);
    let pauses = [0; 3].map(|_| ask!(world, Fetch, fetch(&[(0, 0)], 0), 12).throttle_time_ms);
    assert!(matches!(pauses, [0, 900..=1000, 1900..=2000]), "{pauses:?}");
}

#[test]
fn requests_cost_time() {
    let mut world = World::new();
    set(&mut world, &[("user", None)], "request_percentage", 0.01);
    let pauses = [0; 10].map(|_| ask!(world, Metadata, MetadataRequest::default(), 12).throttle_time_ms);
    assert!(matches!(pauses, [0, .., 1200..=1300]), "{pauses:?}");
}

#[test]
fn a_client_that_has_made_too_many_partitions_is_refused_or_must_pause() {
    let mut world = World::new();
    set(&mut world, &[("user", None)], "controller_mutation_rate", 1.0);
    let mut create = |name: &str, num_partitions, version| {
        let topic =
            CreatableTopic { name: name.to_owned(), num_partitions, replication_factor: 1, ..Default::default() };
        let response =
            ask!(world, CreateTopics, CreateTopicsRequest { topics: vec![topic], ..Default::default() }, version);
        (response.topics[0].error_code, response.throttle_time_ms)
    };
    assert_eq!(create("a", 13, 7), (0, 0));
    assert_eq!(create("b", 1, 7), (ErrorCode::ThrottlingQuotaExceeded.code(), 2000));
    assert_eq!(create("b", 1, 5), (0, 3000));
}

#[test]
fn an_address_beyond_its_rate_waits_and_then_is_sent_away() {
    let mut world = World::new();
    set(&mut world, &[("ip", Some("127.0.0.1"))], "connection_creation_rate", 1.0);
    let flows = [0; 3].map(|_| {
        world.connect(0, None);
        world.flow.pop()
    });
    assert_eq!(flows, [None, Some(Flow::Pause), Some(Flow::Close(CloseReason::TooManyConnections))]);
}

#[test]
fn what_is_used_on_one_shard_counts_on_the_others() {
    let mut world = World::new();
    set(&mut world, &[("user", None)], "producer_byte_rate", 1000.0);
    // A connection's first request would wait for the debt, instead of reporting it.
    world.append(0, &["a"]);
    let (image, mut out) = (Arc::clone(world.controller.image()), Outbox::default());
    let mut other = Gateway::new(ShardId(2), 2, Arc::clone(image.broker_config()), &[]);
    other.adopt(Now::default(), image, &mut out);
    let opened = ConnectionInput::Opened { listener: 0, peer: Ipv4Addr::LOCALHOST.into(), certificate: None };
    other.handle_connection(world.now, CLIENT, opened, &mut out);
    let request = AnyRequest::from(produce(-1, "gone", 0, batch(&[&"x".repeat(3000)])));
    other.handle_connection(
        world.now,
        CLIENT,
        ConnectionInput::Frame(request.encode_frame(12, 1, None).unwrap().bytes.slice(4..), None),
        &mut out,
    );
    world.now.mono = other.poll_timeout().unwrap().0;
    other.handle_timeout(world.now, &mut out);
    let (_, told) = out.shards.pop().unwrap();
    world.handle(Input::Shard(ShardId(2), told));
    assert_eq!(pause_s(&mut world), 5);
}

#[test]
fn a_quota_that_makes_no_sense_is_refused() {
    let mut world = World::new();
    let mut check =
        |entity: &[_], key, value| assert_eq!(set(&mut world, entity, key, value), ErrorCode::InvalidRequest.code());
    check(&[], "producer_byte_rate", 1.0);
    check(&[("user", None)], "connection_creation_rate", 1.0);
    check(&[("user", None), ("ip", None)], "producer_byte_rate", 1.0);
    check(&[("ip", Some("localhost"))], "connection_creation_rate", 1.0);
    for rate in [0.0, -1.0, 0.5, f64::NAN, f64::INFINITY] {
        check(&[("user", None)], "producer_byte_rate", rate);
    }
}
