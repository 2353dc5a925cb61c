//! One write that makes small appends to any number of logs durable.
//!
//! To sync a file that has grown, a file system commits its journal, and with it whatever strangers have written. Twelve logs are
//! twelve such waits. So each shard has a file that was filled once and is then only overwritten, in a circle (`wal`). A *round*
//! holds what the shard's logs have appended since the last one, and is one write that changes no metadata (`write`). The segments get
//! the same bytes through the page cache, and are synced much later. A start puts back what a loss of power took from them (`replay`).
//!
//! A log is *held* while the ring has bytes of it that a start would put back.
//!
//! Invariants:
//! * Everything of a log before the bytes in a round is durable: in its files, or in a round that is still needed.
//! * Recovery points and checkpoints speak only of what is durable in a log's own files. A log opens without the ring, only shorter.
//! * A round is written only when the one before it is durable. So only the last one can be torn; any other that is missing is damage.
//! * A round is overwritten only when a durable round says that it is not needed.
//! * A log that is held only grows. It is cut, or gives its place to another one, when a durable round has *released* it. Otherwise
//!   a start would put the bytes that were cut off over those that came after them.
//! * No log is opened before the rings of the last start are durably gone, for the same reason.
//!
//! Deliberately absent: large appends, for which a sync of their own file is cheaper than writing them twice; the metadata's log.

mod file;
mod format;
mod preallocation;
mod replay;

pub use file::{Place, Ring};
pub use preallocation::Unfilled;
pub use replay::Replayed;

use crate::disk::LogPath;

/// The directory of all rings.
pub const DIRECTORY: &str = "write-ahead";

/// Rounds begin at multiples of this, and share no sector of the medium: a torn one cannot harm its neighbours.
pub const BLOCK_BYTES: u64 = 4096;

fn directory() -> LogPath {
    LogPath::root().join(DIRECTORY)
}

#[cfg(test)]
mod tests;
