//! The offset from which a log has every tombstone.
//!
//! A replica that was absent learns of deletions from tombstones. Compaction therefore keeps those that some replica
//! may lack (the owner sets the bound), and records up to which offset it has dropped others. A follower that resumes
//! below that offset with its old records would keep deleted keys.
//!
//! Invariants:
//! * The offset is durable before the first tombstone is removed, and before anything is replicated from a log that
//!   lacks some.

use std::io;

use bytes::BufMut;
use highwater_base::ids::Offset;

use super::small_file::{self, SmallFileError};
use super::{Log, names};
use crate::disk::Disk;

const TAG: [u8; 4] = *b"HWtb";
const VERSION: u16 = 1;

impl Log {
    /// The offset from which the log has every tombstone that no newer record supersedes.
    pub fn tombstones_from(&self) -> Offset {
        self.tombstones_from
    }

    /// Records that the leader's log lacks tombstones below `offset`, before batches are replicated from it.
    /// [`Self::is_start_synced`] reports when that is durable.
    ///
    /// # Errors
    /// An I/O error.
    pub fn copy_without_tombstones(&mut self, disk: &mut dyn Disk, offset: Offset) -> io::Result<()> {
        if let Some(change) = self.raise_tombstones_from(disk, offset)? {
            self.start_change = change;
        }
        Ok(())
    }

    /// Tombstones below `offset` may be missing from now on. Returns the change that must be durable before they are.
    pub(super) fn raise_tombstones_from(&mut self, disk: &mut dyn Disk, offset: Offset) -> io::Result<Option<u64>> {
        if offset <= self.tombstones_from {
            return Ok(None);
        }
        disk.replace(&self.dir.join(names::TOMBSTONES), &tombstones_to_bytes(offset))?;
        self.tombstones_from = offset;
        Ok(Some(self.durability.touch_directory()))
    }

    /// Whether the log has no records, but still knows producers from deleted ones. It is then not as good as a new
    /// log: an open transaction would wait forever for a marker that compaction has dropped elsewhere.
    pub fn has_only_producer_state(&self) -> bool {
        self.start == self.end_offset() && !self.producers.is_empty()
    }

    /// Whether a compaction is under way that may drop tombstones from `offset` on.
    pub fn drops_tombstones_from(&self, offset: Offset) -> bool {
        self.compactor.drops_tombstones_from(offset)
    }
}

fn tombstones_to_bytes(offset: Offset) -> Vec<u8> {
    let mut contents = Vec::new();
    contents.put_i64(offset.0);
    small_file::frame(TAG, VERSION, &contents)
}

/// Reads the file.
pub(super) fn tombstones_from_bytes(bytes: &[u8]) -> Result<Offset, SmallFileError> {
    let mut contents = small_file::unframe(TAG, VERSION, bytes)?;
    let offset = Offset(contents.i64()?);
    contents.end()?;
    Ok(offset)
}
