//! The coordinators of consumer groups and of transactions, as replicated state machines.
//!
//! Each one runs over a partition of an internal topic, hosted by the shard that leads that partition.
//!
//! Deliberately absent: the controller, connections and replication. A coordinator sees requests, metadata and its own log.

#![cfg_attr(test, allow(clippy::unwrap_used))]

pub mod group;
pub mod pattern;
pub mod txn;
