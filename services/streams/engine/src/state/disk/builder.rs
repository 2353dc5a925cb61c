//! Writes sorted entries as the tables of a run.

use super::block::{BlockBuilder, append_checksum};
use super::filter::{self, Prefixes, Probe};
use super::table::{DATA_LEVEL, LEVELS, Span, Table};
use super::{DiskError, Transaction};
use crate::state::key::Key;

/// The size at which a block is closed.
const BLOCK_BYTES: usize = 4096;
/// The small tables of a simulation get small blocks too.
const BLOCKS_PER_TABLE_MIN: usize = 8;

pub(super) struct RunBuilder<'a, 'disk> {
    transaction: &'a mut Transaction<'disk>,
    prefixes: Prefixes,
    keeps_tombstones: bool,
    block_bytes: usize,
    tables: Vec<Table>,
    /// The closed blocks of the open table.
    bytes: Vec<u8>,
    /// The open block of each level.
    blocks: [BlockBuilder; LEVELS],
    summary: Summary,
}

/// Of the entries in the open table.
#[derive(Default)]
struct Summary {
    first_key: Option<Key>,
    last_key: Vec<u8>,
    values: usize,
    tombstones: usize,
    probes: Vec<Probe>,
    last_prefix: Option<Probe>,
}

impl<'a, 'disk> RunBuilder<'a, 'disk> {
    /// Tombstones are needed unless the run is the oldest of its tree.
    pub fn new(transaction: &'a mut Transaction<'disk>, prefixes: Prefixes, keeps_tombstones: bool) -> Self {
        Self {
            block_bytes: BLOCK_BYTES.min(transaction.previous.options.table_bytes / BLOCKS_PER_TABLE_MIN),
            transaction,
            prefixes,
            keeps_tombstones,
            tables: Vec::new(),
            bytes: Vec::new(),
            blocks: Default::default(),
            summary: Summary::default(),
        }
    }

    /// Keys must ascend.
    pub fn add(&mut self, key: &[u8], value: Option<&[u8]>) -> Result<(), DiskError> {
        if value.is_none() && !self.keeps_tombstones {
            return Ok(());
        }
        // A large value gets a block of its own, so that it is not read together with its neighbours.
        if value.is_some_and(|value| value.len() >= self.block_bytes) {
            self.close_block(DATA_LEVEL);
        }

        self.blocks[DATA_LEVEL].add(key, value);
        self.summary.add(key, self.prefixes.of_key(key), value.is_some());

        for level in (1..LEVELS).rev() {
            if self.blocks[level].bytes() < self.block_bytes {
                break;
            }
            self.close_block(level);
        }
        if self.bytes.len() >= self.transaction.previous.options.table_bytes {
            self.close_table()?;
        }
        Ok(())
    }

    pub fn finish(mut self) -> Result<Vec<Table>, DiskError> {
        self.close_table()?;
        Ok(self.tables)
    }

    /// Closes the open block of a level, if it has entries, and enters it into the level above.
    fn close_block(&mut self, level: usize) {
        if self.blocks[level].bytes() > 0 {
            let span = self.append_block(level);
            self.blocks[level - 1].add(&self.summary.last_key, Some(span.encode().as_flattened()));
        }
    }

    fn close_table(&mut self) -> Result<(), DiskError> {
        let Some(first_key) = self.summary.first_key.take() else { return Ok(()) };
        for level in (1..LEVELS).rev() {
            self.close_block(level);
        }
        let root = self.append_block(0);
        let Summary { last_key, values, tombstones, probes, .. } = std::mem::take(&mut self.summary);

        let mut filter_spans = Vec::new();
        for block in filter::build(&probes, self.block_bytes) {
            let start = self.bytes.len();
            self.bytes.extend_from_slice(&block);
            filter_spans.push(self.end_span(start));
        }

        self.tables.push(Table {
            region: self.transaction.write_region(&mut self.bytes)?,
            first_key,
            last_key: Key::new(&last_key),
            values,
            tombstones,
            root,
            first_filter_block: filter_spans[0],
            filter_blocks: filter_spans.len(),
        });
        Ok(())
    }

    fn append_block(&mut self, level: usize) -> Span {
        let start = self.bytes.len();
        self.blocks[level].finish(&mut self.bytes);
        self.end_span(start)
    }

    /// Appends the checksum of the bytes from `start` on.
    fn end_span(&mut self, start: usize) -> Span {
        append_checksum(&mut self.bytes, (self.transaction.next_id, start));
        let end = u32::try_from(self.bytes.len()).expect("a table exceeds its size by at most one record");
        Span { start: start as u32, len: end - start as u32 }
    }
}

impl Summary {
    fn add(&mut self, key: &[u8], prefix: Option<&[u8]>, has_value: bool) {
        self.first_key.get_or_insert_with(|| Key::new(key));
        self.last_key.clear();
        self.last_key.extend_from_slice(key);
        self.values += usize::from(has_value);
        self.tombstones += usize::from(!has_value);

        self.probes.push(Probe::of(key));
        let prefix = prefix.map(Probe::of);
        if prefix != self.last_prefix {
            self.probes.extend(prefix);
            self.last_prefix = prefix;
        }
    }
}
