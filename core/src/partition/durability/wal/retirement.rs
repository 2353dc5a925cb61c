//! Removes the WAL of a running shard that is short of disk space. Appends are then fsynced in their segments, and a
//! new WAL is created once there is space again.
//!
//! No step writes to the WAL, because overwriting it needs space where blocks are copied on write.
//!
//! Invariants:
//! * The marker is removed only when all logs in the WAL are flushed, and the file only when that removal is durable.
//! * The logs stay held until the removal of the file is durable, since a replay would undo their truncation.

use std::io;

use super::Wal;
use crate::disk::{Disk, OpenMode};
use crate::event::Event;
use crate::ids::{FileId, SyncToken};
use crate::outbox::Outbox;
use crate::partition::halt_of;
use crate::partition::replicas::Replicas;
use crate::wal::DIRECTORY;

/// What the removal waits for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Retirement {
    /// The flush of all held logs, and the WAL writes in flight.
    Flush,
    /// The sync that removes the marker.
    Marker(SyncToken),
    /// The sync that removes the file, which is still open unless descriptors were short.
    File(SyncToken, Option<FileId>),
}

impl Wal {
    /// Begins to remove the WAL, if it occupies any space.
    pub(in crate::partition) fn retire(&mut self, replicas: &mut Replicas, out: &mut Outbox) {
        if let Some(unfilled) = self.unfilled.take_if(|unfilled| unfilled.has_begun() && !unfilled.is_whole()) {
            halt_on_error(unfilled.remove(&mut replicas.disk), out);
            self.plan_next_file();
        }
        if self.file.is_none() || self.retirement.is_some() {
            return;
        }

        for id in std::mem::take(&mut self.appended) {
            replicas.syncs.mark_dirty(id);
        }
        // A running flush does not cover the newest writes.
        self.flushing = None;
        self.maybe_begin_flush(&mut replicas.syncs);
        self.retirement = Some(Retirement::Flush);
    }

    /// Handles a WAL write that has found the disk full. The flush makes its appends durable instead, and those of
    /// all later writes.
    pub(in crate::partition) fn abandon_write(&mut self, position: u64, replicas: &mut Replicas, out: &mut Outbox) {
        self.in_flight.remove(&position);
        self.file.as_mut().expect("a WAL write needs a WAL file").abandon_write(position);
        self.retire(replicas, out);
        self.maybe_remove_marker(replicas, out);
    }

    /// Takes the second step, once the flush and the last WAL write have ended.
    pub(in crate::partition) fn maybe_remove_marker(&mut self, replicas: &mut Replicas, out: &mut Outbox) {
        let is_flushed = self.retirement == Some(Retirement::Flush) && self.flushing.is_none();
        let Some(file) = self.file.as_mut().filter(|file| is_flushed && !file.is_writing()) else { return };
        match file.remove_marker(&mut replicas.disk) {
            Ok(Some(directory)) => replicas.syncs.mark_directory(directory),
            Ok(None) => {}
            Err(error) => return halt_on_error(Err(error), out),
        }
        self.retirement = Some(Retirement::Marker(replicas.syncs.await_next()));
    }

    /// Takes the step that has waited for this sync.
    pub(super) fn continue_retirement(&mut self, token: SyncToken, replicas: &mut Replicas, out: &mut Outbox) {
        let result = match self.retirement {
            Some(Retirement::Marker(awaited)) if awaited == token => self.remove_file(replicas),
            Some(Retirement::File(awaited, open)) if awaited == token => {
                self.retirement = None;
                self.file = None;
                self.unflushed_bytes.clear();
                self.plan_next_file();
                out.events.push(Event::WalRetired);
                open.map_or(Ok(()), |file| free_blocks(&mut replicas.disk, file))
            }
            Some(Retirement::Flush | Retirement::Marker(_) | Retirement::File(..)) | None => Ok(()),
        };
        halt_on_error(result, out);
    }

    fn remove_file(&mut self, replicas: &mut Replicas) -> io::Result<()> {
        let file = self.file.as_ref().expect("the file stays until the last step");
        let open = replicas.disk.open(file.path(), OpenMode::Existing).ok();
        file.remove(&mut replicas.disk)?;

        replicas.syncs.mark_directory(file.path().parent().expect("a WAL lies in a directory"));
        self.retirement = Some(Retirement::File(replicas.syncs.await_next(), open));
        Ok(())
    }
}

/// The driver keeps the file open for its writes, so removing the name alone frees nothing.
fn free_blocks(disk: &mut dyn Disk, file: FileId) -> io::Result<()> {
    let truncated = disk.truncate(file, 0);
    disk.close(file);
    truncated
}

fn halt_on_error(result: io::Result<()>, out: &mut Outbox) {
    if let Err(error) = result {
        out.halt(halt_of("cannot remove from", DIRECTORY, error));
    }
}
