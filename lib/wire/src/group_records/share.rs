//! The records of share groups. Membership has Kafka's formats (KIP-932). The state of the records, which Kafka keeps in
//! a separate topic, has Highwater's own.

use crate::share_group_heartbeat::TopicPartitions;
use crate::update_share_state::StateRange;
use crate::{Message, Part, Uuid};

/// The key of a share group member's metadata.
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 0..=0)]
pub struct ShareGroupMemberMetadataKey {
    /// The group's id.
    pub group_id: String,
    /// The member's id.
    pub member_id: String,
}

/// A member's client and subscription.
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 0..=0, flexible = 0..)]
pub struct ShareGroupMemberMetadataValue {
    /// The member's rack.
    pub rack_id: Option<String>,
    /// The member's client id.
    pub client_id: String,
    /// The member's address.
    pub client_host: String,
    /// The topics that the member subscribes to.
    pub subscribed_topic_names: Vec<String>,
}

/// The key of a share group.
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 0..=0)]
pub struct ShareGroupMetadataKey {
    /// The group's id.
    pub group_id: String,
}

/// A share group.
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 0..=0, flexible = 0..)]
pub struct ShareGroupMetadataValue {
    /// The group epoch.
    pub epoch: i32,
    /// Kafka's hash of the subscribed topics; 0 here.
    pub metadata_hash: i64,
}

/// The key of a share group member's assignment.
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 0..=0)]
pub struct ShareGroupCurrentMemberAssignmentKey {
    /// The group's id.
    pub group_id: String,
    /// The member's id.
    pub member_id: String,
}

/// A member's epoch and partitions.
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 0..=0, flexible = 0..)]
pub struct ShareGroupCurrentMemberAssignmentValue {
    /// The member's epoch.
    pub member_epoch: i32,
    /// The epoch before it.
    pub previous_member_epoch: i32,
    /// The reconciliation state, which is always 0 (stable).
    pub state: i8,
    /// The member's partitions.
    pub assigned_partitions: Vec<TopicPartitions>,
}

/// The key of a share group's list of topics.
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 0..=0)]
pub struct ShareGroupStatePartitionMetadataKey {
    /// The group's id.
    pub group_id: String,
}

/// The topics in which a share group has a position.
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 0..=0, flexible = 0..)]
pub struct ShareGroupStatePartitionMetadataValue {
    /// Topics whose state is being created; none here, where that takes one step.
    pub initializing_topics: Vec<TopicPartitionsInfo>,
    /// The topics, with the partitions that they had when the group began to read them.
    pub initialized_topics: Vec<TopicPartitionsInfo>,
    /// In Kafka, topics whose state is being deleted. Here, deleted topics that the group has read, the latest last.
    pub deleting_topics: Vec<TopicInfo>,
}

/// Partitions of one topic.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct TopicPartitionsInfo {
    /// The topic's id.
    pub topic_id: Uuid,
    /// The topic's name.
    pub topic_name: String,
    /// The partitions.
    pub partitions: Vec<i32>,
}

/// A topic.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct TopicInfo {
    /// The topic's id.
    pub topic_id: Uuid,
    /// The topic's name.
    pub topic_name: String,
}

/// The key of a share group's position in a partition.
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 0..=0)]
pub struct SharePartitionKey {
    /// The group's id.
    pub group_id: String,
    /// The topic's id.
    pub topic_id: Uuid,
    /// The partition's index.
    pub partition_index: i32,
}

/// A share group's position in a partition.
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 0..=0, flexible = 0..)]
pub struct SharePartitionValue {
    /// A random positive number, which changes at a reset. It names the pages of unfinished records.
    pub state_id: i64,
    /// The leader epoch of the last writer.
    pub leader_epoch: i32,
    /// The highest sequence number of that writer.
    pub sequence: i64,
    /// All records from this offset on are unfinished; -1 until a leader has chosen where the group starts.
    pub end_offset: i64,
    /// The leader epoch in which that offset was set; -1 after a reset. Without an offset: the epoch in which the
    /// partition had no leader when the group subscribed, or -1. The group owes all records of later epochs.
    pub end_epoch: i32,
}

/// The key of a page of unfinished records.
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 0..=0)]
pub struct SharePageKey {
    /// The state that the page belongs to.
    pub state_id: i64,
    /// The page's number, which is reused and unrelated to its offsets.
    pub slot: i32,
}

/// A page of unfinished records.
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 0..=0, flexible = 0..)]
pub struct SharePageValue {
    /// At least one range, in order. No range of another page lies between them.
    pub ranges: Vec<StateRange>,
}
