//! The two disk operations that wait for the device. A shard hands them to its driver, which runs them on another
//! thread.

use std::io;

use highwater_base::ids::SyncToken;
use highwater_base::planted::{self, Bug};

use super::{LogPath, Pin};

/// A request to fsync some files and directories.
#[derive(Debug)]
pub struct SyncRequest {
    /// Comes back with the result.
    pub token: SyncToken,
    /// Files whose bytes and length must be durable.
    pub files: Vec<Pin>,
    /// Directories whose entries must be durable. One that is gone by the time of the sync is passed over.
    pub directories: Vec<LogPath>,
}

/// Identifies one of a shard's concurrent *tail syncs*, which cover only bytes that acknowledgements wait for.
///
/// They share no file with each other. None needs to wait for earlier syncs, but it must not succeed for a file for
/// which one of those has failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct TailSlot(u8);

impl TailSlot {
    /// How many tail syncs a shard may have in flight.
    pub const COUNT: usize = 4;

    /// The slots in order.
    pub fn all() -> impl Iterator<Item = Self> {
        (0..Self::COUNT as u8).map(Self)
    }

    /// The slot of a [`SyncRequest`]'s token, if that is a tail sync.
    pub fn of(token: SyncToken) -> Option<Self> {
        Self::all().find(|slot| slot.token() == token)
    }

    /// The token of every sync in this slot.
    pub fn token(self) -> SyncToken {
        SyncToken(u64::MAX - u64::from(self.0))
    }
}

/// A request to overwrite part of a file durably. The file's name, length and previous bytes are durable already.
#[derive(Debug)]
pub struct Overwrite {
    /// The file.
    pub path: LogPath,
    /// The start position: a multiple of [`BLOCK_BYTES`](crate::wal::BLOCK_BYTES).
    pub position: u64,
    /// What to write. Anything may follow it up to the end of its last block.
    pub bytes: Vec<u8>,
}

/// The error of a sync whose deferred work, such as a rename, has found the disk full. Unlike a failed fsync it has lost
/// nothing: the driver keeps the request, and completes it when the shard repeats its token.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct SyncPostponed(io::Error);

impl SyncPostponed {
    /// Marks the error of a step that can safely be repeated, if its cause is a full disk.
    pub fn if_full(error: io::Error) -> io::Error {
        if error.kind() != io::ErrorKind::StorageFull || planted::is(Bug::RenameNeedsNoSpace) {
            return error;
        }
        io::Error::new(error.kind(), Self(error))
    }

    /// Whether this is the result of a sync.
    pub fn matches(result: &io::Result<()>) -> bool {
        result.as_ref().err().and_then(io::Error::get_ref).is_some_and(|cause| cause.is::<Self>())
    }
}
