//! Removes a node from the voters of the metadata quorum.
//!
//! Source: KIP-853.

use crate::{Message, Uuid};

/// A request to remove a voter from the metadata quorum.
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 0..=0, flexible = 0..)]
pub struct RemoveRaftVoterRequest {
    /// The cluster that is meant; any, if there is none.
    pub cluster_id: Option<String>,
    /// The node.
    pub voter_id: i32,
    /// Its data directory.
    pub voter_directory_id: Uuid,
}

/// The response to [`RemoveRaftVoterRequest`].
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 0..=0, flexible = 0..)]
pub struct RemoveRaftVoterResponse {
    /// How long the client is throttled by a quota, in milliseconds.
    pub throttle_time_ms: i32,
    /// The error code, 0 on success.
    pub error_code: i16,
    /// The error message.
    #[field(text, ignorable)]
    pub error_message: Option<String>,
}
