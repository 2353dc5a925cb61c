//! The cluster metadata: brokers, topics, partitions, configuration, producer ids, users and ACLs.
//!
//! Every shard of every broker reads the metadata as an [`Image`]: the result of applying the [records](record) of the
//! metadata log up to some offset. Only the controller decides which records are appended.
//!
//! This crate also contains what the controller and the coordinators both build on: the [`config`] keys and
//! [`replicated`] state machines.

#![cfg_attr(test, allow(clippy::unwrap_used))]

pub mod config;
mod coordinators;
mod counts;
pub mod features;
mod image;
mod keys;
pub mod lag;
pub mod leaps;
mod memoized;
pub mod quota;
pub mod racks;
pub mod record;
pub mod remote;
pub mod replicated;
pub mod restore;
mod roster;
pub mod rules;
pub mod validation;

pub use coordinators::{coordinator_coverage, coordinator_index, coordinator_partition, coordinator_topics};
pub use counts::Counts;
use highwater_base::ids::{PartitionId, PartitionIndex, TopicId};
use highwater_security::acl::reserved::AUDIT_TOPIC;
pub use image::{Access, Broker, Flawed, Image, Partition, ReportedLog, Topic};
pub use keys::{DataKeyRecord, KeysRetiredRecord, TopicKeys};
pub use memoized::{Checked, Memoized};
pub use record::Endpoint;
pub use roster::{Invitation, NodeKey, Roster};

/// The topic name under which tools request the metadata log.
pub const METADATA_TOPIC: &str = "__cluster_metadata";

/// The metadata log, by the id that Kafka gives to the topic `__cluster_metadata`.
pub const METADATA_PARTITION: PartitionId = PartitionId { topic: TopicId(1), index: PartitionIndex(0) };

/// The topic that group coordinators keep their state in.
pub const OFFSETS_TOPIC: &str = "__consumer_offsets";

/// The topic that coordinators of transactions keep their state in.
pub const TRANSACTIONS_TOPIC: &str = "__transaction_state";

/// Whether a topic with this name is internal.
pub fn is_internal(name: &str) -> bool {
    matches!(name, OFFSETS_TOPIC | TRANSACTIONS_TOPIC | METADATA_TOPIC | AUDIT_TOPIC)
}
