//! Raft's in-memory storage: the snapshot and the entries after it.
//!
//! Invariants, asserted by [`Store::check`]:
//! * Entries are contiguous, and the first one directly follows `start`.
//! * Their terms never decrease.

use std::cell::Cell;
use std::collections::VecDeque;

use highwater_metadata::Checked;
use raft::eraftpb::{ConfState, Entry, HardState, Snapshot};
use raft::{GetEntriesContext, RaftState, Storage, StorageError};

use super::files::{Position, SavedSnapshot};

/// The log as raft sees it.
pub(super) struct Store {
    /// The recovered state, which Raft reads only at startup.
    initial: (HardState, ConfState),
    /// The entry before the first one that is here.
    start: Position,
    entries: Checked<VecDeque<Entry>>,
    /// The newest snapshot.
    snapshot: Option<SavedSnapshot>,
    /// Whether raft has asked for a snapshot that is newer.
    is_snapshot_wanted: Cell<bool>,
}

impl Store {
    /// The log after `snapshot`.
    pub fn new(hard_state: HardState, snapshot: Option<SavedSnapshot>, entries: VecDeque<Entry>) -> Self {
        let configuration = snapshot.as_ref().map(|snapshot| snapshot.configuration.clone()).unwrap_or_default();
        let start = snapshot.as_ref().map(|snapshot| snapshot.position).unwrap_or_default();
        let initial = (hard_state, configuration.into());
        Self { initial, start, entries: Checked::new(entries), snapshot, is_snapshot_wanted: Cell::new(false) }
    }

    /// The index of the last entry.
    pub fn last(&self) -> u64 {
        self.start.index + self.entries.len() as u64
    }

    /// The position of the snapshot that the log follows.
    pub fn start(&self) -> Position {
        self.start
    }

    /// The newest snapshot.
    pub fn snapshot(&self) -> Option<&SavedSnapshot> {
        self.snapshot.as_ref()
    }

    /// Whether a follower needs a newer snapshot.
    pub fn is_snapshot_wanted(&self) -> bool {
        self.is_snapshot_wanted.get()
    }

    /// The entries after `index`.
    pub fn after(&self, index: u64) -> impl Iterator<Item = &Entry> {
        let skipped = usize::try_from(index.saturating_sub(self.start.index)).unwrap_or(usize::MAX);
        self.entries.iter().skip(skipped)
    }

    /// An entry.
    pub fn entry(&self, index: u64) -> Option<&Entry> {
        let at = index.checked_sub(self.start.index)?.checked_sub(1)?;
        self.entries.get(usize::try_from(at).ok()?)
    }

    /// The term of an entry, or of the snapshot.
    pub fn term_of(&self, index: u64) -> Option<u64> {
        if index == self.start.index { Some(self.start.term) } else { self.entry(index).map(|entry| entry.term) }
    }

    /// Appends entries that directly follow the last one.
    pub fn append(&mut self, entries: &[Entry]) {
        for entry in entries {
            assert_eq!(entry.index, self.last() + 1, "entries follow one another");
            self.entries.push_back(entry.clone());
        }
    }

    /// Removes the entries from `index` on.
    pub fn truncate(&mut self, index: u64) {
        assert!(index > self.start.index, "what a snapshot covers is committed");
        let kept = usize::try_from(index - self.start.index - 1).expect("entries are in memory");
        self.entries.truncate(kept);
    }

    /// Makes a local snapshot available to followers.
    pub fn offer(&mut self, snapshot: SavedSnapshot) {
        self.is_snapshot_wanted.set(false);
        self.snapshot = Some(snapshot);
    }

    /// Removes the entries that the snapshot covers.
    pub fn compact(&mut self) {
        let Some(snapshot) = &self.snapshot else { return };
        assert_eq!(self.term_of(snapshot.position.index), Some(snapshot.position.term), "a snapshot is of this log");
        while self.start.index < snapshot.position.index {
            let entry = self.entries.pop_front().expect("a snapshot is of what is in the log");
            self.start = Position { index: entry.index, term: entry.term };
        }
    }

    /// Replaces the whole log with a leader's snapshot.
    pub fn install(&mut self, snapshot: SavedSnapshot) {
        self.start = snapshot.position;
        self.entries.clear();
        self.snapshot = Some(snapshot);
    }

    /// Asserts the invariants.
    pub fn check(&self) {
        // The start may change on its own, but only the first entry is compared with it.
        check_sequence(self.start, self.entries.front());
        self.entries.memoized(|entries| check_sequence(self.start, entries));
    }
}

/// Asserts that entries continue a log that ends at `before`.
fn check_sequence<'a>(mut before: Position, entries: impl IntoIterator<Item = &'a Entry>) {
    for entry in entries {
        assert_eq!(entry.index, before.index + 1, "entries follow one another");
        assert!(entry.term >= before.term, "terms never go back");
        before = Position { index: entry.index, term: entry.term };
    }
}

impl Storage for Store {
    fn initial_state(&self) -> raft::Result<RaftState> {
        let (hard_state, configuration) = self.initial.clone();
        Ok(RaftState::new(hard_state, configuration))
    }

    fn entries(
        &self,
        low: u64,
        high: u64,
        max_size: impl Into<Option<u64>>,
        _: GetEntriesContext,
    ) -> raft::Result<Vec<Entry>> {
        if low <= self.start.index {
            return Err(StorageError::Compacted.into());
        }

        let max_size = max_size.into().unwrap_or(u64::MAX);
        let mut size = 0;
        let mut entries = Vec::new();
        for entry in self.after(low - 1).take_while(|entry| entry.index < high) {
            size += entry.data.len() as u64;

            // Raft needs at least one entry, whatever its size.
            if size > max_size && !entries.is_empty() {
                break;
            }
            entries.push(entry.clone());
        }
        Ok(entries)
    }

    fn term(&self, index: u64) -> raft::Result<u64> {
        let missing = if index < self.start.index { StorageError::Compacted } else { StorageError::Unavailable };
        self.term_of(index).ok_or(missing.into())
    }

    fn first_index(&self) -> raft::Result<u64> {
        Ok(self.start.index + 1)
    }

    fn last_index(&self) -> raft::Result<u64> {
        Ok(self.last())
    }

    fn snapshot(&self, request_index: u64, to: u64) -> raft::Result<Snapshot> {
        // A member rejects a snapshot whose configuration does not include it.
        let usable = self.snapshot.as_ref().filter(|snapshot| {
            let knows = snapshot.configuration.ids().any(|id| id.0 == to);
            knows && snapshot.position.index >= request_index.max(self.start.index)
        });
        if usable.is_none() {
            self.is_snapshot_wanted.set(true);
        }
        usable.map(SavedSnapshot::to_raft).ok_or(StorageError::SnapshotTemporarilyUnavailable.into())
    }
}
