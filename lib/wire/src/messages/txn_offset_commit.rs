//! Stores how far a group has read, if a transaction commits.
//!
//! Sources: KIP-98, KIP-447 (members are fenced), KIP-890 (version 5 needs no AddOffsetsToTxn), KIP-1319 (topic ids).

use crate::{Message, Part, Uuid};

/// A request to commit a group's offsets in a transaction.
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 0..=6, flexible = 3..)]
pub struct TxnOffsetCommitRequest {
    /// The producer's transactional id.
    pub transactional_id: String,
    /// The group's id.
    pub group_id: String,
    /// The producer's id.
    pub producer_id: i64,
    /// The producer's epoch.
    pub producer_epoch: i16,
    /// The group's generation, or the member's epoch; -1 if the sender does not say.
    #[field(versions = 3.., default = -1)]
    pub generation_id: i32,
    /// The member's id; empty if the sender does not say.
    #[field(versions = 3..)]
    pub member_id: String,
    /// The name of a static member.
    #[field(versions = 3..)]
    pub group_instance_id: Option<String>,
    /// What to store, by topic.
    pub topics: Vec<TxnOffsetCommitRequestTopic>,
}

/// What to store for one topic.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct TxnOffsetCommitRequestTopic {
    /// The topic's name.
    #[field(versions = ..=5, ignorable)]
    pub name: String,
    /// The topic's id.
    #[field(versions = 6.., ignorable)]
    pub topic_id: Uuid,
    /// By partition.
    pub partitions: Vec<TxnOffsetCommitRequestPartition>,
}

/// What to store for one partition.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct TxnOffsetCommitRequestPartition {
    /// The partition's index.
    pub partition_index: i32,
    /// The next offset to read.
    pub committed_offset: i64,
    /// The leader epoch of the last record that was read.
    #[field(versions = 2.., default = -1, ignorable)]
    pub committed_leader_epoch: i32,
    /// The client's own note.
    pub committed_metadata: Option<String>,
}

/// The response to [`TxnOffsetCommitRequest`].
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 0..=6, flexible = 3..)]
pub struct TxnOffsetCommitResponse {
    /// How long the client is throttled by a quota, in milliseconds.
    pub throttle_time_ms: i32,
    /// By topic.
    pub topics: Vec<TxnOffsetCommitResponseTopic>,
}

/// The result for one topic.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct TxnOffsetCommitResponseTopic {
    /// The topic's name.
    #[field(versions = ..=5, ignorable)]
    pub name: String,
    /// The topic's id.
    #[field(versions = 6.., ignorable)]
    pub topic_id: Uuid,
    /// By partition.
    pub partitions: Vec<TxnOffsetCommitResponsePartition>,
}

/// The result for one partition.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct TxnOffsetCommitResponsePartition {
    /// The partition's index.
    pub partition_index: i32,
    /// The error code, 0 on success.
    pub error_code: i16,
}
