//! Reads runs in the order of their keys.

use bytes::Bytes;
use smallvec::SmallVec;

use super::block::{Address, Block};
use super::cache::Kind;
use super::table::{DATA_LEVEL, LEVELS, Span, Table};
use super::{Disk, DiskError, Reader};
use crate::state::key::compare;

/// What a merge reads of each input at a time.
const READ_AHEAD_BYTES: usize = 64 << 10;

/// The newest entry of each key in several runs, including tombstones.
#[derive(Default)]
pub(in crate::state) struct MergeCursor<'a> {
    /// From the newest on.
    runs: Vec<RunCursor<'a>>,
    /// The indexes of the runs that have entries left, by their next key and then by age.
    order: SmallVec<[usize; 8]>,
    /// The bytes of all entries before the current one, including hidden ones.
    pub(super) passed_bytes: usize,
}

/// Is always at an entry.
pub(super) struct RunCursor<'a> {
    /// The current table, and those after it.
    tables: &'a [Table],
    /// The current block of each level, and the index of its current entry.
    path: [(Block, usize); LEVELS],
    source: Source<'a>,
}

/// Where a cursor gets its blocks.
pub(super) enum Source<'a> {
    Cached(&'a Reader),
    /// Past the cache. `ahead` has the bytes from `start` on.
    Sequential {
        disk: &'a Disk,
        start: Address,
        ahead: Bytes,
    },
}

impl<'a> MergeCursor<'a> {
    pub(super) fn push_older(&mut self, run: RunCursor<'a>) {
        self.order.insert(0, self.runs.len());
        self.runs.push(run);
        self.restore_order(0);
    }

    #[inline]
    pub fn entry(&self) -> Option<(&[u8], Option<&[u8]>)> {
        let run = &self.runs[*self.order.first()?];
        Some((run.key(), run.value()))
    }

    /// Moves past the current key, which must exist.
    pub fn advance(&mut self) -> Result<(), DiskError> {
        while self.order.len() > 1 && compare(self.key_at(0), self.key_at(1)).is_eq() {
            self.advance_run(1)?;
        }
        self.advance_run(0)
    }

    fn advance_run(&mut self, rank: usize) -> Result<(), DiskError> {
        let run = &mut self.runs[self.order[rank]];
        self.passed_bytes += run.key().len() + run.value().map_or(0, <[u8]>::len);
        if run.advance()? {
            self.restore_order(rank);
        } else {
            self.order.remove(rank);
        }
        Ok(())
    }

    /// Moves the run at `rank` back to its place.
    fn restore_order(&mut self, rank: usize) {
        for next in rank + 1..self.order.len() {
            let by_age = self.order[next - 1].cmp(&self.order[next]);
            if compare(self.key_at(next - 1), self.key_at(next)).then(by_age).is_lt() {
                break;
            }
            self.order.swap(next - 1, next);
        }
    }

    #[inline]
    fn key_at(&self, rank: usize) -> &[u8] {
        self.runs[self.order[rank]].key()
    }
}

impl<'a> RunCursor<'a> {
    /// Starts at the first entry that is not below `from`. The first table must have one.
    pub fn seek(tables: &'a [Table], from: &[u8], source: Source<'a>) -> Result<Self, DiskError> {
        let mut cursor = Self { tables, path: Default::default(), source };
        cursor.descend(0, Some(from.max(&tables[0].first_key[..])))?;
        Ok(cursor)
    }

    #[inline]
    fn key(&self) -> &[u8] {
        let (block, index) = &self.path[DATA_LEVEL];
        block.key(*index)
    }

    #[inline]
    fn value(&self) -> Option<&[u8]> {
        self.value_at(DATA_LEVEL)
    }

    /// Returns false at the end of the run.
    fn advance(&mut self) -> Result<bool, DiskError> {
        if let Some(level) = self.path.iter().rposition(|(block, index)| index + 1 < block.len) {
            self.path[level].1 += 1;
            self.descend(level + 1, None)?;
        } else if self.tables.len() > 1 {
            self.tables = &self.tables[1..];
            self.descend(0, None)?;
        } else {
            return Ok(false);
        }
        Ok(true)
    }

    /// Loads the blocks from a level down, each at `key` or else at its first entry.
    #[inline]
    fn descend(&mut self, first_level: usize, key: Option<&[u8]>) -> Result<(), DiskError> {
        let table = &self.tables[0];
        for level in first_level..LEVELS {
            let span = if level == 0 { table.root } else { Span::decode(self.value_at(level - 1))? };
            let kind = if level == DATA_LEVEL { Kind::Data } else { Kind::Metadata };
            let block = Block::parse(self.source.read(table, span, kind)?)?;
            let index = key.map_or(0, |key| block.seek(key));
            self.path[level] = (block, index);
        }
        Ok(())
    }

    #[inline]
    fn value_at(&self, level: usize) -> Option<&[u8]> {
        let (block, index) = &self.path[level];
        block.value(*index)
    }
}

impl<'a> Source<'a> {
    pub fn sequential(disk: &'a Disk) -> Self {
        Self::Sequential { disk, start: Address::default(), ahead: Bytes::new() }
    }

    fn read(&mut self, table: &Table, span: Span, kind: Kind) -> Result<Bytes, DiskError> {
        match (self, kind) {
            (Self::Cached(reader), _) => reader.with_block(table, span, kind, Bytes::clone),
            (Self::Sequential { disk, .. }, Kind::Metadata) => table.read(disk, span),
            (Self::Sequential { disk, start, ahead }, Kind::Data) => {
                let range = span.range();
                if start.0 != table.region.id || range.start < start.1 || range.end > start.1 + ahead.len() {
                    let end = (range.start + READ_AHEAD_BYTES).min(table.region.len).max(range.end);
                    *ahead = table.region.read(&*disk.file, range.start..end)?.into();
                    *start = table.address(span);
                }
                table.verify(disk, span, ahead.slice(range.start - start.1..range.end - start.1))
            }
        }
    }
}
