//! How far a statement, or a transaction with `REPEATABLE READ`, has read each topic.
//!
//! A stream is read again up to the same offsets. A table cannot be, since compaction may have removed the rows of that
//! time. Its reads are compared instead, so that a difference can be reported.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

use highwater_sql_engine::Relation;

/// The end of each partition of a topic.
type Ends = Arc<Mutex<BTreeMap<i32, i64>>>;

/// The offsets of the reads that should agree with each other.
#[derive(Debug, Default)]
pub struct ReadView {
    stream_ends: Mutex<BTreeMap<String, Ends>>,
    /// The offset of the last record in the first read of each partition of a table's topic.
    table_offsets: Mutex<BTreeMap<(String, i32), Option<i64>>>,
}

impl ReadView {
    /// Makes a stream end where the earlier reads of its topic did.
    pub(crate) fn maybe_pin(&self, relation: &mut Relation) {
        if relation.is_table() {
            return;
        }
        let mut topics = self.stream_ends.lock().unwrap_or_else(PoisonError::into_inner);
        let ends = topics.entry(relation.source().topic.clone()).or_default();
        relation.share_ends(Arc::clone(ends));
    }

    /// Records a complete read of a table's partition, and returns whether it agrees with the first one.
    pub(super) fn add_read(&self, topic: &str, partition: i32, last_offset: Option<i64>) -> bool {
        let mut offsets = self.table_offsets.lock().unwrap_or_else(PoisonError::into_inner);
        *offsets.entry((topic.to_owned(), partition)).or_insert(last_offset) == last_offset
    }
}
