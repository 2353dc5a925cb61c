//! The broker's state that the floods refer to. The suite `request-memory` uses it too.

use highwater_wire::create_topics::CreatableTopic;
use highwater_wire::join_group::JoinGroupRequestProtocol;
use highwater_wire::offset_commit::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use highwater_wire::sync_group::SyncGroupRequestAssignment;
use highwater_wire::{
    CreateTopicsRequest, FindCoordinatorRequest, JoinGroupRequest, OffsetCommitRequest, RequestMessage,
    SyncGroupRequest, Uuid,
};

/// A topic with [`PARTITIONS`].
pub const TOPIC: &str = "t";
/// A group with a member and offsets, all with long metadata.
pub const GROUP: &str = "g";

/// The broker's configuration.
pub const SETTINGS: [(&str, &str); 5] = [
    ("log.disk.min.free.bytes", "0"),
    // Topics that are created are the broker's state, and not the memory of a request.
    ("auto.create.topics.enable", "false"),
    ("offsets.topic.num.partitions", "16"),
    ("group.initial.rebalance.delay.ms", "0"),
    ("transaction.state.log.num.partitions", "1"),
];

const PARTITIONS: i32 = 30;
const METADATA_BYTES: usize = 4000;

/// A client's connection to a broker.
pub trait Ask {
    /// Sends a request, and waits for its response.
    fn ask<R: RequestMessage>(&mut self, request: &R, version: i16) -> R::Response;

    /// Returns the id of [`TOPIC`].
    fn create_topics(&mut self) -> Uuid {
        let name = TOPIC.to_owned();
        let topic = CreatableTopic { name, num_partitions: PARTITIONS, replication_factor: 1, ..Default::default() };
        let created = self.ask(&CreateTopicsRequest { topics: vec![topic], ..Default::default() }, 7);

        for key_type in [FindCoordinatorRequest::GROUPS, FindCoordinatorRequest::TRANSACTIONS] {
            self.ask(&FindCoordinatorRequest { key: GROUP.to_owned(), key_type, ..Default::default() }, 3);
        }
        created.topics[0].topic_id
    }

    /// Returns the error code, since the coordinator may still be loading.
    fn commit_offsets(&mut self) -> i16 {
        let partitions = (0..PARTITIONS).map(|partition_index| OffsetCommitRequestPartition {
            partition_index,
            committed_metadata: Some("x".repeat(METADATA_BYTES)),
            ..Default::default()
        });
        let partitions = partitions.collect();
        let topics = vec![OffsetCommitRequestTopic { name: TOPIC.to_owned(), partitions, ..Default::default() }];
        let response = self.ask(&OffsetCommitRequest { group_id: GROUP.to_owned(), topics, ..Default::default() }, 8);
        response.topics[0].partitions[0].error_code
    }

    fn join_group(&mut self) {
        let protocol = JoinGroupRequestProtocol { name: "p".to_owned(), metadata: vec![0; METADATA_BYTES].into() };
        let join = JoinGroupRequest {
            group_id: GROUP.to_owned(),
            session_timeout_ms: 600_000,
            rebalance_timeout_ms: 10_000,
            protocol_type: "test".to_owned(),
            protocols: vec![protocol],
            ..Default::default()
        };
        let joined = self.ask(&join, 3);

        let assignment = SyncGroupRequestAssignment { member_id: joined.member_id.clone(), assignment: vec![0].into() };
        let sync = SyncGroupRequest {
            assignments: vec![assignment],
            group_id: GROUP.to_owned(),
            generation_id: joined.generation_id,
            member_id: joined.member_id,
            ..Default::default()
        };
        assert_eq!(self.ask(&sync, 3).error_code, 0);
    }
}
