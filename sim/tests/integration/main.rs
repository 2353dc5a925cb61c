//! The crate's integration tests, linked as one binary.
//!
//! Tests that run a whole simulation belong here: as unit tests they would compile the broker's code a second time.

#![allow(clippy::unwrap_used)]

mod cases;
mod commands;
mod compaction_under_power_loss;
mod histories;
mod log_under_power_loss;
mod scenarios;
mod seeds;
mod timeline;
