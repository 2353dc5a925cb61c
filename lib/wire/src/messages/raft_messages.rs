//! Raft's messages from one member of the controller's quorum to another. Highwater's own: only brokers of one cluster
//! send it to each other, on the internal listener.
//!
//! Raft itself resends lost messages. The response carries the messages that the recipient can send at once, which
//! saves a request for each heartbeat; those that must wait for durability come in a request of their own.

use bytes::Bytes;

use crate::Message;

/// A batch of Raft messages for one member of the quorum, oldest first.
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 0..=0, flexible = 0..)]
pub struct RaftMessagesRequest {
    /// The cluster that the sender belongs to.
    pub cluster_id: String,
    /// The sender's `node.id`.
    pub sender_node_id: i32,
    /// The sender's raft id, as bits.
    pub sender_raft_id: i64,
    /// The host of the sender's internal listener, which a lagging member may not know yet.
    pub sender_host: String,
    /// The port of the same.
    pub sender_port: i32,
    /// The recipient's raft id, as bits: a node that lost its data directory has a new one.
    pub recipient_raft_id: i64,
    /// The messages, in raft's own encoding.
    pub messages: Vec<Bytes>,
    /// The recipient's `node.id`, since another node may have had the same address. -1 if the sender omits it.
    #[field(tag = 0, default = -1)]
    pub recipient_node_id: i32,
    /// The sender's wall clock, in milliseconds since the Unix epoch. -1 if the sender omits it.
    #[field(tag = 1, default = -1)]
    pub wall_ms: i64,
}

/// The response to [`RaftMessagesRequest`].
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 0..=0, flexible = 0..)]
pub struct RaftMessagesResponse {
    /// Messages of the recipient for the sender, in raft's own encoding.
    pub messages: Vec<Bytes>,
    /// The recipient's rack if it is only a controller, or else empty. Null if the quorum need not know.
    #[field(tag = 0)]
    pub rack: Option<String>,
    /// The capability level of the recipient's version, for which an upgrade waits. Version 0.1.6 omits it.
    #[field(tag = 1)]
    pub capability_level: i8,
    /// The recipient's wall clock, in milliseconds since the Unix epoch. -1 if the recipient omits it.
    #[field(tag = 2, default = -1)]
    pub wall_ms: i64,
}
