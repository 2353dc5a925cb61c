//! Shard 0 of a broker, which drives the controller of `highwater-controller`.
//!
//! [`ControllerShard`] owns the metadata log and the identity of the data directory, and exchanges Raft messages, heartbeats and
//! forwarded requests with other nodes. It sends each committed image to the broker's other shards, and responds to a request once
//! all of them have adopted it, so that a client can produce to a new topic as soon as it learns of it.

mod adoption;
mod clean_stop;
mod clock;
mod cluster;
mod identity;
mod inventory;
pub(crate) mod page_cache;
mod recovery;
mod shard;
mod space;
mod starts;
#[cfg(test)]
mod tests;

pub use clock::{CLOCK_FILE, note_backup_time};
pub use highwater_controller::*;
pub use identity::{ABANDONED_FILE, KAFKA_FILE, META_FILE, check_directory, copy_identity, raise_format};
pub(crate) use recovery::create_first_node;
pub use recovery::{RecoveredQuorum, recover_quorum, reset_quorum, revive_backup};
pub use shard::ControllerShard;
pub(crate) use shard::draw_id;
