//! The small files beside the quorum's log: the hard state and the snapshot.
//!
//! The snapshot file also holds the member's Raft id, and a log without a snapshot belongs to no member. The node that
//! bootstraps a quorum writes a snapshot at index 1; a joining node receives its first one from the leader. A member
//! acknowledges nothing before a sync has covered its snapshot.

use std::io;

use bytes::Bytes;
use highwater_base::ids::RaftId;
use highwater_base::limits::QUORUM_SNAPSHOT_BYTES_MAX;
use highwater_storage::disk::{Disk, LogPath, read_file};
use highwater_storage::log::small_file::{self, SmallFileError};
use prost::Message as _;
use raft::eraftpb;

use super::members::Member;
use super::wire::{Configuration, Snapshot, SnapshotData, SnapshotMetadata};

/// The snapshot's file.
pub const SNAPSHOT: &str = "quorum-snapshot";

/// The hard state's file.
pub(super) const HARD_STATE: &str = "quorum-state";

const SNAPSHOT_TAG: [u8; 4] = *b"HWqs";
const HARD_STATE_TAG: [u8; 4] = *b"HWqh";
const VERSION: u16 = 1;

/// The maximum size of the hard state file.
const HARD_STATE_BYTES_MAX: u64 = 4096;

/// The maximum size of the snapshot file's framing, besides the state itself.
const SNAPSHOT_FRAME_BYTES_MAX: u64 = 1024 * 1024;

/// Index and term, which identify an entry.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Position {
    pub index: u64,
    pub term: u64,
}

/// The Raft state that must survive a crash.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(super) struct HardState {
    /// The latest term that the member has seen.
    #[prost(uint64, tag = "1")]
    pub term: u64,
    /// The member that it voted for in that term, or 0.
    #[prost(uint64, tag = "2")]
    pub vote: u64,
    /// The index up to which the log is known to be committed and synced.
    #[prost(uint64, tag = "3")]
    pub commit: u64,
}

/// A snapshot, with all that a member needs to resume from it.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct SavedSnapshot {
    pub position: Position,
    pub configuration: Configuration,
    pub members: Vec<Member>,
    /// The state, as encoded by the quorum's owner.
    pub payload: Bytes,
}

/// What the snapshot's file holds.
#[derive(Clone, PartialEq, prost::Message)]
struct SnapshotFile {
    #[prost(uint64, tag = "1")]
    raft_id: u64,
    #[prost(message, required, tag = "2")]
    snapshot: Snapshot,
    /// For a leader's snapshot, the index from which the local log must be truncated. 0 for a local snapshot.
    #[prost(uint64, tag = "3")]
    truncate_from: u64,
}

/// The member-specific fields of the snapshot file.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Own {
    pub raft_id: RaftId,
    pub truncate_from: u64,
}

/// Why a small file cannot be used.
#[derive(Debug, thiserror::Error)]
pub(super) enum FileError {
    #[error("{0}")]
    Io(#[from] io::Error),
    #[error("{0}")]
    Frame(#[from] SmallFileError),
    #[error("its contents are malformed: {0}")]
    Malformed(String),
}

impl HardState {
    pub fn read(disk: &mut dyn Disk, dir: &LogPath) -> Result<Option<Self>, FileError> {
        let Some(bytes) = read_file(disk, &dir.join(HARD_STATE), HARD_STATE_BYTES_MAX)? else { return Ok(None) };
        let contents = small_file::unframe(HARD_STATE_TAG, VERSION, &bytes)?;
        Self::decode(contents.rest()).map(Some).map_err(|error| FileError::Malformed(error.to_string()))
    }

    pub fn write(&self, disk: &mut dyn Disk, dir: &LogPath) -> io::Result<()> {
        disk.replace(&dir.join(HARD_STATE), &small_file::frame(HARD_STATE_TAG, VERSION, &self.encode_to_vec()))
    }

    pub fn into_raft(self) -> eraftpb::HardState {
        eraftpb::HardState { term: self.term, vote: self.vote, commit: self.commit, ..Default::default() }
    }
}

impl SavedSnapshot {
    pub fn read(disk: &mut dyn Disk, dir: &LogPath) -> Result<Option<(Own, Self)>, FileError> {
        let bytes_max = QUORUM_SNAPSHOT_BYTES_MAX as u64 + SNAPSHOT_FRAME_BYTES_MAX;
        let Some(bytes) = read_file(disk, &dir.join(SNAPSHOT), bytes_max)? else { return Ok(None) };
        let contents = small_file::unframe(SNAPSHOT_TAG, VERSION, &bytes)?;
        let malformed = |reason: String| FileError::Malformed(reason);
        let file = SnapshotFile::decode(contents.rest()).map_err(|error| malformed(error.to_string()))?;
        let snapshot = Self::from_wire(file.snapshot).map_err(|reason| malformed(reason.to_owned()))?;
        Ok(Some((Own { raft_id: RaftId(file.raft_id), truncate_from: file.truncate_from }, snapshot)))
    }

    pub fn write(&self, disk: &mut dyn Disk, dir: &LogPath, own: Own) -> io::Result<()> {
        let file = SnapshotFile { raft_id: own.raft_id.0, snapshot: self.to_wire(), truncate_from: own.truncate_from };
        disk.replace(&dir.join(SNAPSHOT), &small_file::frame(SNAPSHOT_TAG, VERSION, &file.encode_to_vec()))
    }

    /// Parses a peer's snapshot, and validates everything that Raft relies on.
    pub fn from_wire(snapshot: Snapshot) -> Result<Self, &'static str> {
        let metadata = snapshot.metadata.ok_or("the snapshot has no index and term")?;
        let configuration = metadata.configuration.ok_or("the snapshot has no configuration")?;
        let data = SnapshotData::decode(snapshot.data).map_err(|_| "a snapshot's data is malformed")?;
        let position = Position { index: metadata.index, term: metadata.term };
        if position.index == 0 || position.term == 0 || !configuration.is_sound() {
            return Err("the snapshot's configuration is invalid");
        }
        if !configuration.ids().all(|id| data.members.iter().any(|member| member.id() == id)) {
            return Err("the snapshot lacks the details of a member");
        }
        Ok(Self { position, configuration, members: data.members, payload: data.payload })
    }

    pub fn to_raft(&self) -> eraftpb::Snapshot {
        self.to_wire().into_raft()
    }

    fn to_wire(&self) -> Snapshot {
        let data = SnapshotData { members: self.members.clone(), payload: self.payload.clone() };
        let metadata = SnapshotMetadata {
            configuration: Some(self.configuration.clone()),
            index: self.position.index,
            term: self.position.term,
        };
        Snapshot { data: data.encode_to_vec().into(), metadata: Some(metadata) }
    }
}
