//! The driver of `highwater-core` in a real process: sockets, files, threads and configuration.
//!
//! Nothing is decided here. A shard's thread takes inputs from the operating system, passes them to the core's machine,
//! and performs the actions in its outbox.
//!
//! Every `select!` is `biased`, so that it uses no randomness and a run under `madsim` is reproducible.

#![cfg_attr(test, allow(clippy::unwrap_used))]
// `madsim` deprecates `spawn_blocking` because it runs such jobs on its only thread. That is harmless here: its disk
// never blocks.
#![cfg_attr(madsim, allow(deprecated))]

pub mod acceptor;
#[cfg(not(madsim))]
pub mod administrator;
mod affinity;
#[cfg(not(madsim))]
pub mod args;
mod audit;
pub mod broker;
#[cfg(not(madsim))]
mod capacity;
#[cfg(not(madsim))]
mod commands;
#[cfg(not(madsim))]
pub mod config;
pub mod connection;
pub mod data_dir;
pub mod disk;
pub mod disk_watch;
pub mod events;
#[cfg(not(madsim))]
pub mod exposure;
#[cfg(not(madsim))]
pub mod fatal;
#[cfg(not(madsim))]
mod heap;
pub mod host;
pub mod limits;
#[cfg(not(madsim))]
pub mod listeners;
#[cfg(not(madsim))]
mod master_keys;
#[cfg(not(madsim))]
pub mod metrics;
#[cfg(not(madsim))]
mod protections;
pub mod repeats;
#[cfg(not(madsim))]
pub mod serve;
#[cfg(not(madsim))]
pub mod services;
pub mod shard;
#[cfg(not(madsim))]
pub mod signing_keys;
pub mod tls;

pub use highwater_program::exit;
