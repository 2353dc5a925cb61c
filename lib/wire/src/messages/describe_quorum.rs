//! Describes the controllers' quorum.
//!
//! Sources: KIP-595, KIP-836 (lag), KIP-853 (directories and nodes).

use crate::{Message, Part, Uuid};

/// A request to describe the metadata quorum.
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 0..=2, flexible = 0..)]
pub struct DescribeQuorumRequest {
    /// The partitions, by topic: the metadata log is the only one that is replicated so.
    pub topics: Vec<TopicRequest>,
}

/// Partitions of one topic.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct TopicRequest {
    /// The topic's name.
    pub topic_name: String,
    /// The partitions.
    pub partitions: Vec<PartitionRequest>,
}

/// A partition to describe.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct PartitionRequest {
    /// The partition's index.
    pub partition_index: i32,
}

/// The response to [`DescribeQuorumRequest`].
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 0..=2, flexible = 0..)]
pub struct DescribeQuorumResponse {
    /// The top-level error code, 0 on success.
    pub error_code: i16,
    /// The top-level error message.
    #[field(versions = 2.., text, ignorable)]
    pub error_message: Option<String>,
    /// The partitions, by topic.
    pub topics: Vec<TopicData>,
    /// The nodes in the quorum.
    #[field(versions = 2.., ignorable)]
    pub nodes: Vec<Node>,
}

/// Partitions of one topic.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct TopicData {
    /// The topic's name.
    pub topic_name: String,
    /// The partitions.
    pub partitions: Vec<PartitionData>,
}

/// The quorum of one partition.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct PartitionData {
    /// The partition's index.
    pub partition_index: i32,
    /// The error code, 0 on success.
    pub error_code: i16,
    /// The error message.
    #[field(versions = 2.., text, ignorable)]
    pub error_message: Option<String>,
    /// The leader's node id, -1 if unknown.
    pub leader_id: i32,
    /// The newest known term.
    pub leader_epoch: i32,
    /// The end of what is committed.
    pub high_watermark: i64,
    /// Who votes.
    pub current_voters: Vec<ReplicaState>,
    /// Who only reads.
    pub observers: Vec<ReplicaState>,
    /// The nodes for which an upgrade to the leader's version waits.
    #[field(tag = 10_000, ignorable, own)]
    pub awaited_nodes: Vec<i32>,
}

/// How far one replica of the log is.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct ReplicaState {
    /// The node.
    pub replica_id: i32,
    /// Its data directory.
    #[field(versions = 2.., ignorable)]
    pub replica_directory_id: Uuid,
    /// The end of its log, -1 if unknown.
    pub log_end_offset: i64,
    /// When it last asked the leader, in milliseconds since the Unix epoch; -1 for the leader and where unknown.
    #[field(versions = 1.., default = -1, ignorable)]
    pub last_fetch_timestamp: i64,
    /// When it last had all that the leader had, in milliseconds since the Unix epoch; -1 if unknown.
    #[field(versions = 1.., default = -1, ignorable)]
    pub last_caught_up_timestamp: i64,
    /// The rack of a node that is only a controller. Empty if it has none, and for a broker.
    #[field(tag = 10_000, ignorable, own)]
    pub rack: String,
}

/// A node in the quorum.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct Node {
    /// Its id.
    pub node_id: i32,
    /// Where it can be reached.
    pub listeners: Vec<Listener>,
}

/// Where a node can be reached.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct Listener {
    /// The listener's name.
    pub name: String,
    /// The host.
    pub host: String,
    /// The port.
    pub port: u16,
}
