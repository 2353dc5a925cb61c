//! A share group's coordinator asks a leader for what it needs to compute the group's lag. Highwater's own.

use crate::{Message, Part, Uuid};

/// A coordinator's request to a leader for the data to compute a share group's lag.
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 0..=0, flexible = 0..)]
pub struct DescribeBacklogRequest {
    /// The partitions.
    pub partitions: Vec<BacklogStart>,
}

/// A group's position in one partition.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct BacklogStart {
    /// The topic's id.
    pub topic_id: Uuid,
    /// The partition's index.
    pub partition_index: i32,
    /// The offset of the first unfinished record.
    pub start_offset: i64,
}

/// The response to [`DescribeBacklogRequest`].
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 0..=0, flexible = 0..)]
pub struct DescribeBacklogResponse {
    /// The results, in the order of the request.
    pub partitions: Vec<Backlog>,
}

/// The result for one partition.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct Backlog {
    /// The error code, 0 on success.
    pub error_code: i16,
    /// The first offset that can be read.
    pub log_start_offset: i64,
    /// The high watermark, less any markers and aborted records right before it.
    pub end_offset: i64,
    /// The first timestamp in the batch of the first unfinished record; -1 if there is none.
    pub oldest_timestamp_ms: i64,
}
