//! A task's cache of verified blocks, with second-chance eviction.
//!
//! Filters and indexes take precedence over data, since reads without locality would otherwise displace them.

use std::collections::{BTreeSet, VecDeque};

use bytes::Bytes;
use hashbrown::HashTable;

use super::block::{Address, hash_address};

/// What a cached block takes besides its bytes.
const OVERHEAD_BYTES: usize = 160;
/// Data blocks keep this fraction of the capacity, however much metadata there is.
const DATA_SHARE_DIVISOR: usize = 8;
/// A full cache takes the data block of one lookup in this many. Hot blocks still get in soon.
const ADMISSION_INTERVAL: u64 = 8;

#[derive(Clone, Copy)]
pub(super) enum Kind {
    Data,
    Metadata,
}

#[derive(Default)]
pub(super) struct Cache {
    capacity_bytes: usize,
    blocks: HashTable<Cached>,
    /// By [`Kind`].
    queues: [Queue; 2],
    /// The data blocks that lookups have offered.
    offers: u64,
}

struct Cached {
    address: Address,
    bytes: Bytes,
    was_used: bool,
}

#[derive(Default)]
struct Queue {
    /// Each block with its memory, from the next candidate for eviction on.
    blocks: VecDeque<(Address, usize)>,
    bytes: usize,
}

impl Cache {
    pub fn new(capacity_bytes: usize) -> Self {
        Self { capacity_bytes, ..Self::default() }
    }

    #[inline]
    pub fn get(&mut self, address: Address) -> Option<&Bytes> {
        let cached = self.blocks.find_mut(hash_address(address), |cached| cached.address == address)?;
        cached.was_used = true;
        Some(&cached.bytes)
    }

    /// Adds a block that it does not have.
    pub fn insert(&mut self, address: Address, kind: Kind, bytes: Bytes) {
        let memory = bytes.len() + OVERHEAD_BYTES;
        if memory > self.capacity_bytes {
            return;
        }
        while self.bytes() + memory > self.capacity_bytes {
            self.maybe_evict();
        }

        let queue = &mut self.queues[kind as usize];
        queue.blocks.push_back((address, memory));
        queue.bytes += memory;
        let cached = Cached { address, bytes, was_used: false };
        self.blocks.insert_unique(hash_address(address), cached, |cached| hash_address(cached.address));
    }

    /// May add a copy of a data block that it does not have.
    pub fn offer(&mut self, address: Address, bytes: &[u8]) {
        self.offers += 1;
        let has_room = self.bytes() + bytes.len() + OVERHEAD_BYTES <= self.capacity_bytes;
        if has_room || self.offers.is_multiple_of(ADMISSION_INTERVAL) {
            self.insert(address, Kind::Data, Bytes::copy_from_slice(bytes));
        }
    }

    /// Drops the blocks of all other regions.
    pub fn retain(&mut self, regions: &BTreeSet<u64>) {
        self.blocks.retain(|cached| regions.contains(&cached.address.0));
        for queue in &mut self.queues {
            queue.blocks.retain(|((region, _), _)| regions.contains(region));
            queue.bytes = queue.blocks.iter().map(|(_, memory)| memory).sum();
        }
    }

    fn bytes(&self) -> usize {
        self.queues.iter().map(|queue| queue.bytes).sum()
    }

    /// Evicts the next candidate, unless it was used since its last turn.
    fn maybe_evict(&mut self) {
        let [data, metadata] = &mut self.queues;
        let evicts_data = data.bytes > self.capacity_bytes / DATA_SHARE_DIVISOR || metadata.bytes == 0;
        let queue = if evicts_data { data } else { metadata };

        let (address, memory) = queue.blocks.pop_front().expect("a queue with bytes has blocks");
        let Ok(mut entry) = self.blocks.find_entry(hash_address(address), |cached| cached.address == address) else {
            unreachable!("every block in a queue is cached")
        };
        if std::mem::take(&mut entry.get_mut().was_used) {
            queue.blocks.push_back((address, memory));
        } else {
            entry.remove();
            queue.bytes -= memory;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_scan_displaces_neither_metadata_nor_hot_data() {
        let block = Bytes::from(vec![0; 1000 - OVERHEAD_BYTES]);
        let mut cache = Cache::new(10_000);
        cache.insert((1, 0), Kind::Metadata, block.clone());
        cache.insert((1, 1), Kind::Data, block.clone());

        for offset in 0..100 {
            assert!(cache.get((1, 1)).is_some());
            cache.insert((2, offset), Kind::Data, block.clone());
        }
        assert!(cache.get((1, 0)).is_some());
        assert_eq!(cache.blocks.len(), 10);

        cache.retain(&BTreeSet::from([1]));
        assert_eq!((cache.blocks.len(), cache.bytes()), (2, 2000));
    }
}
