//! Acknowledges records that a member of a share group has acquired.
//!
//! Sources: KIP-932, KIP-1222 (renewal).

use crate::{Message, Part, Uuid};

/// A share consumer's request to acknowledge records.
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 1..=2, flexible = 0..)]
pub struct ShareAcknowledgeRequest {
    /// The group's id.
    pub group_id: Option<String>,
    /// The member's id.
    pub member_id: Option<String>,
    /// The request's number in its session; 0 opens a session, -1 closes it.
    pub share_session_epoch: i32,
    /// Whether the request renews locks.
    #[field(versions = 2..)]
    pub is_renew_ack: bool,
    /// The topics.
    pub topics: Vec<AcknowledgeTopic>,
}

/// The request for one topic.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct AcknowledgeTopic {
    /// The topic's id.
    pub topic_id: Uuid,
    /// The partitions.
    pub partitions: Vec<AcknowledgePartition>,
}

/// The request for one partition.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct AcknowledgePartition {
    /// The partition's index.
    pub partition_index: i32,
    /// The acknowledgements, by ascending offset.
    pub acknowledgement_batches: Vec<AcknowledgementBatch>,
}

/// The acknowledgement of a range of offsets.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct AcknowledgementBatch {
    /// The first offset.
    pub first_offset: i64,
    /// The last offset.
    pub last_offset: i64,
    /// One [`AcknowledgeType`] for the whole range, or one for each offset.
    pub acknowledge_types: Vec<i8>,
}

/// The response to [`ShareAcknowledgeRequest`].
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 1..=2, flexible = 0..)]
pub struct ShareAcknowledgeResponse {
    /// How long the client is throttled by a quota, in milliseconds.
    pub throttle_time_ms: i32,
    /// The error code, 0 on success.
    pub error_code: i16,
    /// The error message.
    #[field(text)]
    pub error_message: Option<String>,
    /// How long a record stays locked, in milliseconds.
    #[field(versions = 2.., ignorable)]
    pub acquisition_lock_timeout_ms: i32,
    /// The results, by topic.
    pub responses: Vec<ShareAcknowledgeTopicResponse>,
    /// The addresses of the leaders that the response names.
    pub node_endpoints: Vec<NodeEndpoint>,
}

/// The result for one topic.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct ShareAcknowledgeTopicResponse {
    /// The topic's id.
    pub topic_id: Uuid,
    /// The partitions.
    pub partitions: Vec<PartitionData>,
}

/// The result for one partition.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct PartitionData {
    /// The partition's index.
    pub partition_index: i32,
    /// The error code, 0 on success.
    pub error_code: i16,
    /// The error message.
    #[field(text)]
    pub error_message: Option<String>,
    /// The leader, if the request went to another broker.
    pub current_leader: LeaderIdAndEpoch,
}

/// A partition's leader.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct LeaderIdAndEpoch {
    /// The leader's id.
    pub leader_id: i32,
    /// The leader epoch.
    pub leader_epoch: i32,
}

/// A broker's address.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct NodeEndpoint {
    /// The broker's id.
    pub node_id: i32,
    /// Its host.
    pub host: String,
    /// Its port.
    pub port: i32,
    /// Its rack.
    pub rack: Option<String>,
}

/// What a member has done with a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AcknowledgeType {
    /// The offset has no record.
    Gap = 0,
    /// The record was processed.
    Accept = 1,
    /// The record is to be delivered again.
    Release = 2,
    /// The record cannot be processed.
    Reject = 3,
    /// The record is still being processed, and its lock is to be extended.
    Renew = 4,
}

impl AcknowledgeType {
    /// The value with this code on the wire.
    pub fn from_code(code: i8) -> Option<Self> {
        [Self::Gap, Self::Accept, Self::Release, Self::Reject, Self::Renew]
            .into_iter()
            .find(|value| *value as i8 == code)
    }
}
