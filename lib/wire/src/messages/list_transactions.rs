//! Lists the transactional ids that one broker coordinates.
//!
//! Sources: KIP-664, KIP-994 (durations), KIP-1152 (patterns).

use crate::list_groups::Coverage;
use crate::{Message, Part};

/// A request to list the transactional ids that a broker coordinates.
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 0..=2, flexible = 0..)]
pub struct ListTransactionsRequest {
    /// Only those in these states; all if empty.
    pub state_filters: Vec<String>,
    /// Only those with these producer ids; all if empty.
    pub producer_id_filters: Vec<i64>,
    /// Only those whose last transaction began more than so many milliseconds ago.
    #[field(versions = 1.., default = -1)]
    pub duration_filter: i64,
    /// Only those that match this regular expression.
    #[field(versions = 2..)]
    pub transactional_id_pattern: Option<String>,
    /// Whether the response is to have `coverage` and `may_omit_producers`.
    #[field(versions = 0.., tag = 10_000, ignorable, own)]
    pub wants_coverage: bool,
}

/// The response to [`ListTransactionsRequest`].
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 0..=2, flexible = 0..)]
pub struct ListTransactionsResponse {
    /// How long the client is throttled by a quota, in milliseconds.
    pub throttle_time_ms: i32,
    /// The error code, 0 on success.
    pub error_code: i16,
    /// The filters that name no state.
    pub unknown_state_filters: Vec<String>,
    /// What was found.
    pub transaction_states: Vec<TransactionState>,
    /// The partitions whose transactional ids these are, if that was asked for.
    #[field(versions = 0.., tag = 10_000, ignorable, own)]
    pub coverage: Option<Coverage>,
    /// Whether a producer of the request's filter may be missing because the caller may not describe its id.
    #[field(versions = 0.., tag = 10_001, ignorable, own)]
    pub may_omit_producers: bool,
}

/// One transactional id.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct TransactionState {
    /// The producer's transactional id.
    pub transactional_id: String,
    /// The producer's id.
    pub producer_id: i64,
    /// How far its last transaction is.
    pub transaction_state: String,
}
