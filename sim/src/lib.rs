//! Highwater's deterministic simulator.
//!
//! One seed determines everything: the machines, the network, the workload and the fault schedule. The broker's core
//! runs as it does in a real node, while disks, clocks, connections and processes are simulated. Clients send real
//! Kafka requests, and an oracle checks every acknowledged record.
//!
//! Invariants:
//! * A run is a function of its seed: the same seed gives the same trace hash.
//! * The disk model alone decides what may be lost; the oracle excuses nothing else.

#![cfg_attr(test, allow(clippy::unwrap_used))]

mod boot;
mod broker;
mod bucket;
pub mod case;
mod client;
mod faults;
mod network;
mod noise;
mod notes;
pub mod options;
mod oracle;
pub mod plant;
mod queue;
mod records;
pub mod report;
pub mod runner;
pub mod scenario;
pub mod shrink;
mod simulation;
pub mod tenant;
pub mod timeline;
mod topology;
pub mod trace;
mod wal_writes;

pub use highwater_sim_host::{clock, digest, disk, rng};
