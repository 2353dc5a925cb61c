//! Tells what partitions know of their producers.
//!
//! Source: KIP-664.

use crate::{Message, Part};

/// A request for the producer state of partitions.
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 0..=0, flexible = 0..)]
pub struct DescribeProducersRequest {
    /// The partitions, by topic.
    pub topics: Vec<TopicRequest>,
}

/// Partitions of one topic.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct TopicRequest {
    /// The topic's name.
    pub name: String,
    /// Their indexes.
    pub partition_indexes: Vec<i32>,
}

/// The response to [`DescribeProducersRequest`].
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 0..=0, flexible = 0..)]
pub struct DescribeProducersResponse {
    /// How long the client is throttled by a quota, in milliseconds.
    pub throttle_time_ms: i32,
    /// By topic.
    pub topics: Vec<TopicResponse>,
}

/// The result for one topic.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct TopicResponse {
    /// The topic's name.
    pub name: String,
    /// By partition.
    pub partitions: Vec<PartitionResponse>,
}

/// The result for one partition.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct PartitionResponse {
    /// The partition's index.
    pub partition_index: i32,
    /// The error code, 0 on success.
    pub error_code: i16,
    /// The error message.
    #[field(text)]
    pub error_message: Option<String>,
    /// The producers whose state has not expired.
    pub active_producers: Vec<ProducerState>,
}

/// One producer in one partition.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct ProducerState {
    /// The producer's id.
    pub producer_id: i64,
    /// The producer's epoch.
    pub producer_epoch: i32,
    /// The sequence number of its last record in that epoch.
    #[field(default = -1)]
    pub last_sequence: i32,
    /// The time of its last record or marker.
    #[field(default = -1)]
    pub last_timestamp: i64,
    /// The epoch of the coordinator that wrote its last marker, -1 if none did.
    pub coordinator_epoch: i32,
    /// Where its open transaction begins.
    #[field(default = -1)]
    pub current_txn_start_offset: i64,
}
