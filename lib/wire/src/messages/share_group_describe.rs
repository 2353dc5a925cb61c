//! Describes share groups and their members.
//!
//! Source: KIP-932.

use crate::{Message, Part, Uuid};

/// A request to describe share groups and their members.
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 1..=1, flexible = 0..)]
pub struct ShareGroupDescribeRequest {
    /// The groups' ids.
    pub group_ids: Vec<String>,
    /// Whether to return the caller's permissions.
    pub include_authorized_operations: bool,
}

/// The response to [`ShareGroupDescribeRequest`].
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 1..=1, flexible = 0..)]
pub struct ShareGroupDescribeResponse {
    /// How long the client is throttled by a quota, in milliseconds.
    pub throttle_time_ms: i32,
    /// The groups.
    pub groups: Vec<DescribedGroup>,
}

/// One group.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct DescribedGroup {
    /// The error code, 0 on success.
    pub error_code: i16,
    /// The error message.
    #[field(text)]
    pub error_message: Option<String>,
    /// The group's id.
    pub group_id: String,
    /// The group's state.
    pub group_state: String,
    /// The group epoch.
    pub group_epoch: i32,
    /// The group epoch of the assignment.
    pub assignment_epoch: i32,
    /// The assignor's name.
    pub assignor_name: String,
    /// The members.
    pub members: Vec<Member>,
    /// The caller's permissions, as bits by operation.
    #[field(default = i32::MIN)]
    pub authorized_operations: i32,
}

/// One member.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct Member {
    /// The member's id.
    pub member_id: String,
    /// The member's rack.
    pub rack_id: Option<String>,
    /// The member's epoch.
    pub member_epoch: i32,
    /// The member's client id.
    pub client_id: String,
    /// The member's address.
    pub client_host: String,
    /// The topics that the member subscribes to.
    pub subscribed_topic_names: Vec<String>,
    /// The member's partitions.
    pub assignment: Assignment,
}

/// Partitions of one topic.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct TopicPartitions {
    /// The topic's id.
    pub topic_id: Uuid,
    /// The topic's name.
    pub topic_name: String,
    /// The partitions.
    pub partitions: Vec<i32>,
}

/// The partitions that a member reads.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct Assignment {
    /// The partitions, by topic.
    pub topic_partitions: Vec<TopicPartitions>,
}
