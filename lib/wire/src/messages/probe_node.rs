//! Asks which node is at an address, and what it knows of its cluster. Highwater's own: a node that has no cluster yet,
//! or has lost contact with it, sends it to internal listeners.

use crate::{Message, Part, Uuid};

/// A node's request for another node's identity and view of its cluster.
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 0..=0, flexible = 0..)]
pub struct ProbeNodeRequest {
    /// The sender, whose address may be news to the recipient.
    pub sender: NodeState,
}

/// The response to [`ProbeNodeRequest`].
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 0..=0, flexible = 0..)]
pub struct ProbeNodeResponse {
    /// The responding node.
    pub node: NodeState,
    /// Whether it may become a voter.
    pub is_controller: bool,
    /// Whether it leads the quorum.
    pub is_leader: bool,
    /// The nodes that its configuration lists: the ids of voters, or else the addresses of bootstrap servers.
    pub listed: Vec<String>,
    /// Where it believes the voters to be.
    pub voters: Vec<NodeAddress>,
    /// The data directory with which the sender has last registered as a broker; zero if it has not.
    #[field(tag = 0)]
    pub sender_directory_id: Uuid,
    /// The number of that start of the directory.
    #[field(tag = 1)]
    pub sender_start: i64,
}

/// What a node says of itself.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct NodeState {
    /// Its cluster; empty if it does not know the id yet.
    pub cluster_id: String,
    /// Its `node.id`.
    pub node_id: i32,
    /// Its raft id, as bits.
    pub raft_id: i64,
    /// Where others reach it.
    pub address: NodeAddress,
    /// Whether it has no metadata log and knows of no cluster.
    pub is_new: bool,
    /// Whether its metadata log holds the committed bootstrap of a cluster.
    pub has_cluster: bool,
}

/// An internal listener.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct NodeAddress {
    /// Its host.
    pub host: String,
    /// Its port; 0 if the node has no such listener.
    pub port: u16,
}
