//! The public keys with which the nodes of a cluster authenticate each other, and the pending invitations.
//!
//! The roster is small and rarely changes, so one record holds all of it. It contains only hashes, so reading it does
//! not give access to the cluster.

use bytes::Bytes;
use highwater_base::ids::BrokerId;

/// The roster. Empty if the nodes use operator-provided certificates, or none.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Roster {
    /// Incremented by every change of `nodes`; 0 before the first.
    #[prost(int64, tag = "1")]
    pub version: i64,
    /// At most one for each node.
    #[prost(message, repeated, tag = "2")]
    pub nodes: Vec<NodeKey>,
    /// The unused invitations, some of which may have expired.
    #[prost(message, repeated, tag = "3")]
    pub invitations: Vec<Invitation>,
    /// The highest id that was ever on the roster.
    #[prost(int32, tag = "4")]
    pub node_id_max: i32,
}

/// The key of one node.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct NodeKey {
    /// Its `node.id`.
    #[prost(int32, tag = "1")]
    pub node_id: i32,
    /// SHA-256 of its public key.
    #[prost(bytes = "bytes", tag = "2")]
    pub key_hash: Bytes,
    /// SHA-256 of the invitation secret that it joined with; empty for the first node.
    #[prost(bytes = "bytes", tag = "3")]
    pub secret_hash: Bytes,
}

/// Permission for one machine to join as a node.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Invitation {
    /// The `node.id` that it will have.
    #[prost(int32, tag = "1")]
    pub node_id: i32,
    /// SHA-256 of the secret that it must present.
    #[prost(bytes = "bytes", tag = "2")]
    pub secret_hash: Bytes,
    /// The expiry time, in milliseconds since 1970.
    #[prost(int64, tag = "3")]
    pub end_ms: i64,
}

impl Roster {
    /// The key of a node.
    pub fn key_of(&self, node: BrokerId) -> Option<&NodeKey> {
        self.nodes.iter().find(|key| key.node_id == node.0)
    }
}
