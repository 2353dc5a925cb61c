//! Size-tiered compaction, in steps.
//!
//! A *merge* replaces adjacent runs by one. Each flush advances each merge by a multiple of its own size, in the order
//! of the keys, and frees the tables that were consumed. So neither the duration of a flush nor the spare space grows
//! with the store, a merge survives a restart, and writes cannot outrun compaction.

use super::builder::RunBuilder;
use super::cursor::{MergeCursor, RunCursor, Source};
use super::tree::{RUNS_MAX, Run, Tree};
use super::{DiskError, Transaction};

/// A run is merged with all newer ones once they have this many times its bytes. More saves writes, and slows reads.
const SIZE_RATIO: usize = 7;
/// A run of less than this fraction of a table is cheap to rewrite, and has a ratio of one.
const SMALL_RUNS_PER_TABLE: usize = 8;
/// A step reads this many times the bytes that its flush has added, or that a table has if that is more.
const STEP_RATIO: usize = 3;

impl Tree {
    pub fn compact(&mut self, added_bytes: usize, transaction: &mut Transaction<'_>) -> Result<(), DiskError> {
        let table_bytes = transaction.previous.options.table_bytes;
        let step_bytes = STEP_RATIO * added_bytes.max(table_bytes);

        self.maybe_start_merge(table_bytes);
        loop {
            // From the newest on, since the end of a merge renumbers the runs after it.
            for output in (0..self.runs.len()).rev() {
                if self.runs[output].inputs > 0 {
                    self.advance_merge(output, step_bytes, transaction)?;
                }
            }

            // The end of one merge can make another due, which must also run if no more changes come.
            self.maybe_start_merge(table_bytes);
            if self.runs.len() <= RUNS_MAX {
                return Ok(());
            }
        }
    }

    fn maybe_start_merge(&mut self, table_bytes: usize) {
        let newest_merge = self.runs.iter().rposition(|run| run.inputs > 0);
        let first_input = match newest_merge {
            Some(output) => self.oldest_outgrown_run(output + 1 + self.runs[output].inputs, table_bytes),
            None if self.may_be_half_obsolete() => Some(0),
            None if self.runs.len() >= RUNS_MAX => Some(RUNS_MAX / 2),
            None => self.oldest_outgrown_run(0, table_bytes),
        };

        if let Some(first) = first_input {
            self.runs.insert(first, Run { tables: Vec::new(), inputs: self.runs.len() - first });
        }
    }

    /// Whether the newer runs could have replaced all of the oldest, or deleted half of it. This bounds the disk space.
    fn may_be_half_obsolete(&self) -> bool {
        let Some((oldest, newer)) = self.runs.split_first() else { return false };
        let values: usize = oldest.tables.iter().map(|table| table.values).sum();
        let newer_tables = newer.iter().flat_map(|run| &run.tables);
        let changes: usize = newer_tables.map(|table| table.values + 2 * table.tombstones).sum();
        changes >= values.max(1) || newer.iter().map(Run::bytes).sum::<usize>() >= oldest.bytes()
    }

    /// The oldest run from `first` on that is small compared with all newer ones together.
    fn oldest_outgrown_run(&self, first: usize, table_bytes: usize) -> Option<usize> {
        let mut oldest = None;
        let mut newer_bytes = 0;
        for index in (first..self.runs.len()).rev() {
            let bytes = self.runs[index].bytes();
            let ratio = if bytes < table_bytes / SMALL_RUNS_PER_TABLE { 1 } else { SIZE_RATIO };
            if newer_bytes >= ratio * bytes {
                oldest = Some(index);
            }
            newer_bytes += bytes;
        }
        oldest
    }

    /// Moves the lowest keys of a merge's inputs to its output.
    fn advance_merge(
        &mut self,
        output: usize,
        step_bytes: usize,
        transaction: &mut Transaction<'_>,
    ) -> Result<(), DiskError> {
        let disk = transaction.previous;
        let inputs = output + 1..output + 1 + self.runs[output].inputs;
        let mut cursor = MergeCursor::default();
        for run in self.runs[inputs.clone()].iter().rev().filter(|run| !run.tables.is_empty()) {
            cursor.push_older(RunCursor::seek(&run.tables, &[], Source::sequential(disk))?);
        }

        let mut builder = RunBuilder::new(transaction, self.prefixes, output > 0);
        while cursor.passed_bytes < step_bytes
            && let Some((key, value)) = cursor.entry()
        {
            builder.add(key, value)?;
            cursor.advance()?;
        }
        let next_key = cursor.entry().map(|(key, _)| key.to_vec());
        drop(cursor);
        self.runs[output].tables.extend(builder.finish()?);

        if let Some(key) = next_key {
            for run in &mut self.runs[inputs] {
                run.remove_below(&key);
            }
            return Ok(());
        }

        self.runs.drain(inputs);
        self.runs[output].inputs = 0;
        if self.runs[output].tables.is_empty() {
            self.runs.remove(output);
        }
        Ok(())
    }
}
