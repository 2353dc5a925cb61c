//! Truncating a log to the point where it diverges from the leader's.
//!
//! Power loss may undo an unsynced truncation, and independently any write next to it. Truncating below the durable
//! offset therefore takes two steps. The first lowers the offset that the log claims as durable. Once that is synced,
//! the second truncates. A crash in between leaves a log that is merely too long.

use super::durability::Durability;
use super::rollback::RollbackPoint;

/// Tracks a log's pending truncation through its two steps, and the last completed one.
#[derive(Debug, Default)]
pub(super) struct Truncation {
    /// While a truncation is pending: the change that lowered the checkpoint for it, or 0 if that was low enough.
    pending: Option<u64>,
    /// The result of the background scan for the next truncation.
    rollback_point: Option<Box<RollbackPoint>>,
    /// The change that last truncated the log.
    last_change: u64,
}

impl Truncation {
    /// Whether a truncation is prepared. Meanwhile the log prepares no checkpoint and stops recycling segments.
    pub fn is_pending(&self) -> bool {
        self.pending.is_some()
    }

    /// Ends the wait for a prepared truncation, because it is carried out or the log has grown instead.
    pub fn clear_pending(&mut self) {
        self.pending = None;
    }

    /// Identifies the last truncation. A background read is stale if this has changed since it began.
    pub fn last_change(&self) -> u64 {
        self.last_change
    }

    /// Keeps the result of a background scan.
    pub fn set_rollback_point(&mut self, point: Box<RollbackPoint>) {
        self.rollback_point = Some(point);
    }

    /// The result of the background scan, unless a truncation may have replaced the batches that it read.
    pub fn rollback_point(&self) -> Option<&RollbackPoint> {
        self.rollback_point.as_deref().filter(|point| point.follows_truncation(self.last_change))
    }

    /// Makes a truncation pending. It still waits for a checkpoint that an earlier preparation has lowered.
    pub fn prepare(&mut self) {
        self.pending.get_or_insert(0);
    }

    /// Makes a truncation pending that waits for `change`, which has lowered the checkpoint.
    pub fn prepare_after(&mut self, change: u64) {
        self.pending = Some(change);
    }

    /// Whether no lowered checkpoint waits for its sync.
    pub fn is_ready(&self, durability: &Durability) -> bool {
        self.pending.is_none_or(|change| durability.is_change_synced(change))
    }

    pub fn discard_rollback_point(&mut self) {
        self.rollback_point = None;
    }

    /// Records that the files were truncated. Returns the change whose sync makes that durable.
    pub fn complete(&mut self, durability: &mut Durability) -> u64 {
        self.last_change = durability.touch_directory();
        self.last_change
    }
}
