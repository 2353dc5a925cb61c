//! Where a log's records start, and from where it has every tombstone. Each offset has a small file.
//!
//! A replica that was absent learns of deletions from tombstones. Compaction therefore keeps those that some replica
//! may lack (the owner sets the bound), and records up to which offset it has dropped others. A follower that resumes
//! below that offset with its old records would keep deleted keys.
//!
//! Invariants:
//! * An offset changes only after its file is written.
//! * The tombstones' offset is durable before the first tombstone is removed, and before anything is replicated from a
//!   log that lacks some.

use std::io;

use highwater_base::ids::Offset;
use highwater_base::planted::{self, Bug};

use super::durability::Durability;
use super::names;
use super::segments::Segments;
use super::small_file::{self, SmallFileError};
use crate::disk::{Disk, LogPath};

const START_TAG: [u8; 4] = *b"HWst";
const TOMBSTONES_TAG: [u8; 4] = *b"HWtb";
const VERSION: u16 = 1;

/// The log start offset, and the offset below which compaction may have dropped tombstones.
#[derive(Debug)]
pub(super) struct StartOffsets {
    offset: Offset,
    batch: Offset,
    tombstones_from: Offset,
    /// The change whose sync makes them durable.
    change: u64,
}

impl StartOffsets {
    /// Offsets that are durable once `change` is. If `offset` may be inside a batch, [`Self::find_batch`] must follow.
    pub fn new(offset: Offset, tombstones_from: Offset, change: u64) -> Self {
        Self { offset, batch: offset, tombstones_from, change }
    }

    /// The first offset that may be read.
    pub fn offset(&self) -> Offset {
        self.offset
    }

    /// The base offset of the batch that holds the log start offset, or that offset if none does.
    pub fn batch(&self) -> Offset {
        self.batch
    }

    pub fn tombstones_from(&self) -> Offset {
        self.tombstones_from
    }

    pub fn is_synced(&self, durability: &Durability) -> bool {
        durability.is_change_synced(self.change)
    }

    /// Looks up the batch that holds the log start offset.
    pub fn find_batch(&mut self, disk: &dyn Disk, segments: &Segments) -> io::Result<()> {
        self.batch = batch_of(disk, segments, self.offset)?;
        Ok(())
    }

    /// Sets the log start offset. Returns the change that must be durable before segments below it are removed.
    pub fn move_to(
        &mut self,
        disk: &mut dyn Disk,
        dir: &LogPath,
        segments: &Segments,
        durability: &mut Durability,
        offset: Offset,
    ) -> io::Result<u64> {
        let batch = batch_of(disk, segments, offset)?;
        if !planted::is(Bug::StartNotWritten) {
            disk.replace(&dir.join(names::START), &start_to_bytes(offset))?;
        }

        self.offset = offset;
        self.batch = batch;
        if !planted::is(Bug::MovedStartUnsynced) {
            self.change = durability.touch_directory();
        }
        Ok(self.change)
    }

    /// Tombstones below `offset` may be missing from now on. Returns the change that must be durable before they are.
    pub fn raise_tombstones_from(
        &mut self,
        disk: &mut dyn Disk,
        dir: &LogPath,
        durability: &mut Durability,
        offset: Offset,
    ) -> io::Result<Option<u64>> {
        if offset <= self.tombstones_from {
            return Ok(None);
        }
        disk.replace(&dir.join(names::TOMBSTONES), &offset_to_bytes(TOMBSTONES_TAG, offset))?;
        self.tombstones_from = offset;
        Ok(Some(durability.touch_directory()))
    }

    /// Counts the offsets as unsynced until `change` is durable.
    pub fn wait_for(&mut self, change: u64) {
        self.change = change;
    }

    /// Asserts that the log start offset lies within `segments`.
    pub fn check(&self, segments: &Segments) {
        assert!(self.offset <= segments.end_offset(), "a log does not start behind its end");
        assert!(self.batch <= self.offset, "the start is in its batch");
        assert!(segments.first().base <= self.offset, "the start is in a segment");
    }
}

/// The contents of the file that says where the log starts.
pub(super) fn start_to_bytes(start: Offset) -> Vec<u8> {
    offset_to_bytes(START_TAG, start)
}

/// Reads the file that says where the log starts.
pub(super) fn start_from_bytes(bytes: &[u8]) -> Result<Offset, SmallFileError> {
    offset_from_bytes(START_TAG, bytes)
}

/// Reads the file that says from where the log has every tombstone.
pub(super) fn tombstones_from_bytes(bytes: &[u8]) -> Result<Offset, SmallFileError> {
    offset_from_bytes(TOMBSTONES_TAG, bytes)
}

fn offset_to_bytes(tag: [u8; 4], offset: Offset) -> Vec<u8> {
    small_file::frame(tag, VERSION, &offset.0.to_be_bytes())
}

fn offset_from_bytes(tag: [u8; 4], bytes: &[u8]) -> Result<Offset, SmallFileError> {
    let mut contents = small_file::unframe(tag, VERSION, bytes)?;
    let offset = Offset(contents.i64()?);
    contents.end()?;
    Ok(offset)
}

fn batch_of(disk: &dyn Disk, segments: &Segments, offset: Offset) -> io::Result<Offset> {
    Ok(segments.batch_around(disk, offset)?.map_or(offset, |offsets| offsets.start))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::log::fixtures::{dir, sync_up_to, three_segments};

    #[test]
    fn a_moved_start_is_stored_and_waits_for_a_sync() {
        let (mut disk, segments) = three_segments();
        let mut durability = Durability::new(Offset(12));
        let mut start = StartOffsets::new(Offset(0), Offset(0), 0);

        start.move_to(&mut disk, &dir(), &segments, &mut durability, Offset(5)).unwrap();
        assert_eq!((start.offset(), start.batch()), (Offset(5), Offset(4)));
        assert_eq!(start_from_bytes(disk.bytes(&dir().join(names::START)).unwrap()), Ok(Offset(5)));
        assert!(!start.is_synced(&durability));

        sync_up_to(&disk, &mut durability, 12);
        assert!(start.is_synced(&durability));
    }

    #[test]
    fn a_full_disk_moves_no_offset() {
        let (mut disk, segments) = three_segments();
        let mut durability = Durability::new(Offset(12));
        let mut start = StartOffsets::new(Offset(0), Offset(0), 0);
        disk.set_capacity(disk.used());

        start.move_to(&mut disk, &dir(), &segments, &mut durability, Offset(5)).unwrap_err();
        start.raise_tombstones_from(&mut disk, &dir(), &mut durability, Offset(5)).unwrap_err();
        assert_eq!([start.offset(), start.batch(), start.tombstones_from()], [Offset(0); 3]);
    }

    #[test]
    fn the_offset_of_the_tombstones_only_rises() {
        let (mut disk, _) = three_segments();
        let mut durability = Durability::new(Offset(12));
        let mut start = StartOffsets::new(Offset(0), Offset(0), 0);
        for (offset, is_raised) in [(7, true), (7, false), (3, false)] {
            let change = start.raise_tombstones_from(&mut disk, &dir(), &mut durability, Offset(offset)).unwrap();
            assert_eq!(change.is_some(), is_raised);
            assert_eq!(tombstones_from_bytes(disk.bytes(&dir().join(names::TOMBSTONES)).unwrap()), Ok(Offset(7)));
        }
    }
}
