//! Turns a node's connection into that of a user, whom the node has authenticated. Highwater's own: the REST proxy
//! sends it, so that every broker applies the caller's ACLs and quotas. It cannot be undone or repeated.

use crate::Message;

/// A node's request to continue its connection as a user.
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 0..=0, flexible = 0..)]
pub struct ActAsRequest {
    /// The user's name.
    pub user: String,
    /// Whether it has authenticated with a credential that the cluster issued to its first administrator.
    pub is_administrator: bool,
    /// The user's IP address.
    pub host: String,
}

/// The response to [`ActAsRequest`]. An invalid request closes the connection instead.
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 0..=0, flexible = 0..)]
pub struct ActAsResponse {
    /// The error code, 0 on success.
    pub error_code: i16,
}
