//! Lets one more machine into a cluster whose nodes know each other by their keys. Highwater's own.
//!
//! Whoever asks draws the secret and sends only its hash, so the secret is in no request and no log.

use bytes::Bytes;

use crate::Message;

/// What an operator asks for. See the [module](self).
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 0..=0, flexible = 0..)]
pub struct InviteNodeRequest {
    /// The `node.id` that the machine is to have; -1 for the next one.
    #[field(default = -1)]
    pub node_id: i32,
    /// SHA-256 of the secret that the machine will show.
    pub secret_hash: Bytes,
    /// For how long it may come, in milliseconds.
    pub valid_ms: i32,
}

/// What [`InviteNodeRequest`] is answered with: all that the machine must know besides the secret.
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 0..=0, flexible = 0..)]
pub struct InviteNodeResponse {
    /// What went wrong, 0 if nothing did. LEADER_NOT_AVAILABLE: no node can let it in yet.
    pub error_code: i16,
    /// What went wrong, in words.
    #[field(text)]
    pub error_message: Option<String>,
    /// The cluster.
    pub cluster_id: String,
    /// The machine's `node.id`.
    pub node_id: i32,
    /// Where the node that lets it in has its internal listener.
    pub host: String,
    /// The port of the same.
    pub port: i32,
    /// SHA-256 of that node's public key.
    pub key_hash: Bytes,
    /// Whether the cluster has an authorizer: a node without one would let its clients do everything.
    pub is_secure: bool,
}
