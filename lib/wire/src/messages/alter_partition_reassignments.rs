//! Moves replicas of partitions to other brokers.
//!
//! Sources: KIP-455, KIP-860 (guarding the replication factor).

use crate::{Message, Part};

/// A request to start or cancel partition reassignments.
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 0..=1, flexible = 0..)]
pub struct AlterPartitionReassignmentsRequest {
    /// How long to wait for the result, in milliseconds.
    #[field(default = 60_000)]
    pub timeout_ms: i32,
    /// Whether partitions may get another number of replicas.
    #[field(versions = 1.., default = true)]
    pub allow_replication_factor_change: bool,
    /// The partitions, by topic.
    pub topics: Vec<ReassignableTopic>,
}

/// Partitions of one topic.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct ReassignableTopic {
    /// The topic's name.
    pub name: String,
    /// The partitions.
    pub partitions: Vec<ReassignablePartition>,
}

/// Where one partition is to live.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct ReassignablePartition {
    /// The partition's index.
    pub partition_index: i32,
    /// The brokers, the preferred leader first; null cancels what is under way.
    pub replicas: Option<Vec<i32>>,
}

/// The response to [`AlterPartitionReassignmentsRequest`].
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 0..=1, flexible = 0..)]
pub struct AlterPartitionReassignmentsResponse {
    /// How long the client is throttled by a quota, in milliseconds.
    pub throttle_time_ms: i32,
    /// Whether partitions were allowed to get another number of replicas.
    #[field(versions = 1.., default = true, ignorable)]
    pub allow_replication_factor_change: bool,
    /// The top-level error code, 0 on success.
    pub error_code: i16,
    /// The top-level error message.
    #[field(text)]
    pub error_message: Option<String>,
    /// The results, by topic.
    pub responses: Vec<ReassignableTopicResponse>,
}

/// Results for one topic.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct ReassignableTopicResponse {
    /// The topic's name.
    pub name: String,
    /// The partitions.
    pub partitions: Vec<ReassignablePartitionResponse>,
}

/// What became of one partition.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct ReassignablePartitionResponse {
    /// The partition's index.
    pub partition_index: i32,
    /// The error code, 0 on success.
    pub error_code: i16,
    /// The error message.
    #[field(text)]
    pub error_message: Option<String>,
}
