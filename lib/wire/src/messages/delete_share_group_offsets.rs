//! Deletes the state that a share group without members has for some topics.
//!
//! Source: KIP-932.

use crate::{Message, Part, Uuid};

/// A request to delete a share group's state for some topics.
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 0..=0, flexible = 0..)]
pub struct DeleteShareGroupOffsetsRequest {
    /// The group's id.
    pub group_id: String,
    /// The topics.
    pub topics: Vec<DeleteShareGroupOffsetsRequestTopic>,
}

/// The request for one topic.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct DeleteShareGroupOffsetsRequestTopic {
    /// The topic's name.
    pub topic_name: String,
}

/// The response to [`DeleteShareGroupOffsetsRequest`].
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 0..=0, flexible = 0..)]
pub struct DeleteShareGroupOffsetsResponse {
    /// How long the client is throttled by a quota, in milliseconds.
    pub throttle_time_ms: i32,
    /// The error code, 0 on success.
    pub error_code: i16,
    /// The error message.
    #[field(text)]
    pub error_message: Option<String>,
    /// The results, by topic.
    pub responses: Vec<DeleteShareGroupOffsetsResponseTopic>,
}

/// The result for one topic.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct DeleteShareGroupOffsetsResponseTopic {
    /// The topic's name.
    pub topic_name: String,
    /// The topic's id.
    pub topic_id: Uuid,
    /// The error code, 0 on success.
    pub error_code: i16,
    /// The error message.
    #[field(text)]
    pub error_message: Option<String>,
}
