//! How far a statement, or a transaction with `REPEATABLE READ`, has read each topic.
//!
//! A stream is read again up to the same offsets. A table cannot be, since compaction may have removed the rows of that
//! time. Its reads are compared instead, so that a difference can be reported.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

use highwater_sql_engine::Ends;

/// The offsets of the reads that should agree with each other.
#[derive(Debug, Default)]
pub struct ReadView {
    /// A stream ends where the earlier reads of its topic did.
    pub(crate) stream_ends: Arc<Ends>,
    /// The offset of the last record in the first read of each partition of a table's topic.
    table_offsets: Mutex<BTreeMap<(String, i32), Option<i64>>>,
}

impl ReadView {
    /// Records a complete read of a table's partition, and returns whether it agrees with the first one.
    pub(super) fn add_read(&self, topic: &str, partition: i32, last_offset: Option<i64>) -> bool {
        let mut offsets = self.table_offsets.lock().unwrap_or_else(PoisonError::into_inner);
        *offsets.entry((topic.to_owned(), partition)).or_insert(last_offset) == last_offset
    }
}
