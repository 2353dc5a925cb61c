//! When a log writes its [`Checkpoint`], and what may rely on the one on disk.
//!
//! A log under load always has unsynced records, so a checkpoint takes two steps. It is *prepared* in memory at the log
//! end offset, and *written* once the log is flushed up to there. The next sync makes it durable.
//!
//! Invariants:
//! * A prepared checkpoint is written only when the records and the files that it lists are durable.
//! * The files of a segment that compaction has replaced stay until a checkpoint without them is durable.

use std::io;

use highwater_base::ids::Offset;
use highwater_base::planted::{self, Bug};

use super::checkpoint::Checkpoint;
use super::durability::Durability;
use super::names;
use super::removals::Removals;
use super::segment::Segment;
use crate::disk::{Disk, LogPath};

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

    /// The offset of the checkpoint on disk.
    pub fn offset(&self) -> Offset {
        self.offset
    }

    /// Whether a checkpoint waits to be written.
    pub fn has_prepared(&self) -> bool {
        self.prepared.is_some()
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

    /// Keeps the segments that compaction has replaced until the next checkpoint, and makes that due.
    pub fn hold_replaced(&mut self, segments: Vec<Segment>) {
        self.replaced.extend(segments);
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
        removals: &mut Removals,
    ) -> io::Result<u64> {
        disk.replace(&dir.join(names::CHECKPOINT), &checkpoint.to_bytes())?;
        self.offset = checkpoint.offset;
        self.change = durability.touch_derived();
        self.is_outdated = false;

        removals.queue(std::mem::take(&mut self.replaced), self.change);
        Ok(self.change)
    }

    /// Whether the checkpoint on disk no longer describes a log that ends at `log_end`.
    pub fn is_due(&self, log_end: Offset) -> bool {
        self.offset != log_end || self.is_outdated
    }

    pub fn prepare(&mut self, checkpoint: Checkpoint) {
        self.prepared = Some(checkpoint);
    }

    /// Takes the prepared checkpoint if everything that it lists is durable.
    pub fn take_writable(&mut self, durability: &Durability) -> Option<Checkpoint> {
        // The offset alone does not suffice: a new, empty segment may not be durable although all records are.
        let are_files_durable = durability.is_change_synced(self.awaited_change);
        self.prepared.take_if(|prepared| {
            let is_covered = are_files_durable && prepared.offset <= durability.flushed();
            is_covered || planted::is(Bug::CheckpointAheadOfSync)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::log::fixtures::{bases, dir, sync_up_to, three_segments};

    fn checkpoint_at(offset: i64) -> Checkpoint {
        Checkpoint {
            offset: Offset(offset),
            cleaned: Offset(0),
            segments: Vec::new(),
            producers: Default::default(),
            ended: Default::default(),
            epochs: Some(Default::default()),
        }
    }

    #[test]
    fn a_checkpoint_waits_for_its_records_and_its_files() {
        for (flushed, has_new_file, is_writable) in [(11, false, false), (12, true, false), (12, false, true)] {
            let mut durability = Durability::new(Offset(flushed));
            let mut checkpointer = Checkpointer::default();
            if has_new_file {
                checkpointer.wait_for(durability.touch_directory());
            }
            checkpointer.prepare(checkpoint_at(12));
            assert_eq!(checkpointer.take_writable(&durability).is_some(), is_writable);
        }
    }

    #[test]
    fn replaced_segments_stay_until_a_checkpoint_without_them_is_durable() {
        let (mut disk, mut segments) = three_segments();
        let mut durability = Durability::new(Offset(12));
        let mut removals = Removals::default();
        let mut checkpointer = Checkpointer::recovered(Offset(12), 0, false);
        checkpointer.prepare(checkpoint_at(12));

        checkpointer.hold_replaced(segments.take_before(Offset(4)));
        assert!(!checkpointer.has_prepared(), "that one lists the replaced segment");
        assert!(checkpointer.is_due(Offset(12)));

        checkpointer.write(&mut disk, &dir(), &checkpoint_at(12), &mut durability, &mut removals).unwrap();
        assert!(removals.take_removable(&durability).is_none());
        sync_up_to(&disk, &mut durability, 12);
        assert_eq!(bases(&removals.take_removable(&durability)), [0]);
    }
}
