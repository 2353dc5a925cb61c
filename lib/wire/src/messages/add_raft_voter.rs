//! Adds a node to the voters of the metadata quorum.
//!
//! Sources: KIP-853, KIP-1186 (responding before the change is committed).

use crate::{Message, Part, Uuid};

/// A request to add a voter to the metadata quorum.
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 0..=1, flexible = 0..)]
pub struct AddRaftVoterRequest {
    /// The cluster that is meant; any, if there is none.
    pub cluster_id: Option<String>,
    /// How long the request may take, in milliseconds.
    pub timeout_ms: i32,
    /// The node.
    pub voter_id: i32,
    /// Its data directory.
    pub voter_directory_id: Uuid,
    /// Where other voters reach it.
    pub listeners: Vec<Listener>,
    /// Whether the response waits until the new voters are committed.
    #[field(versions = 1.., default = true)]
    pub ack_when_committed: bool,
}

/// Where a node can be reached.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct Listener {
    /// The listener's name.
    pub name: String,
    /// The host.
    pub host: String,
    /// The port.
    pub port: u16,
}

/// The response to [`AddRaftVoterRequest`].
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 0..=1, flexible = 0..)]
pub struct AddRaftVoterResponse {
    /// How long the client is throttled by a quota, in milliseconds.
    pub throttle_time_ms: i32,
    /// The error code, 0 on success.
    pub error_code: i16,
    /// The error message.
    #[field(text, ignorable)]
    pub error_message: Option<String>,
}
