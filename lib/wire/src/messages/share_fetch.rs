//! Acquires records for a member of a share group, and acknowledges earlier ones.
//!
//! Sources: KIP-932, KIP-1206 (record limit), KIP-1222 (renewal).

pub use super::share_acknowledge::{AcknowledgementBatch, LeaderIdAndEpoch, NodeEndpoint};
use crate::{Message, Part, Records, Uuid};

/// A share consumer's request to acquire records and acknowledge earlier ones.
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 1..=2, flexible = 0..)]
pub struct ShareFetchRequest {
    /// The group's id.
    pub group_id: Option<String>,
    /// The member's id.
    pub member_id: Option<String>,
    /// The request's number in its session; 0 opens a session, -1 closes it.
    pub share_session_epoch: i32,
    /// How long to wait for records, in milliseconds.
    pub max_wait_ms: i32,
    /// The bytes to wait for.
    pub min_bytes: i32,
    /// The limit of the response's records in bytes, which its first batch may exceed.
    #[field(default = i32::MAX)]
    pub max_bytes: i32,
    /// The limit of the records to acquire.
    pub max_records: i32,
    /// The preferred length of a range of acquired records.
    pub batch_size: i32,
    /// 0 lets the last batch exceed `max_records`, 1 does not.
    #[field(versions = 2.., ignorable)]
    pub share_acquire_mode: i8,
    /// Whether the request renews locks.
    #[field(versions = 2..)]
    pub is_renew_ack: bool,
    /// The topics.
    pub topics: Vec<FetchTopic>,
    /// The partitions to remove from the session.
    pub forgotten_topics_data: Vec<ForgottenTopic>,
}

/// The request for one topic.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct FetchTopic {
    /// The topic's id.
    pub topic_id: Uuid,
    /// The partitions.
    pub partitions: Vec<FetchPartition>,
}

/// The request for one partition.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct FetchPartition {
    /// The partition's index.
    pub partition_index: i32,
    /// The acknowledgements, by ascending offset.
    pub acknowledgement_batches: Vec<AcknowledgementBatch>,
}

/// The partitions of one topic that leave the session.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct ForgottenTopic {
    /// The topic's id.
    pub topic_id: Uuid,
    /// The partitions.
    pub partitions: Vec<i32>,
}

/// The response to [`ShareFetchRequest`].
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 1..=2, flexible = 0..)]
pub struct ShareFetchResponse {
    /// How long the client is throttled by a quota, in milliseconds.
    pub throttle_time_ms: i32,
    /// The error code, 0 on success.
    pub error_code: i16,
    /// The error message.
    #[field(text)]
    pub error_message: Option<String>,
    /// How long a record stays locked, in milliseconds.
    pub acquisition_lock_timeout_ms: i32,
    /// The results, by topic.
    pub responses: Vec<ShareFetchableTopicResponse>,
    /// The addresses of the leaders that the response names.
    pub node_endpoints: Vec<NodeEndpoint>,
}

/// The result for one topic.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct ShareFetchableTopicResponse {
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
    /// The error code of the acknowledgements, 0 on success.
    pub acknowledge_error_code: i16,
    /// The error message of the acknowledgements.
    #[field(text)]
    pub acknowledge_error_message: Option<String>,
    /// The leader, if the request went to another broker.
    pub current_leader: LeaderIdAndEpoch,
    /// Batches that contain the acquired records, and possibly others.
    pub records: Records,
    /// The records that are locked for the member, by ascending offset.
    pub acquired_records: Vec<AcquiredRecords>,
}

/// A range of locked records.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct AcquiredRecords {
    /// The first offset.
    pub first_offset: i64,
    /// The last offset.
    pub last_offset: i64,
    /// The number of this delivery, from 1.
    pub delivery_count: i16,
}
