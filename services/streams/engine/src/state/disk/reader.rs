//! A task's lookups and scans in its file, through its cache.

use std::cell::RefCell;

use bytes::Bytes;

use super::block::{self, Block};
use super::cache::{Cache, Kind};
use super::cursor::{MergeCursor, RunCursor, Source};
use super::filter::Probe;
use super::table::{DATA_LEVEL, Span, Table};
use super::{Disk, DiskError};
use crate::state::Blob;
use crate::state::key::compare;

/// A larger buffer is freed after its lookup.
const BUFFER_BYTES_MAX: usize = 16 << 10;

pub(in crate::state) struct Reader {
    disk: Disk,
    cache: RefCell<Cache>,
    /// For the data block of a lookup. Unlike a new allocation, it is in the processor's cache.
    buffer: RefCell<Vec<u8>>,
}

impl Reader {
    pub fn new(disk: Disk, cache_bytes: usize) -> Self {
        Self { disk, cache: RefCell::new(Cache::new(cache_bytes)), buffer: RefCell::default() }
    }

    /// Goes on with the next version of the same file.
    pub fn switch_to(&mut self, disk: Disk) {
        self.cache.get_mut().retain(&disk.regions().map(|region| region.id).collect());
        self.disk = disk;
    }

    /// The number of a store's tree, unless that is empty.
    pub fn tree_of(&self, store: &str) -> Option<usize> {
        self.disk.manifest.trees.iter().position(|tree| tree.store == store && !tree.runs.is_empty())
    }

    pub fn get(&self, tree: usize, key: &[u8]) -> Result<Option<Blob>, DiskError> {
        let probe = Probe::of(key);
        for run in self.disk.manifest.trees[tree].runs.iter().rev() {
            let [table, ..] = run.tables_from(key) else { continue };
            if compare(key, &table.first_key).is_lt() || !self.may_contain(table, probe)? {
                continue;
            }
            if let Some(value) = self.find(table, key)? {
                return Ok(value);
            }
        }
        Ok(None)
    }

    /// A cursor at `from`. It is only valid up to `end`, since it leaves out the runs that have nothing before that.
    pub fn seek(&self, tree: usize, from: &[u8], end: Option<&[u8]>) -> Result<MergeCursor<'_>, DiskError> {
        let tree = &self.disk.manifest.trees[tree];
        let prefix = end.and_then(|end| tree.prefixes.of_range(from, end)).map(Probe::of);

        let mut cursor = MergeCursor::default();
        for run in tree.runs.iter().rev() {
            let tables @ [table, ..] = run.tables_from(from) else { continue };
            if end.is_some_and(|end| compare(end, &table.first_key).is_le()) {
                continue;
            }
            // One filter is enough: the range only reaches the next table if it includes this one's last key.
            if let Some(prefix) = prefix
                && !self.may_contain(table, prefix)?
            {
                continue;
            }
            cursor.push_older(RunCursor::seek(tables, from, Source::Cached(self))?);
        }
        Ok(cursor)
    }

    #[inline]
    pub(super) fn with_block<T>(
        &self,
        table: &Table,
        span: Span,
        kind: Kind,
        read: impl FnOnce(&Bytes) -> T,
    ) -> Result<T, DiskError> {
        let mut cache = self.cache.borrow_mut();
        if let Some(bytes) = cache.get(table.address(span)) {
            return Ok(read(bytes));
        }

        let bytes = table.read(&self.disk, span)?;
        let result = read(&bytes);
        cache.insert(table.address(span), kind, bytes);
        Ok(result)
    }

    /// A table's entry for a key, which may be a tombstone.
    fn find(&self, table: &Table, key: &[u8]) -> Result<Option<Option<Blob>>, DiskError> {
        let mut span = table.root;
        for _ in 0..DATA_LEVEL {
            span = self.with_block(table, span, Kind::Metadata, |bytes| find_child(bytes, key))??;
        }

        let address = table.address(span);
        let mut cache = self.cache.borrow_mut();
        if let Some(bytes) = cache.get(address) {
            return find_entry(bytes, key);
        }

        let mut buffer = self.buffer.take();
        table.region.read_into(&*self.disk.file, span.range(), &mut buffer)?;
        let bytes = block::verify(&buffer, address, self.disk.options)?;
        cache.offer(address, bytes);
        let entry = find_entry(bytes, key);

        if buffer.capacity() <= BUFFER_BYTES_MAX {
            self.buffer.replace(buffer);
        }
        entry
    }

    fn may_contain(&self, table: &Table, probe: Probe) -> Result<bool, DiskError> {
        self.with_block(table, table.filter_block(probe), Kind::Metadata, |block| probe.matches(block))
    }
}

fn find_child(index_block: &[u8], key: &[u8]) -> Result<Span, DiskError> {
    let block = Block::parse(index_block)?;
    Span::decode(block.value(block.seek(key)))
}

fn find_entry(data_block: &[u8], key: &[u8]) -> Result<Option<Option<Blob>>, DiskError> {
    let block = Block::parse(data_block)?;
    let index = block.seek(key);
    Ok((block.key(index) == key).then(|| block.value(index).map(Blob::from_slice)))
}
