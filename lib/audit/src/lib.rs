//! The audit log: who changed what, and who was denied.
//!
//! A program passes each [`Record`] to its one [`Journal`], and takes batches out of it for the brokers. Readers select
//! records with a [`Filter`]. Nothing here owns a clock or a socket.

#![cfg_attr(test, allow(clippy::unwrap_used))]

mod backlog;
mod filter;
mod journal;
mod line;
mod record;
mod summing;

pub use self::filter::Filter;
pub use self::journal::{Journal, Store};
pub use self::record::{Interface, Outcome, Record};
