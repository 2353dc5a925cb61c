//! The shell around `highwater-core`: sockets, files, threads, configuration and the command line.
//!
//! Nothing is decided here. A shard's thread takes inputs from the operating system, lets the core's machine handle
//! them, and carries the outbox out.
//!
//! Every `select!` is `biased`: it draws from no source of chance, so a run on a simulated machine repeats.

#![cfg_attr(test, allow(clippy::unwrap_used))]
// `madsim` runs jobs that wait for the disk among all others, and calls `spawn_blocking` deprecated for that; its disk never waits.
#![cfg_attr(madsim, allow(deprecated))]

pub mod acceptor;
#[cfg(not(madsim))]
pub mod administrator;
#[cfg(not(madsim))]
pub mod args;
pub mod broker;
#[cfg(not(madsim))]
mod commands;
#[cfg(not(madsim))]
pub mod config;
pub mod connection;
pub mod data_dir;
pub mod disk;
pub mod disk_watch;
pub mod events;
pub mod exposure;
pub mod host;
pub mod limits;
#[cfg(not(madsim))]
pub mod listeners;
pub mod logging;
#[cfg(not(madsim))]
mod master_keys;
#[cfg(not(madsim))]
pub mod metrics;
pub mod planted;
pub mod repeats;
#[cfg(not(madsim))]
pub mod serve;
pub mod shard;
#[cfg(not(madsim))]
pub mod signing_keys;
pub mod tls;

pub use highwater_environment::exit;
