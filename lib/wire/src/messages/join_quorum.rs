//! Asks to become a member of the controller's quorum. Highwater's own: a node that has no cluster yet sends it to any
//! broker that it knows, on the internal listener.

use crate::{Message, Uuid};

/// A node's request to join the metadata quorum.
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 0..=0, flexible = 0..)]
pub struct JoinQuorumRequest {
    /// The cluster that is meant.
    pub cluster_id: String,
    /// The node's `node.id`.
    pub node_id: i32,
    /// Its raft id, as bits.
    pub raft_id: i64,
    /// Its data directory.
    pub directory_id: Uuid,
    /// Where others reach its internal listener.
    pub host: String,
    /// The port of the same.
    pub port: i32,
    /// Whether it may become a voter.
    pub is_controller: bool,
    /// The raft id, as bits, of the only member that it may replace. 0 if none was reported to it.
    #[field(tag = 0, default = -1)]
    pub replaced_raft_id: i64,
    /// The raft id, as bits, of the node that bootstrapped the cluster of its log; 0 if it has no log, or does not
    /// know.
    #[field(tag = 1)]
    pub founder_raft_id: i64,
    /// The capability level of its version. Version 0.1.6 omits it.
    #[field(tag = 2)]
    pub capability_level: i8,
}

/// The response to [`JoinQuorumRequest`].
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 0..=0, flexible = 0..)]
pub struct JoinQuorumResponse {
    /// The error code, 0 on success: NOT_CONTROLLER, with the leader if that is known, INCONSISTENT_CLUSTER_ID,
    /// DUPLICATE_BROKER_REGISTRATION, or DUPLICATE_VOTER, which is not final: the node must retry and name the member
    /// that has its id.
    pub error_code: i16,
    /// The error message.
    #[field(text)]
    pub error_message: Option<String>,
    /// The node that leads the quorum, -1 if that is not known.
    #[field(default = -1)]
    pub leader_id: i32,
    /// Where its internal listener is.
    pub leader_host: String,
    /// The port of the same.
    pub leader_port: i32,
    /// The raft id, as bits, of the member that has the node's id; 0 if that is not why the request is rejected.
    #[field(tag = 0)]
    pub member_raft_id: i64,
}
