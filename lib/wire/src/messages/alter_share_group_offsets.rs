//! Resets the start offsets of a share group that has no members.
//!
//! Source: KIP-932.

use crate::{Message, Part, Uuid};

/// A request to reset a share group's start offsets.
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 0..=0, flexible = 0..)]
pub struct AlterShareGroupOffsetsRequest {
    /// The group's id.
    pub group_id: String,
    /// The topics.
    pub topics: Vec<AlterShareGroupOffsetsRequestTopic>,
}

/// The request for one topic.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct AlterShareGroupOffsetsRequestTopic {
    /// The topic's name.
    pub topic_name: String,
    /// The partitions.
    pub partitions: Vec<AlterShareGroupOffsetsRequestPartition>,
}

/// The request for one partition.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct AlterShareGroupOffsetsRequestPartition {
    /// The partition's index.
    pub partition_index: i32,
    /// The offset of the first unfinished record.
    pub start_offset: i64,
}

/// The response to [`AlterShareGroupOffsetsRequest`].
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 0..=0, flexible = 0..)]
pub struct AlterShareGroupOffsetsResponse {
    /// How long the client is throttled by a quota, in milliseconds.
    pub throttle_time_ms: i32,
    /// The error code, 0 on success.
    pub error_code: i16,
    /// The error message.
    #[field(text)]
    pub error_message: Option<String>,
    /// The results, by topic.
    pub responses: Vec<AlterShareGroupOffsetsResponseTopic>,
}

/// The result for one topic.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct AlterShareGroupOffsetsResponseTopic {
    /// The topic's name.
    pub topic_name: String,
    /// The topic's id.
    pub topic_id: Uuid,
    /// The partitions.
    pub partitions: Vec<AlterShareGroupOffsetsResponsePartition>,
}

/// The result for one partition.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct AlterShareGroupOffsetsResponsePartition {
    /// The partition's index.
    pub partition_index: i32,
    /// The error code, 0 on success.
    pub error_code: i16,
    /// The error message.
    #[field(text)]
    pub error_message: Option<String>,
}
