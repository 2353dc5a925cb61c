//! Finds the oldest entries of window and session stores.
//!
//! Operators ask for them with every record. The start of each store's index by time is therefore kept in a queue, so
//! that most requests search no layer, and none walks over the tombstones of what has expired before.

use std::collections::VecDeque;
use std::ops::ControlFlow;

use super::key::Key;
use super::timed::{first_index_key, is_index_key};
use super::{Blob, Entry, Slot, State};
use crate::Result;
use crate::topology::StoreId;

/// The number of keys that one scan adds to a queue.
const REFILL_KEYS: usize = 64;
/// A queue is only longer while that many entries are due.
const QUEUED_KEYS_MAX: usize = 2 * REFILL_KEYS;

/// Has exactly the index keys below `end`, in order.
pub(super) struct ExpiryQueue {
    keys: VecDeque<Key>,
    end: Key,
}

impl ExpiryQueue {
    pub fn new() -> Self {
        Self { keys: VecDeque::new(), end: first_index_key(0) }
    }

    /// Follows a change of any key of its store.
    #[inline]
    pub fn note_change(&mut self, key: &Key, exists: bool) {
        if !self.covers(key) {
            return;
        }

        let place = if self.keys.front() == Some(key) { Ok(0) } else { self.keys.binary_search(key) };
        match place {
            Ok(index) if !exists => _ = self.keys.remove(index),
            Err(index) if exists => {
                self.keys.insert(index, key.clone());
                if self.keys.len() > QUEUED_KEYS_MAX {
                    self.end = self.keys.pop_back().expect("it has too many");
                }
            }
            Ok(_) | Err(_) => {}
        }
        if self.keys.len() < REFILL_KEYS {
            self.keys.shrink_to(2 * QUEUED_KEYS_MAX);
        }
    }

    /// Forgets what it knows from a key on.
    pub fn rewind(&mut self, key: &Key) {
        if self.covers(key) {
            self.keys.truncate(self.count_below(key));
            self.end = key.clone();
        }
    }

    /// No index key is lower.
    pub fn lowest(&self) -> &Key {
        self.keys.front().unwrap_or(&self.end)
    }

    #[inline]
    fn covers(&self, key: &Key) -> bool {
        is_index_key(key) && *key < self.end
    }

    fn count_below(&self, end: &Key) -> usize {
        self.keys.partition_point(|key| key < end)
    }
}

impl State {
    /// The first `limit` entries with a time below `end`, by time and key. The caller removes them, or some of them.
    pub fn oldest(&mut self, id: StoreId, end: i64, limit: usize) -> Result<Vec<Entry>> {
        let due = self.queue_oldest(id, end, limit)?;
        let mut entries = Vec::with_capacity(due);
        for indexed in self.store(id).expiry.keys.range(..due) {
            let slot = Slot::of_index_key(indexed);
            let value = self.get(id, &slot.key())?.expect("an index entry has its entry");
            entries.push(Entry { key: Blob::from_slice(slot.key), time: slot.time, extra: slot.extra, value });
        }
        Ok(entries)
    }

    /// Removes what [`oldest`](Self::oldest) would return, without reading it. Returns the number of entries.
    pub fn remove_oldest(&mut self, id: StoreId, end: i64, limit: usize) -> Result<usize> {
        let due = self.queue_oldest(id, end, limit)?;
        for _ in 0..due {
            let indexed = self.store(id).expiry.lowest().clone();
            self.remove(id, Slot::of_index_key(&indexed))?;
        }
        Ok(due)
    }

    /// Makes the queue start with the first `limit` entries with a time below `end`, and returns their number.
    fn queue_oldest(&mut self, id: StoreId, end: i64, limit: usize) -> Result<usize> {
        if Slot::of_index_key(self.store(id).expiry.lowest()).time >= end {
            return Ok(0);
        }

        loop {
            let queue = &self.store(id).expiry;
            if queue.keys.len() >= limit || Slot::of_index_key(&queue.end).time >= end {
                return Ok(queue.count_below(&first_index_key(end)).min(limit));
            }
            self.refill_queue(id)?;
        }
    }

    fn refill_queue(&mut self, id: StoreId) -> Result<()> {
        let index_end = first_index_key(i64::MAX);
        let mut found = Vec::with_capacity(REFILL_KEYS + 1);
        self.visit(id, (&self.store(id).expiry.end, Some(&index_end)), false, |key, value| {
            found.extend(value.map(|_| Key::new(key)));
            if found.len() > REFILL_KEYS { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        })?;

        let queue = &mut self.store_mut(id).expiry;
        let mut found = found.into_iter();
        queue.keys.extend(found.by_ref().take(REFILL_KEYS));
        queue.end = found.next().unwrap_or(index_end);
        Ok(())
    }
}
