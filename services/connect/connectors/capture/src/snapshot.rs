//! The rules of an initial snapshot that do not depend on the database.
//!
//! Rows are read by key in *slices*: short transactions, between which the stream catches up. The offset has the
//! [`Bound`] of the last row, so a snapshot resumes there.
//!
//! Deliberately absent: which changes a slice already includes. In PostgreSQL that depends on transaction ids, since
//! commits become visible in any order. A slice of MySQL includes exactly the binlog up to a position.

use std::time::Duration;

use highwater_connect_api::Config;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use crate::StreamedRows;

/// A place in the order of a table's rows.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Bound {
    /// The names of the columns that rows are sorted by.
    pub columns: Vec<String>,
    /// The COLLATE clause of each column. The offsets of earlier versions have none.
    #[serde(default)]
    pub collations: Vec<String>,
    /// Whether rows are ordered by a hash of the columns. `values` then has the hash.
    pub is_hashed: bool,
    /// The text of the sort values.
    pub values: Vec<String>,
}

/// What begins or ends with a row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Edge {
    /// Its table.
    Table,
    /// Its table, and the whole snapshot.
    Snapshot,
}

/// Limits a slice to `snapshot.slice.ms`. The time in which the stream catches up with it does not count.
#[derive(Default)]
pub struct SliceTimer {
    deadline: Option<Instant>,
}

impl SliceTimer {
    /// Starts the timer, unless it runs.
    pub fn start(&mut self, config: &Config) {
        let limit = Duration::from_millis(config.integer("snapshot.slice.ms"));
        self.deadline.get_or_insert_with(|| Instant::now() + limit);
    }

    /// Whether the stream should catch up. It waits while it might insert more rows than can be remembered.
    pub fn is_over(&self, streamed: &StreamedRows) -> bool {
        self.deadline.is_some_and(|deadline| Instant::now() >= deadline) && !streamed.is_crowded()
    }
}

/// A row's `source.snapshot`. The only row of a table has two edges, whose precedence is Debezium's.
pub fn mark(begins: Option<Edge>, ends: Option<Edge>) -> &'static str {
    match (begins, ends) {
        (_, Some(Edge::Snapshot)) => "last",
        (Some(Edge::Snapshot), _) => "first",
        (_, Some(Edge::Table)) => "last_in_data_collection",
        (Some(Edge::Table), None) => "first_in_data_collection",
        (None, None) => "true",
    }
}
