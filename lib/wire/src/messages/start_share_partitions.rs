//! A share group's coordinator asks a leader to choose and store where the group starts. Highwater's own.

use crate::{Message, Part, Uuid};

/// A coordinator's request to a leader to apply `share.auto.offset.reset` now, without waiting for a fetch.
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 0..=0, flexible = 0..)]
pub struct StartSharePartitionsRequest {
    /// The share group.
    pub group_id: String,
    /// The partitions. One in which the group has a start offset keeps it.
    pub partitions: Vec<UnstartedPartition>,
}

/// A partition in which the group has no start offset.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct UnstartedPartition {
    /// The topic's id.
    pub topic_id: Uuid,
    /// The partition's index.
    pub partition_index: i32,
}

/// The response to [`StartSharePartitionsRequest`].
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 0..=0, flexible = 0..)]
pub struct StartSharePartitionsResponse {
    /// The first error of any partition, 0 if all start offsets are stored.
    pub error_code: i16,
}
