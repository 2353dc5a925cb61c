//! Prompt removal of old entries from the disk, for entries that must be physically gone and not merely unreachable.
//!
//! The active segment is closed, a snapshot replaces the closed segments, they are deleted as after any snapshot, and a
//! sync makes the deletion durable. Each step is derived from the files, so erasure resumes after a crash.

use std::io;

use bytes::Bytes;
use highwater_base::planted::{self, Bug};
use highwater_base::time::Now;
use highwater_storage::disk::{Disk, LogPath, is_resource_exhausted};
use highwater_storage::log::inspect::{Found, SegmentReader};

use super::files::{FileError, SavedSnapshot};
use super::{Quorum, entry, payload_of};

/// The progress of an erasure.
#[derive(Debug, Default)]
pub(super) struct Erasure {
    /// The index that the next snapshot must reach.
    pub snapshot_due: u64,
    /// The index below which no entries remain in files, and the journal change that makes that durable.
    clean: Option<(u64, u64)>,
}

impl Quorum {
    /// Takes the next step to erase the entries before the applied `index`, and all older snapshots. Returns true once
    /// a power loss cannot bring them back. Call it repeatedly until then, with syncs in between.
    ///
    /// # Errors
    /// An I/O error. A full disk only delays the erasure.
    pub fn erase_before(&mut self, disk: &mut dyn Disk, now: Now, index: u64) -> io::Result<bool> {
        if let Some((_, change)) = self.erasure.clean.filter(|(clean, _)| *clean == index) {
            return Ok(self.journal.is_change_synced(change));
        }

        // What recovery has read may be only in the page cache.
        if !self.journal.has_synced() && !planted::is(Bug::ErasedBeforeFirstSync) {
            return Ok(false);
        }

        let last_to_go = match self.journal.close_segments_before(disk, index) {
            Err(error) if is_resource_exhausted(&error) => return Ok(false),
            closed => closed?,
        };
        self.erasure.snapshot_due = index.max(last_to_go);
        if self.journal.durable_snapshot() < self.erasure.snapshot_due {
            return Ok(false);
        }
        if planted::is(Bug::ErasedWithSnapshot) {
            return Ok(true);
        }

        self.maybe_trim(disk, now)?;
        self.journal.checkpoint(disk, now, self.applied)?;
        if !self.journal.has_files_before(index) {
            self.erasure.clean = Some((index, self.journal.touch_directory()));
        }
        Ok(false)
    }
}

/// All payloads in the files of the member in `dir`, oldest first, including uncommitted and obsolete ones.
///
/// # Errors
/// An I/O error, or a corrupt snapshot. A segment is read up to its first invalid batch.
pub fn stored_payloads(disk: &mut dyn Disk, dir: &LogPath) -> io::Result<Vec<Bytes>> {
    let snapshot = SavedSnapshot::read(disk, dir).map_err(|error| match error {
        FileError::Io(error) => error,
        error => io::Error::new(io::ErrorKind::InvalidData, format!("its snapshot is damaged: {error}")),
    })?;
    let mut found = Vec::from_iter(snapshot.map(|(_, snapshot)| (snapshot.position.index, snapshot.payload)));
    for file in disk.list(dir)?.iter().filter(|file| file.name.ends_with(".log")) {
        let mut segment = SegmentReader::open(disk, &dir.join(&file.name), None)?;
        while let Found::Batch(batch) = segment.next(disk)? {
            let read = entry::from_batch(&batch.bytes, batch.header.base_offset, batch.header.partition_leader_epoch);
            found.extend(read.ok().and_then(|entry| Some((entry.index, payload_of(&entry)?))));
        }
        segment.close(disk);
    }
    found.sort_by_key(|(index, _)| *index);
    Ok(found.into_iter().map(|(_, payload)| payload).collect())
}
