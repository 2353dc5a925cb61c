//! One store on the disk: a stack of *runs*, each a sorted sequence of tables. The newest run that has a key decides.
//!
//! Invariants, asserted by [`Tree::check`]:
//! * A tree has at most [`RUNS_MAX`] runs.
//! * The inputs of a merge directly follow its output, and take part in no other merge.

use serde::{Deserialize, Serialize};

use super::filter::Prefixes;
use super::table::Table;
use crate::state::Shape;
use crate::state::key::{Key, compare};

/// Bounds the work of a read. The policy of `compaction` normally stays far below.
pub(super) const RUNS_MAX: usize = 40;

#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Tree {
    pub store: String,
    pub prefixes: Prefixes,
    /// From the oldest on.
    pub runs: Vec<Run>,
}

#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct Run {
    /// A merge raises the `first_key` of a table that it has partly consumed. Lower keys no longer count.
    pub tables: Vec<Table>,
    /// The number of runs that are being merged into this one.
    pub inputs: usize,
}

impl Tree {
    pub fn new(store: &str, shape: Shape) -> Self {
        Self { store: store.to_owned(), prefixes: Prefixes::new(shape), runs: Vec::new() }
    }

    pub fn is_compacting(&self) -> bool {
        self.runs.iter().any(|run| run.inputs > 0)
    }

    /// Adds the newest run, unless it is empty. Returns its bytes.
    pub fn push_run(&mut self, tables: Vec<Table>) -> usize {
        let run = Run { tables, inputs: 0 };
        let bytes = run.bytes();
        if bytes > 0 {
            self.runs.push(run);
        }
        bytes
    }

    pub fn check(&self) {
        assert!(self.runs.len() <= RUNS_MAX, "a flush compacts until few enough runs are left");
        for (index, run) in self.runs.iter().enumerate() {
            let inputs = &self.runs[index + 1..][..run.inputs];
            assert!(inputs.iter().all(|input| input.inputs == 0), "a run takes part in one merge at a time");
        }
    }
}

impl Run {
    pub fn bytes(&self) -> usize {
        self.tables.iter().map(|table| table.region.len).sum()
    }

    /// The tables that have `key` or higher keys.
    pub fn tables_from(&self, key: &[u8]) -> &[Table] {
        &self.tables[self.tables.partition_point(|table| compare(&table.last_key, key).is_lt())..]
    }

    pub fn remove_below(&mut self, key: &[u8]) {
        let consumed = self.tables.len() - self.tables_from(key).len();
        self.tables.drain(..consumed);
        if let Some(table) = self.tables.first_mut().filter(|table| *table.first_key < *key) {
            table.first_key = Key::new(key);
        }
    }
}
