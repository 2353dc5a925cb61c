use highwater_base::ids::BrokerId;
use highwater_wire::find_coordinator::{Coordinator, FindCoordinatorResponse};
use highwater_wire::offset_fetch::{OffsetFetchResponsePartitions, OffsetFetchResponseTopics};
use highwater_wire::{Isolation, Uuid};

use super::configs::Resource;
use super::coordinators::FindError;
use super::*;

#[test]
fn describing_a_topic_creates_it_only_on_request() {
    assert!(!topics::describe(["orders"]).allow_auto_topic_creation);
    assert!(topics::describe_or_create(["orders"]).allow_auto_topic_creation);
}

#[test]
fn each_leader_is_asked_once_for_its_own_partitions() {
    let query = |partition| offsets::at(partition, offsets::LATEST);
    let queries = [(2, "b", 1), (1, "b", 2), (2, "a", 0), (2, "b", 0)]
        .map(|(leader, topic, partition)| (BrokerId(leader), topic, query(partition)));
    let isolation = Isolation::ReadCommitted;

    let expected = BTreeMap::from([
        (BrokerId(1), offsets::list([("b", vec![query(2)])], isolation)),
        (BrokerId(2), offsets::list([("a", vec![query(0)]), ("b", vec![query(1), query(0)])], isolation)),
    ]);
    assert_eq!(offsets::list_by_leader(queries, isolation), expected);
}

#[test]
fn committed_offsets_get_their_topic_names_and_omit_what_is_unknown() {
    let topic = |name: &str, id, committed_offset, error_code| OffsetFetchResponseTopics {
        name: name.to_owned(),
        topic_id: Uuid(id),
        partitions: vec![OffsetFetchResponsePartitions { committed_offset, error_code, ..Default::default() }],
    };
    let fetched = [
        topic("by-name", 0, 5, 0),
        topic("", 1, 6, 0),
        topic("", 2, 7, 0),
        topic("uncommitted", 0, -1, 0),
        topic("denied", 0, 8, ErrorCode::TopicAuthorizationFailed.code()),
    ];
    let names = BTreeMap::from([(Uuid(1), "by-id".to_owned())]);

    let expected = BTreeMap::from([(("by-id".to_owned(), 0), 6), (("by-name".to_owned(), 0), 5)]);
    assert_eq!(group_offsets::committed(&fetched, &names), expected);
}

#[test]
fn a_coordinator_is_found_only_in_a_result_without_an_error() {
    let found = |codes: &[i16]| {
        let results = codes.iter().map(|&error_code| Coordinator { node_id: 3, error_code, ..Default::default() });
        coordinators::found(FindCoordinatorResponse { coordinators: results.collect(), ..Default::default() })
    };
    assert_eq!(found(&[0]), Ok(BrokerId(3)));
    assert_eq!(found(&[]), Err(FindError::Omitted));
    assert_eq!(found(&[i16::MAX]), Err(FindError::Rejected(ErrorCode::UnknownServerError, None)));
}

#[test]
fn a_key_without_a_value_is_deleted() {
    let altered = Resource::Broker(None).alteration([("set", Some(String::new())), ("deleted", None)]);
    let operations: Vec<_> = altered.configs.iter().map(|config| config.config_operation).collect();
    assert_eq!(operations, [0, 1]);
    assert_eq!((altered.resource_type, altered.resource_name.as_str()), (4, ""));
}
