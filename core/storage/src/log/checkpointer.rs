//! When a log writes its [`Checkpoint`], and what may rely on the one on disk.
//!
//! A log under load always has unsynced records, so a checkpoint takes two steps. It is *prepared* in memory at the log
//! end offset, and *written* once the log is flushed up to there. The next sync makes it durable.
//!
//! Invariants:
//! * A prepared checkpoint is written only when the records and the files that it lists are durable.
//! * The files of a segment that compaction has replaced stay until a checkpoint without them is durable.

use std::collections::VecDeque;
use std::io;

use highwater_base::ids::Offset;
use highwater_base::planted::{self, Bug};
use highwater_base::time::Now;

use super::checkpoint::{Checkpoint, SegmentMark};
use super::durability::Durability;
use super::retention::Removing;
use super::{Log, Segment, names};
use crate::disk::{Disk, LogPath, is_resource_exhausted};

/// Writes a log's checkpoints, and tracks the one on disk and the next one.
#[derive(Debug, Default)]
pub(super) struct Checkpointer {
    /// The offset of the checkpoint on disk.
    offset: Offset,
    /// The change whose sync makes that checkpoint durable.
    change: u64,
    /// Whether a checkpoint is due even if nothing was appended.
    is_outdated: bool,
    /// The next checkpoint, which waits for its records to be flushed.
    prepared: Option<Checkpoint>,
    /// The newest change that must be durable before the next checkpoint is written.
    awaited_change: u64,
    /// Segments that compaction has replaced, but that the checkpoint on disk still lists.
    replaced: Vec<Segment>,
}

impl Checkpointer {
    /// Continues from the checkpoint that recovery found at `offset`, which is durable once `change` is.
    pub fn recovered(offset: Offset, change: u64, is_outdated: bool) -> Self {
        Self { offset, change, is_outdated, ..Self::default() }
    }

    /// Whether the checkpoint on disk would survive a power loss.
    pub fn is_durable(&self, durability: &Durability) -> bool {
        durability.is_change_synced(self.change)
    }

    /// Has the next sync cover the checkpoint on disk, which does not count as durable until then.
    pub fn sync_again(&mut self, durability: &mut Durability) {
        self.change = durability.touch_directory();
    }

    /// Holds back the next checkpoint until `change` is durable: a new segment, or the removal of a stale index.
    pub fn wait_for(&mut self, change: u64) {
        self.awaited_change = change;
    }

    /// Whether a checkpoint is due even if nothing was appended.
    pub fn is_outdated(&self) -> bool {
        self.is_outdated
    }

    /// Makes a checkpoint due after a change other than an append, which a prepared one would lack.
    pub fn outdate(&mut self) {
        self.discard_prepared();
        self.is_outdated = true;
    }

    /// Drops a prepared checkpoint that no longer describes the log.
    pub fn discard_prepared(&mut self) {
        self.prepared = None;
    }

    /// Keeps a segment that compaction has replaced until the next checkpoint, and makes that due.
    pub fn hold_replaced(&mut self, segment: Segment) {
        self.replaced.push(segment);
        self.outdate();
    }

    /// The replaced segments, whose files are still open.
    pub fn into_replaced(self) -> Vec<Segment> {
        self.replaced
    }

    /// Writes `checkpoint`, and queues the replaced segments for removal. Returns the change that must be durable
    /// before anything may rely on it.
    pub fn write(
        &mut self,
        disk: &mut dyn Disk,
        dir: &LogPath,
        checkpoint: &Checkpoint,
        durability: &mut Durability,
        removing: &mut VecDeque<Removing>,
    ) -> io::Result<u64> {
        disk.replace(&dir.join(names::CHECKPOINT), &checkpoint.to_bytes())?;
        self.offset = checkpoint.offset;
        self.change = durability.touch_derived();
        self.is_outdated = false;

        for segment in std::mem::take(&mut self.replaced) {
            removing.push_back(Removing::new(segment, self.change));
        }
        Ok(self.change)
    }

    fn is_due(&self, log_end: Offset) -> bool {
        self.offset != log_end || self.is_outdated
    }

    fn prepare(&mut self, checkpoint: Checkpoint) {
        self.prepared = Some(checkpoint);
    }

    /// Takes the prepared checkpoint if everything that it lists is durable.
    fn take_writable(&mut self, durability: &Durability) -> Option<Checkpoint> {
        // The offset alone does not suffice: a new, empty segment may not be durable although all records are.
        let are_files_durable = durability.is_change_synced(self.awaited_change);
        self.prepared.take_if(|prepared| {
            let is_covered = are_files_durable && prepared.offset <= durability.flushed();
            is_covered || planted::is(Bug::CheckpointAheadOfSync)
        })
    }
}

impl Log {
    /// The offset of the checkpoint on disk, from which recovery would read.
    pub fn checkpointed(&self) -> Offset {
        self.checkpointer.offset
    }

    /// Whether a checkpoint waits for records that are in the WAL but not flushed to the segments.
    pub fn awaits_flush(&self) -> bool {
        self.checkpointer.prepared.is_some() && self.flushed_offset() < self.synced_offset()
    }

    /// Saves the state that recovery would otherwise rebuild from the batches. The next sync makes it durable.
    ///
    /// The owner calls this periodically, and before the last sync of a shutdown. While appends continue, a checkpoint
    /// takes two calls: one to prepare it, and one to write it after its records have been synced.
    ///
    /// # Errors
    /// An I/O error other than a full disk, which leaves the old checkpoint in place.
    pub fn checkpoint(&mut self, disk: &mut dyn Disk, now: Now) -> io::Result<()> {
        self.purge(disk)?;
        self.expire_producers(now);

        match self.advance_checkpoint(disk) {
            Err(error) if is_resource_exhausted(&error) => Ok(()),
            result => result,
        }
    }

    /// Writes the prepared checkpoint if possible, and prepares the next one.
    pub(super) fn advance_checkpoint(&mut self, disk: &mut dyn Disk) -> io::Result<()> {
        self.maybe_write_prepared(disk)?;

        // A new checkpoint would cover the records that a pending truncation is about to remove.
        if !self.checkpointer.is_due(self.end_offset()) || self.truncation.is_pending() {
            return Ok(());
        }

        // A checkpoint records how many entries each index file has.
        self.flush_active_index(disk)?;
        let checkpoint = Checkpoint {
            offset: self.end_offset(),
            cleaned: self.compactor.cleaned_offset(),
            segments: self.segments.values().map(SegmentMark::of).collect(),
            producers: self.producers.clone(),
            ended: self.ended.before(self.end_offset()),
            epochs: Some(self.epochs.clone()),
        };
        self.checkpointer.prepare(checkpoint);

        // An idle log is flushed already, and needs no second call.
        self.maybe_write_prepared(disk)
    }

    fn maybe_write_prepared(&mut self, disk: &mut dyn Disk) -> io::Result<()> {
        if let Some(checkpoint) = self.checkpointer.take_writable(&self.durability) {
            self.checkpointer.write(disk, &self.dir, &checkpoint, &mut self.durability, &mut self.removing)?;
        }
        Ok(())
    }
}
