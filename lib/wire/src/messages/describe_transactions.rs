//! Tells what a coordinator knows of transactional ids.
//!
//! Source: KIP-664.

use crate::{Message, Part};

/// A request for the state of transactional ids.
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 0..=0, flexible = 0..)]
pub struct DescribeTransactionsRequest {
    /// The ids.
    pub transactional_ids: Vec<String>,
}

/// The response to [`DescribeTransactionsRequest`].
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 0..=0, flexible = 0..)]
pub struct DescribeTransactionsResponse {
    /// How long the client is throttled by a quota, in milliseconds.
    pub throttle_time_ms: i32,
    /// One for each id.
    pub transaction_states: Vec<TransactionState>,
}

/// One transactional id.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct TransactionState {
    /// The error code, 0 on success.
    pub error_code: i16,
    /// The producer's transactional id.
    pub transactional_id: String,
    /// How far its last transaction is.
    pub transaction_state: String,
    /// How long a transaction may be open, in milliseconds.
    pub transaction_timeout_ms: i32,
    /// When the last one began.
    pub transaction_start_time_ms: i64,
    /// The producer's id.
    pub producer_id: i64,
    /// The producer's epoch.
    pub producer_epoch: i16,
    /// The partitions of a transaction that is not complete.
    pub topics: Vec<TopicData>,
}

/// Partitions of one topic.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct TopicData {
    /// The topic's name.
    pub topic: String,
    /// Their indexes.
    pub partitions: Vec<i32>,
}
