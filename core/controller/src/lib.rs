//! The controller: every decision about brokers, topics, partitions, configuration and credentials, and the Raft quorum that
//! replicates them.
//!
//! [`Controller`] is a decide/apply machine over the metadata log; what it has applied is an [`Image`](highwater_metadata::Image).
//! [`QuorumHost`] runs it on one member of the [`quorum`]. A single broker is a quorum of one.
//!
//! Deliberately absent: connections and shards. `highwater-core` drives a host, and carries its messages to other nodes.

#![cfg_attr(test, allow(clippy::unwrap_used))]

mod api;
mod decide;
mod describe_quorum;
mod error;
mod events;
mod host;
pub mod membership;
pub mod quorum;
#[cfg(test)]
mod tests;

pub use api::{ControllerRequest, ControllerResponse};
pub use decide::{
    Controller, Registration, Request, Soft, Starts, acl_filter, check_topic_name, reject_request, token_owner,
};
pub use error::ApiError;
pub use events::{ControllerEvent, HostEvent};
pub use host::{QuorumHost, stored_data_keys};

/// The directory of the metadata log.
pub const METADATA_LOG: &str = "cluster-metadata";
