//! Lists groups.
//!
//! Sources: KIP-518 (states), KIP-848 (types).

use crate::{Message, Part};

/// A request to list groups.
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 0..=5, flexible = 3..)]
pub struct ListGroupsRequest {
    /// The states to list; empty is all of them.
    #[field(versions = 4..)]
    pub states_filter: Vec<String>,
    /// The types to list; empty is all of them.
    #[field(versions = 5..)]
    pub types_filter: Vec<String>,
    /// Whether the response is to have its `coverage`.
    #[field(versions = 3.., tag = 10_000, ignorable, own)]
    pub wants_coverage: bool,
}

/// The response to [`ListGroupsRequest`].
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 0..=5, flexible = 3..)]
pub struct ListGroupsResponse {
    /// How long the client is throttled by a quota, in milliseconds.
    #[field(versions = 1.., ignorable)]
    pub throttle_time_ms: i32,
    /// The error code, 0 on success.
    pub error_code: i16,
    /// The groups.
    pub groups: Vec<ListedGroup>,
    /// The partitions whose groups these are, if that was asked for.
    #[field(versions = 3.., tag = 10_000, ignorable, own)]
    pub coverage: Option<Coverage>,
}

/// The partitions of a coordinators' topic that one broker has reported on.
///
/// Coordinators move while a client asks one broker after the other. With this it can tell whether it has missed any.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct Coverage {
    /// How many partitions the topic has; 0 before it is created.
    pub partition_count: i32,
    /// Those that this broker coordinates.
    pub partitions: Vec<i32>,
}

/// A group.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct ListedGroup {
    /// The group's id.
    pub group_id: String,
    /// The kind of group, `consumer` for consumers.
    pub protocol_type: String,
    /// The group's state, as Kafka names it.
    #[field(versions = 4.., ignorable)]
    pub group_state: String,
    /// The group's type, `classic` or `consumer`.
    #[field(versions = 5.., ignorable)]
    pub group_type: String,
}
