//! Makes partitions part of a transaction. From version 4 on brokers ask, for several producers at once.
//!
//! Sources: KIP-98, KIP-890.

use crate::{Message, Part};

/// A request to add partitions to a transaction.
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 0..=5, flexible = 3..)]
pub struct AddPartitionsToTxnRequest {
    /// What a broker asks for.
    #[field(versions = 4..)]
    pub transactions: Vec<AddPartitionsToTxnTransaction>,
    /// The producer's transactional id.
    #[field(versions = ..=3)]
    pub v3_and_below_transactional_id: String,
    /// The producer's id.
    #[field(versions = ..=3)]
    pub v3_and_below_producer_id: i64,
    /// The producer's epoch.
    #[field(versions = ..=3)]
    pub v3_and_below_producer_epoch: i16,
    /// The partitions, by topic.
    #[field(versions = ..=3)]
    pub v3_and_below_topics: Vec<AddPartitionsToTxnTopic>,
}

/// What is asked for one producer.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct AddPartitionsToTxnTransaction {
    /// The producer's transactional id.
    pub transactional_id: String,
    /// The producer's id.
    pub producer_id: i64,
    /// The producer's epoch.
    pub producer_epoch: i16,
    /// Whether to say which of the partitions the transaction has, and add none.
    pub verify_only: bool,
    /// The partitions, by topic.
    pub topics: Vec<AddPartitionsToTxnTopic>,
}

/// Partitions of one topic.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct AddPartitionsToTxnTopic {
    /// The topic's name.
    pub name: String,
    /// Their indexes.
    pub partitions: Vec<i32>,
}

/// The response to [`AddPartitionsToTxnRequest`].
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 0..=5, flexible = 3..)]
pub struct AddPartitionsToTxnResponse {
    /// How long the client is throttled by a quota, in milliseconds.
    pub throttle_time_ms: i32,
    /// The top-level error code, 0 on success.
    #[field(versions = 4.., ignorable)]
    pub error_code: i16,
    /// The response to a broker.
    #[field(versions = 4..)]
    pub results_by_transaction: Vec<AddPartitionsToTxnResult>,
    /// The response to a producer.
    #[field(versions = ..=3)]
    pub results_by_topic_v3_and_below: Vec<AddPartitionsToTxnTopicResult>,
}

/// The result for one producer.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct AddPartitionsToTxnResult {
    /// The producer's transactional id.
    pub transactional_id: String,
    /// By topic.
    pub topic_results: Vec<AddPartitionsToTxnTopicResult>,
}

/// The result for one topic.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct AddPartitionsToTxnTopicResult {
    /// The topic's name.
    pub name: String,
    /// By partition.
    pub results_by_partition: Vec<AddPartitionsToTxnPartitionResult>,
}

/// The result for one partition.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct AddPartitionsToTxnPartitionResult {
    /// The partition's index.
    pub partition_index: i32,
    /// The error code, 0 on success.
    pub partition_error_code: i16,
}
