//! Histories of client operations, and the checkers that verify them.
//!
//! A [`History`] records the requests of a broker's clients and the responses that they received. The simulator fills
//! one in memory, and [`mod@format`] reads and writes it as JSON lines. [`check()`] looks for anomalies of logs,
//! transactions, consumer groups and metadata, and returns a [`Report`] that proves each by a few operations.
//! [`timeline`] shows a run on one page. The `jepsen` command and its runs against real clusters are in
//! `highwater-jepsen-live`.
//!
//! Sources: the Kafka workload of Jepsen, Adya's phenomena as Elle finds them, and Lowe's search for linearizations.

#![cfg_attr(test, allow(clippy::unwrap_used))]

pub mod checks;
pub mod format;
pub mod generate;
pub mod history;
pub mod random;
pub mod report;
pub mod timeline;

pub use checks::{Options, check};
pub use history::History;
pub use report::Report;
