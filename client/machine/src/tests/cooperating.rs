//! Members with a protocol of their own, and cooperative subscribers. Connection 1 goes to the coordinator.

use std::sync::Arc;

use highwater_base::ids::Offset;
use highwater_wire::consumer_protocol::TopicPartition as OwnedPartitions;
use highwater_wire::{
    ConsumerProtocolAssignment, ConsumerProtocolSubscription, JoinGroupResponse, LeaveGroupResponse, SyncGroupResponse,
};

use super::membership::{committed, coordinator, heartbeat, joined, refused_join, stands_at, synced};
use super::*;

const REBALANCING: Option<ErrorCode> = Some(ErrorCode::RebalanceInProgress);

impl Script {
    /// Responds to FindCoordinator, so that a JoinGroup waits.
    pub(super) fn reach_coordinator(&mut self) {
        assert_eq!(self.answer(0, coordinator(Ok(1))), ["connect 1 boot:9092"]);
        assert_eq!(self.accept(1), ["send 1 JoinGroup v9"]);
    }

    fn joining() -> Self {
        let mut script = Self::with_topic(&config(), 2);
        let (protocol_type, protocol_name) = ("work".to_owned(), "own".to_owned());
        let join =
            Operation::Join { group: GroupConfig::new("g"), protocol_type, protocol_name, metadata: "m1".into() };
        assert_eq!(script.operate(join), ["send 0 FindCoordinator v6"]);
        script
    }

    /// A follower in generation 1.
    fn with_own_protocol() -> Self {
        let mut script = Self::joining();
        script.reach_coordinator();
        script.answer(1, joined(1, "you"));
        assert_eq!(script.answer(1, given("job")), [r#"synced 1 b"job""#]);
        script
    }

    fn subscribing() -> Self {
        Self::subscribing_to(GroupConfig::new("g"))
    }

    fn subscribing_to(group: GroupConfig) -> Self {
        let mut script = Self::with_topic(&config(), 2);
        script.operate(Operation::Subscribe { group, topics: Topics::Named(vec!["t".into()]) });
        script.reach_coordinator();
        script
    }

    /// A follower that owns both partitions, and fetches them on connection 2.
    fn with_subscriber() -> Self {
        let mut script = Self::subscribing();
        script.answer(1, joined(1, "you"));
        assert_eq!(script.answer(1, synced(&[0, 1])), ["send 1 OffsetFetch v9"]);
        assert_eq!(script.answer(1, stands_at(7)), ["assigned [t-0@7,t-1]"]);
        script.assign(0, Position::Offset(Offset(7)));
        script.assign(1, Position::Offset(Offset(0)));
        assert_eq!(script.accept(2), ["send 2 Fetch v18 session 0/0 0@7 1@0"]);
        script
    }

    fn commit(&mut self, id: u64, index: i32, offset: i64) -> Vec<String> {
        let offsets = [(partition(index), Offset(offset))].into();
        self.operate(Operation::CommitOffsets { id: CommandId(id), offsets })
    }

    fn beat(&mut self, code: Option<ErrorCode>) -> Vec<String> {
        assert_eq!(self.advance(3_000), ["send 1 Heartbeat v4"]);
        self.answer(1, heartbeat(code))
    }

    /// The member id and the metadata in the JoinGroup that waits.
    fn join_request(&self) -> (&str, &[u8]) {
        let AnyRequest::JoinGroup(request) = self.request(1) else { panic!("{:?}", self.request(1)) };
        (&request.member_id, &request.protocols[0].metadata)
    }

    /// The topics and the owned partitions in that metadata.
    fn claims(&self) -> (String, Vec<i32>) {
        let metadata = Bytes::copy_from_slice(self.join_request().1);
        let subscription = ConsumerProtocolSubscription::from_bytes(&metadata).unwrap();
        (
            subscription.topics.join(","),
            subscription.owned_partitions.into_iter().flat_map(|it| it.partitions).collect(),
        )
    }

    /// Elects the subscriber, with the claims that it has sent and a member that owns nothing. Returns both shares.
    fn lead(&mut self, generation: i32) -> [Vec<i32>; 2] {
        self.lead_with(generation, Assignor::CooperativeSticky)
    }

    fn lead_with(&mut self, generation: i32, assignor: Assignor) -> [Vec<i32>; 2] {
        let mut response = joined_with(generation, "me", assignor);
        response.members[0].metadata = Bytes::copy_from_slice(self.join_request().1);
        self.answer(1, response);
        self.advance(150);
        assert_eq!(self.answer(0, metadata(&[(1, "boot")], &[1, 1])), ["send 1 SyncGroup v5"]);
        let AnyRequest::SyncGroup(request) = self.request(1) else { panic!("{:?}", self.request(1)) };
        [0, 1].map(|member| {
            let share = ConsumerProtocolAssignment::from_bytes(&request.assignments[member].assignment).unwrap();
            share.assigned_partitions.into_iter().flat_map(|it: OwnedPartitions| it.partitions).collect()
        })
    }
}

pub(super) fn joined_with(generation: i32, leader: &str, assignor: Assignor) -> JoinGroupResponse {
    JoinGroupResponse { protocol_name: Some(assignor.name().into()), ..joined(generation, leader) }
}

fn given(assignment: &'static str) -> SyncGroupResponse {
    SyncGroupResponse { assignment: assignment.into(), ..Default::default() }
}

fn listing(names: &[&str]) -> MetadataResponse {
    let mut response = metadata(&[(1, "boot")], &[1]);
    let named = |name: &&str| MetadataResponseTopic { name: Some((*name).into()), ..response.topics[0].clone() };
    response.topics = names.iter().map(named).collect();
    response
}

#[test]
fn a_leader_with_its_own_protocol_assigns_and_rejoins_with_its_owners_metadata() {
    let mut script = Script::joining();
    script.reach_coordinator();
    assert_eq!(script.answer(1, refused_join(ErrorCode::MemberIdRequired)), ["send 1 JoinGroup v9"]);
    assert_eq!(script.join_request(), ("me", &b"m1"[..]));
    assert_eq!(script.answer(1, joined(4, "me")), ["elected 4 me,you"]);
    let sync = |generation| Operation::Sync { generation, assignments: vec![("me".into(), "job".into())] };
    assert_eq!(script.operate(sync(3)), [""; 0], "that generation is over");
    assert_eq!(script.operate(sync(4)), ["send 1 SyncGroup v5"]);
    assert_eq!(script.answer(1, given("job")), [r#"synced 4 b"job""#]);
    assert_eq!(script.beat(REBALANCING), ["rebalance needed"]);
    assert_eq!(script.beat(REBALANCING), [""; 0], "heartbeats go on");
    assert_eq!(script.operate(Operation::Rejoin { metadata: "m2".into() }), ["send 1 JoinGroup v9"]);
    assert_eq!(script.join_request(), ("me", &b"m2"[..]));
}

/// The member joined with metadata that predated its assignment, so the leader could give the same work to another.
#[test]
fn a_rejoin_during_a_rebalance_asks_for_metadata_that_covers_the_new_assignment() {
    let mut script = Script::joining();
    script.reach_coordinator();
    script.operate(Operation::Rejoin { metadata: "owns nothing".into() });
    script.answer(1, joined(1, "you"));
    assert_eq!(script.answer(1, given("job")), [r#"synced 1 b"job""#, "rebalance needed"]);
}

#[test]
fn a_partition_that_moves_is_revoked_and_committed_before_another_member_gets_it() {
    let mut script = Script::with_subscriber();
    assert_eq!(script.beat(REBALANCING), ["send 1 JoinGroup v9"]);
    assert_eq!(script.claims(), ("t".into(), vec![0, 1]));
    assert_eq!(script.lead(2), [vec![0], vec![]]);
    assert_eq!(script.answer(1, synced(&[0])), ["revoking t-1", "assigned []"]);
    let lines = script.answer(2, fetched(9, 1, None, batch(0, &["late"]), 1));
    assert_eq!(lines, ["send 2 Fetch v18 session 9/1"], "t-0 is still read, and t-1 is not reported");
    assert_eq!(script.commit(1, 1, 5), ["send 1 OffsetCommit v9 1@5"]);
    assert_eq!(script.operate(Operation::Release), [""; 0]);
    assert_eq!(script.answer(1, committed(None)), ["send 1 JoinGroup v9", "committed 1"]);
    assert_eq!(script.commit(2, 1, 6), ["not committed 2"]);
    assert_eq!(script.claims(), ("t".into(), vec![0]));
    assert_eq!(script.lead(3), [vec![0], vec![1]]);
}

#[test]
fn a_pattern_picks_up_a_new_topic() {
    let mut config = config();
    config.metadata_age_max = Duration::from_secs(2);
    let mut script = Script::with_topic(&config, 1);
    let topics = Topics::Matching(Arc::new(|name| name.starts_with('t')));
    let lines = script.operate(Operation::Subscribe { group: GroupConfig::new("g"), topics });
    assert_eq!(lines, ["send 0 Metadata v13", "send 0 FindCoordinator v6"]);
    script.answer(0, listing(&["other", "t"]));
    script.reach_coordinator();
    assert_eq!(script.claims(), ("t".into(), vec![]));
    script.answer(1, joined(1, "you"));
    script.answer(1, synced(&[0]));
    script.answer(1, stands_at(7));
    assert_eq!(script.advance(2_000), ["send 0 Metadata v13"; 2], "the listing, and the topics in use");
    assert_eq!(script.answer(0, listing(&["t2", "other", "t"])), ["send 1 JoinGroup v9"]);
    assert_eq!(script.claims(), ("t,t2".into(), vec![0]));
}

#[test]
fn an_expelled_subscriber_stops_reading_and_joins_without_claims() {
    let mut script = Script::with_subscriber();
    assert_eq!(script.beat(Some(ErrorCode::UnknownMemberId)), ["send 1 JoinGroup v9", "lost"]);
    assert_eq!((script.join_request().0, script.claims().1), ("", vec![]));
    assert_eq!(script.answer(2, fetched(9, 0, None, batch(7, &["late"]), 8)), [""; 0]);
    assert_eq!(script.assign(0, Position::Offset(Offset(7))), [""; 0], "the application has yet to see the event");
    assert_eq!(script.commit(1, 0, 8), ["not committed 1"]);
}

#[test]
fn a_member_without_responses_is_lost_within_its_session_and_removes_its_former_id() {
    let mut script = Script::with_own_protocol();
    assert_eq!(script.advance(9_999), ["send 1 Heartbeat v4"]);
    assert_eq!(script.advance(1), ["close 1", "send 0 FindCoordinator v6", "lost", "rebalance needed"]);
    script.operate(Operation::Rejoin { metadata: "m2".into() });
    script.answer(0, coordinator(Ok(1)));
    assert_eq!(script.accept(2), ["send 2 LeaveGroup v5"]);
    assert_eq!(script.answer(2, LeaveGroupResponse::default()), ["send 2 JoinGroup v9"]);
}

/// Its commit waited for the next membership, and overwrote the new owner's offsets. In a transaction it had no member
/// id and no generation, which coordinators do not fence.
#[test]
fn a_lost_member_cannot_commit_offsets() {
    let mut script = Script::with_own_protocol();
    assert_eq!(script.client.group_offsets().map(|it| (it.member_id, it.generation)), Some(("me".into(), 1)));
    assert_eq!(script.beat(Some(ErrorCode::UnknownMemberId)), ["lost", "rebalance needed"]);
    assert_eq!((script.commit(1, 0, 8), script.client.group_offsets()), (vec!["not committed 1".into()], None));
}

/// The heartbeat's error failed the commit, which a coordinator accepts until the member has joined again.
#[test]
fn a_member_that_leaves_as_a_rebalance_begins_still_commits() {
    let mut script = Script::with_subscriber();
    script.advance(3_000);
    script.commit(1, 0, 8);
    script.operate(Operation::Leave);
    assert_eq!(script.answer(1, heartbeat(REBALANCING)), ["send 1 OffsetCommit v9 0@8"]);
    assert_eq!(script.answer(1, committed(None)), ["send 1 LeaveGroup v5", "committed 1"]);
    assert_eq!(script.answer(1, LeaveGroupResponse::default()), ["close 1", "left ok"]);
}

/// The next heartbeat was always due already, so nothing else was ever sent.
#[test]
fn heartbeats_that_take_longer_than_their_interval_let_commits_through() {
    let mut script = Script::with_own_protocol();
    script.advance(3_000);
    script.commit(1, 0, 8);
    script.advance(3_100);
    assert_eq!(script.answer(1, heartbeat(None)), ["send 1 OffsetCommit v9 0@8"]);
}

/// The member waited for that broker's address for ever.
#[test]
fn a_group_coordinator_that_is_not_in_the_metadata_is_looked_up_again() {
    let mut script = Script::joining();
    script.answer(0, coordinator(Ok(2)));
    assert_eq!(script.advance(150), ["send 0 Metadata v13"]);
    assert_eq!(script.answer(0, metadata(&[(1, "boot")], &[1, 1])), ["send 0 FindCoordinator v6"]);
}

/// The topic counted as missing, so the subscriber looked healthy and read nothing.
#[test]
fn a_leader_that_may_not_describe_its_topic_says_so() {
    let mut script = Script::subscribing();
    script.answer(1, joined(1, "me"));
    script.advance(150);
    let mut denied = unknown_topic();
    denied.topics[0].error_code = ErrorCode::TopicAuthorizationFailed as i16;
    let lines = script.answer(0, denied);
    assert!(lines.last().unwrap().starts_with("left TOPIC_AUTHORIZATION_FAILED"), "{lines:?}");
}

/// The response to its JoinGroup was lost. It kept its assignment for a minute, although it had been expelled.
#[test]
fn a_join_that_is_held_back_is_repeated_after_a_heartbeat() {
    let mut script = Script::with_own_protocol();
    script.beat(REBALANCING);
    assert_eq!(script.operate(Operation::Rejoin { metadata: "m2".into() }), ["send 1 JoinGroup v9"]);
    assert_eq!(script.advance(3_334), ["close 1", "connect 2 boot:9092"]);
    assert_eq!(script.accept(2), ["send 2 Heartbeat v4"]);
    assert_eq!(script.answer(2, heartbeat(REBALANCING)), ["send 2 JoinGroup v9"]);
    assert_eq!(script.advance(3_334), ["close 2", "connect 3 boot:9092"]);
    script.accept(3);
    assert_eq!(script.answer(3, heartbeat(Some(ErrorCode::UnknownMemberId))), ["lost", "rebalance needed"]);
}

/// A follower that offers a cooperative and an eager assignor, and has got both partitions.
fn offering_both(chosen: Assignor, assignment: SyncGroupResponse) -> Script {
    let assignors = vec![Assignor::CooperativeSticky, Assignor::Range];
    let mut script = Script::subscribing_to(GroupConfig { assignors, ..GroupConfig::new("g") });
    script.answer(1, joined_with(1, "you", chosen));
    script.answer(1, assignment);
    assert_eq!(script.answer(1, stands_at(7)), ["assigned [t-0@7,t-1]"]);
    script
}

fn synced_by_this_client(partitions: &[i32]) -> SyncGroupResponse {
    let mut assignment = ConsumerProtocolAssignment::from_bytes(&synced(partitions).assignment).unwrap();
    assignment.user_data = Some("withholds-owned".into());
    SyncGroupResponse { assignment: assignment.to_bytes(1).unwrap(), ..Default::default() }
}

#[test]
fn all_partitions_are_released_first_if_the_next_assignment_may_be_eager() {
    for (chosen, assignment) in
        [(Assignor::Range, synced_by_this_client(&[0, 1])), (Assignor::CooperativeSticky, synced(&[0, 1]))]
    {
        let mut script = offering_both(chosen, assignment);
        assert_eq!(script.beat(REBALANCING), ["revoking t-0,t-1"]);
        assert_eq!(script.commit(1, 0, 8), ["send 1 OffsetCommit v9 0@8"]);
        script.operate(Operation::Release);
        assert_eq!(script.answer(1, committed(None)), ["send 1 JoinGroup v9", "committed 1"]);
        assert_eq!(script.claims(), ("t".into(), vec![]));
    }
}

#[test]
fn a_leader_withholds_owned_partitions_when_its_group_turns_eager() {
    let mut script = offering_both(Assignor::CooperativeSticky, synced_by_this_client(&[0, 1]));
    assert_eq!(script.beat(REBALANCING), ["send 1 JoinGroup v9"]);
    assert_eq!(script.lead_with(2, Assignor::Range), [vec![0], vec![]]);
    assert_eq!(script.answer(1, synced_by_this_client(&[0])), ["revoking t-1", "assigned []"]);
    assert_eq!(script.operate(Operation::Release), ["revoking t-0"]);
    assert_eq!(script.operate(Operation::Release), ["send 1 JoinGroup v9"]);
    assert_eq!(script.lead_with(3, Assignor::Range), [vec![0], vec![1]]);
}

#[test]
fn partitions_that_another_clients_eager_leader_has_moved_are_lost() {
    let mut script = offering_both(Assignor::CooperativeSticky, synced_by_this_client(&[0, 1]));
    script.beat(REBALANCING);
    script.answer(1, joined_with(2, "you", Assignor::Range));
    assert_eq!(script.client.group_offsets(), None, "this generation would not fence a transaction");
    script.commit(1, 1, 5);
    assert_eq!(script.answer(1, synced(&[0])), ["send 1 OffsetFetch v9", "lost", "not committed 1"]);
}

fn static_member() -> Script {
    let mut script = Script::subscribing_to(GroupConfig { instance_id: Some("one".into()), ..GroupConfig::new("g") });
    assert!(matches!(script.request(1), AnyRequest::JoinGroup(join) if join.group_instance_id.is_some()));
    script.answer(1, joined(1, "you"));
    script.answer(1, synced(&[0]));
    script.answer(1, stands_at(7));
    script
}

#[test]
fn a_static_member_commits_and_ends_without_a_leave_group() {
    let mut script = static_member();
    script.commit(1, 0, 8);
    assert_eq!(script.operate(Operation::Leave), [""; 0]);
    assert_eq!(script.answer(1, committed(None)), ["close 1", "committed 1", "left ok"]);
}

#[test]
fn a_static_member_that_is_replaced_does_not_join_again() {
    assert_eq!(static_member().beat(Some(ErrorCode::FencedInstanceId)), ["close 1", "left FENCED_INSTANCE_ID"]);
}

#[test]
fn an_attached_client_commits_and_fetches_offsets_without_joining() {
    let mut script = Script::with_topic(&config(), 2);
    script.operate(Operation::Attach(GroupConfig::new("g")));
    script.commit(1, 0, 8);
    script.answer(0, coordinator(Ok(1)));
    assert_eq!(script.accept(1), ["send 1 OffsetCommit v9 0@8"]);

    let fetch = |id| Operation::FetchOffsets { id: CommandId(id), partitions: vec![partition(0), partition(1)] };
    script.operate(fetch(2));
    assert_eq!(script.answer(1, committed(None)), ["send 1 OffsetFetch v9", "committed 1"]);
    assert_eq!(script.answer(1, stands_at(8)), ["offsets 2 t-0@8"]);

    script.commit(3, 0, 9);
    assert_eq!(script.answer(1, committed(Some(ErrorCode::UnknownMemberId))), ["not committed 3"]);
    script.operate(fetch(4));
    assert!(script.advance(60_000).contains(&"no offsets 4".to_owned()));
    assert_eq!(script.operate(Operation::Leave).last().unwrap(), "left ok");
}

#[test]
fn a_commit_for_a_deleted_topic_id_fails() {
    let mut script = Script::with_subscriber();
    let offsets = [(partition(0), Offset(8))].into();
    let topic_ids = [("t".to_owned(), script.client.position_topic_id(&partition(0)).unwrap())].into();
    let commit = Operation::CommitOffsetsById { id: CommandId(1), offsets, topic_ids };
    assert_eq!(script.operate(commit), ["send 1 OffsetCommit v10 0@8"]);
    assert_eq!(script.answer(1, committed(Some(ErrorCode::UnknownTopicId))), ["not committed 1"]);
}
