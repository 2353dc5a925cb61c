//! Lists the partitions whose replicas are being reassigned.
//!
//! Sources: KIP-455.

use crate::{Message, Part};

/// A request to list the reassignments in progress.
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 0..=0, flexible = 0..)]
pub struct ListPartitionReassignmentsRequest {
    /// How long to wait for the result, in milliseconds.
    #[field(default = 60_000)]
    pub timeout_ms: i32,
    /// The partitions, by topic; null is all of them.
    pub topics: Option<Vec<ListPartitionReassignmentsTopics>>,
}

/// Partitions of one topic.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct ListPartitionReassignmentsTopics {
    /// The topic's name.
    pub name: String,
    /// The partitions.
    pub partition_indexes: Vec<i32>,
}

/// The response to [`ListPartitionReassignmentsRequest`].
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 0..=0, flexible = 0..)]
pub struct ListPartitionReassignmentsResponse {
    /// How long the client is throttled by a quota, in milliseconds.
    pub throttle_time_ms: i32,
    /// The error code, 0 on success.
    pub error_code: i16,
    /// The error message.
    #[field(text)]
    pub error_message: Option<String>,
    /// The partitions that are being reassigned, by topic.
    pub topics: Vec<OngoingTopicReassignment>,
}

/// Partitions of one topic.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct OngoingTopicReassignment {
    /// The topic's name.
    pub name: String,
    /// The partitions.
    pub partitions: Vec<OngoingPartitionReassignment>,
}

/// A partition that is being reassigned.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct OngoingPartitionReassignment {
    /// The partition's index.
    pub partition_index: i32,
    /// The brokers that have a replica now.
    pub replicas: Vec<i32>,
    /// Those that are new.
    pub adding_replicas: Vec<i32>,
    /// Those that will lose theirs.
    pub removing_replicas: Vec<i32>,
}
