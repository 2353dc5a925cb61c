//! Returns the start offsets and the lag of share groups.
//!
//! Sources: KIP-932, KIP-1226 (lag).

use crate::{Message, Part, Uuid};

/// A request for the start offsets and the lag of share groups.
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 0..=1, flexible = 0..)]
pub struct DescribeShareGroupOffsetsRequest {
    /// The groups.
    pub groups: Vec<DescribeShareGroupOffsetsRequestGroup>,
}

/// The request for one group.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct DescribeShareGroupOffsetsRequestGroup {
    /// The group's id.
    pub group_id: String,
    /// The topics; null for all that the group reads.
    pub topics: Option<Vec<DescribeShareGroupOffsetsRequestTopic>>,
}

/// The request for one topic.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct DescribeShareGroupOffsetsRequestTopic {
    /// The topic's name.
    pub topic_name: String,
    /// The partitions.
    pub partitions: Vec<i32>,
}

/// The response to [`DescribeShareGroupOffsetsRequest`].
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 0..=1, flexible = 0..)]
pub struct DescribeShareGroupOffsetsResponse {
    /// How long the client is throttled by a quota, in milliseconds.
    pub throttle_time_ms: i32,
    /// The groups.
    pub groups: Vec<DescribeShareGroupOffsetsResponseGroup>,
}

/// The result for one group.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct DescribeShareGroupOffsetsResponseGroup {
    /// The group's id.
    pub group_id: String,
    /// The topics.
    pub topics: Vec<DescribeShareGroupOffsetsResponseTopic>,
    /// The error code, 0 on success.
    pub error_code: i16,
    /// The error message.
    #[field(text)]
    pub error_message: Option<String>,
}

/// The result for one topic.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct DescribeShareGroupOffsetsResponseTopic {
    /// The topic's name.
    pub topic_name: String,
    /// The topic's id.
    pub topic_id: Uuid,
    /// The partitions.
    pub partitions: Vec<DescribeShareGroupOffsetsResponsePartition>,
}

/// The result for one partition.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct DescribeShareGroupOffsetsResponsePartition {
    /// The partition's index.
    pub partition_index: i32,
    /// The offset of the first unfinished record.
    pub start_offset: i64,
    /// The leader epoch.
    pub leader_epoch: i32,
    /// The number of unfinished records, -1 if unknown.
    #[field(versions = 1.., default = -1, ignorable)]
    pub lag: i64,
    /// The error code, 0 on success.
    pub error_code: i16,
    /// The error message.
    #[field(text)]
    pub error_message: Option<String>,
    /// The first timestamp in the batch of the record at `active_offset`; -1 if there is none, or it is unknown.
    #[field(versions = 0.., tag = 10_000, default = -1, ignorable, own)]
    pub oldest_timestamp_ms: i64,
    /// The unfinished records of which a delivery has failed.
    #[field(versions = 0.., tag = 10_001, ignorable, own)]
    pub retrying: i64,
    /// The unfinished records that wait for their dead letters to be written, or for a redrive.
    #[field(versions = 0.., tag = 10_002, ignorable, own)]
    pub pending_dead_letters: i64,
    /// As the start offset, but past the records that only wait for a redrive; -1 if it is unknown.
    #[field(versions = 0.., tag = 10_003, default = -1, ignorable, own)]
    pub active_offset: i64,
    /// The first failed record whose dead letter is pending, which a reset must not skip; -1 if there is none.
    #[field(versions = 0.., tag = 10_004, default = -1, ignorable, own)]
    pub first_letter_offset: i64,
}
