//! Turns a connection into one between brokers. Highwater's own: where replication shares a listener with clients, a
//! broker sends it after it has authenticated like them.

use crate::{Message, Uuid};

/// Shows that the sender has the cluster's metadata, which clients cannot read.
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 0..=0, flexible = 0..)]
pub struct IdentifyBrokerRequest {
    /// The sender's `node.id`.
    pub sender_id: i32,
    /// The broker that it means to reach.
    pub receiver_id: i32,
    /// The registered incarnations of both. One is enough, since either may have restarted.
    pub incarnations: Vec<Uuid>,
    /// Whether the sender cannot use the inter-broker listener, and stays on the controller listener.
    pub is_fallback: bool,
}

/// The response to [`IdentifyBrokerRequest`].
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 0..=0, flexible = 0..)]
pub struct IdentifyBrokerResponse {
    /// The error code, 0 on success.
    pub error_code: i16,
}
