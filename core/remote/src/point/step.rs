//! The contents of TakeRestorePoint: the steps of an attempt, and the brokers' reports.
//!
//! A broker responds at once, and the coordinator repeats a step until it is done. Every step is idempotent.

use highwater_base::ids::{PartitionId, PartitionIndex};
use highwater_metadata::record::Id;

use super::LogCopy;
use crate::framing::Framed;

/// A request to every data shard of a broker.
#[derive(Clone, PartialEq, prost::Message)]
pub struct StepRequest {
    /// Random bits that identify the attempt.
    #[prost(fixed64, tag = "1")]
    pub token: u64,
    /// What to do; absent to end the attempt.
    #[prost(oneof = "Step", tags = "2, 3, 4, 5, 6")]
    pub step: Option<Step>,
}

/// The steps, in order. Each begins when all brokers have done the previous one.
#[derive(Clone, PartialEq, prost::Oneof)]
pub enum Step {
    /// Check that the cut can succeed, before any client has to wait.
    #[prost(message, tag = "2")]
    Prepare(Plan),
    /// Hold new commit decisions, finish the markers of earlier ones, and note where the logs start.
    #[prost(message, tag = "3")]
    Hold(()),
    /// Pin the logs of this [phase](super::Phase) up to their high watermarks.
    #[prost(uint32, tag = "4")]
    Cut(u32),
    /// Let commits continue, and confirm that there was none.
    #[prost(message, tag = "5")]
    Release(()),
    /// Store the pinned records, for the point with this number.
    #[prost(uint64, tag = "6")]
    Upload(u64),
}

/// One broker's part of an attempt.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Plan {
    /// The offset of the coordinator's image. The broker's must be no older.
    #[prost(int64, tag = "1")]
    pub metadata_offset: i64,
    /// The partitions that it leads there.
    #[prost(message, repeated, tag = "2")]
    pub targets: Vec<Target>,
    /// Whether the coordinator has a master key; absent from version 0.1.5.
    #[prost(bool, optional, tag = "3")]
    pub has_master_key: Option<bool>,
}

/// A partition that takes part.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Target {
    /// Its topic.
    #[prost(message, required, tag = "1")]
    pub topic_id: Id,
    /// Its number in the topic.
    #[prost(int32, tag = "2")]
    pub index: i32,
    /// The epoch in which the broker must lead it.
    #[prost(int32, tag = "3")]
    pub leader_epoch: i32,
    /// When it is cut; absent for the partition of a transaction coordinator.
    #[prost(uint32, optional, tag = "4")]
    pub phase: Option<u32>,
    /// Its part of the previous point, whose pieces may be used again.
    #[prost(message, optional, tag = "5")]
    pub previous: Option<LogCopy>,
}

/// The outcome of a step on a shard or a broker. It is done unless it waits or has failed.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Report {
    /// What it waits for.
    #[prost(string, optional, tag = "1")]
    pub waiting: Option<String>,
    /// Why the attempt cannot succeed.
    #[prost(string, optional, tag = "2")]
    pub failure: Option<String>,
    /// After a cut: whether a log differs from the previous point.
    #[prost(bool, tag = "3")]
    pub is_changed: bool,
    /// After the upload: the logs.
    #[prost(message, repeated, tag = "4")]
    pub logs: Vec<LogCopy>,
}

impl Target {
    /// Its partition.
    pub fn partition(&self) -> PartitionId {
        PartitionId { topic: self.topic_id.into(), index: PartitionIndex(self.index) }
    }
}

impl Report {
    /// Adds another shard's report.
    pub fn add(&mut self, mut other: Self) {
        self.waiting = self.waiting.take().or(other.waiting);
        self.failure = self.failure.take().or(other.failure);
        self.is_changed |= other.is_changed;
        self.logs.append(&mut other.logs);
    }
}

impl Framed for StepRequest {
    const TAG: [u8; 4] = *b"HWrs";
}

impl Framed for Report {
    const TAG: [u8; 4] = *b"HWrr";
}
