//! A store's changes in memory, and what they take of the budget.

use std::collections::btree_map::{BTreeMap, Range};

use super::Blob;
use super::key::Key;

/// What an entry takes besides long keys and values, at the usual fill of a B-tree's nodes.
const ENTRY_BYTES: usize = 150;

/// `None` is a deletion.
#[derive(Default)]
pub(super) struct Layer {
    entries: BTreeMap<Key, Option<Blob>>,
    pub bytes: usize,
}

impl Layer {
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    #[inline]
    pub fn get(&self, key: &Key) -> Option<&Option<Blob>> {
        self.entries.get(key)
    }

    pub fn iter(&self) -> impl Iterator<Item = (&[u8], Option<&[u8]>)> {
        self.entries.iter().map(|(key, value)| (&key[..], value.as_deref()))
    }

    /// Has no upper bound, since that would cost a second search.
    pub fn iter_from(&self, from: &Key) -> Range<'_, Key, Option<Blob>> {
        self.entries.range(from..)
    }

    pub fn insert(&mut self, key: Key, value: Option<Blob>) -> Option<Option<Blob>> {
        let key_bytes = ENTRY_BYTES + key.heap_bytes();
        self.bytes += value.as_ref().map_or(0, heap_bytes);
        let old = self.entries.insert(key, value);
        match &old {
            Some(old) => self.bytes -= old.as_ref().map_or(0, heap_bytes),
            None => self.bytes += key_bytes,
        }
        old
    }

    pub fn remove(&mut self, key: &Key) {
        if let Some(value) = self.entries.remove(key) {
            self.bytes -= ENTRY_BYTES + key.heap_bytes() + value.as_ref().map_or(0, heap_bytes);
        }
    }

    pub fn absorb(&mut self, newer: Self) {
        if self.entries.is_empty() {
            *self = newer;
        } else {
            for (key, value) in newer.entries {
                self.insert(key, value);
            }
        }
    }

    /// Like [`absorb`](Self::absorb), for a layer that has nothing below it and so needs no tombstones.
    pub fn apply(&mut self, newer: Self) {
        for (key, value) in newer.entries {
            match value {
                Some(value) => _ = self.insert(key, Some(value)),
                None => self.remove(&key),
            }
        }
    }
}

fn heap_bytes(blob: &Blob) -> usize {
    if blob.spilled() { blob.len() } else { 0 }
}
