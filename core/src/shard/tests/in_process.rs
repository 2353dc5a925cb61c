//! What a service inside the broker may ask for, and a client may not.

use highwater_security::acl::{Operation, Resource};
use highwater_wire::ActAsRequest;
use highwater_wire::list_offsets::{CONFIRMED_LATEST, ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic};
use highwater_wire::produce::ACKS_ALL_AT_BASE_OFFSET;

use super::*;

impl World {
    fn connect_in_process(&mut self) {
        self.handle(Input::Connection(CLIENT, ConnectionInput::Closed));
        self.handle(Input::Connection(CLIENT, ConnectionInput::OpenedInProcess));
    }

    fn append_at(&mut self, offset: i64, values: &[&str]) {
        let batch = [&offset.to_be_bytes(), &batch(values)[8..]].concat();
        self.send(produce(ACKS_ALL_AT_BASE_OFFSET, "t", 0, batch.into()), 12);
    }

    fn appended(&mut self) -> Vec<(i16, i64)> {
        self.sync_all();
        let rows = self.produced().into_iter().map(|mut it| it.responses.remove(0).partition_responses.remove(0));
        rows.map(|row| (row.error_code, row.base_offset)).collect()
    }

    fn confirmed_ends(&mut self, indexes: &[i32]) -> Vec<(i16, i64)> {
        let row = |&partition_index| ListOffsetsPartition {
            partition_index,
            timestamp: CONFIRMED_LATEST,
            ..Default::default()
        };
        let topic = ListOffsetsTopic { name: "t".to_owned(), partitions: indexes.iter().map(row).collect() };
        self.send(ListOffsetsRequest { replica_id: -1, topics: vec![topic], ..Default::default() }, 9);
        let Some(AnyResponse::ListOffsets(response)) = self.answers.pop() else { panic!("no response") };
        response.topics[0].partitions.iter().map(|row| (row.error_code, row.offset)).collect()
    }
}

const CONFLICT: (i16, i64) = (ErrorCode::OffsetOutOfRange as i16, -1);

#[test]
fn of_two_appends_at_one_offset_the_second_fails_even_before_the_first_is_durable() {
    let mut world = World::new();
    world.connect_in_process();
    world.append_at(0, &["a", "b"]);
    world.append_at(0, &["c"]);
    assert_eq!(world.appended(), [(0, 0), CONFLICT]);
    for offset in [-1, 1, 3, 2] {
        world.append_at(offset, &["d"]);
    }
    assert_eq!(world.appended(), [CONFLICT, CONFLICT, CONFLICT, (0, 2)]);
    assert_eq!(world.confirmed_ends(&[0]), [(0, 3)]);
}

#[test]
fn a_confirmed_lookup_names_one_partition() {
    let mut world = World::new();
    world.connect_in_process();
    assert_eq!(world.confirmed_ends(&[0, 1]), [(ErrorCode::UnsupportedVersion.code(), -1); 2]);
}

#[test]
fn clients_get_the_errors_that_kafka_returns_for_these_values() {
    let mut world = World::new();
    world.append_at(0, &["a"]);
    assert_eq!(world.appended(), [(ErrorCode::InvalidRequiredAcks.code(), -1)]);
    assert_eq!(world.confirmed_ends(&[0]), [(ErrorCode::UnsupportedVersion.code(), -1)]);
}

fn act_as(user: &str) -> ActAsRequest {
    ActAsRequest { user: user.to_owned(), is_administrator: false, host: "192.0.2.1".to_owned() }
}

#[test]
fn a_node_that_acts_as_a_user_has_only_that_users_permissions_from_then_on() {
    let mut world = World::secured(&[]);
    world.create_topic("u", 1);
    world.allow(&[(Operation::Describe, Resource::topic("u"))]);
    world.connect_in_process();
    assert_eq!(world.visible_topics(), ["t", "u"]);
    assert_eq!(ask!(world, ActAs, act_as("alice"), 0).error_code, 0);
    assert_eq!(world.visible_topics(), ["u"]);
    world.send(act_as("root"), 0);
    assert!(world.closed().unwrap().contains("not supported"));
}

#[test]
fn not_even_a_super_user_may_act_as_another_user() {
    let mut world = World::secured(&[]);
    world.send(act_as("alice"), 0);
    assert!(world.closed().unwrap().contains("not supported"));
}
