//! Joins, stays in or leaves a share group.
//!
//! Source: KIP-932.

pub use super::consumer_group_heartbeat::{Assignment, TopicPartitions};
use crate::Message;

/// The heartbeat with which a member joins, stays in or leaves a share group.
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 1..=1, flexible = 0..)]
pub struct ShareGroupHeartbeatRequest {
    /// The group's id.
    pub group_id: String,
    /// The member's id.
    pub member_id: String,
    /// The member's epoch; 0 joins, -1 leaves.
    pub member_epoch: i32,
    /// The member's rack.
    pub rack_id: Option<String>,
    /// The topics that the member subscribes to; null if they have not changed.
    pub subscribed_topic_names: Option<Vec<String>>,
}

/// The response to [`ShareGroupHeartbeatRequest`].
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 1..=1, flexible = 0..)]
pub struct ShareGroupHeartbeatResponse {
    /// How long the client is throttled by a quota, in milliseconds.
    pub throttle_time_ms: i32,
    /// The error code, 0 on success.
    pub error_code: i16,
    /// The error message.
    #[field(text)]
    pub error_message: Option<String>,
    /// The member's id.
    pub member_id: Option<String>,
    /// The member's epoch.
    pub member_epoch: i32,
    /// When to send the next heartbeat, in milliseconds.
    pub heartbeat_interval_ms: i32,
    /// The member's partitions; null if they have not changed.
    pub assignment: Option<Assignment>,
}
