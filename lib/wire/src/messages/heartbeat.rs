//! Says that a member of a classic group is alive.
//!
//! Sources: KIP-345 (static members).

use crate::Message;

/// The heartbeat of a classic group's member.
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 0..=4, flexible = 4..)]
pub struct HeartbeatRequest {
    /// The group's id.
    pub group_id: String,
    /// The group's generation.
    pub generation_id: i32,
    /// The member's id.
    pub member_id: String,
    /// The name of a static member, null for one that is not static.
    #[field(versions = 3..)]
    pub group_instance_id: Option<String>,
}

/// The response to [`HeartbeatRequest`].
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 0..=4, flexible = 4..)]
pub struct HeartbeatResponse {
    /// How long the client is throttled by a quota, in milliseconds.
    #[field(versions = 1.., ignorable)]
    pub throttle_time_ms: i32,
    /// The error code, 0 on success.
    pub error_code: i16,
}
