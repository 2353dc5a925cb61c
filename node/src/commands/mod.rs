//! The subcommands that need the broker's internals: its files, its controller, its table of metrics. Also
//! the hand-over to the programs beside it.
//!
//! Those that are only clients of a cluster are in `highwater-cli`.

pub mod backup;
pub mod bucket;
pub mod cluster;
mod data_keys;
pub mod hand_over;
pub mod log;
pub mod metrics;
pub mod quorum;
mod reencrypt;
