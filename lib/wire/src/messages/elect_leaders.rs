//! Elects leaders of partitions.
//!
//! Sources: KIP-183, KIP-460 (unclean elections).

use crate::{Message, Part};

/// A request to elect the leaders of partitions.
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 0..=2, flexible = 2..)]
pub struct ElectLeadersRequest {
    /// 0 elects the preferred replica, 1 any live replica if no in-sync replica is alive.
    #[field(versions = 1..)]
    pub election_type: i8,
    /// The partitions, by topic; null is all of them.
    pub topic_partitions: Option<Vec<TopicPartitions>>,
    /// How long to wait for the result, in milliseconds.
    #[field(default = 60_000)]
    pub timeout_ms: i32,
}

/// Partitions of one topic.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct TopicPartitions {
    /// The topic's name.
    pub topic: String,
    /// The partitions.
    pub partitions: Vec<i32>,
}

/// The response to [`ElectLeadersRequest`].
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 0..=2, flexible = 2..)]
pub struct ElectLeadersResponse {
    /// How long the client is throttled by a quota, in milliseconds.
    pub throttle_time_ms: i32,
    /// The top-level error code, 0 on success.
    #[field(versions = 1.., ignorable)]
    pub error_code: i16,
    /// The results, by topic.
    pub replica_election_results: Vec<ReplicaElectionResult>,
}

/// Results for one topic.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct ReplicaElectionResult {
    /// The topic's name.
    pub topic: String,
    /// The partitions.
    pub partition_result: Vec<PartitionResult>,
}

/// What became of one election.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct PartitionResult {
    /// The partition.
    pub partition_id: i32,
    /// The error code, 0 on success.
    pub error_code: i16,
    /// The error message.
    #[field(text)]
    pub error_message: Option<String>,
}
