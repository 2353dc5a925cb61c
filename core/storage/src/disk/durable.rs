//! The two disk operations that wait for the device. A shard hands them to its driver, which runs them on another thread.

use highwater_base::ids::SyncToken;

use super::{LogPath, Pin};

/// Asks that what was done so far to some files and directories is made durable.
#[derive(Debug)]
pub struct SyncRequest {
    /// Comes back with the result.
    pub token: SyncToken,
    /// Files whose bytes and length must be durable.
    pub files: Vec<Pin>,
    /// Directories whose entries must be durable. One that is gone by the time of the sync is passed over.
    pub directories: Vec<LogPath>,
}

/// Asks that bytes of a file are written over, and made durable. The file's name, its length and what it has there are durable already.
#[derive(Debug)]
pub struct Overwrite {
    /// The file.
    pub path: LogPath,
    /// Where to begin: a multiple of [`BLOCK_BYTES`](crate::wal::BLOCK_BYTES).
    pub position: u64,
    /// What to write. Anything may follow it up to the end of its last block.
    pub bytes: Vec<u8>,
}
