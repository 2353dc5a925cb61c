//! A member's on-disk state: its log, hard state and snapshot.
//!
//! Writes are queued and performed in the order in which Raft requests them. A write waits while the disk is full, or
//! until the earlier writes that it depends on are durable. A *mark* in the queue is returned once a sync has covered
//! all writes before it, and only then may its messages be sent.
//!
//! Invariants:
//! * Marks are returned in order, each only when all writes before it are durable.
//! * An entry is appended only when the preceding truncation is durable. A power loss could otherwise undo the
//!   truncation and keep later writes, leaving a mix of two logs that recovery cannot detect.
//! * A leader's snapshot is durable before the entries that it replaces are truncated: this member may have
//!   acknowledged them.
//! * The stored commit index never exceeds the synced end of the log. The recovery point and the log's checkpoints
//!   never exceed the commit index, so nothing that is recorded as durable is ever truncated.

use std::collections::VecDeque;
use std::io;

use highwater_base::ids::{Offset, RaftId};
use highwater_base::planted::{self, Bug};
use highwater_base::time::Now;
use highwater_metadata::Checked;
use highwater_storage::disk::{Disk, LogPath, is_resource_exhausted};
use highwater_storage::log::{AppendError, DeleteRecordsError, Dirty, Log};
use raft::eraftpb::{Entry, Message};

use super::entry::to_batch;
use super::files::{HardState, Own, SavedSnapshot};

/// A member's on-disk state, and its queue of writes.
pub(super) struct Journal {
    log: Checked<Log>,
    raft_id: RaftId,
    writes: VecDeque<Write>,
    /// Counters of file changes: performed, submitted for a sync, and durable.
    changes: u64,
    submitted_changes: u64,
    synced_changes: u64,
    /// Whether the hard state or the snapshot has changed since the last sync was requested.
    is_directory_dirty: bool,
    submitted: VecDeque<Submitted>,
    /// Marks whose writes are done, with the last change that they wait for.
    written: VecDeque<(u64, Mark)>,
    /// The commit index of the latest hard state, and the index of the latest snapshot: as written, and as durable.
    written_commit: u64,
    durable_commit: u64,
    written_snapshot: u64,
    durable_snapshot: u64,
    /// The number of pending marks that follow a change of term or vote.
    undurable_terms: usize,
    /// Whether the last attempt to write met a full disk.
    is_full: bool,
}

/// Something to write, or to wait for.
pub(super) enum Write {
    /// Writes the hard state, with its commit index capped at the synced end of the log.
    HardState(HardState),
    /// Writes a snapshot, with the index from which the log must be truncated.
    Snapshot(SavedSnapshot, u64),
    /// Truncates the log so that it ends before this index.
    Truncate(u64),
    /// Appends the entries that are not in the log yet.
    Append(Vec<Entry>),
    /// Waits until all earlier writes are durable.
    Barrier,
    /// Ends the writes of one Raft `Ready`.
    Mark(Mark),
}

/// The actions that wait until some writes are durable.
pub(super) struct Mark {
    /// The number of the Raft `Ready`.
    pub ready: u64,
    /// The messages to send.
    pub messages: Vec<Message>,
    /// Whether a term or vote is among the writes.
    pub has_term: bool,
}

/// A sync in flight.
struct Submitted {
    /// The offset up to which the sync covers the log, if it covers any of it.
    log_upto: Option<Offset>,
    changes: u64,
    commit: u64,
    snapshot: u64,
}

impl Journal {
    /// The journal of an opened log. Nothing that was read counts as durable yet.
    pub fn new(log: Log, raft_id: RaftId, commit: u64, snapshot: u64) -> Self {
        let recovered = Mark { ready: 0, messages: Vec::new(), has_term: true };
        Self {
            log: Checked::new(log),
            raft_id,
            writes: VecDeque::new(),
            changes: 1,
            submitted_changes: 0,
            synced_changes: 0,
            is_directory_dirty: true,
            submitted: VecDeque::new(),
            written: VecDeque::from([(1, recovered)]),
            // Recovered state may be only in the page cache, so no message is sent before the first sync.
            written_commit: commit,
            durable_commit: commit,
            written_snapshot: snapshot,
            durable_snapshot: snapshot,
            undurable_terms: 1,
            is_full: false,
        }
    }

    pub fn log(&self) -> &Log {
        &self.log
    }

    /// Asserts the invariants of the log.
    pub fn check(&self) {
        self.log.memoized(Log::check);
    }

    pub fn dir(&self) -> &LogPath {
        self.log.dir()
    }

    /// Whether Raft's current term and vote are durable.
    pub fn is_term_durable(&self) -> bool {
        self.undurable_terms == 0
    }

    /// The commit index that survives any crash.
    pub fn durable_commit(&self) -> u64 {
        self.durable_commit
    }

    /// The index of the newest snapshot that is durable.
    pub fn durable_snapshot(&self) -> u64 {
        self.durable_snapshot
    }

    /// Whether a write is waiting for free space.
    pub fn is_full(&self) -> bool {
        self.is_full
    }

    /// Whether all requested writes are durable.
    pub fn is_durable(&self) -> bool {
        self.writes.is_empty() && self.written.is_empty() && self.synced_changes == self.changes
    }

    /// Whether there are writes for which no sync has been requested.
    pub fn needs_sync(&self) -> bool {
        self.submitted_changes < self.changes
    }

    /// Queues a write.
    pub fn push(&mut self, write: Write) {
        if let Write::Mark(Mark { has_term: true, .. }) = &write {
            self.undurable_terms += 1;
        }
        self.writes.push_back(write);
    }

    /// Appends a leader's own entry before Raft does, to detect a full disk before anything is promised. Returns `None`
    /// if other writes must come first.
    pub fn append_ahead(&mut self, disk: &mut dyn Disk, now: Now, entry: &Entry) -> Option<Result<(), AppendError>> {
        self.writes.is_empty().then(|| self.append(disk, now, entry))
    }

    /// Performs all queued writes that need not wait.
    ///
    /// # Errors
    /// An I/O error, after which the log's tail is unknown. A full disk only delays the writes.
    pub fn flush(&mut self, disk: &mut dyn Disk, now: Now) -> io::Result<()> {
        while let Some(write) = self.writes.pop_front() {
            match self.write(disk, now, &write) {
                Ok(true) => self.record_written(write),
                Ok(false) => {
                    self.writes.push_front(write);
                    break;
                }
                Err(error) if is_resource_exhausted(&error) => {
                    self.writes.push_front(write);
                    self.is_full = true;
                    return Ok(());
                }
                Err(error) => return Err(error),
            }
        }
        self.is_full = false;
        Ok(())
    }

    /// The next mark whose writes are durable.
    pub fn take_durable(&mut self) -> Option<Mark> {
        let synced = if planted::is(Bug::PersistedBeforeSync) { self.changes } else { self.synced_changes };
        let (_, mark) = self.written.pop_front_if(|(change, _)| *change <= synced)?;
        self.undurable_terms -= usize::from(mark.has_term);
        Some(mark)
    }

    /// The files that the next sync must cover; `None` if nothing was written. Each returned value must be followed by
    /// a call of [`Self::handle_synced`], in order.
    pub fn dirty(&mut self, disk: &dyn Disk) -> Option<Dirty> {
        let log = self.log.dirty(disk);
        if log.is_none() && !self.is_directory_dirty {
            // The requested writes changed no file, so the latest sync covers them.
            self.submitted_changes = self.changes;
            let covered = self.submitted.back_mut().map_or(&mut self.synced_changes, |newest| &mut newest.changes);
            *covered = self.changes;
            return None;
        }

        let log_upto = log.as_ref().map(|dirty| dirty.upto);
        let nothing = Dirty { files: Vec::new(), directories: Vec::new(), upto: self.log.end_offset() };
        let mut dirty = log.unwrap_or(nothing);
        if std::mem::take(&mut self.is_directory_dirty) {
            dirty.directories.push(self.log.dir().clone());
        }

        self.submitted_changes = self.changes;
        let changes = self.changes;
        let commit = self.written_commit;
        let snapshot = self.written_snapshot;
        self.submitted.push_back(Submitted { log_upto, changes, commit, snapshot });
        Some(dirty)
    }

    /// Handles the completion of the oldest sync in flight.
    pub fn handle_synced(&mut self) {
        let synced = self.submitted.pop_front().expect("only what was asked for is reported as synced");
        if let Some(upto) = synced.log_upto {
            self.log.mark_synced(upto);
        }
        self.synced_changes = synced.changes;
        self.durable_commit = self.durable_commit.max(synced.commit);
        self.durable_snapshot = self.durable_snapshot.max(synced.snapshot);
    }

    /// Deletes the entries that a durable snapshot covers. The log is known to be committed up to `applied`.
    ///
    /// # Errors
    /// An I/O error.
    pub fn trim(&mut self, disk: &mut dyn Disk, now: Now, applied: u64) -> io::Result<()> {
        let start = Self::offset_after(self.durable_snapshot).min(self.log.end_offset());
        if start <= self.log.start_offset() && self.log.segment_count() == 1 {
            return Ok(());
        }
        self.changes += u64::from(start > self.log.start_offset());
        match self.log.delete_records_before(disk, start) {
            Err(DeleteRecordsError::Io(error)) if is_resource_exhausted(&error) => return Ok(()),
            Err(DeleteRecordsError::Io(error)) => return Err(error),
            Err(DeleteRecordsError::OutOfRange { .. }) => unreachable!("it is not beyond the log's end"),
            Ok(()) => {}
        }
        // Deleting files writes a checkpoint, which must not cover entries that may still be truncated.
        if self.log.end_offset() <= Self::offset_after(applied) {
            self.log.apply_retention(disk, now, start)?;
        }
        Ok(())
    }

    /// Closes the segments with entries before `index`, unless a queued write might truncate them. Returns the index of
    /// their last entry.
    ///
    /// # Errors
    /// The disk fails or is full.
    pub fn close_segments_before(&mut self, disk: &mut dyn Disk, index: u64) -> io::Result<u64> {
        if !self.writes.is_empty() {
            return Ok(0);
        }
        self.changes += 1;
        let end = self.log.close_segments_before(disk, Self::offset_of(index))?;
        Ok(end.0.unsigned_abs().saturating_sub(1))
    }

    /// Whether a file of the log may hold entries before `index`.
    pub fn has_files_before(&self, index: u64) -> bool {
        self.log.has_files_before(Self::offset_of(index))
    }

    /// Includes the directory in the next sync. Returns the change that this sync will cover.
    pub fn touch_directory(&mut self) -> u64 {
        self.is_directory_dirty = true;
        self.changes += 1;
        self.changes
    }

    /// Whether a sync has covered the recovered state. A killed process may have left its snapshot only in the page
    /// cache, and no entry may be deleted on the strength of that.
    pub fn has_synced(&self) -> bool {
        self.synced_changes > 0
    }

    /// Whether a change is durable.
    pub fn is_change_synced(&self, change: u64) -> bool {
        change <= self.synced_changes
    }

    /// Writes a checkpoint if the whole log is committed, so that recovery has less to read.
    ///
    /// # Errors
    /// An I/O error.
    pub fn checkpoint(&mut self, disk: &mut dyn Disk, now: Now, applied: u64) -> io::Result<()> {
        if self.log.end_offset() <= Self::offset_after(applied) {
            self.log.checkpoint(disk, now)?;
            self.changes += 1;
        }
        Ok(())
    }

    /// The offset of the entry after `index`.
    pub fn offset_after(index: u64) -> Offset {
        Offset(Self::offset_of(index).0.saturating_add(1))
    }

    fn offset_of(index: u64) -> Offset {
        Offset(i64::try_from(index).expect("indexes are offsets"))
    }

    /// Performs one write. Returns false if it has to wait.
    fn write(&mut self, disk: &mut dyn Disk, now: Now, write: &Write) -> io::Result<bool> {
        match write {
            Write::HardState(state) => self.write_hard_state(disk, *state)?,
            Write::Snapshot(snapshot, truncate_from) => {
                snapshot.write(disk, self.log.dir(), Own { raft_id: self.raft_id, truncate_from: *truncate_from })?;
                self.written_snapshot = snapshot.position.index;
                if planted::is(Bug::SnapshotCountsUnsynced) {
                    self.durable_snapshot = self.written_snapshot;
                }
                self.touch_directory();
            }
            Write::Truncate(index) => {
                let end = Self::offset_of(*index);
                self.changes += u64::from(end < self.log.end_offset());
                self.log.truncate_to(disk, end)?;
            }
            Write::Append(entries) => {
                for entry in entries {
                    self.append(disk, now, entry).map_err(to_io)?;
                }
            }
            Write::Barrier => return Ok(self.synced_changes == self.changes),
            Write::Mark(_) => {}
        }
        Ok(true)
    }

    fn record_written(&mut self, write: Write) {
        if let Write::Mark(mark) = write {
            self.written.push_back((self.changes, mark));
        }
    }

    fn write_hard_state(&mut self, disk: &mut dyn Disk, state: HardState) -> io::Result<()> {
        if planted::is(Bug::VoteNotPersisted) {
            return Ok(());
        }
        let synced = u64::try_from(self.log.synced_offset().0).unwrap_or(0).saturating_sub(1);
        let synced = if state.commit > synced && planted::is(Bug::CommitWrittenAhead) { state.commit } else { synced };
        let commit = state.commit.min(synced).max(self.written_commit);
        HardState { commit, ..state }.write(disk, self.log.dir())?;
        self.written_commit = commit;
        self.touch_directory();
        Ok(())
    }

    fn append(&mut self, disk: &mut dyn Disk, now: Now, entry: &Entry) -> Result<(), AppendError> {
        let offset = Self::offset_of(entry.index);
        if offset < self.log.end_offset() {
            let epoch = self.log.epoch_at(offset).map(|epoch| i64::from(epoch.0));
            assert_eq!(epoch, i64::try_from(entry.term).ok(), "what was written ahead is what raft has appended");
            return Ok(());
        }
        self.log.append_as_follower(disk, &to_batch(entry, now))?;
        self.changes += 1;
        Ok(())
    }
}

fn to_io(error: AppendError) -> io::Error {
    match error {
        AppendError::Full(error) | AppendError::Io(error) => error,
        error => panic!("an entry's batch is valid: {error}"),
    }
}
