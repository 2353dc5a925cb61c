//! The cluster's metadata: brokers, topics, partitions, configuration, producer ids.
//!
//! [`Controller`] is a decide/apply machine over the metadata log; what it has applied is an
//! [`Image`](crate::metadata::Image), whose committed version every shard of every broker holds. [`ControllerShard`]
//! drives it on one broker: it owns the log, sends each committed image to the broker's other shards, and answers a
//! request once all of them have taken it over, so that a client that is told of a new topic can produce to it at once.
//!
//! The log is replicated by a quorum of voters ([`quorum`]), one of which decides ([`QuorumHost`]); a lone broker is a
//! quorum of one.

mod adoption;
mod api;
mod clean_stop;
mod cluster;
mod decide;
mod describe_quorum;
mod error;
mod events;
mod host;
mod identity;
mod inventory;
pub(crate) mod page_cache;
pub mod quorum;
mod recovery;
mod shard;
#[cfg(test)]
mod tests;

pub(crate) use api::any_controller_request;
pub use api::{ControllerRequest, ControllerResponse};
pub use decide::{Controller, METADATA_FEATURE, Registration, Request, Soft, check_topic_name};
pub(crate) use decide::{acl_filter, check_security, refuse_request, token_owner};
pub use error::ApiError;
pub use events::ControllerEvent;
pub use host::{QuorumHost, stored_data_keys};
pub use identity::META_FILE;
pub use recovery::{RecoveredQuorum, forget_quorum, recover_quorum};
pub use shard::{ControllerShard, LOG as METADATA_LOG};
