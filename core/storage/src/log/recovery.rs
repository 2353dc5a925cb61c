//! Recovery: opening a log that an earlier process wrote.
//!
//! Everything after the checkpoint is read batch by batch. The *floor* is the offset up to which the log is known to
//! have been synced. A defect below it is damage and an error: nothing is ever truncated there. From the floor on, the
//! first defect is a torn write, and the log is truncated there.
//!
//! | defect | below the floor | from the floor on |
//! |---|---|---|
//! | a torn batch, or a wrong checksum | damage | truncate before it |
//! | a misplaced batch, or one with an older epoch than its predecessor | damage | truncate before it |
//! | a segment that is missing, or shorter than checkpointed | damage | truncate, and remove later segments |
//! | padding, or bytes that the end file does not confirm (`end_file`) | damage | truncate |
//! | a missing or mismatched index | rebuild | rebuild |
//! | a segment that is not in the checkpoint and does not continue the log | remove | remove |
//!
//! For example, the floor is 100, and there are batches at 0 to 79, 80 to 119 and, torn, from 120 on. The log ends at
//! 120, of which 100 records count until the next sync. Were the batch at 80 torn, the log would not open: records up
//! to 99 were acknowledged.
//!
//! Invariants:
//! * Nothing beyond the floor counts as synced. It is written again (`rewrite`), for the first sync to cover.
//! * A file is removed only when the checkpoint or log start offset that excludes it is durable.
//! * Snapshots beyond the floor may reflect lost batches, so all of them are removed.
//!
//! Deliberately absent: repair. The operator moves a damaged log away, and it is replicated again if there are other
//! replicas.

mod opening;
mod rewrite;

use std::io;

use highwater_base::ids::{FileId, Offset};
pub(super) use opening::Opening;

use super::checkpoint::SegmentMark;
use super::checkpointer::Checkpointer;
use super::durability::Durability;
use super::index::Index;
use super::segment::Segment;
use super::segments::Segments;
use super::small_file::SmallFileError;
use crate::disk::{Disk, LogPath, read_file};

/// Bytes of a small file that recovery is willing to read.
const SMALL_FILE_BYTES_MAX: u64 = 256 * 1024 * 1024;

/// What recovery did.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Recovery {
    /// Bytes of batches that were read and checked.
    pub bytes_read: u64,
    /// Bytes that were truncated from a torn write on.
    pub bytes_truncated: u64,
    /// Bytes of padding that were truncated after a whole batch: preallocated zeros, or a recycled file's old records.
    pub bytes_padding: u64,
    /// Indexes and other files that were missing or unusable, and were rebuilt.
    pub files_rebuilt: u32,
}

impl Recovery {
    /// Whether a file was truncated, removed or rebuilt.
    pub fn has_changed_files(&self) -> bool {
        self.bytes_truncated > 0 || self.bytes_padding > 0 || self.files_rebuilt > 0
    }
}

/// Why a log cannot be opened.
#[derive(Debug, thiserror::Error)]
pub enum OpenLogError {
    /// Data that was synced is missing or corrupt.
    #[error("{file} is damaged at byte {position}, which is offset {offset}: {reason}; {remedy}")]
    Damaged {
        /// The file, below the data directory.
        file: LogPath,
        /// Where in it.
        position: u64,
        /// The first offset that is lost.
        offset: Offset,
        /// What is wrong.
        reason: String,
        /// What to do.
        remedy: String,
    },
    /// The disk failed.
    #[error("cannot open the log in {dir}: {error}")]
    Io {
        /// The log's directory.
        dir: LogPath,
        /// What the operating system said.
        error: io::Error,
    },
}

impl OpenLogError {
    /// The error for a log that starts at `start`, and has failed after its segments were read.
    pub(super) fn after_scan(dir: LogPath, start: Offset, error: io::Error) -> Self {
        match error.kind() {
            io::ErrorKind::InvalidData => damaged(&dir, dir.clone(), 0, start, error.to_string()),
            _ => Self::Io { dir, error },
        }
    }
}

/// Makes the first sync of a recovered log cover all that is not known to be durable.
pub(super) fn prepare_first_sync(
    disk: &mut dyn Disk,
    segments: &Segments,
    durability: &mut Durability,
    checkpointer: &mut Checkpointer,
    recovery: Recovery,
) -> io::Result<()> {
    let floor = durability.synced();

    // After a failed fsync, no later one writes the same pages unless they are written again.
    rewrite::rewrite_from(disk, segments, floor)?;

    // If a segment has no synced batch, even its directory entry may not be durable.
    let unsynced: Vec<_> = segments.iter().filter(|segment| segment.next > floor || segment.base >= floor).collect();
    if !unsynced.is_empty() || recovery.has_changed_files() {
        let change = durability.touch_parent();
        checkpointer.wait_for(change);
    }
    for file in unsynced.into_iter().flat_map(Segment::files) {
        durability.touch(file);
    }

    // The previous process may have truncated a segment to the floor and died before the sync.
    let truncated_to_floor = segments.iter().filter(|segment| segment.next == floor);
    for file in truncated_to_floor.flat_map(Segment::files) {
        durability.touch_inherited(file);
    }
    Ok(())
}

/// The segment that a checkpoint's `mark` describes.
pub(super) fn marked_segment(mark: &SegmentMark, file: FileId, index: Index) -> Segment {
    let SegmentMark { base, generation, next, size, max_timestamp, first_timestamp, appended_ms, .. } = *mark;
    let empty = Segment::empty(base, generation, file);
    Segment { next, size, max_timestamp, first_timestamp, appended_ms, index, ..empty }
}

/// Reads and parses the small file `name`, or returns `None` if it does not exist.
pub(super) fn read_small<T>(
    disk: &mut dyn Disk,
    dir: &LogPath,
    name: &str,
    parse: impl FnOnce(&[u8]) -> Result<T, SmallFileError>,
) -> Result<Option<T>, OpenLogError> {
    let path = dir.join(name);
    let bytes = read_file(disk, &path, SMALL_FILE_BYTES_MAX);
    let bytes = bytes.map_err(|error| OpenLogError::Io { dir: dir.clone(), error })?;
    let parsed = bytes.as_deref().map(parse).transpose();
    parsed.map_err(|error| damaged(dir, path, 0, Offset(0), error.to_string()))
}

/// What to do about a partition's log that cannot be used.
pub fn remedy(dir: &LogPath) -> String {
    format!(
        "restore {dir} from a backup, or move it away and restart: the partition is then replicated from its other \
         replicas, and loses its records only if there are none"
    )
}

fn damaged(dir: &LogPath, file: LogPath, position: u64, offset: Offset, reason: String) -> OpenLogError {
    let remedy = remedy(dir);
    OpenLogError::Damaged { file, position, offset, reason, remedy }
}
