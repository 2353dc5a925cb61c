//! What the connectors for change data capture share: Debezium's envelopes, filters and snapshots.
//!
//! Deliberately absent: SQL and connections to databases, which each connector has for its own.

#![cfg_attr(test, allow(clippy::unwrap_used))]

mod batch;
mod collection;
mod collisions;
mod common;
pub mod envelope;
mod filter;
mod heartbeats;
pub mod hints;
pub mod incremental;
pub mod keys;
mod namesakes;
pub mod snapshot;
mod streamed_rows;
pub mod types;

pub use self::batch::Batch;
pub use self::collection::Collection;
pub use self::common::Common;
pub use self::envelope::{Envelopes, now_ns};
pub use self::filter::{Filter, is_plain, patterns};
pub use self::heartbeats::Heartbeats;
pub use self::namesakes::{ExcludedNames, Namesakes, TableColumns};
pub use self::streamed_rows::StreamedRows;
