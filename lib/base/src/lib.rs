//! The vocabulary that brokers, clients and services share: ids, time, backoff, limits, addresses, framing and
//! configuration keys.
//!
//! Deliberately absent: anything that only a broker needs to know, except for the table of planted bugs.

#![cfg_attr(planted, allow(clippy::disallowed_macros, reason = "each thread has its own planted bug"))]
#![cfg_attr(test, allow(clippy::unwrap_used))]

mod address;
mod backoff;
pub mod config;
pub mod features;
pub mod frame;
pub mod ids;
pub mod latency;
pub mod limits;
pub mod planted;
pub mod time;

pub use address::Address;
pub use backoff::Backoff;
