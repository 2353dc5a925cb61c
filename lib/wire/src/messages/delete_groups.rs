//! Deletes groups that have no members, with their offsets.
//!
//! Sources: KIP-229.

use crate::{Message, Part};

/// A request to delete empty groups and their offsets.
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 0..=3, flexible = 2..)]
pub struct DeleteGroupsRequest {
    /// The groups to delete.
    pub groups_names: Vec<String>,
}

/// The response to [`DeleteGroupsRequest`].
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 0..=3, flexible = 2..)]
pub struct DeleteGroupsResponse {
    /// How long the client is throttled by a quota, in milliseconds.
    pub throttle_time_ms: i32,
    /// The results, by group.
    pub results: Vec<DeletableGroupResult>,
}

/// What became of one group.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct DeletableGroupResult {
    /// The group's id.
    pub group_id: String,
    /// The error code, 0 on success.
    pub error_code: i16,
    /// The error message.
    #[field(versions = 3.., ignorable, text)]
    pub error_message: Option<String>,
}
