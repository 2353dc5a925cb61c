//! What every program has: its output, its log, and its end on a signal or with a failure and an exit code.

#![cfg_attr(test, allow(clippy::unwrap_used))]

pub mod exit;
pub mod failure;
#[cfg(not(madsim))]
pub mod logging;
#[cfg(not(madsim))]
pub mod signals;
pub mod terminal;
