//! The keys of window and session stores.
//!
//! An entry is at `0, length, key, time, extra`, so a key's entries are adjacent and in the order of time. An index
//! entry without a value is at `1, time, key, extra`, for closing them. The index is not in the changelog.

use std::ops::ControlFlow;

use super::key::Key;
use super::{Blob, Clock, Shape, State, join, split_stamp};
use crate::Result;
use crate::topology::StoreId;

const ENTRY: u8 = 0;
const INDEX: u8 = 1;

/// The place of an entry. `time` is a window's start or a session's end, and `extra` a sequence number or a session's
/// start. Neither is negative.
#[derive(Clone, Copy)]
pub(crate) struct Slot<'a> {
    pub key: &'a [u8],
    pub time: i64,
    pub extra: i64,
}

pub(crate) struct Entry {
    pub key: Blob,
    pub time: i64,
    pub extra: i64,
    pub value: Blob,
}

impl<'a> Slot<'a> {
    /// The length of a stored key whose own key is empty.
    pub const KEY_BYTES_MIN: usize = 1 + 4 + 8 + 8;

    pub fn key(self) -> Blob {
        let len = (self.key.len() as u32).to_be_bytes();
        join(&[&[ENTRY], &len, self.key, &self.time.to_be_bytes(), &self.extra.to_be_bytes()])
    }

    pub fn of_key(stored: &'a [u8]) -> Self {
        let (rest, extra) = split_number(&stored[5..]);
        let (key, time) = split_number(rest);
        Self { key, time, extra }
    }

    pub(super) fn index_key(self) -> Blob {
        join(&[&[INDEX], &self.time.to_be_bytes(), self.key, &self.extra.to_be_bytes()])
    }

    pub(super) fn of_index_key(indexed: &'a [u8]) -> Self {
        let (time, rest) = split_stamp(&indexed[1..]);
        let (key, extra) = split_number(rest);
        Self { key, time, extra }
    }

    pub(super) fn of_changelog(shape: Shape, logged: &'a [u8]) -> Option<Self> {
        let (rest, extra) = match shape {
            Shape::Window => logged.split_last_chunk().map(|(rest, it)| (rest, u32::from_be_bytes(*it).into()))?,
            Shape::Session => logged.split_last_chunk().map(|(rest, it)| (rest, i64::from_be_bytes(*it)))?,
            Shape::Plain | Shape::Global => return None,
        };
        let (key, time) = rest.split_last_chunk()?;
        Some(Self { key, time: i64::from_be_bytes(*time), extra })
    }
}

impl Entry {
    pub fn slot(&self) -> Slot<'_> {
        Slot { key: &self.key, time: self.time, extra: self.extra }
    }
}

impl State {
    /// Adds the index entry of a new entry.
    pub fn index(&mut self, id: StoreId, slot: Slot<'_>) -> Result<()> {
        self.put(id, slot.index_key(), Some(Blob::new()))
    }

    pub fn remove(&mut self, id: StoreId, slot: Slot<'_>) -> Result<()> {
        self.put(id, slot.index_key(), None)?;
        self.put(id, slot.key(), None)
    }

    /// A key's entries with a time from `first` to `last`.
    pub fn fetch(&self, id: StoreId, key: &[u8], first: i64, last: i64) -> Result<Vec<Entry>> {
        let [from, end] = [first, last.saturating_add(1)].map(|time| Slot { key, time: time.max(0), extra: 0 }.key());
        let mut entries = Vec::new();
        self.visit(id, (&from, Some(&end)), false, |stored, value| {
            if let Some(value) = value {
                let Slot { time, extra, .. } = Slot::of_key(stored);
                entries.push(Entry { key: Blob::from_slice(key), time, extra, value: Blob::from_slice(value) });
            }
            ControlFlow::Continue(())
        })?;
        Ok(entries)
    }

    /// The clock of a store whose checkpoint is lost: the highest timestamp and sequence number of its open windows.
    pub fn infer_clock(&self, id: StoreId) -> Result<Clock> {
        let shape = self.store(id).shape;
        let mut clock = Clock::NEW;
        if !shape.is_timed() {
            return Ok(clock);
        }

        self.visit(id, (&[ENTRY], Some(&[INDEX])), true, |key, value| {
            if let Some(value) = value {
                clock.0 = clock.0.max(split_stamp(value).0);
            }
            if shape == Shape::Window {
                clock.1 = clock.1.max(Slot::of_key(key).extra as i32);
            }
            ControlFlow::Continue(())
        })?;
        Ok(clock)
    }

    /// Whether any window or session store has an entry.
    pub fn has_windows(&self) -> Result<bool> {
        for (id, store) in self.stores.iter().enumerate() {
            let Some(store) = store.as_ref().filter(|store| store.shape.is_timed()) else {
                continue;
            };
            if !self.scan(id, (store.expiry.lowest(), None), 1)?.is_empty() {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

/// What the keys of a plain store start with if several belong to `key`.
pub(crate) fn key_prefix(key: &[u8]) -> Blob {
    join(&[&(key.len() as u32).to_be_bytes(), key])
}

/// The lowest possible index key of a time.
pub(super) fn first_index_key(time: i64) -> Key {
    Key::new(&Slot { key: &[], time, extra: 0 }.index_key())
}

pub(super) fn is_index_key(stored: &[u8]) -> bool {
    stored.first() == Some(&INDEX)
}

/// The parts of a stored key's key in the changelog. `None` for an index entry.
pub(super) fn changelog_key(shape: Shape, stored: &[u8]) -> Option<[&[u8]; 2]> {
    match shape {
        Shape::Plain | Shape::Global => Some([stored, &[]]),
        Shape::Window | Shape::Session if is_index_key(stored) => None,
        Shape::Window => Some([&stored[5..stored.len() - 8], &stored[stored.len() - 4..]]),
        Shape::Session => Some([&stored[5..], &[]]),
    }
}

fn split_number(bytes: &[u8]) -> (&[u8], i64) {
    let (rest, number) = bytes.split_last_chunk().expect("the key was made by this module");
    (rest, i64::from_be_bytes(*number))
}
