//! Commits or aborts a transaction. Version 5 gives the producer a new epoch.
//!
//! Sources: KIP-98, KIP-890.

use crate::Message;

/// A request to commit or abort a transaction.
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 0..=5, flexible = 3..)]
pub struct EndTxnRequest {
    /// The producer's transactional id.
    pub transactional_id: String,
    /// The producer's id.
    pub producer_id: i64,
    /// The producer's epoch.
    pub producer_epoch: i16,
    /// Whether to commit.
    pub committed: bool,
}

/// The response to [`EndTxnRequest`].
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 0..=5, flexible = 3..)]
pub struct EndTxnResponse {
    /// How long the client is throttled by a quota, in milliseconds.
    pub throttle_time_ms: i32,
    /// The error code, 0 on success.
    pub error_code: i16,
    /// The id for the next transaction.
    #[field(versions = 5.., default = -1, ignorable)]
    pub producer_id: i64,
    /// The epoch for the next transaction.
    #[field(versions = 5.., default = -1, ignorable)]
    pub producer_epoch: i16,
}
