//! When the leader of the quorum raises the cluster's capability level.

use highwater_base::ids::{ShardId, Ticket};
use highwater_metadata::METADATA_TOPIC;
use highwater_metadata::features::{CapabilityLevel, is_upgrade_complete};
use highwater_metadata::replicated::Origin;
use highwater_wire::describe_quorum::{DescribeQuorumRequest, PartitionRequest, TopicRequest};
use highwater_wire::{ErrorCode, UnregisterBrokerRequest};

use super::hosts::Hosts;
use crate::{ControllerRequest, ControllerResponse, Request};

/// What a response of version 0.1.6 is read as.
const OMITTED: CapabilityLevel = CapabilityLevel(0);

fn report(hosts: &mut Hosts, leader: usize, nodes: &[usize], level: CapabilityLevel) {
    for node in nodes {
        let member = hosts.hosts[*node].1.quorum().id();
        hosts.hosts[leader].1.note_level(member, level);
    }
}

/// Lets the leader decide. Requires that it names these nodes, and that all members have the level if there are none.
#[track_caller]
fn check(hosts: &mut Hosts, leader: usize, awaited: &[i32]) {
    let now = hosts.now;
    hosts.with(leader, |disk, host| host.maybe_complete_upgrade(disk, now).unwrap());
    hosts.pass(500);
    for (_, host) in &hosts.hosts {
        assert_eq!(is_upgrade_complete(host.view()), awaited.is_empty());
    }

    let topic = TopicRequest { topic_name: METADATA_TOPIC.into(), partitions: vec![PartitionRequest::default()] };
    let request = ControllerRequest::DescribeQuorum(DescribeQuorumRequest { topics: vec![topic] });
    let origin = Origin::client(ShardId(1), Ticket(1));
    hosts.ask(leader, Request::Ask { origin, entropy: 0, seed: Default::default(), request });
    let Some((_, ControllerResponse::DescribeQuorum(response))) = hosts.hosts[leader].1.take_released().pop() else {
        panic!("the leader responds at once")
    };
    assert_eq!(response.topics[0].partitions[0].awaited_nodes, awaited);
}

fn unregister(hosts: &mut Hosts, broker_id: i32) -> ErrorCode {
    let request = ControllerRequest::UnregisterBroker(UnregisterBrokerRequest { broker_id });
    let origin = Origin::client(ShardId(1), Ticket(1));
    hosts.ask(0, Request::Ask { origin, entropy: 0, seed: Default::default(), request });
    hosts.pass(500);

    let Some((_, ControllerResponse::UnregisterBroker(response))) = hosts.hosts[0].1.take_released().pop() else {
        panic!("the leader responds once its decision is committed")
    };
    ErrorCode::try_from(response.error_code).unwrap()
}

#[test]
fn the_upgrade_waits_for_every_voter_and_learner_and_is_never_undone() {
    let mut hosts = Hosts::of_previous_version();
    hosts.join();
    check(&mut hosts, 0, &[1, 2, 3]);

    report(&mut hosts, 0, &[1, 2], CapabilityLevel::OWN);
    report(&mut hosts, 0, &[3], OMITTED);
    check(&mut hosts, 0, &[3]);

    // Node 2 returns to the previous version for a while.
    report(&mut hosts, 0, &[2], OMITTED);
    report(&mut hosts, 0, &[3], CapabilityLevel::OWN);
    check(&mut hosts, 0, &[2]);

    report(&mut hosts, 0, &[2], CapabilityLevel::OWN);
    check(&mut hosts, 0, &[]);
    report(&mut hosts, 0, &[2], OMITTED);
    check(&mut hosts, 0, &[]);
}

/// Without node keys, only the quorum knows a node that is only a controller. It could not be unregistered, so one that
/// was gone for good held the upgrade up for ever.
#[test]
fn the_upgrade_ends_once_a_lost_controller_is_unregistered() {
    let mut hosts = Hosts::of_previous_version();
    report(&mut hosts, 0, &[1], CapabilityLevel::OWN);
    assert_eq!(unregister(&mut hosts, 2), ErrorCode::InvalidRequest, "it is running");

    hosts.cut_off.push(2);
    hosts.pass(3000);
    assert_eq!(unregister(&mut hosts, 2), ErrorCode::None);
    assert_eq!(unregister(&mut hosts, 2), ErrorCode::BrokerIdNotRegistered);

    hosts.hosts.truncate(2);
    check(&mut hosts, 0, &[]);
}

#[test]
fn the_upgrade_waits_for_a_registered_broker_that_is_no_member() {
    let mut hosts = Hosts::of_previous_version();
    hosts.register_another();
    report(&mut hosts, 0, &[1, 2], CapabilityLevel::OWN);
    check(&mut hosts, 0, &[7]);
}
