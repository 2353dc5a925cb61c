//! Finds the broker that coordinates a group or a transactional id.
//!
//! Sources: KIP-98, KIP-699 (several keys at once).

use crate::{Message, Part};

/// A request for the coordinators of groups or transactional ids.
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 0..=6, flexible = 3..)]
pub struct FindCoordinatorRequest {
    /// The group, or the transactional id. Replaced by `coordinator_keys` in version 4.
    #[field(versions = ..=3)]
    pub key: String,
    /// What the keys are: 0 groups, 1 transactional ids, 2 share groups.
    #[field(versions = 1..)]
    pub key_type: i8,
    /// The groups, or the transactional ids.
    #[field(versions = 4..)]
    pub coordinator_keys: Vec<String>,
}

/// The response to [`FindCoordinatorRequest`].
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 0..=6, flexible = 3..)]
pub struct FindCoordinatorResponse {
    /// How long the client is throttled by a quota, in milliseconds.
    #[field(versions = 1.., ignorable)]
    pub throttle_time_ms: i32,
    /// The error code, 0 on success.
    #[field(versions = ..=3)]
    pub error_code: i16,
    /// The error message.
    #[field(versions = 1..=3, text, ignorable)]
    pub error_message: Option<String>,
    /// The coordinator's broker id, -1 after an error.
    #[field(versions = ..=3)]
    pub node_id: i32,
    /// The host that clients connect to.
    #[field(versions = ..=3)]
    pub host: String,
    /// The port that clients connect to.
    #[field(versions = ..=3)]
    pub port: i32,
    /// The results, by key.
    #[field(versions = 4..)]
    pub coordinators: Vec<Coordinator>,
}

/// The coordinator of one key.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct Coordinator {
    /// The group, or the transactional id.
    pub key: String,
    /// The coordinator's broker id, -1 after an error.
    pub node_id: i32,
    /// The host that clients connect to.
    pub host: String,
    /// The port that clients connect to.
    pub port: i32,
    /// The error code, 0 on success.
    pub error_code: i16,
    /// The error message.
    #[field(text)]
    pub error_message: Option<String>,
}

impl FindCoordinatorRequest {
    /// The `key_type` of groups.
    pub const GROUPS: i8 = 0;

    /// The `key_type` of transactional ids.
    pub const TRANSACTIONS: i8 = 1;
}
