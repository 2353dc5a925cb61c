//! Reads by offset and by timestamp, and the read-ahead that follows a sequential reader.

use std::ops::Range;
use std::sync::Arc;

use highwater_base::time::Instant;
use highwater_metadata::remote::{RemoteLog, Span};
use highwater_storage::disk::FileSlice;
use highwater_storage::encryption::PartitionKeys;
use highwater_wire::fetch::AbortedTransaction;

use super::{Cache, Miss};
use crate::manifest::Entry;
use crate::pool::{IDLE, Need};

/// The most blocks that are read ahead of one reader.
const WINDOW_BLOCKS_MAX: usize = 48;

/// The tiered records of one partition.
#[derive(Clone, Debug)]
pub struct Source {
    /// The partition's pointer to its manifest.
    pub log: Arc<RemoteLog>,
    /// Its keys, if it is encrypted.
    pub keys: Option<PartitionKeys>,
    /// The offset from which the disk has the records too.
    pub local_start: i64,
}

/// Whole batches from one extent.
#[derive(Debug, Default)]
pub struct RemoteRead {
    /// Where they lie in memory.
    pub slices: Vec<FileSlice>,
    /// The aborted transactions among them.
    pub aborted: Vec<AbortedTransaction>,
    /// The offset after them.
    pub end: i64,
}

/// How far a partition is read ahead.
#[derive(Debug)]
pub(super) struct Window {
    blocks: usize,
    grown_at: Instant,
}

impl Cache {
    /// Reads from the batch that holds `offsets.start`, or follows it after a gap, as far as the blocks are in memory.
    /// With `at_least_one`, the first batch may exceed `bytes_max`.
    ///
    /// # Errors
    /// The first block is not in memory.
    pub fn read(
        &mut self,
        now: Instant,
        source: &Source,
        offsets: Range<i64>,
        bytes_max: u64,
        at_least_one: bool,
    ) -> Result<RemoteRead, Miss> {
        let read = self.read_extent(now, source, &offsets, bytes_max, at_least_one);
        self.read_ahead(now, source, read.as_ref().map_or(offsets.start, |read| read.end));
        read
    }

    /// The blocks below the local start in which the first record with at least this timestamp can be. There are two if
    /// records of the first are deleted.
    ///
    /// # Errors
    /// One of them is not in memory.
    pub fn blocks_with(&mut self, now: Instant, source: &Source, timestamp: i64) -> Result<Vec<FileSlice>, Miss> {
        let matches = |span: &Span| span.max_timestamp >= timestamp && span.base < source.local_start;
        let mut slices = Vec::new();
        let mut from = source.log.start;

        while let Some(extent) = self.first_extent(now, source, from, &matches)? {
            let footer = self.footer(now, source.log.id, &extent, Need::Read)?;
            for block in footer.blocks_from(from).iter().filter(|block| matches(&block.span)) {
                let loaded = self.block(now, source, &extent, block, Need::Read)?;
                slices.extend(loaded.slice(&(from..i64::MAX), u64::MAX, true).map(|(slice, _)| slice));
                if block.span.base >= source.log.start {
                    self.blocks.finish(now, (extent.object, block.position));
                    return Ok(slices);
                }
            }
            from = extent.span.end;
        }
        Ok(slices)
    }

    /// Ends the read-ahead of partitions that are no longer read.
    pub fn forget_idle_readers(&mut self, now: Instant) {
        self.windows.retain(|_, window| now < window.grown_at + IDLE);
    }

    fn read_extent(
        &mut self,
        now: Instant,
        source: &Source,
        offsets: &Range<i64>,
        mut bytes_left: u64,
        at_least_one: bool,
    ) -> Result<RemoteRead, Miss> {
        let extent = self.first_extent(now, source, offsets.start, &|_| true)?.ok_or(Miss::Failed)?;
        let footer = self.footer(now, source.log.id, &extent, Need::Read)?;

        let mut read = RemoteRead { end: offsets.start, ..RemoteRead::default() };
        for block in footer.blocks_from(offsets.start) {
            let is_first = read.slices.is_empty();
            let key = (extent.object, block.position);
            // Only the first block is worth waiting for. A later miss just shortens the response.
            let loaded = match is_first {
                true => Ok(self.block(now, source, &extent, block, Need::Read)?),
                false => self.blocks.get(now, key),
            };
            let taken = loaded.ok().and_then(|loaded| loaded.slice(offsets, bytes_left, at_least_one && is_first));
            let Some((slice, end)) = taken else { break };

            bytes_left = bytes_left.saturating_sub(slice.len);
            read.slices.push(slice);
            read.end = end;
            if end < block.span.end {
                break;
            }

            // The reader has consumed a whole block, so it is probably sequential.
            self.blocks.finish(now, key);
            self.grow_window(now, source);
        }

        if read.end >= extent.span.end {
            self.footers.finish(now, (extent.object, extent.span.bytes));
        }
        read.aborted = footer.aborted_between(offsets.start..read.end);
        Ok(read)
    }

    /// The first extent that ends above `offset` and `matches`. That must hold for a page if it holds for one of its
    /// extents.
    fn first_extent(
        &mut self,
        now: Instant,
        source: &Source,
        offset: i64,
        matches: &dyn Fn(&Span) -> bool,
    ) -> Result<Option<Entry>, Miss> {
        let Some(root) = source.log.manifest.root.filter(|_| matches(&source.log.manifest.total)) else {
            return Ok(None);
        };

        let root = self.manifest(now, source.log.id, root)?;
        for entry in root.entries_from(offset).iter().filter(|entry| matches(&entry.span)) {
            if !entry.is_page() {
                return Ok(Some(*entry));
            }
            let page = self.page(now, source.log.id, entry.object)?;
            if let Some(extent) = page.entries_from(offset).iter().find(|extent| matches(&extent.span)) {
                return Ok(Some(*extent));
            }
        }
        Ok(None)
    }

    fn grow_window(&mut self, now: Instant, source: &Source) {
        let window = self.windows.entry(source.log.id.partition()).or_insert(Window { blocks: 2, grown_at: now });
        *window = Window { blocks: (window.blocks * 2).min(WINDOW_BLOCKS_MAX), grown_at: now };
    }

    /// Loads the blocks from `offset` on that are within the partition's window and its share of the cache.
    fn read_ahead(&mut self, now: Instant, source: &Source, mut offset: i64) {
        let Some(mut blocks_left) = self.windows.get(&source.log.id.partition()).map(|window| window.blocks) else {
            return;
        };
        let mut bytes_left = self.blocks.capacity() / 4 * 3 / self.windows.len() as u64;
        // A footer takes as long as a block, so footers are loaded a second window ahead.
        let mut footers_left = 0;

        while offset < source.local_start
            && let Ok(Some(extent)) = self.first_extent(now, source, offset, &|_| true)
        {
            let footer = self.footer(now, source.log.id, &extent, Need::ReadAhead);
            let from = std::mem::replace(&mut offset, extent.span.end);
            if blocks_left == 0 || bytes_left == 0 {
                footers_left -= 1;
                if footers_left <= 0 {
                    return;
                }
                continue;
            }

            footers_left += 1;
            // The extent's blocks are unknown until its footer is loaded, so it counts as one block.
            if footer.is_err() {
                blocks_left -= 1;
                bytes_left = bytes_left.saturating_sub(extent.span.bytes);
            }
            for block in footer.iter().flat_map(|footer| footer.blocks_from(from)).take(blocks_left) {
                blocks_left -= 1;
                bytes_left = bytes_left.saturating_sub(block.span.bytes);
                if bytes_left > 0 {
                    self.block(now, source, &extent, block, Need::ReadAhead).ok();
                }
            }
        }
    }
}
