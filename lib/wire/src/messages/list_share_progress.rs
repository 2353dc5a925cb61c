//! A leader asks group coordinators which records their share groups have finished, before retention deletes any.
//! Highwater's own.

use crate::{Message, Part, Uuid};

/// A leader's request for the progress of all share groups of some coordinators.
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 0..=0, flexible = 0..)]
pub struct ListShareProgressRequest {
    /// The coordinators' partitions of `__consumer_offsets`.
    pub coordinators: Vec<i32>,
}

/// The response to [`ListShareProgressRequest`].
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 0..=0, flexible = 0..)]
pub struct ListShareProgressResponse {
    /// The error code, 0 if every coordinator has responded.
    pub error_code: i16,
    /// The partitions that any of the share groups reads.
    pub partitions: Vec<ShareProgress>,
}

/// The progress of the slowest share group in one partition.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct ShareProgress {
    /// The topic's id.
    pub topic_id: Uuid,
    /// The partition's index.
    pub partition_index: i32,
    /// No record below this offset waits for a delivery or an acknowledgement.
    pub processed_end: i64,
}
