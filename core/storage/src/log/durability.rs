//! Tracks which part of a log is durable, and what the next sync must cover.
//!
//! Records are tracked by offset. Each change to the directory, such as a new segment or a replaced small file, gets
//! the next *change number* instead. Code that relies on a change keeps its number, and asks
//! [`Durability::is_change_synced`]. The number 0 stands for no change, and always counts as synced.
//!
//! A *full sync* covers a [`Dirty`]: also indexes, checkpoints and names, so it waits for the device several times. A
//! *tail sync* makes the newest records durable and nothing else.
//!
//! Invariants:
//! * Each [`Dirty`] is returned once, in order, through [`Durability::mark_synced`].
//! * A `Dirty` does not cover changes made after it was created.
//! * A log has a [`Tail`] only while nothing but bytes of its last segment is missing for its records to be durable.
//!   Only then may a tail sync begin. So that relies on no full sync in flight, and may overtake one.
//! * No full sync begins during a tail sync.

use std::collections::{BTreeSet, VecDeque};

use highwater_base::ids::{FileId, Offset};
use highwater_base::planted::{self, Bug};

use crate::disk::{Disk, LogPath, Pin};

/// What the next sync must cover for a log to be durable up to an offset.
#[derive(Debug)]
pub struct Dirty {
    /// Files with new bytes.
    pub files: Vec<Pin>,
    /// Directories with new names.
    pub directories: Vec<LogPath>,
    /// The argument for [`Log::mark_synced`](super::Log::mark_synced) when the sync has completed.
    pub upto: Offset,
}

/// What makes all records of a log durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SyncNeed {
    /// They are durable.
    Nothing,
    /// A tail sync.
    Tail,
    /// A full sync.
    Full,
    /// That is known when the full sync in flight has completed.
    Undecided,
}

/// The unsynced end of a log's last segment. Writing these bytes to the WAL makes the log durable.
#[derive(Debug)]
pub struct Tail {
    /// The segment.
    pub segment: LogPath,
    /// The segment's open file.
    pub file: FileId,
    /// The position of the tail in the segment.
    pub position: u64,
    /// The length of the tail in bytes.
    pub len: u32,
    /// The offset after its last record.
    pub(super) upto: Offset,
    /// The newest change that the tail relies on.
    pub(super) change: u64,
}

#[cfg(test)]
impl Tail {
    pub(crate) fn of(segment: LogPath, file: FileId, position: u64, len: u32) -> Self {
        Self { segment, file, position, len, upto: Offset(0), change: 0 }
    }
}

/// A log's durable offsets, its unsynced files and changes, and its syncs in flight.
#[derive(Debug)]
pub(super) struct Durability {
    flushed: Offset,
    /// Below this offset, everything that is not flushed is in the WAL.
    in_wal: Offset,
    /// The durable length of the last segment; `None` until a sync has covered the change `relied_on`.
    durable_len: Option<u64>,
    /// How many of its bytes were given to WAL writes, which may be in flight.
    wal_len: u64,
    /// The newest change that later records rely on.
    relied_on: u64,
    files: BTreeSet<FileId>,
    /// Files that may hold a change of an earlier process: the next sync, whatever it is for, covers them too.
    inherited: BTreeSet<FileId>,
    is_directory_dirty: bool,
    /// The directory itself may be new in its parent.
    is_parent_dirty: bool,
    /// The number of the newest change.
    changes: u64,
    changes_synced: u64,
    submitted: VecDeque<Submitted>,
    /// The tail sync in flight.
    submitted_tail: Option<Submitted>,
}

/// The state of the log when a sync in flight was submitted.
#[derive(Debug)]
struct Submitted {
    upto: Offset,
    /// Lower than `upto` if the log was truncated meanwhile.
    valid_upto: Offset,
    changes: u64,
    /// The length of the last segment.
    len: u64,
}

impl Durability {
    pub fn new(flushed: Offset) -> Self {
        Self {
            flushed,
            in_wal: Offset(0),
            durable_len: None,
            wal_len: 0,
            relied_on: 0,
            files: BTreeSet::new(),
            inherited: BTreeSet::new(),
            is_directory_dirty: false,
            is_parent_dirty: false,
            changes: 0,
            changes_synced: 0,
            submitted: VecDeque::new(),
            submitted_tail: None,
        }
    }

    /// The offset below which all records are durable, in the segments or in the WAL.
    pub fn synced(&self) -> Offset {
        self.flushed.max(self.in_wal)
    }

    /// The offset below which all records are durable in the segments.
    pub fn flushed(&self) -> Offset {
        self.flushed
    }

    /// The position of the [`Tail`], and the change that precedes it. A log's first records bypass the WAL, so that its
    /// recovery point shows that there is data to lose.
    pub fn tail_start(&self) -> Option<(u64, u64)> {
        self.durable_len.filter(|_| self.flushed > Offset(0)).map(|position| (position, self.relied_on))
    }

    /// How many bytes of the last segment need no further WAL write.
    pub fn wal_len(&self) -> u64 {
        self.wal_len
    }

    /// These bytes are in a WAL write that has begun.
    pub fn mark_submitted_to_wal(&mut self, tail: &Tail) {
        self.wal_len = tail.position + u64::from(tail.len);
    }

    /// These bytes are durable in the WAL.
    pub fn mark_durable_in_wal(&mut self, tail: &Tail) {
        self.in_wal = self.in_wal.max(tail.upto);
        // After a roll or a truncation, the tail's position no longer describes the last segment.
        if tail.change == self.relied_on {
            self.durable_len = self.durable_len.max(Some(tail.position + u64::from(tail.len)));
        }
    }

    /// Adds a file with new bytes or a new length to the next sync.
    pub fn touch(&mut self, file: FileId) {
        self.files.insert(file);
    }

    /// An earlier process may have left unsynced changes in a file. They need no sync of their own, but the next one
    /// must cover them.
    pub fn touch_inherited(&mut self, file: FileId) {
        if !planted::is(Bug::InheritedTruncationUnsynced) {
            self.inherited.insert(file);
        }
    }

    /// Records a change to the directory that later records rely on, so the log has no [`Tail`] until it is synced.
    /// Returns the change's number.
    pub fn touch_directory(&mut self) -> u64 {
        self.relied_on = self.touch_derived();
        self.durable_len = None;
        self.wal_len = 0;
        self.relied_on
    }

    /// Records a roll to the segment in `file`. Returns the change's number.
    pub fn touch_new_segment(&mut self, file: FileId) -> u64 {
        self.touch(file);
        let change = self.touch_directory();
        self.durable_len = planted::is(Bug::AheadOfItsSegment).then_some(0);
        change
    }

    /// Records a change to the directory that no record relies on: if it is lost, recovery only has more to read.
    /// Returns the change's number.
    pub fn touch_derived(&mut self) -> u64 {
        self.is_directory_dirty = true;
        self.changes += 1;
        self.changes
    }

    /// Adds the log's directory and its parent to the next sync. Returns the change's number.
    pub fn touch_parent(&mut self) -> u64 {
        self.is_parent_dirty = true;
        self.touch_directory()
    }

    /// Whether the change with this number is durable.
    pub fn is_change_synced(&self, change: u64) -> bool {
        change <= self.changes_synced
    }

    /// Whether a sync other than a tail sync is under way.
    pub fn is_syncing(&self) -> bool {
        !self.submitted.is_empty()
    }

    /// Whether the next sync must cover no name and no other file.
    pub fn has_changes_only_in(&self, file: FileId) -> bool {
        !self.is_directory_dirty && self.files.union(&self.inherited).all(|changed| *changed == file)
    }

    /// Removes a closed file from the next sync.
    pub fn forget(&mut self, file: FileId) {
        self.files.remove(&file);
        self.inherited.remove(&file);
    }

    /// The log was truncated to `end`.
    pub fn truncate(&mut self, end: Offset) {
        self.flushed = self.flushed.min(end);
        self.in_wal = self.in_wal.min(end);

        // A sync in flight does not cover the records that will reuse the truncated offsets.
        for submitted in self.submitted.iter_mut().chain(&mut self.submitted_tail) {
            submitted.valid_upto = submitted.valid_upto.min(end);
        }
    }

    /// Hands out what a sync must cover now, once. The last segment has `len` bytes, and reaches to `end`.
    pub fn submit(&mut self, disk: &dyn Disk, dir: &LogPath, end: Offset, len: u64) -> Option<Dirty> {
        assert!(self.submitted_tail.is_none(), "a full sync relies on the earlier tail syncs");
        if self.files.is_empty() && !self.is_directory_dirty {
            return None;
        }

        // The earlier process's removals may be unsynced, like its truncations.
        self.is_directory_dirty |= !self.inherited.is_empty();
        self.files.append(&mut self.inherited);
        let files = std::mem::take(&mut self.files).into_iter().map(|file| disk.pin(file)).collect();

        let own = self.is_directory_dirty.then(|| dir.clone());
        let parent = dir.parent().filter(|_| self.is_parent_dirty);
        self.is_directory_dirty = false;
        self.is_parent_dirty = false;

        self.submitted.push_back(Submitted { upto: end, valid_upto: end, changes: self.changes, len });
        Some(Dirty { files, directories: own.into_iter().chain(parent).collect(), upto: end })
    }

    /// The oldest sync in progress has ended.
    pub fn mark_synced(&mut self, upto: Offset) {
        let submitted = self.submitted.pop_front().expect("only what was submitted is reported as synced");
        assert_eq!(submitted.upto, upto, "syncs are reported in the order in which they were submitted");
        self.flushed = self.flushed.max(submitted.valid_upto);
        self.changes_synced = submitted.changes;
        if self.is_change_synced(self.relied_on) {
            self.durable_len = self.durable_len.max(Some(submitted.len));
        }
    }

    /// A tail sync covers the last segment, which has `len` bytes and reaches to `end`.
    pub fn submit_tail(&mut self, file: FileId, end: Offset, len: u64) {
        self.files.remove(&file);
        let earlier = self.submitted_tail.replace(Submitted { upto: end, valid_upto: end, changes: self.changes, len });
        assert!(earlier.is_none(), "a log has one tail sync at a time");
    }

    /// Completes the tail sync in flight.
    pub fn mark_tail_synced(&mut self) {
        let submitted = self.submitted_tail.take().expect("only what was submitted is reported as synced");
        self.flushed = self.flushed.max(submitted.valid_upto);
        if self.relied_on <= submitted.changes {
            self.durable_len = self.durable_len.max(Some(submitted.len));
        }
    }

    pub fn check(&self, end: Offset) {
        assert!(self.synced() <= end, "nothing beyond the log's end is durable");
        assert!(
            self.submitted.iter().all(|submitted| submitted.valid_upto <= end),
            "no sync covers more than there is"
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::memory::MemoryDisk;
    use crate::log::fixtures::{dir, sync_up_to};

    #[test]
    fn a_sync_covers_no_later_change() {
        let mut durability = Durability::new(Offset(0));
        let before = durability.touch_directory();
        let dirty = durability.submit(&MemoryDisk::new(), &dir(), Offset(5), 100).unwrap();
        let after = durability.touch_directory();
        durability.mark_synced(dirty.upto);

        assert_eq!(dirty.directories, [dir()]);
        assert!(durability.is_change_synced(before));
        assert!(!durability.is_change_synced(after));
        assert_eq!(durability.tail_start(), None);
    }

    #[test]
    fn a_sync_in_flight_does_not_cover_offsets_that_a_truncation_frees() {
        let mut durability = Durability::new(Offset(0));
        durability.touch_directory();
        let dirty = durability.submit(&MemoryDisk::new(), &dir(), Offset(9), 100).unwrap();
        durability.truncate(Offset(4));
        durability.mark_synced(dirty.upto);
        assert_eq!(durability.synced(), Offset(4));
    }

    #[test]
    fn only_a_change_that_records_rely_on_withholds_the_tail() {
        let mut durability = Durability::new(Offset(0));
        durability.touch_directory();
        sync_up_to(&MemoryDisk::new(), &mut durability, 5);

        durability.touch_derived();
        assert!(durability.tail_start().is_some());
        durability.touch_directory();
        assert!(durability.tail_start().is_none());
    }
}
