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
//! * All of a log before the bytes in a WAL write is durable, in its segments, or is in an earlier WAL write that
//!   is still needed.
//! * Recovery points and checkpoints cover only what is flushed to the segments. Without the WAL a log still opens,
//!   only shorter.
//! * Up to [`WRITES_IN_FLIGHT_MAX`] writes overlap, and the device may complete any subset of them. A write counts only
//!   once all earlier ones are durable, and none counts after a failure.
//! * A write *confirms* those that counted when it began. A confirmed write that is missing is damage. Any other may be
//!   torn, and replay ends before it. Damage to it cannot be told from a tear.
//! * A WAL has a durable marker from before its first write until all of it is flushed (`names`). So a missing file is
//!   damage too.
//! * A WAL write is overwritten only after a durable one has marked it as no longer needed.
//! * A held log only grows. It is truncated or replaced only after a WAL write has *released* it. Otherwise a replay
//!   would write the truncated bytes over their successors. Since the last writes may be lost unnoticed, a release
//!   counts only once it is confirmed.
//! * For the same reason, no log is opened until the removal of the previous WAL files is durable.
//!
//! Deliberately absent: the metadata log.

mod contents;
mod file;
mod format;
mod names;
mod preallocation;
mod replay;

use std::io;

pub use file::{Place, WalFile};
use names::WalName;
pub use preallocation::PreallocatingWal;
pub use replay::{Damage, Findings, Replay};

use crate::disk::{Disk, LogPath};

/// The directory of all WAL files.
pub const DIRECTORY: &str = "write-ahead";

/// The alignment of WAL writes. They share no sector, so a torn one cannot damage its neighbours.
pub const BLOCK_BYTES: u64 = 4096;

/// The WAL writes of one shard that overlap. Replay relies on it, so it is a part of the format.
pub const WRITES_IN_FLIGHT_MAX: usize = 8;

fn directory() -> LogPath {
    LogPath::root().join(DIRECTORY)
}

/// Removes the file and the ballast of a WAL that has no marker, as far as they exist.
fn remove_files(disk: &mut dyn Disk, name: WalName) -> io::Result<()> {
    for path in [name.file(), name.ballast()] {
        match disk.remove(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            removed => removed?,
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests;
