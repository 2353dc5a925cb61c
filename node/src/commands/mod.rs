//! The subcommands that need the broker's internals: its files, its controller, its table of metrics.
//!
//! Those that are only clients of a cluster are in `highwater-cli`.

mod data_keys;
pub mod log;
pub mod metrics;
pub mod quorum;
mod reencrypt;
