//! Makes the partition that holds a group's offsets part of a transaction.
//!
//! Source: KIP-98.

use crate::Message;

/// What a client asks for. See the [module](self).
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

/// What [`AddOffsetsToTxnRequest`] is answered with.
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 0..=4, flexible = 3..)]
pub struct AddOffsetsToTxnResponse {
    /// How long the client should pause because of a quota, in milliseconds.
    pub throttle_time_ms: i32,
    /// What went wrong, 0 if nothing did.
    pub error_code: i16,
}
