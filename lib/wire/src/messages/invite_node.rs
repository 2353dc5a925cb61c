//! Invites a machine into a cluster whose nodes authenticate each other by their keys. Highwater's own.
//!
//! The caller generates the secret and sends only its hash, so the secret is in no request and no log.

use bytes::Bytes;

use crate::Message;

/// A request to create an invitation for a new node.
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 0..=0, flexible = 0..)]
pub struct InviteNodeRequest {
    /// The `node.id` that the machine is to have; -1 for the next one.
    #[field(default = -1)]
    pub node_id: i32,
    /// SHA-256 of the secret that the machine will present.
    pub secret_hash: Bytes,
    /// How long the invitation is valid, in milliseconds.
    pub valid_ms: i32,
}

/// The response to [`InviteNodeRequest`]: all that the machine needs besides the secret.
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 0..=0, flexible = 0..)]
pub struct InviteNodeResponse {
    /// The error code, 0 on success. LEADER_NOT_AVAILABLE: no node can admit it yet.
    pub error_code: i16,
    /// The error message.
    #[field(text)]
    pub error_message: Option<String>,
    /// The cluster.
    pub cluster_id: String,
    /// The machine's `node.id`.
    pub node_id: i32,
    /// The host of the admitting node's internal listener.
    pub host: String,
    /// The port of the same.
    pub port: i32,
    /// SHA-256 of that node's public key.
    pub key_hash: Bytes,
    /// Whether the cluster has an authorizer: a node without one would allow its clients everything.
    pub is_secure: bool,
}
