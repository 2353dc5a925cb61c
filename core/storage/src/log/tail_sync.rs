//! Tail syncs, which make a log's newest records durable and nothing else.
//!
//! A *full sync* ([`Log::dirty`]) also covers indexes, checkpoints and names, and so waits for the device several times.
//!
//! Invariants:
//! * A tail sync begins only while nothing but bytes of the last segment is missing for the records to be durable. So it
//!   relies on no full sync in flight, and may overtake one.
//! * No full sync begins during a tail sync.
//! * The syncs of a log with an end file do not overlap, since each writes the next entry of that file.

use std::io;

use highwater_base::planted::{self, Bug};
use highwater_base::time::Instant;

use super::Log;
use crate::disk::{Disk, Pin};

/// What makes all records of a log durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SyncNeed {
    /// They are durable.
    Nothing,
    /// A tail sync.
    Tail,
    /// A full sync.
    Full,
    /// That is known when the full sync in flight has completed.
    Undecided,
}

impl Log {
    /// What makes all its records durable.
    pub fn sync_need(&self) -> SyncNeed {
        if self.synced_offset() == self.end_offset() {
            SyncNeed::Nothing
        } else if self.durability.tail_start().is_some() && self.end_file_allows_tail_sync() {
            SyncNeed::Tail
        } else if self.durability.is_syncing() {
            SyncNeed::Undecided
        } else {
            SyncNeed::Full
        }
    }

    /// Whether a [prepared](Self::prepare_sync) full sync would only write what a tail sync writes too.
    pub fn is_left_to_tail_syncs(&self) -> bool {
        let may_await_trim = self.config.direct_bytes_min.is_some() && !self.direct.is_padded;
        !may_await_trim && !self.is_recycling() && self.durability.has_changes_only_in(self.active().file)
    }

    /// Adds the files that a tail sync must cover. Its completion is reported through [`Self::mark_tail_synced`].
    ///
    /// # Errors
    /// An I/O error.
    ///
    /// # Panics
    /// Unless the log needs a [tail sync](SyncNeed::Tail), and has none in flight.
    pub fn begin_tail_sync(&mut self, disk: &mut dyn Disk, now: Instant, files: &mut Vec<Pin>) -> io::Result<()> {
        assert_eq!(self.sync_need(), SyncNeed::Tail, "a tail sync must suffice");
        self.direct.note_sync(now);
        if let Some(recycling) = &mut self.recycling {
            recycling.end_file.record(disk)?;
            if !planted::is(Bug::EndNotSynced) {
                files.push(disk.pin(recycling.end_file.file));
            }
        }
        files.push(disk.pin(self.active().file));
        self.submit_tail();
        Ok(())
    }

    /// The tail sync has completed.
    pub fn mark_tail_synced(&mut self) {
        self.durability.mark_tail_synced();
        if planted::is(Bug::TailSyncCoversLater) {
            self.submit_tail();
            self.durability.mark_tail_synced();
        }
    }

    fn submit_tail(&mut self) {
        self.durability.submit_tail(self.active().file, self.end_offset(), self.active().size);
    }
}
