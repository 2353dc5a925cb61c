//! Unregisters a node even if it is running, and revokes its node key. Highwater's own.

use crate::Message;

/// A request to unregister a node and revoke its key.
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 0..=0, flexible = 0..)]
pub struct RevokeNodeRequest {
    /// Its `node.id`.
    pub node_id: i32,
}

/// The response to [`RevokeNodeRequest`].
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 0..=0, flexible = 0..)]
pub struct RevokeNodeResponse {
    /// The error code, 0 on success.
    pub error_code: i16,
    /// The error message.
    #[field(text)]
    pub error_message: Option<String>,
}
