//! What raft reads: the entries since the snapshot, in memory, and the snapshot.
//!
//! Invariants, asserted by [`Store::check`]:
//! * Entries follow one another without a gap, the first one right behind `start`.
//! * Their terms never go back.

use std::cell::Cell;
use std::collections::VecDeque;

use raft::eraftpb::{ConfState, Entry, HardState, Snapshot};
use raft::{GetEntriesContext, RaftState, Storage, StorageError};

use super::files::{Position, SavedSnapshot};

/// The log as raft sees it.
pub(super) struct Store {
    /// What the process before had written down: only read when raft starts.
    initial: (HardState, ConfState),
    /// The entry before the first one that is here.
    start: Position,
    entries: VecDeque<Entry>,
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
        Self { initial, start, entries, snapshot, is_snapshot_wanted: Cell::new(false) }
    }

    /// The index of the last entry.
    pub fn last(&self) -> u64 {
        self.start.index + self.entries.len() as u64
    }

    /// Where the snapshot stands that the log starts with.
    pub fn start(&self) -> Position {
        self.start
    }

    /// The newest snapshot.
    pub fn snapshot(&self) -> Option<&SavedSnapshot> {
        self.snapshot.as_ref()
    }

    /// Whether a newer snapshot is wanted for somebody who cannot use the one there is.
    pub fn is_snapshot_wanted(&self) -> bool {
        self.is_snapshot_wanted.get()
    }

    /// The entries behind `index`.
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

    /// Takes entries that follow the last one.
    pub fn append(&mut self, entries: &[Entry]) {
        for entry in entries {
            assert_eq!(entry.index, self.last() + 1, "entries follow one another");
            self.entries.push_back(entry.clone());
        }
    }

    /// Forgets the entries from `index` on.
    pub fn truncate(&mut self, index: u64) {
        assert!(index > self.start.index, "what a snapshot covers is committed");
        let kept = usize::try_from(index - self.start.index - 1).expect("entries are in memory");
        self.entries.truncate(kept);
    }

    /// A snapshot of our own state is there for those who need it.
    pub fn offer(&mut self, snapshot: SavedSnapshot) {
        self.is_snapshot_wanted.set(false);
        self.snapshot = Some(snapshot);
    }

    /// Forgets the entries that the snapshot covers.
    pub fn compact(&mut self) {
        let Some(snapshot) = &self.snapshot else { return };
        assert_eq!(self.term_of(snapshot.position.index), Some(snapshot.position.term), "a snapshot is of this log");
        while self.start.index < snapshot.position.index {
            let entry = self.entries.pop_front().expect("a snapshot is of what is in the log");
            self.start = Position { index: entry.index, term: entry.term };
        }
    }

    /// A leader's snapshot takes the place of the whole log.
    pub fn install(&mut self, snapshot: SavedSnapshot) {
        self.start = snapshot.position;
        self.entries.clear();
        self.snapshot = Some(snapshot);
    }

    /// Asserts the invariants.
    pub fn check(&self) {
        let mut before = self.start;
        for entry in &self.entries {
            assert_eq!(entry.index, before.index + 1, "entries follow one another");
            assert!(entry.term >= before.term, "terms never go back");
            before = Position { index: entry.index, term: entry.term };
        }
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
        let (mut size, mut entries) = (0, Vec::new());
        for entry in self.after(low - 1).take_while(|entry| entry.index < high) {
            size += entry.data.len() as u64;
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
        // Who is not in a snapshot's configuration refuses it.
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
