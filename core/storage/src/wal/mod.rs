//! The write-ahead log (WAL): one write that makes small appends to any number of logs durable.
//!
//! To fsync a file that has grown, a file system commits its journal, including unrelated writes. Twelve logs mean
//! twelve such waits. Each shard therefore has a circular file that is preallocated once and then only overwritten
//! (`file`). A *WAL write* is a group commit of all that the shard's logs have appended since the previous one, and
//! changes no file system metadata (`format`). The segments receive the same bytes through the page cache, and are
//! flushed much later. Startup restores what they lost in a power loss (`replay`).
//!
//! A log is *held* while the WAL has bytes of it that a replay would restore.
//!
//! Invariants:
//! * All of a log before the bytes in a WAL write is durable, in its segments or in a WAL write that is still needed.
//! * Recovery points and checkpoints cover only what is flushed to the segments. Without the WAL a log still opens,
//!   only shorter.
//! * A WAL write begins only when the previous one is durable. So only the last can be torn, and any other that is
//!   missing is damage.
//! * A WAL write is overwritten only after a durable one has marked it as no longer needed.
//! * A held log only grows. It is truncated or replaced only after a durable WAL write has *released* it. Otherwise a
//!   replay would write the truncated bytes over their successors.
//! * For the same reason, no log is opened until the removal of the previous WAL files is durable.
//!
//! Deliberately absent: large appends, for which an fsync of the segment is cheaper than writing twice; the metadata
//! log.

mod file;
mod format;
mod preallocation;
mod replay;

pub use file::{Place, WalFile};
pub use preallocation::PreallocatingWal;
pub use replay::Replayed;

use crate::disk::LogPath;

/// The directory of all WAL files.
pub const DIRECTORY: &str = "write-ahead";

/// The alignment of WAL writes. They share no sector, so a torn one cannot damage its neighbours.
pub const BLOCK_BYTES: u64 = 4096;

fn directory() -> LogPath {
    LogPath::root().join(DIRECTORY)
}

#[cfg(test)]
mod tests;
