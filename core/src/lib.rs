//! Every decision of a Highwater broker, as sans-IO state machines.
//!
//! A *driver* owns the sockets, files, clocks and threads. It reads both clocks, passes one [`Input`] at a time to a
//! shard's `handle`, and delivers the [`Outbox`] once after a batch of inputs. The Tokio node and the seeded simulator
//! are both drivers; nothing in here can tell which one it runs under.
//!
//! This crate re-exports the crates below it, so a driver needs no other.
//!
//! A broker consists of *shards*, each a machine on its own thread. Shard 0 runs the [`controller`], and sends the
//! others each committed *image*, an immutable snapshot of the cluster metadata. Every other [`shard`] has a
//! [`gateway`] for its connections, and owns some [`partition`] replicas. Four modules are built on those replicas:
//! `coordinators`, `share`, `tiering` and `restore_points`. [`outbox`], [`message`] and [`event`] are below all
//! machines, and import none.
//!
//! Where to start reading:
//! * A produce request: `gateway/produce.rs`, then `partition/commit.rs` for fsync and replication.
//! * The order in which an input reaches the replicas and what is built on them: `shard/data_plane.rs`.
//! * A failover: `decide/mod.rs` in `highwater-controller` for the election, then `partition/dispatch/metadata.rs` for
//!   the new leader and its followers.
//!
//! The [`planted`] bugs test the simulator. In a normal build `planted::is` returns false, and `planted::refuses`
//! returns its condition.
//!
//! Architecture invariants, for this crate and those below it:
//! * No clock, thread, socket, file, global or entropy: everything arrives as an input, through [`Disk`] or as a seed.
//! * Sorted containers only, so that a run is a function of its seed.
//! * Every queue, buffer, loop and retry has a named maximum in [`limits`].
//! * A broken invariant panics; an external fault is a value.

#![cfg_attr(test, allow(clippy::unwrap_used))]

pub mod controller;
mod coordinators;
pub mod event;
pub mod gateway;
mod job;
pub mod measure;
pub mod message;
pub mod outbox;
pub mod partition;
pub mod peer;
pub mod restore;
mod restore_points;
pub mod route;
pub mod rpc;
mod secret;
pub mod shard;
mod share;
mod tiering;
mod timeouts;
mod unconfirmed;
pub mod usage;

pub use disk::Disk;
pub use highwater_base::{ids, limits, planted, time};
use highwater_coordinator::pattern;
pub use highwater_coordinator::{group, txn};
pub use highwater_metadata::{self as metadata, config, leaps, replicated};
pub use highwater_remote as remote;
pub use highwater_storage::{disk, encryption, log, wal};
pub use outbox::{Input, Outbox};
pub use time::Now;
