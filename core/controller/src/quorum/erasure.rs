//! Getting old entries off the disk at once, where it matters that they are gone and not only that nobody reads them.
//!
//! The segment that is written to is closed, a snapshot takes the place of all that is in the closed ones, they go as after any
//! snapshot, and a sync makes that durable. Each step follows from what the files hold, so a crash in between loses nothing.

use std::io;

use bytes::Bytes;
use highwater_base::planted::{self, Bug};
use highwater_base::time::Now;
use highwater_storage::disk::{Disk, LogPath, is_refusal};
use highwater_storage::log::inspect::{Found, SegmentReader};

use super::files::{FileError, SavedSnapshot};
use super::{Quorum, entry, payload_of};

/// How far an erasure has got.
#[derive(Debug, Default)]
pub(super) struct Erasure {
    /// A snapshot is wanted that reaches this index.
    pub snapshot_due: u64,
    /// Before which index the files were found clean, and which change of the journal makes that durable.
    clean: Option<(u64, u64)>,
}

impl Quorum {
    /// Takes the next step to get the entries before `index`, which is applied, and every older snapshot off the disk. True once no
    /// loss of power brings them back. To be called until then, with syncs in between.
    ///
    /// # Errors
    /// An I/O error. A full disk is none: the erasure waits.
    pub fn erase_before(&mut self, disk: &mut dyn Disk, now: Now, index: u64) -> io::Result<bool> {
        if let Some((_, change)) = self.erasure.clean.filter(|(clean, _)| *clean == index) {
            return Ok(self.journal.is_change_synced(change));
        }
        if !self.journal.has_synced() {
            return Ok(false);
        }
        let last_to_go = match self.journal.close_segments_before(disk, index) {
            Err(error) if is_refusal(&error) => return Ok(false),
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

/// All that the files of a member in `dir` hold of its owner's, oldest first, be it committed or not, part of the log or left over.
///
/// # Errors
/// An I/O error, or a damaged snapshot. A segment is read as far as it is whole.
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
