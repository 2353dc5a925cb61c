//! A `PLAINTEXT` controller listener beside secured ones.

use highwater_security::acl::{Operation, Resource};
use highwater_wire::{IdentifyBrokerRequest, IdentifyBrokerResponse, Uuid, encode_response};

use super::*;
use crate::route::{Action, Route, Stage};

const CONTROLLER: usize = 1;

fn world() -> World {
    World::secured(&[
        ("listeners", "SSL://127.0.0.1:1,CONTROLLER://127.0.0.1:2"),
        ("listener.security.protocol.map", "SSL:SSL,CONTROLLER:PLAINTEXT"),
        ("controller.listener.names", "CONTROLLER"),
        ("inter.broker.listener.name", "SSL"),
    ])
}

fn identify(world: &mut World, knows_incarnation: bool) -> i16 {
    let own = world.controller.image().brokers().next().unwrap();
    let incarnations = vec![Uuid(own.incarnation.0 + u128::from(!knows_incarnation))];
    let request = IdentifyBrokerRequest { sender_id: 7, receiver_id: own.id.0, incarnations, is_fallback: false };
    ask!(world, IdentifyBroker, request, 0).error_code
}

/// Any client could read and write all topics there.
#[test]
fn the_port_serves_a_client_no_records_and_applies_the_acls() {
    let mut world = world();
    for request in [AnyRequest::from(fetch(&[(0, 0)], 0)), produce(1, "t", 0, batch(&["a"])).into()] {
        world.connect(CONTROLLER, None);
        assert!(world.visible_topics().is_empty());
        assert_eq!(identify(&mut world, false), ErrorCode::StaleBrokerEpoch.code());

        world.send(request, 12);
        assert!(world.closed().unwrap().contains("the controller listener does not serve"));
    }
}

#[test]
fn a_broker_needs_both_cluster_action_and_the_metadata() {
    let mut world = world();
    world.be("alice");
    assert_eq!(identify(&mut world, true), ErrorCode::ClusterAuthorizationFailed.code());

    world.allow(&[(Operation::ClusterAction, Resource::CLUSTER)]);
    assert_eq!(identify(&mut world, false), ErrorCode::StaleBrokerEpoch.code());
    assert!(world.visible_topics().is_empty());

    assert_eq!(identify(&mut world, true), 0);
    assert!(world.visible_topics().contains(&"t".to_owned()));
}

#[test]
fn a_route_falls_back_only_if_its_broker_runs() {
    let controller = Address { host: "127.0.0.1".to_owned(), port: 2 };
    let mut route = Route::to(world().controller.image(), &controller, Stage::First).unwrap();
    let accepted = encode_response(&IdentifyBrokerResponse::default(), 0, 0).unwrap().into_bytes().slice(4..);

    // Both ports fail.
    assert!(route.handle_failed());
    assert!(!route.handle_failed());
    assert_eq!(route.address().port, 1);

    for expected in [Action::Reconnect, Action::Ready] {
        assert!(route.is_direct() && route.handle_failed());
        assert_eq!(route.address(), &controller);
        route.handle_connected(String::new());
        assert_eq!(route.handle_frame(&accepted), Ok(expected));
    }
}
