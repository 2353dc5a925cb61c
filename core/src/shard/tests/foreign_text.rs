//! Strings whose bytes are not UTF-8.

use highwater_wire::describe_groups::DescribeGroupsRequest;
use highwater_wire::list_groups::ListGroupsRequest;
use highwater_wire::offset_commit::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use highwater_wire::{ActAsRequest, FindCoordinatorRequest, OffsetCommitRequest, OffsetFetchRequest, text};

use super::*;
use crate::event::AuthenticationFailure;

fn commit(world: &mut World, group: &[u8], metadata: &[u8]) {
    let committed_metadata = Some(text::from_bytes(metadata));
    let partitions = vec![OffsetCommitRequestPartition { committed_metadata, ..Default::default() }];
    let topics = vec![OffsetCommitRequestTopic { name: "t".to_owned(), partitions, ..Default::default() }];
    let request = OffsetCommitRequest { group_id: text::from_bytes(group), topics, ..Default::default() };
    assert_eq!(ask!(world, OffsetCommit, request, 8).topics[0].partitions[0].error_code, 0);
}

fn committed_metadata(world: &mut World, group: &[u8]) -> Vec<u8> {
    let request = OffsetFetchRequest { group_id: text::from_bytes(group), topics: None, ..Default::default() };
    let response = ask!(world, OffsetFetch, request, 7);
    text::to_bytes(response.topics[0].partitions[0].metadata.as_ref().unwrap()).into_owned()
}

/// Kafka reads the first three groups as one, and loses the bytes of the metadata.
#[test]
fn groups_and_metadata_keep_their_bytes_across_a_restart() {
    let mut world = World::new();
    ask!(world, FindCoordinator, FindCoordinatorRequest::default(), 3);
    let groups: [&[u8]; 5] =
        [b"b\xfcro", b"b\xf6ro", "b\u{fffd}ro".as_bytes(), "büro".as_bytes(), "b\u{fdd0}üro".as_bytes()];
    for (group, byte) in groups.iter().zip(0xf0..) {
        commit(&mut world, group, &[byte; 4096]);
    }

    let mut world = world.restart();
    world.sync_all();
    for (group, byte) in groups.iter().zip(0xf0..) {
        assert_eq!(committed_metadata(&mut world, group), [byte; 4096]);
    }
}

#[test]
fn only_a_client_that_names_a_group_or_is_ours_gets_its_bytes() {
    let mut world = World::new();
    ask!(world, FindCoordinator, FindCoordinatorRequest::default(), 3);
    commit(&mut world, b"b\xfcro", b"");
    let exact = text::from_bytes(b"b\xfcro");

    for (wants_coverage, expected) in [(false, "b\u{fffd}ro"), (true, exact.as_str())] {
        let request = ListGroupsRequest { wants_coverage, ..Default::default() };
        assert_eq!(ask!(world, ListGroups, request, 4).groups[0].group_id, expected);
    }
    let request = DescribeGroupsRequest { groups: vec![exact.clone()], ..Default::default() };
    assert_eq!(ask!(world, DescribeGroups, request, 5).groups[0].group_id, exact);
}

#[test]
fn a_principal_that_could_be_mistaken_for_other_bytes_is_not_served() {
    let mut world = World::new();
    world.handle(Input::Connection(CLIENT, ConnectionInput::Closed));
    world.handle(Input::Connection(CLIENT, ConnectionInput::OpenedInProcess));
    let user = "b\u{fdd0}üro".to_owned();
    ask!(world, ActAs, ActAsRequest { user, host: "127.0.0.1".to_owned(), ..Default::default() }, 0);

    world.send(MetadataRequest::default(), 12);
    let reason = world.flow.pop();
    assert!(
        matches!(reason, Some(Flow::Close(CloseReason::Login(AuthenticationFailure::EscapedName(_))))),
        "{reason:?}"
    );
}
