//! The two disk operations that wait for the device. A shard hands them to its driver, which runs them on another
//! thread.

use highwater_base::ids::SyncToken;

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
