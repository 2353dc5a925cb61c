//! The keys by which the nodes of a cluster know each other, and the invitations that are open.
//!
//! The roster is small and seldom changes, so one record holds all of it. It has hashes only: nothing in it lets anybody in.

use bytes::Bytes;
use highwater_base::ids::BrokerId;

/// The roster. Empty in a cluster whose nodes have an operator's certificates, or none.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Roster {
    /// Rises with every change of `nodes`; 0 before the first.
    #[prost(int64, tag = "1")]
    pub version: i64,
    /// At most one for each node.
    #[prost(message, repeated, tag = "2")]
    pub nodes: Vec<NodeKey>,
    /// Not used yet; some may be over.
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
    /// That of the invitation which it has used; empty for the first node.
    #[prost(bytes = "bytes", tag = "3")]
    pub secret_hash: Bytes,
}

/// The right of one machine to become a node.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Invitation {
    /// The `node.id` that it will have.
    #[prost(int32, tag = "1")]
    pub node_id: i32,
    /// SHA-256 of the secret that it must show.
    #[prost(bytes = "bytes", tag = "2")]
    pub secret_hash: Bytes,
    /// When the right ends, in milliseconds since 1970.
    #[prost(int64, tag = "3")]
    pub end_ms: i64,
}

impl Roster {
    /// The key of a node.
    pub fn key_of(&self, node: BrokerId) -> Option<&NodeKey> {
        self.nodes.iter().find(|key| key.node_id == node.0)
    }
}
