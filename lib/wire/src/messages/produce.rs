//! Appends records to partitions.
//!
//! Sources: KIP-98 (idempotence), KIP-467 (errors by record), KIP-482 (tagged fields, which a reader may skip), KIP-516 (topic ids),
//! KIP-951 (new leaders in the response).

use crate::{Message, Part, Records, Uuid};

/// A value of `acks` that is Highwater's own, and for nodes only: like -1, but a batch is appended only if its base
/// offset is the log end offset (as KIP-27 proposed), and fails with OFFSET_OUT_OF_RANGE otherwise. Brokers that do not
/// know it return INVALID_REQUIRED_ACKS, so none can ignore the condition.
pub const ACKS_ALL_AT_BASE_OFFSET: i16 = -1000;

/// A request to append records to partitions.
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 3..=13, flexible = 9..)]
pub struct ProduceRequest {
    /// The transaction that the records belong to; null outside of transactions.
    pub transactional_id: Option<String>,
    /// The replicas that must have the records before the response: 0 (no response), 1 (leader), -1 (whole ISR).
    pub acks: i16,
    /// How long to wait for the result, in milliseconds.
    pub timeout_ms: i32,
    /// The records, by topic.
    pub topic_data: Vec<TopicProduceData>,
    /// Whether the response is to say where the request's time went.
    #[field(versions = 9.., tag = 10_000, ignorable, own)]
    pub wants_parts: bool,
}

/// The records for one topic.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct TopicProduceData {
    /// The topic's name.
    #[field(versions = ..=12, ignorable)]
    pub name: String,
    /// The topic's id.
    #[field(versions = 13.., ignorable)]
    pub topic_id: Uuid,
    /// The records, by partition.
    pub partition_data: Vec<PartitionProduceData>,
}

/// The records for one partition.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct PartitionProduceData {
    /// The partition's index.
    pub index: i32,
    /// One record batch.
    pub records: Records,
}

/// The response to [`ProduceRequest`].
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 3..=13, flexible = 9..)]
pub struct ProduceResponse {
    /// The results, by topic.
    pub responses: Vec<TopicProduceResponse>,
    /// How long the client is throttled by a quota, in milliseconds.
    pub throttle_time_ms: i32,
    /// Where the new leaders in this response listen.
    #[field(versions = 10.., tag = 0)]
    pub node_endpoints: Vec<NodeEndpoint>,
    /// If that was asked for and something was written, the microseconds of read, queue, log, sync and replication.
    #[field(versions = 9.., tag = 10_000, ignorable, own)]
    pub parts_us: Vec<i32>,
}

/// The results for one topic.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct TopicProduceResponse {
    /// The topic's name.
    #[field(versions = ..=12, ignorable)]
    pub name: String,
    /// The topic's id.
    #[field(versions = 13.., ignorable)]
    pub topic_id: Uuid,
    /// The results, by partition.
    pub partition_responses: Vec<PartitionProduceResponse>,
}

/// The result for one partition.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct PartitionProduceResponse {
    /// The partition's index.
    pub index: i32,
    /// The error code, 0 on success.
    pub error_code: i16,
    /// The offset of the first record, -1 after an error.
    pub base_offset: i64,
    /// When the broker appended the batch; -1 unless the topic uses that time.
    #[field(default = -1)]
    pub log_append_time_ms: i64,
    /// The first offset of the leader's log, -1 if unknown.
    #[field(versions = 5.., default = -1, ignorable)]
    pub log_start_offset: i64,
    /// The records because of which the batch was rejected.
    #[field(versions = 8.., ignorable)]
    pub record_errors: Vec<BatchIndexAndErrorMessage>,
    /// The error message.
    #[field(versions = 8.., text, ignorable)]
    pub error_message: Option<String>,
    /// The leader, if the request did not reach it.
    #[field(versions = 10.., tag = 0)]
    pub current_leader: LeaderIdAndEpoch,
}

/// A record that was rejected, and why.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct BatchIndexAndErrorMessage {
    /// The record's index in the batch.
    pub batch_index: i32,
    /// Why it was rejected, as text.
    #[field(text)]
    pub batch_index_error_message: Option<String>,
}

/// A partition's current leader.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct LeaderIdAndEpoch {
    /// The leader's broker id, -1 if unknown.
    #[field(default = -1)]
    pub leader_id: i32,
    /// The leader epoch, -1 if unknown.
    #[field(default = -1)]
    pub leader_epoch: i32,
}

/// Where a leader named in this response listens.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct NodeEndpoint {
    /// The broker's id.
    pub node_id: i32,
    /// The host that clients connect to.
    pub host: String,
    /// The port that clients connect to.
    pub port: i32,
    /// The broker's rack, null if it has none.
    pub rack: Option<String>,
}
