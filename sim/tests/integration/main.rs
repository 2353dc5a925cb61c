//! The crate's integration tests, linked as one binary.
//!
//! Those that take hundreds of simulation runs are in `tests/faults/sim-regressions`.

#![allow(clippy::unwrap_used)]

mod cases;
mod commands;
mod compaction_under_power_loss;
mod log_under_power_loss;
mod seeds;
mod timeline;
