//! The documents that a partition's last records have named.
//!
//! A version has an offset and no partition, so a reset cannot tell another partition's write from another client's
//! edit. That partition's record at this offset can.

use std::collections::BTreeMap;
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::ops::RangeInclusive;

use crate::bulk::Item;

/// The documents of one partition's records, since it was opened.
pub(crate) struct SentIds {
    /// Nothing is known of the offsets below.
    start: i64,
    /// The hash of each record's document, by offset.
    hashes: BTreeMap<i64, u64>,
}

impl SentIds {
    /// For a partition that is read from the offset `start`.
    pub(crate) fn new(start: i64) -> Self {
        Self { start, hashes: BTreeMap::new() }
    }

    /// Notes an item, and keeps the last `capacity` of them.
    pub(crate) fn insert(&mut self, item: &Item, capacity: usize) {
        if capacity == 0 {
            self.start = item.origin.offset + 1;
            return;
        }

        self.hashes.insert(item.origin.offset, hash(item));
        while self.hashes.len() > capacity
            && let Some((offset, _)) = self.hashes.pop_first()
        {
            self.start = self.start.max(offset + 1);
        }
    }

    /// Whether a record at these offsets was sent to the item's document, if that is known. A later one was not.
    pub(crate) fn has(&self, offsets: RangeInclusive<i64>, item: &Item) -> Option<bool> {
        let is_known = *offsets.start() >= self.start;
        let wanted = hash(item);
        let is_found = self.hashes.range(offsets).any(|(_, hash)| *hash == wanted);
        (is_found || is_known).then_some(is_found)
    }
}

fn hash(item: &Item) -> u64 {
    BuildHasherDefault::<DefaultHasher>::new().hash_one(item.address())
}
