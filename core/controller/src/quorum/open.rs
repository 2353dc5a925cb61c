//! Opening a member from its files, and the first snapshot of a new quorum.
//!
//! A log belongs to the snapshot beside it. Without a snapshot nothing was ever acknowledged, because every
//! acknowledgement follows a sync that covered one. The log is then discarded, and the node starts as a new member. The
//! same holds if the whole directory is gone: the member's id and votes are lost with it.

use std::collections::VecDeque;
use std::io;

use bytes::Bytes;
use highwater_base::ids::{Offset, RaftId};
use highwater_base::limits::{METADATA_BATCH_BYTES_MAX, QUORUM_LOG_BYTES};
use highwater_base::time::Now;
use highwater_storage::disk::{Disk, LogPath, OpenMode};
use highwater_storage::log::{Log, LogConfig, OpenLogError, Recovery};
use raft::eraftpb::Entry;

use super::entry::{self, EntryError};
use super::files::{self, FileError, HardState, Own, Position, SavedSnapshot};
use super::journal::{Journal, Write};
use super::members::Member;
use super::store::Store;
use super::wire::Configuration;

/// Why a member cannot start.
#[derive(Debug, thiserror::Error)]
pub enum OpenQuorumError {
    /// The log cannot be opened.
    #[error(transparent)]
    Log(#[from] OpenLogError),
    /// A file has changed since it was synced.
    #[error("{file} is damaged: {reason}; {}", remedy(.dir))]
    Damaged {
        /// The log's directory.
        dir: LogPath,
        /// The file.
        file: LogPath,
        /// What is wrong.
        reason: String,
    },
    /// The disk failed, or is full.
    #[error("cannot open the metadata log in {dir}: {error}")]
    Io {
        /// The log's directory.
        dir: LogPath,
        /// The operating system's error.
        error: io::Error,
    },
}

/// A member's recovered state.
pub(super) struct Opened {
    pub journal: Journal,
    pub store: Store,
    pub snapshot: Option<SavedSnapshot>,
    pub raft_id: RaftId,
    pub recovery: Recovery,
}

/// Recovers a member. `fresh` is a random id for a member that has no log. Entries below `recovery_point` are synced
/// and committed.
pub(super) fn open(
    disk: &mut dyn Disk,
    dir: LogPath,
    recovery_point: Offset,
    fresh: RaftId,
    now: Now,
) -> Result<Opened, OpenQuorumError> {
    let io = |error| OpenQuorumError::Io { dir: dir.clone(), error };
    let file_error = |name: &str, error| match error {
        FileError::Io(error) => io(error),
        error => OpenQuorumError::Damaged { dir: dir.clone(), file: dir.join(name), reason: error.to_string() },
    };

    let snapshot = SavedSnapshot::read(disk, &dir).map_err(|error| file_error(files::SNAPSHOT, error))?;
    if snapshot.is_none() && recovery_point > Offset(0) && holds_records(disk, &dir).map_err(io)? {
        let reason = "the file is missing, although the log beside it has records".to_owned();
        let file = dir.join(files::SNAPSHOT);
        return Err(OpenQuorumError::Damaged { dir, file, reason });
    }

    // A leader's snapshot replaces the log from `truncate_from` on. Power may have been lost after that truncation,
    // before the recovery point was lowered. The snapshot covers the missing entries unless the recovery point is
    // beyond it.
    let has_replaced = |(own, snapshot): &(Own, SavedSnapshot)| {
        let replaced = own.truncate_from..=snapshot.position.index.saturating_add(1);
        own.truncate_from > 0 && u64::try_from(recovery_point.0).is_ok_and(|point| replaced.contains(&point))
    };
    let floor = if snapshot.as_ref().is_none_or(has_replaced) { Offset(0) } else { recovery_point };
    let (log, recovery) = if snapshot.is_none() && !exists(disk, &dir).map_err(io)? {
        (Log::create(disk, dir.clone(), log_config()).map_err(io)?, Recovery::default())
    } else {
        Log::open(disk, dir.clone(), log_config(), floor, now).map_err(|error| with_remedy(error, &dir))?
    };

    match snapshot {
        Some((own, snapshot)) => {
            let state = HardState::read(disk, &dir).map_err(|error| file_error(files::HARD_STATE, error))?;
            resume(disk, (log, recovery), recovery_point, (own, snapshot), state.unwrap_or_default())
        }
        None => begin(disk, log, recovery, fresh),
    }
}

/// The advice for a corrupt metadata directory.
fn remedy(dir: &LogPath) -> String {
    format!(
        "restore {dir} from a backup; or, if other nodes have the metadata, move it away and restart this node: \
         it rejoins the cluster through controller.quorum.bootstrap.servers"
    )
}

fn with_remedy(error: OpenLogError, dir: &LogPath) -> OpenLogError {
    match error {
        OpenLogError::Damaged { file, position, offset, reason, .. } => {
            OpenLogError::Damaged { file, position, offset, reason, remedy: remedy(dir) }
        }
        error @ OpenLogError::Io { .. } => error,
    }
}

/// Whether there is anything in the log's files.
fn holds_records(disk: &mut dyn Disk, dir: &LogPath) -> io::Result<bool> {
    if !exists(disk, dir)? {
        return Ok(false);
    }
    for entry in disk.list(dir)?.iter().filter(|entry| entry.name.ends_with(".log")) {
        let file = disk.open(&dir.join(&entry.name), OpenMode::Existing)?;
        let len = disk.len(file);
        disk.close(file);
        if len? > 0 {
            return Ok(true);
        }
    }
    Ok(false)
}

/// The first snapshot of a new quorum with one voter. It is at index 1, or after the entries that an interrupted start
/// left in the log, which it replaces.
pub(super) fn bootstrap_snapshot(log: &Log, member: Member, payload: Bytes) -> SavedSnapshot {
    let configuration = Configuration { voters: vec![member.raft_id], ..Configuration::default() };
    let index = u64::try_from(log.end_offset().0).unwrap_or(0).max(1);
    let term = log.latest_epoch().and_then(|epoch| u64::try_from(epoch.0).ok()).unwrap_or(0).max(1);
    SavedSnapshot { position: Position { index, term }, configuration, members: vec![member], payload }
}

/// Opens an empty member. Entries left by an interrupted start are removed once there is a snapshot.
fn begin(disk: &mut dyn Disk, log: Log, recovery: Recovery, raft_id: RaftId) -> Result<Opened, OpenQuorumError> {
    let journal = Journal::new(log, raft_id, 0, 0);
    let dir = journal.dir().clone();
    let removed = match disk.remove(&dir.join(files::HARD_STATE)) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    };
    removed.map_err(|error| OpenQuorumError::Io { dir, error })?;
    let store = Store::new(raft::eraftpb::HardState::default(), None, VecDeque::new());
    Ok(Opened { journal, store, snapshot: None, raft_id, recovery })
}

fn resume(
    disk: &mut dyn Disk,
    (log, recovery): (Log, Recovery),
    recovery_point: Offset,
    (own, snapshot): (Own, SavedSnapshot),
    state: HardState,
) -> Result<Opened, OpenQuorumError> {
    let dir = log.dir().clone();
    let damaged = |reason: String| OpenQuorumError::Damaged { dir: dir.clone(), file: dir.clone(), reason };
    let entries = entry::read_all(&log, disk).map_err(|error| match error {
        EntryError::Io(error) => OpenQuorumError::Io { dir: dir.clone(), error },
        error => damaged(error.to_string()),
    })?;
    let (entries, needs_truncation) =
        entries_after_snapshot(&snapshot, own, entries).map_err(|reason| damaged(reason.to_owned()))?;

    let position = snapshot.position;
    let last = entries.back().map_or(position, |entry| Position { index: entry.index, term: entry.term });
    let remembered = state.commit.max(position.index);
    // The stored commit index may lag, but entries that recovery relies on must never be truncated.
    let counted_on = recovery_point.max(log.checkpointed());
    let commit = remembered.max(u64::try_from(counted_on.0).unwrap_or(0).saturating_sub(1));
    if commit > last.index {
        return Err(damaged(format!("the log ends at index {}, but was committed up to {commit}", last.index)));
    }

    let mut journal = Journal::new(log, own.raft_id, remembered, position.index);
    if needs_truncation {
        journal.push(Write::Truncate(own.truncate_from));
        journal.push(Write::Barrier);
    }

    // An entry may survive a power loss that its term did not. No vote was cast in that term.
    let vote = if state.term >= last.term { state.vote } else { 0 };
    let state = HardState { term: state.term.max(last.term), vote, commit };
    let store = Store::new(state.into_raft(), Some(snapshot.clone()), entries);
    Ok(Opened { journal, store, snapshot: Some(snapshot), raft_id: own.raft_id, recovery })
}

/// The entries after the snapshot, and whether others must be truncated first.
fn entries_after_snapshot(
    snapshot: &SavedSnapshot,
    own: Own,
    entries: Vec<Entry>,
) -> Result<(VecDeque<Entry>, bool), &'static str> {
    let Position { index, term } = snapshot.position;
    let is_foreign = own.truncate_from > 0;
    let at_snapshot = entries.iter().find(|entry| entry.index == index);
    if is_foreign && (at_snapshot.is_some() || entries.last().is_some_and(|last| last.index < index)) {
        // The entries that a leader's snapshot replaces are still present, so no entry of the log follows the snapshot.
        let needs_truncation = entries.last().is_some_and(|last| last.index >= own.truncate_from);
        return Ok((VecDeque::new(), needs_truncation));
    }

    if at_snapshot.is_some_and(|entry| entry.term != term) {
        return Err("an entry contradicts the snapshot");
    }

    let behind: VecDeque<_> = entries.into_iter().filter(|entry| entry.index > index).collect();
    let mut expected = index;
    for entry in &behind {
        expected += 1;
        if entry.index != expected {
            return Err("entries are missing");
        }
    }
    Ok((behind, false))
}

/// The log keeps all entries until a snapshot covers them, and accepts any timestamp.
fn log_config() -> LogConfig {
    LogConfig {
        segment_bytes: QUORUM_LOG_BYTES,
        retention_ms: None,
        retention_bytes: None,
        delete: false,
        max_message_bytes: METADATA_BATCH_BYTES_MAX,
        timestamp_before_max_ms: i64::MAX,
        timestamp_after_max_ms: i64::MAX,
        ..LogConfig::default()
    }
}

fn exists(disk: &dyn Disk, dir: &LogPath) -> io::Result<bool> {
    match disk.list(dir) {
        Ok(_) => Ok(true),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
        Err(error) => Err(error),
    }
}
