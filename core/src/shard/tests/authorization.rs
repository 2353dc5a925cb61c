//! Authorization.

use std::collections::BTreeSet;

use highwater_security::Principal;
use highwater_security::acl::Operation::{self, Create, Delete, Describe, Read, Write};
use highwater_security::acl::{Permission, Resource, ResourceType};
use highwater_wire::create_acls::AclCreation;
use highwater_wire::delete_topics::DeleteTopicState;
use highwater_wire::describe_activity::{
    ActivitySample, BrokerActivity, DescribeActivityRequest, GroupActivity, LagActivity, TopicActivity,
};
use highwater_wire::offset_commit::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use highwater_wire::offset_fetch::OffsetFetchRequestGroup;
use highwater_wire::testing::{Source, Tree};
use highwater_wire::{
    ConsumerGroupHeartbeatRequest, DeleteTopicsRequest, ExplainAccessRequest, FindCoordinatorRequest,
    InitProducerIdRequest, ListGroupsRequest, ListTransactionsRequest, OffsetCommitRequest, OffsetFetchRequest, Uuid,
};

use super::*;
use crate::event::{AccessEvent, Requester};

const TOPIC: ErrorCode = ErrorCode::TopicAuthorizationFailed;
const GROUP: ErrorCode = ErrorCode::GroupAuthorizationFailed;
const CLUSTER: ErrorCode = ErrorCode::ClusterAuthorizationFailed;
const TRANSACTION: ErrorCode = ErrorCode::TransactionalIdAuthorizationFailed;

/// The errors for a user without ACLs; none if an API needs no permission or only filters its results. A new API does
/// not compile without its line.
fn denial_codes(api: ApiKey, version: i16) -> &'static [ErrorCode] {
    use ApiKey::*;
    match api {
        ApiVersions | SaslHandshake | SaslAuthenticate | DescribeCluster | ListGroups | ListTransactions => &[],
        RenewDelegationToken | ExpireDelegationToken | DescribeDelegationToken | DescribeActivity => &[],
        CreateDelegationToken if version < 3 => &[],
        CreateDelegationToken => &[ErrorCode::DelegationTokenAuthorizationFailed],
        Produce
        | Fetch
        | ListOffsets
        | Metadata
        | OffsetForLeaderEpoch
        | DescribeProducers
        | DescribeTopicPartitions => &[TOPIC],
        CreateTopics | DeleteTopics | CreatePartitions | DeleteRecords | ReportAudit => &[TOPIC],
        JoinGroup | SyncGroup | Heartbeat | LeaveGroup | ConsumerGroupHeartbeat | OffsetCommit | OffsetFetch => {
            &[GROUP]
        }
        DescribeGroups | ConsumerGroupDescribe | DeleteGroups | OffsetDelete => &[GROUP],
        ShareGroupHeartbeat | ShareGroupDescribe | ShareFetch | ShareAcknowledge | RedriveRecords => &[GROUP],
        DescribeShareGroupOffsets | AlterShareGroupOffsets | DeleteShareGroupOffsets => &[GROUP],
        ListConfigResources | UnregisterController => &[CLUSTER],
        FindCoordinator if version == 0 => &[GROUP],
        FindCoordinator => &[GROUP, TRANSACTION],
        InitProducerId => &[CLUSTER, TRANSACTION],
        AddPartitionsToTxn if version >= 4 => &[CLUSTER],
        AddPartitionsToTxn | AddOffsetsToTxn | TxnOffsetCommit | EndTxn | DescribeTransactions => &[TRANSACTION],
        DescribeConfigs | AlterConfigs | IncrementalAlterConfigs => &[TOPIC, GROUP, CLUSTER],
        // It has no field for the error, and is answered without directories.
        DescribeLogDirs if version < 3 => &[],
        DescribeLogDirs | WriteTxnMarkers | ElectLeaders | AlterPartitionReassignments | ListPartitionReassignments => {
            &[CLUSTER]
        }
        DescribeTopicRules => &[CLUSTER],
        DescribeAcls | CreateAcls | DeleteAcls | ExplainAccess | DescribeClientQuotas | AlterClientQuotas => &[CLUSTER],
        DescribeUserScramCredentials | AlterUserScramCredentials | UpdateFeatures | UnregisterBroker | DrainBroker => {
            &[CLUSTER]
        }
        DescribeQuorum | AddRaftVoter | RemoveRaftVoter | InviteNode | RevokeNode | CheckAccess | IdentifyBroker => {
            &[CLUSTER]
        }
        AlterPartition | Envelope | BrokerRegistration | BrokerHeartbeat | AlterRemoteStorage | AllocateProducerIds
        | RaftMessages | JoinQuorum | ProbeNode | ActAs | AdmitNode | UpdateShareState | DescribeBacklog
        | ListShareProgress | StartSharePartitions | TakeRestorePoint => {
            unreachable!("only nodes are served {api}")
        }
    }
}

/// The errors that precede authorization. None of them reveals whether a named resource exists.
const MALFORMED: [ErrorCode; 8] = [
    ErrorCode::InvalidRequest,
    ErrorCode::InvalidTopicException,
    ErrorCode::UnknownTopicId,
    ErrorCode::InconsistentGroupProtocol,
    ErrorCode::NotLeaderOrFollower,
    ErrorCode::FetchSessionIdNotFound,
    ErrorCode::InvalidFetchSessionEpoch,
    ErrorCode::InvalidPrincipalType,
];

/// The error codes of a response's innermost rows, and those above them that are not 0.
fn codes(tree: &Tree, depth: usize) -> Vec<i64> {
    match tree {
        Tree::List(rows) => rows.iter().flat_map(|row| codes(row, depth + 1)).collect(),
        Tree::Part(fields) => {
            let mut found: Vec<i64> = fields.iter().flat_map(|(_, value)| codes(value, depth)).collect();
            let own = fields.iter().find(|(name, _)| matches!(*name, "error_code" | "partition_error_code"));
            if let Some((_, Tree::Integer(code))) = own
                && (*code != 0 || depth > 0 && found.is_empty())
            {
                found.push(*code);
            }
            found
        }
        _ => Vec::new(),
    }
}

/// A random request that reaches an authorization check.
fn draw(api: ApiKey, version: i16, seed: u64, topic: Uuid) -> AnyRequest {
    let words = ["t", "g"].map(str::to_owned);
    let mut source = Source::new(seed, version).with_words(words).with_ids([topic]).with_records([batch(&["a"])]);
    let mut request = AnyRequest::sample(api, &mut source);
    match &mut request {
        AnyRequest::Produce(produce) => produce.acks = -1,
        AnyRequest::Fetch(fetch) => {
            (fetch.replica_id, fetch.replica_state) = (-1, Default::default());
            (fetch.session_id, fetch.session_epoch) = (0, -1);
        }
        AnyRequest::FindCoordinator(find) if version > 0 => find.key_type = (seed % 2) as i8,
        _ => {}
    }
    request
}

#[test]
fn a_user_without_acls_is_denied_every_api_in_every_version_and_changes_nothing() {
    let mut world = world_with_a_group();
    ask!(world, FindCoordinator, FindCoordinatorRequest { key_type: 1, key: "x".into(), ..Default::default() }, 3);
    world.be("alice");
    world.events.clear();
    let (topic, before) = (world.controller.image().topic("t").unwrap().id, Arc::clone(world.controller.image()));
    for (api, version) in
        ApiKey::ALL.iter().flat_map(|api| crate::gateway::served(*api).into_iter().flatten().map(|it| (*api, it)))
    {
        let expected = denial_codes(api, version);
        let mut seen = BTreeSet::new();
        for seed in 0..if expected.is_empty() { 0 } else { 60 } {
            let mut request = draw(api, version, seed, Uuid(topic.0));
            if let AnyRequest::CreateDelegationToken(token) = &mut request {
                token.owner_principal_name = Some("root".to_owned());
            }
            world.send(request, version);
            assert!(world.out.syncs.is_empty(), "{api} version {version} seed {seed} has written something");
            let answer =
                world.answers.pop().unwrap_or_else(|| panic!("{api} version {version} seed {seed} has no answer"));
            seen.extend(
                codes(&answer.to_tree(), 0).into_iter().map(|code| ErrorCode::try_from(code as i16).unwrap().code()),
            );
        }
        for event in world.access_events() {
            let AccessEvent::Changed { changes, .. } = event else { continue };
            let are_rejections = changes.iter().all(|change| MALFORMED.contains(&change.error));
            assert!(are_rejections, "{api} version {version} is audited as {changes:?}");
        }
        seen.retain(|code| !MALFORMED.map(ErrorCode::code).contains(code));
        let is_as_expected = seen.iter().all(|code| expected.iter().any(|refusal| refusal.code() == *code));
        assert!(
            is_as_expected && seen.is_empty() == expected.is_empty(),
            "{api} version {version} is answered with {seen:?}"
        );
    }
    assert_eq!(before, *world.controller.image());
}

/// With the topics `t` and `u`, and the group `g` that has offsets of both.
fn world_with_a_group() -> World {
    let mut world = World::secured(&[]);
    world.create_topic("u", 1);
    ask!(world, FindCoordinator, FindCoordinatorRequest { key: "g".into(), ..Default::default() }, 3);
    assert_eq!(commit(&mut world), [0, 0]);
    world
}

fn commit(world: &mut World) -> Vec<i16> {
    let topic = |name: &str| OffsetCommitRequestTopic {
        name: name.to_owned(),
        partitions: vec![OffsetCommitRequestPartition::default()],
        ..Default::default()
    };
    let request =
        OffsetCommitRequest { group_id: "g".into(), topics: vec![topic("t"), topic("u")], ..Default::default() };
    let mut topics = ask!(world, OffsetCommit, request, 9).topics;
    topics.sort_by(|left, right| left.name.cmp(&right.name));
    topics.iter().map(|topic| topic.partitions[0].error_code).collect()
}

#[test]
fn an_acl_allows_only_its_operation_on_its_topic_and_a_denial_is_an_event() {
    let mut world = World::secured(&[]);
    world.allow(&[(Write, Resource::topic("t"))]);
    world.events.clear();
    world.append(0, &["a"]);
    world.send(fetch(&[(0, 0), (1, 0)], 500), 12);
    assert_eq!(world.fetched().responses[0].partitions[0].error_code, TOPIC.code());
    let refused = AccessEvent::Refused {
        requester: Requester {
            principal: Principal::user("alice"),
            peer: Ipv4Addr::LOCALHOST.into(),
            api: ApiKey::Fetch,
            agent: None,
        },
        operation: Read,
        resource_type: ResourceType::Topic,
        resource: "t".to_owned(),
    };
    assert_eq!(world.access_events(), [refused]);
    world.allow(&[(Read, Resource::topic("t"))]);
    world.send(fetch(&[(0, 0)], 0), 12);
    assert_eq!(world.fetched().responses[0].partitions[0].high_watermark, 1);
}

#[test]
fn lists_leave_out_what_the_caller_may_not_see() {
    let mut world = world_with_a_group();
    world.allow(&[(Read, Resource::topic("t"))]);
    assert_eq!(world.visible_topics(), ["t"]);
    assert_eq!(ask!(world, ListGroups, ListGroupsRequest::default(), 5).groups, []);
    world.allow(&[(Read, Resource::group("g"))]);
    assert_eq!(ask!(world, ListGroups, ListGroupsRequest::default(), 5).groups.len(), 1);
    assert_eq!(commit(&mut world), [0, TOPIC.code()]);
    for version in [9, 10] {
        let groups = vec![OffsetFetchRequestGroup { group_id: "g".into(), topics: None, ..Default::default() }];
        assert_eq!(
            ask!(world, OffsetFetch, OffsetFetchRequest { groups, ..Default::default() }, version).groups[0]
                .topics
                .len(),
            1
        );
    }
}

/// `find-hanging --abort` took a live transaction for a hanging one, since the list did not have it.
#[test]
fn a_list_says_if_it_may_omit_a_producer() {
    let mut world = World::secured(&[]);
    transactions::find(&mut world);
    let transactional_id = Some("x".to_owned());
    let request = InitProducerIdRequest { transactional_id, transaction_timeout_ms: 1000, ..Default::default() };
    let known = ask!(world, InitProducerId, request, 4).producer_id;
    let list = |world: &mut World, producer_id| {
        let producer_id_filters = vec![producer_id];
        let request = ListTransactionsRequest { producer_id_filters, wants_coverage: true, ..Default::default() };
        let response = ask!(world, ListTransactions, request, 2);
        (response.transaction_states.len(), response.may_omit_producers)
    };

    world.be("alice");
    assert_eq!([list(&mut world, known), list(&mut world, known + 1)], [(0, true); 2], "she cannot tell them apart");
    world.allow(&[(Describe, Resource::CLUSTER)]);
    assert_eq!([list(&mut world, known), list(&mut world, known + 1)], [(0, true), (0, false)]);
    world.allow(&[(Describe, Resource::transactional_id("x"))]);
    assert_eq!(list(&mut world, known), (1, false));
}

#[test]
fn a_regular_expression_matches_only_what_its_member_may_see() {
    let mut world = world_with_a_group();
    world.allow(&[(Read, Resource::topic("u")), (Read, Resource::group("other"))]);
    let request = ConsumerGroupHeartbeatRequest {
        group_id: "other".into(),
        member_id: "m".into(),
        rebalance_timeout_ms: 1000,
        subscribed_topic_regex: Some(".*".into()),
        topic_partitions: Some(Vec::new()),
        ..Default::default()
    };
    let assigned = ask!(world, ConsumerGroupHeartbeat, request, 1).assignment.unwrap().topic_partitions;
    let allowed = Uuid(world.controller.image().topic("u").unwrap().id.0);
    assert_eq!(assigned.iter().map(|topic| topic.topic_id).collect::<Vec<_>>(), [allowed]);
}

#[test]
fn a_topic_is_made_on_first_use_only_for_who_may_make_it() {
    let mut world = World::secured(&[]);
    world.allow(&[(Describe, Resource::topic("*")), (Create, Resource::topic("mine"))]);
    let topics =
        ["mine", "other"].map(|name| MetadataRequestTopic { name: Some(name.to_owned()), ..Default::default() });
    let request = MetadataRequest {
        topics: Some(topics.into()),
        include_topic_authorized_operations: true,
        ..Default::default()
    };
    let topics = ask!(world, Metadata, request, 12).topics;
    assert_eq!((topics[0].error_code, topics[1].error_code), (0, TOPIC.code()));
    assert_eq!(topics[0].topic_authorized_operations, 1 << Describe.code() | 1 << Create.code());
    assert_eq!(world.visible_topics(), ["mine", "t"]);
}

#[test]
fn a_request_is_served_in_the_parts_that_are_allowed() {
    let mut world = world_with_a_group();
    world.allow(&[(Delete, Resource::topic("u"))]);
    let by_id =
        |name| DeleteTopicState { name: None, topic_id: Uuid(world.controller.image().topic(name).unwrap().id.0) };
    let request = DeleteTopicsRequest { topics: vec![by_id("t"), by_id("u")], ..Default::default() };
    let rows = ask!(world, DeleteTopics, request, 6).responses;
    let rows: Vec<_> = rows.iter().map(|row| (row.name.as_deref(), row.error_code)).collect();
    assert_eq!(rows, [(Some("u"), 0), (None, TOPIC.code())]);
    assert!(world.controller.image().topic("t").is_some());
}

#[test]
fn an_idempotent_producer_needs_only_a_topic_to_write_to() {
    let mut world = World::secured(&[]);
    let request = InitProducerIdRequest { transactional_id: None, ..Default::default() };
    world.allow(&[(Read, Resource::topic("t"))]);
    assert_eq!(ask!(world, InitProducerId, request.clone(), 4).error_code, CLUSTER.code());
    world.allow(&[(Write, Resource::topic("t"))]);
    assert_eq!(ask!(world, InitProducerId, request, 4).error_code, 0);
}

/// Regression: a flipped bit made a batch look transactional. Clients retry a corrupt batch, but not a denied one.
#[test]
fn a_corrupt_batch_is_not_mistaken_for_an_unauthorized_transaction() {
    const ATTRIBUTES_LOW_AT: usize = 22;
    const TRANSACTIONAL: u8 = 0x10;
    let build = |mut builder: BatchBuilder| {
        builder.push(&Record::default());
        builder.build().to_vec()
    };
    let builder = || BatchBuilder::new(Compression::None).producer(5, 0, 0);
    let (intact, mut corrupt) = (build(builder().transactional()), build(builder()));
    corrupt[ATTRIBUTES_LOW_AT] ^= TRANSACTIONAL;
    let mut secured = World::secured(&[]);
    secured.allow(&[(Write, Resource::topic("t"))]);
    for mut world in [World::new(), secured] {
        for (batch, expected) in [(&intact, TRANSACTION), (&corrupt, ErrorCode::CorruptMessage)] {
            let response = ask!(world, Produce, produce(1, "t", 0, batch.clone().into()), 9);
            assert_eq!(response.responses[0].partition_responses[0].error_code, expected.code());
        }
    }
}

#[test]
fn a_verdict_is_explained_by_the_deciding_acl() {
    let mut world = World::secured(&[]);
    world.allow(&[(Read, Resource::topic("*"))]);
    world.be("root");
    let mut explain = |operation: Operation| {
        let (principal, host, resource_name) = ("User:alice".into(), "::1".into(), "t".into());
        let request =
            ExplainAccessRequest { principal, host, operation: operation.code(), resource_type: 2, resource_name };
        let response = ask!(world, ExplainAccess, request, 0);
        (response.is_allowed, response.reason.unwrap())
    };
    assert_eq!(explain(Describe), (true, r#"the ACL: Allow "User:alice" from "*" to Read Topic "*""#.to_owned()));
    assert_eq!(explain(Write), (false, "no ACL allows it".to_owned()));
}

#[test]
fn activity_has_only_what_the_caller_may_describe() {
    let mut world = World::secured(&[]);
    world.allow(&[(Read, Resource::topic("t")), (Read, Resource::group("g"))]);
    let lag =
        |(group, topic): (&str, &str)| LagActivity { group: group.into(), topic: topic.into(), ..Default::default() };
    let sample = Arc::new(ActivitySample {
        broker: Some(BrokerActivity::default()),
        topics: ["t", "u"].map(|name| TopicActivity { name: name.into(), ..Default::default() }).into(),
        groups: ["g", "h"].map(|id| GroupActivity { group: id.into(), members: 1 }).into(),
        lags: [("g", "t"), ("g", "u"), ("h", "t")].map(lag).into(),
        unmeasured_groups: ["g", "h"].map(String::from).into(),
        ..Default::default()
    });
    world.handle(Input::Activity(vec![Arc::clone(&sample), sample]));
    world.be("alice");
    let mut counts = |topic: Option<&str>, group: Option<&str>| {
        let request = DescribeActivityRequest {
            topic: topic.map(Into::into),
            group: group.map(Into::into),
            wants_clients: false,
        };
        let samples = ask!(world, DescribeActivity, request, 0).samples;
        assert!(samples.iter().all(|it| it.broker.is_none()));
        for sample in &samples {
            assert!(sample.unmeasured_groups.iter().eq(sample.lags.iter().map(|lag| &lag.group)), "{sample:?}");
        }
        samples.iter().map(|it| [it.topics.len(), it.groups.len(), it.lags.len()]).collect::<Vec<_>>()
    };
    assert_eq!(counts(None, None), [[0, 0, 0], [1, 1, 1]]);
    assert_eq!(counts(Some("t"), None), [[1, 0, 0], [1, 0, 1]]);
    assert_eq!(counts(None, Some("g")), [[0, 1, 1], [0, 1, 1]]);
    assert_eq!(counts(Some("u"), Some("h")), [[0, 0, 0], [0, 0, 0]]);
}

#[test]
fn users_and_acls_survive_a_snapshot() {
    let mut world = World::secured(&[]);
    world.add_user("alice");
    world.allow(&[(Read, Resource::topic("t")), (Describe, Resource::CLUSTER)]);
    let image = world.controller.image();
    let copy = Image::from_snapshot(Arc::clone(image.broker_config()), image.offset(), &image.to_records());
    assert_eq!((copy.access(), copy.access().acls().count()), (image.access(), 2));
}

#[test]
fn anybody_may_check_its_own_permissions_and_only_an_operator_those_of_others() {
    let check = |world: &mut World, who: Option<Principal>| {
        let checks = [(Read, Resource::topic("t")), (Write, Resource::topic("t"))];
        let response = ask!(world, CheckAccess, highwater_client_machine::admin::acls::check(who.as_ref(), checks), 0);
        (response.error_code, response.user.unwrap_or_default(), response.allowed)
    };
    let mut world = World::secured(&[("ssl.client.auth", "required")]);
    world.add_administrator();
    world.allow(&[(Read, Resource::topic("t"))]);
    assert_eq!(check(&mut world, None), (0, "alice".to_owned(), vec![true, false]));
    assert_eq!(check(&mut world, Some(Principal::user("root"))), (CLUSTER.code(), String::new(), vec![]));

    world.allow(&[(Describe, Resource::CLUSTER)]);
    assert_eq!(check(&mut world, Some(Principal::user("root"))).2, [true, true]);
    assert_eq!(check(&mut world, Some(Principal::named("admin", true))).2, [true, true]);
    assert_eq!(check(&mut world, Some(Principal::named("admin", false))).2, [false, false]);
}

/// SQL returned the rows of a topic to a caller whose subnet was denied.
#[test]
fn a_denial_of_the_address_of_a_services_client_counts() {
    let mut world = World::secured(&[]);
    world.allow(&[(Read, Resource::topic("t"))]);
    world.be("root");
    let denial = AclCreation {
        resource_type: ResourceType::Topic.code(),
        resource_name: "t".to_owned(),
        principal: "User:alice".to_owned(),
        host: "192.0.2.0/24".to_owned(),
        operation: Read.code(),
        permission_type: Permission::Deny.code(),
        ..Default::default()
    };
    ask!(world, CreateAcls, highwater_wire::CreateAclsRequest { creations: vec![denial] }, 3);

    world.be("alice");
    for (address, is_allowed) in [("192.0.2.7", false), ("198.51.100.7", true)] {
        let mut request = highwater_client_machine::admin::acls::check(None, [(Read, Resource::topic("t"))]);
        request.forwarded_for = vec!["203.0.113.1".to_owned(), address.to_owned()];
        assert_eq!(ask!(world, CheckAccess, request, 0).allowed, [is_allowed], "{address}");
    }

    // A connection names its addresses once, and keeps them.
    for address in ["::ffff:192.0.2.7", "198.51.100.7"] {
        let request = highwater_wire::ApiVersionsRequest {
            client_software_name: "test".to_owned(),
            client_software_version: "1".to_owned(),
            forwarded_for: vec![address.to_owned()],
            ..Default::default()
        };
        assert_eq!(ask!(world, ApiVersions, request, 3).error_code, 0);
        let request = highwater_client_machine::admin::acls::check(None, [(Read, Resource::topic("t"))]);
        assert_eq!(ask!(world, CheckAccess, request, 0).allowed, [false], "{address}");
    }
}

/// Its connectors and queries ran on, since its ACLs stay.
#[test]
fn a_user_who_cannot_log_in_has_no_permissions() {
    for (more, is_deleted) in [(&[][..], true), (&[("ssl.client.auth", "required")], false)] {
        let mut world = World::secured(&[&[("super.users", "User:root;User:gone")], more].concat());
        let checks = [(Read, Resource::topic("t"))];
        let request = highwater_client_machine::admin::acls::check(Some(&Principal::user("gone")), checks);
        let response = ask!(world, CheckAccess, request, 0);
        assert_eq!((response.is_deleted, response.allowed), (is_deleted, vec![!is_deleted]));
    }
}
