//! The events about corruption in a replica.

use std::ops::Range;

use crate::disk::LogPath;
use crate::ids::Offset;

/// What has become known about a replica's files.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum IntegrityEvent {
    /// The log is damaged, or more of it than was known.
    Damaged {
        /// The smallest range that holds all corrupt batches, once a scrub has located them.
        offsets: Option<Range<Offset>>,
        /// What is wrong, and in which file or directory.
        reason: String,
        /// Whether the partition has other replicas, from which this one is replaced.
        has_others: bool,
    },
    /// A consumer needs the corrupt records, so the replica rejects clients from now on.
    Offline,
    /// A scrub of a damaged log has found no corruption any more.
    Intact,
    /// A truncation has rebuilt the producers' state from older batches, because a snapshot is missing or corrupt.
    SnapshotUnusable {
        /// The snapshot.
        file: LogPath,
    },
}
