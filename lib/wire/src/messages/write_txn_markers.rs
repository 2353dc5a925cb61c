//! Writes the end of a transaction into partitions: for its coordinator, or for an operator who aborts one that hangs.
//!
//! Sources: KIP-98, KIP-664, KIP-1228.

use crate::{Message, Part};

/// A request to write commit or abort markers to partitions.
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 1..=2, flexible = 1..)]
pub struct WriteTxnMarkersRequest {
    /// One for each transaction.
    pub markers: Vec<WritableTxnMarker>,
}

/// The end of one transaction.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct WritableTxnMarker {
    /// The producer's id.
    pub producer_id: i64,
    /// The producer's epoch.
    pub producer_epoch: i16,
    /// Whether it is committed.
    pub transaction_result: bool,
    /// Where to write it.
    pub topics: Vec<WritableTxnMarkerTopic>,
    /// The leader epoch of the coordinator's partition.
    pub coordinator_epoch: i32,
    /// 2 if the epoch is already that of the next transaction.
    #[field(versions = 2.., ignorable)]
    pub transaction_version: i8,
    /// Where the coordinator's log has the decision, by which a marker that comes twice is known; -1 from others.
    #[field(tag = 10_000, default = -1, ignorable, own)]
    pub decision: i64,
}

/// Partitions of one topic.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct WritableTxnMarkerTopic {
    /// The topic's name.
    pub name: String,
    /// Their indexes.
    pub partition_indexes: Vec<i32>,
    /// For each of them, the only leader epoch in which the marker may be written; empty if any will do.
    #[field(tag = 10_000, ignorable, own)]
    pub leader_epochs: Vec<i32>,
}

/// The response to [`WriteTxnMarkersRequest`].
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 1..=2, flexible = 1..)]
pub struct WriteTxnMarkersResponse {
    /// By producer.
    pub markers: Vec<WritableTxnMarkerResult>,
}

/// The result for one producer.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct WritableTxnMarkerResult {
    /// The producer's id.
    pub producer_id: i64,
    /// By topic.
    pub topics: Vec<WritableTxnMarkerTopicResult>,
}

/// The result for one topic.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct WritableTxnMarkerTopicResult {
    /// The topic's name.
    pub name: String,
    /// By partition.
    pub partitions: Vec<WritableTxnMarkerPartitionResult>,
}

/// The result for one partition.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct WritableTxnMarkerPartitionResult {
    /// The partition's index.
    pub partition_index: i32,
    /// The error code, 0 on success.
    pub error_code: i16,
}
