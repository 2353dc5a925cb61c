//! A leader asks the controller for another ISR.
//!
//! Sources: KIP-497, KIP-704 (recovery state), KIP-841 (ineligible replicas), KIP-903 (broker epochs).

use crate::{Message, Part, Uuid};

/// A leader's request to change the ISR of its partitions.
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 2..=3, flexible = 0..)]
pub struct AlterPartitionRequest {
    /// The asking broker.
    pub broker_id: i32,
    /// The asking broker's epoch.
    #[field(default = -1)]
    pub broker_epoch: i64,
    /// The partitions, by topic.
    pub topics: Vec<TopicData>,
}

/// Partitions of one topic.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct TopicData {
    /// The topic's id.
    pub topic_id: Uuid,
    /// The partitions.
    pub partitions: Vec<PartitionData>,
}

/// The ISR that a leader proposes for one partition.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct PartitionData {
    /// The partition's index.
    pub partition_index: i32,
    /// The epoch in which the asking broker leads.
    pub leader_epoch: i32,
    /// The proposed ISR. Replaced by `new_isr_with_epochs` in version 3.
    #[field(versions = ..=2)]
    pub new_isr: Vec<i32>,
    /// The proposed ISR.
    #[field(versions = 3..)]
    pub new_isr_with_epochs: Vec<BrokerState>,
    /// 1 while the partition recovers from an unclean election, else 0.
    pub leader_recovery_state: i8,
    /// The partition epoch that the proposal is based on.
    pub partition_epoch: i32,
    /// Highwater's own: whether all members have synced what counted when it was only written.
    #[field(tag = 10_000, ignorable, own)]
    pub is_synced: bool,
    /// Highwater's own: the ISR member that is to lead because the leader's log is damaged, -1 for none.
    #[field(tag = 10_010, default = -1, ignorable, own)]
    pub successor: i32,
    /// Highwater's own: the replica outside the proposed ISR that is about to discard its damaged log, -1 for none.
    #[field(tag = 10_011, default = -1, ignorable, own)]
    pub evicted: i32,
    /// Highwater's own: instead of a proposal, the log of the asking broker while the partition has no leader.
    #[field(tag = 10_020, ignorable, own)]
    pub log: LogRange,
}

/// The offsets of a replica's log.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct LogRange {
    /// The log start offset.
    pub start_offset: i64,
    /// The log end offset; -1 if no log is reported.
    #[field(default = -1)]
    pub end_offset: i64,
    /// The leader epoch of the last record; -1 if there is none.
    #[field(default = -1)]
    pub last_epoch: i32,
}

/// A member of a proposed ISR.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct BrokerState {
    /// The broker.
    pub broker_id: i32,
    /// The broker epoch in which it caught up; -1 asks for no check.
    #[field(default = -1)]
    pub broker_epoch: i64,
}

/// The response to [`AlterPartitionRequest`].
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 2..=3, flexible = 0..)]
pub struct AlterPartitionResponse {
    /// How long the asking broker should pause because of a quota, in milliseconds.
    pub throttle_time_ms: i32,
    /// The top-level error code, 0 on success.
    pub error_code: i16,
    /// The partitions, by topic.
    pub topics: Vec<TopicResult>,
}

/// Partitions of one topic.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct TopicResult {
    /// The topic's id.
    pub topic_id: Uuid,
    /// The partitions.
    pub partitions: Vec<PartitionResult>,
}

/// What the controller knows of one partition now.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct PartitionResult {
    /// The partition's index.
    pub partition_index: i32,
    /// The error code, 0 on success.
    pub error_code: i16,
    /// The leader's broker id, -1 if there is none.
    pub leader_id: i32,
    /// The leader epoch.
    pub leader_epoch: i32,
    /// The ISR.
    pub isr: Vec<i32>,
    /// 1 while the partition recovers from an unclean election, else 0.
    pub leader_recovery_state: i8,
    /// The partition epoch.
    pub partition_epoch: i32,
}
