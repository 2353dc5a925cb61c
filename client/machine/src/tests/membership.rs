//! A coordinator's responses, and a member whose coordinator moves, is unavailable or rejects it.

use highwater_wire::consumer_protocol::TopicPartition as OwnedPartitions;
use highwater_wire::find_coordinator::{Coordinator, FindCoordinatorResponse};
use highwater_wire::join_group::{JoinGroupResponse, JoinGroupResponseMember};
use highwater_wire::offset_commit::{OffsetCommitResponse, OffsetCommitResponsePartition, OffsetCommitResponseTopic};
use highwater_wire::offset_fetch::{
    OffsetFetchResponse, OffsetFetchResponseGroup, OffsetFetchResponsePartitions, OffsetFetchResponseTopics,
};
use highwater_wire::{ConsumerProtocolAssignment, ConsumerProtocolSubscription, HeartbeatResponse, SyncGroupResponse};

use super::cooperating::joined_with;
use super::*;

pub(super) fn coordinator(result: Result<i32, ErrorCode>) -> FindCoordinatorResponse {
    let error_code = result.err().map_or(0, |code| code as i16);
    let row = Coordinator { key: "g".into(), node_id: result.unwrap_or(-1), error_code, ..Default::default() };
    FindCoordinatorResponse { coordinators: vec![row], ..Default::default() }
}

/// A generation that member `me` leads, or another member.
pub(super) fn joined(generation_id: i32, leader: &str) -> JoinGroupResponse {
    let subscription = ConsumerProtocolSubscription { topics: vec!["t".into()], ..Default::default() };
    let member = |id: &str| JoinGroupResponseMember {
        member_id: id.into(),
        metadata: subscription.to_bytes(1).unwrap(),
        ..Default::default()
    };
    let members = if leader == "me" { vec![member("me"), member("you")] } else { Vec::new() };
    JoinGroupResponse { generation_id, leader: leader.into(), member_id: "me".into(), members, ..Default::default() }
}

pub(super) fn refused_join(code: ErrorCode) -> JoinGroupResponse {
    JoinGroupResponse { error_code: code as i16, member_id: "me".into(), ..Default::default() }
}

pub(super) fn synced(partitions: &[i32]) -> SyncGroupResponse {
    let owned = OwnedPartitions { topic: "t".into(), partitions: partitions.to_vec() };
    let assignment = ConsumerProtocolAssignment { assigned_partitions: vec![owned], user_data: None };
    SyncGroupResponse { assignment: assignment.to_bytes(1).unwrap(), ..Default::default() }
}

/// The group has committed this in partition 0, and nothing elsewhere.
pub(super) fn stands_at(committed_offset: i64) -> OffsetFetchResponse {
    let row = OffsetFetchResponsePartitions { partition_index: 0, committed_offset, ..Default::default() };
    let topic = OffsetFetchResponseTopics { name: "t".into(), partitions: vec![row], ..Default::default() };
    let group = OffsetFetchResponseGroup { group_id: "g".into(), topics: vec![topic], ..Default::default() };
    OffsetFetchResponse { groups: vec![group], ..Default::default() }
}

pub(super) fn heartbeat(code: Option<ErrorCode>) -> HeartbeatResponse {
    HeartbeatResponse { error_code: code.map_or(0, |code| code as i16), ..Default::default() }
}

pub(super) fn committed(code: Option<ErrorCode>) -> OffsetCommitResponse {
    let error_code = code.map_or(0, |code| code as i16);
    let row = OffsetCommitResponsePartition { partition_index: 0, error_code };
    let topic = OffsetCommitResponseTopic { name: "t".into(), partitions: vec![row], ..Default::default() };
    OffsetCommitResponse { topics: vec![topic], ..Default::default() }
}

impl Script {
    fn join(&mut self, group: &str, topic: &str) -> Vec<String> {
        let group = GroupConfig::eager(group, Duration::from_secs(60));
        self.operate(Operation::Subscribe { group, topics: Topics::Named(vec![topic.into()]) })
    }

    /// A follower with automatic commits that owns partition 0 of two. Connection 1 goes to its coordinator.
    pub(super) fn with_eager_member() -> Self {
        let mut script = Self::with_topic(&config(), 2);
        script.auto_commit = Some(AutoCommit::default());
        assert_eq!(script.join("g", "t"), ["send 0 FindCoordinator v6"]);
        script.reach_coordinator();
        assert_eq!(script.answer(1, joined_with(1, "you", Assignor::Range)), ["send 1 SyncGroup v5"]);
        assert_eq!(script.answer(1, synced(&[0])), ["send 1 OffsetFetch v9"]);
        assert_eq!(script.answer(1, stands_at(7)), ["assigned [t-0@7]"]);
        script
    }
}

#[test]
fn an_eager_member_offers_only_range_and_gives_a_range_to_each_member() {
    let mut script = Script::with_topic(&config(), 3);
    script.join("g", "t");
    script.reach_coordinator();
    let AnyRequest::JoinGroup(join) = script.request(1) else { panic!("{:?}", script.request(1)) };
    let protocols: Vec<_> = join.protocols.iter().map(|protocol| protocol.name.as_str()).collect();
    assert_eq!((join.protocol_type.as_str(), protocols), ("consumer", vec!["range"]));

    script.answer(1, joined_with(1, "me", Assignor::Range));
    script.advance(150);
    assert_eq!(script.answer(0, metadata(&[(1, "boot")], &[1, 1, 1])), ["send 1 SyncGroup v5"]);
    let AnyRequest::SyncGroup(sync) = script.request(1) else { panic!("{:?}", script.request(1)) };
    let given = |row: &highwater_wire::sync_group::SyncGroupRequestAssignment| {
        let assignment = ConsumerProtocolAssignment::from_bytes(&row.assignment).unwrap();
        (row.member_id.clone(), assignment.assigned_partitions[0].partitions.clone())
    };
    let given: Vec<_> = sync.assignments.iter().map(given).collect();
    assert_eq!(given, [("me".to_owned(), vec![0, 1]), ("you".to_owned(), vec![2])]);
}

#[test]
fn a_coordinator_that_has_moved_is_found_again_and_the_member_stays() {
    let mut script = Script::with_eager_member();
    assert_eq!(script.advance(3_000), ["send 1 Heartbeat v4"]);
    assert_eq!(script.answer(1, heartbeat(Some(ErrorCode::NotCoordinator))), [""; 0]);
    assert_eq!(script.advance(150), ["send 0 FindCoordinator v6"]);
    assert_eq!(script.answer(0, coordinator(Err(ErrorCode::CoordinatorNotAvailable))), [""; 0]);
    assert_eq!(script.advance(300), ["send 0 FindCoordinator v6"]);
    assert_eq!(script.answer(0, coordinator(Ok(1))), ["send 1 Heartbeat v4"]);
    assert_eq!(script.answer(1, heartbeat(None)), [""; 0], "it owns what it owned");
}

#[test]
fn a_group_that_nobody_coordinates_is_given_up_after_the_retry_timeout() {
    let mut script = Script::with_topic(&config(), 1);
    script.join("g", "t");
    let unavailable = || coordinator(Err(ErrorCode::CoordinatorNotAvailable));
    for _ in 0..30 {
        assert_eq!(script.answer(0, unavailable()), [""; 0]);
        assert_eq!(script.advance(2_000), ["send 0 FindCoordinator v6"]);
    }
    let lines = script.answer(0, unavailable());
    assert!(lines[0].starts_with("left") && lines[0].contains("COORDINATOR_NOT_AVAILABLE"), "{lines:?}");
}

#[test]
fn a_group_that_refuses_a_member_says_why() {
    let mut script = Script::with_topic(&config(), 1);
    script.join("g", "t");
    script.reach_coordinator();
    let lines = script.answer(1, refused_join(ErrorCode::InconsistentGroupProtocol));
    assert_eq!(lines, ["close 1", "left INCONSISTENT_GROUP_PROTOCOL"]);
}

#[test]
fn a_name_that_fits_no_request_ends_the_membership_at_once() {
    let long = "x".repeat(40_000);
    let mut script = Script::with_topic(&config(), 1);
    let lines = script.join(&long, "t");
    assert!(matches!(&lines[..], [left] if left.starts_with("left cannot encode FindCoordinator")), "{lines:?}");

    let lines = script.join("g", &long);
    assert!(matches!(&lines[..], [left] if left.starts_with("left cannot encode")), "{lines:?}");
}
