//! Adds a key to the roster of a cluster's nodes. Highwater's own: a node sends it for a machine that has presented the
//! secret of an invitation, and the first node sends it for itself.

use bytes::Bytes;

use crate::Message;

/// A request to add a node's key to the cluster's roster.
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 0..=0, flexible = 0..)]
pub struct AdmitNodeRequest {
    /// Its `node.id`.
    pub node_id: i32,
    /// SHA-256 of its public key.
    pub key_hash: Bytes,
    /// SHA-256 of the secret that it presented; empty for the first node.
    pub secret_hash: Bytes,
    /// Whether it is meant for the active controller. If not, the receiving node forwards it.
    pub is_passed_on: bool,
}

/// The response to [`AdmitNodeRequest`].
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 0..=0, flexible = 0..)]
pub struct AdmitNodeResponse {
    /// The error code, 0 on success. Only CLUSTER_AUTHORIZATION_FAILED is final.
    pub error_code: i16,
    /// The error message, for the operator and not for the joining machine.
    #[field(text)]
    pub error_message: Option<String>,
    /// The version of the roster, with the key on it.
    pub roster_version: i64,
    /// The hashes of all keys on it.
    pub key_hashes: Vec<Bytes>,
}
