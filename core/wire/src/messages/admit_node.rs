//! Puts a key on the roster of a cluster's nodes. Highwater's own: a node asks it for a machine that has shown it the secret of an
//! invitation, or the first node for itself.

use bytes::Bytes;

use crate::Message;

/// Who is to be let in. See the [module](self).
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 0..=0, flexible = 0..)]
pub struct AdmitNodeRequest {
    /// Its `node.id`.
    pub node_id: i32,
    /// SHA-256 of its public key.
    pub key_hash: Bytes,
    /// SHA-256 of the secret that it has shown; empty for the first node.
    pub secret_hash: Bytes,
    /// Whether it is meant for the active controller. If not, the node that gets it passes it on.
    pub is_passed_on: bool,
}

/// What [`AdmitNodeRequest`] is answered with.
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 0..=0, flexible = 0..)]
pub struct AdmitNodeResponse {
    /// What went wrong, 0 if nothing did. Only CLUSTER_AUTHORIZATION_FAILED is final.
    pub error_code: i16,
    /// What went wrong, in words: for the operator, not for the machine.
    #[field(text)]
    pub error_message: Option<String>,
    /// The version of the roster, with the key on it.
    pub roster_version: i64,
    /// The hashes of all keys on it.
    pub key_hashes: Vec<Bytes>,
}
