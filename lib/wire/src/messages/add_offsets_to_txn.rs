//! Makes the partition that holds a group's offsets part of a transaction.
//!
//! Source: KIP-98.

use crate::Message;

/// A request to add a group's offsets partition to a transaction.
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 0..=4, flexible = 3..)]
pub struct AddOffsetsToTxnRequest {
    /// The producer's transactional id.
    pub transactional_id: String,
    /// The producer's id.
    pub producer_id: i64,
    /// The producer's epoch.
    pub producer_epoch: i16,
    /// The group's id.
    pub group_id: String,
}

/// The response to [`AddOffsetsToTxnRequest`].
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 0..=4, flexible = 3..)]
pub struct AddOffsetsToTxnResponse {
    /// How long the client is throttled by a quota, in milliseconds.
    pub throttle_time_ms: i32,
    /// The error code, 0 on success.
    pub error_code: i16,
}
