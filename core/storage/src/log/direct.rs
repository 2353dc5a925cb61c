//! Which appends bypass the page cache, and what follows from that for a log.
//!
//! A log under bulk traffic appends [directly](Disk::append_direct), and each sync writes the new bytes once, to the
//! segment. Other appends go to the page cache, and are made durable by the WAL or an fsync. Both kinds may share a
//! block: the later one writes the whole block again, with the earlier bytes unchanged.
//!
//! Invariants:
//! * What is in the WAL is in the page cache too, and so is all that precedes it or it is synced. A log therefore has
//!   no [`Tail`](super::Tail) while it [depends on its next sync](DirectAppends::depends_on_sync).
//! * Only the active segment stays padded. A roll trims the previous one, and the sync that first covers a later batch
//!   covers that too. So recovery meets no padding below its floor, and truncates it elsewhere like a torn write.
//! * A log that was quiet for [`BULK_PAUSE_MAX`], or was shut down cleanly, has no padding after its next sync.

use std::io;

use highwater_base::ids::{FileId, Offset};
use highwater_base::limits::BULK_PAUSE_MAX;
use highwater_base::planted::{self, Bug};
use highwater_base::time::Instant;

use super::durability::Durability;
use crate::disk::Disk;

/// The moving average weights the newest append by `1 / SMOOTHING`, and caps it at `SMOOTHING` times the threshold.
/// While direct appends are unsynced, later ones join them until the average is below `threshold / SMOOTHING`.
const SMOOTHING: u64 = 4;

/// How an append reaches the disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum WritePath {
    PageCache,
    Direct,
}

impl WritePath {
    pub fn append(self, disk: &mut dyn Disk, file: FileId, parts: &[&[u8]]) -> io::Result<u64> {
        match self {
            Self::PageCache => disk.append(file, parts),
            Self::Direct => disk.append_direct(file, parts),
        }
    }
}

/// How a shard makes the large appends of all its logs durable. Small ones always go to the WAL.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum WritePolicy {
    /// Each log decides by its own pending bytes.
    #[default]
    PerLog,
    /// In the WAL, so none is direct.
    Wal,
    /// In the segments. Half of the threshold suffices for direct appends, so that logs near it take the same path.
    Segments,
}

/// What a log's owner knows when it submits a sync.
#[derive(Clone, Copy, Debug)]
pub struct SyncContext {
    /// The time.
    pub now: Instant,
    /// How many bytes of spare files the log may have.
    pub spare_bytes_max: u64,
    /// Whether the log must release all space that its records do not need: at a shutdown, and on a full disk.
    pub releases_space: bool,
}

/// A log's recent direct appends.
#[derive(Debug, Default)]
pub(super) struct DirectAppends {
    policy: WritePolicy,
    /// The moving average of the unsynced bytes after each append.
    pending_bytes: u64,
    /// The offset after the last direct append.
    end: Offset,
    /// The last change that, like a direct append, was left to a sync: a lazy truncation, or a new log's start offset.
    deferred_change: u64,
    /// Whether the active segment may be padded.
    is_padded: bool,
    /// Whether there was bulk traffic since the last sync was submitted.
    is_bulk: bool,
    /// When the last sync of bulk traffic was submitted.
    bulk_at: Option<Instant>,
}

impl DirectAppends {
    /// For a new log, whose records a kill would lose until this change is synced.
    pub fn after(deferred_change: u64) -> Self {
        if deferred_change > 0 && planted::is(Bug::InitialStartUnsynced) {
            return Self::default();
        }
        Self { deferred_change, ..Self::default() }
    }

    pub fn set_policy(&mut self, policy: WritePolicy) {
        self.policy = policy;
    }

    /// Whether the active segment may be padded.
    pub fn is_padded(&self) -> bool {
        self.is_padded
    }

    /// Whether a sync of bulk traffic was submitted recently.
    pub fn has_bulk_traffic(&self, now: Instant) -> bool {
        self.bulk_at.is_some_and(|at| now - at < BULK_PAUSE_MAX)
    }

    /// Whether a direct append or a deferred change is unsynced, so that a killed process could lose it.
    pub fn depends_on_sync(&self, durability: &Durability) -> bool {
        self.end > durability.flushed() || !durability.is_change_synced(self.deferred_change)
    }

    /// Decides how a batch of `len` bytes is appended to a segment of `segment_size` bytes, in a log whose
    /// `log.direct.io.min.bytes` is `threshold`.
    pub fn choose_path(
        &mut self,
        threshold: u64,
        len: u64,
        segment_size: u64,
        durability: &Durability,
        is_recycling: bool,
    ) -> WritePath {
        let threshold = match self.policy {
            WritePolicy::PerLog => threshold,
            WritePolicy::Segments => threshold.div_ceil(2),
            WritePolicy::Wal if is_recycling => return self.choose_direct(),
            WritePolicy::Wal => return WritePath::PageCache,
        };

        let unsynced = durability.tail_start().map_or(0, |(position, _)| segment_size - position);
        let pending = (unsynced + len).min(SMOOTHING * threshold);
        let average = ((SMOOTHING - 1) * self.pending_bytes + pending).div_ceil(SMOOTHING);
        self.pending_bytes = average;
        self.is_bulk |= average >= threshold;

        // An append through the page cache would wait for the unsynced direct ones.
        let joins = self.depends_on_sync(durability) && average >= threshold / SMOOTHING;
        if average < threshold && !joins && !is_recycling {
            return WritePath::PageCache;
        }
        self.choose_direct()
    }

    fn choose_direct(&mut self) -> WritePath {
        self.is_padded = true;
        WritePath::Direct
    }

    /// A direct append has reached the offset `end`.
    pub fn note_append(&mut self, end: Offset) {
        self.end = end;
    }

    /// The log was truncated to `end`.
    pub fn truncate(&mut self, end: Offset) {
        self.end = self.end.min(end);
    }

    /// A `change` was left to the next sync, as a direct append is.
    pub fn defer(&mut self, change: u64) {
        self.deferred_change = change;
    }

    /// Makes the next sync remove the padding of the active segment, which is in `file`.
    pub fn trim(&mut self, disk: &mut dyn Disk, durability: &mut Durability, file: FileId) {
        if !std::mem::take(&mut self.is_padded) {
            return;
        }
        disk.trim(file);
        if !planted::is(Bug::TrimNotSynced) {
            durability.touch(file);
        }
    }

    /// Trims the segment in `closed`. The next one is padded from its start if it reuses a spare.
    pub fn roll(&mut self, disk: &mut dyn Disk, durability: &mut Durability, closed: FileId, is_next_recycled: bool) {
        self.trim(disk, durability, closed);
        self.is_padded = is_next_recycled;
    }

    /// A sync is submitted.
    pub fn note_sync(&mut self, now: Instant) {
        if std::mem::take(&mut self.is_bulk) {
            self.bulk_at = Some(now);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_policy_and_recycling_decide_the_path_of_steady_appends() {
        let cases = [
            (WritePolicy::PerLog, 600, false, WritePath::PageCache),
            (WritePolicy::PerLog, 2000, false, WritePath::Direct),
            (WritePolicy::PerLog, 1, true, WritePath::Direct),
            (WritePolicy::Segments, 600, false, WritePath::Direct),
            (WritePolicy::Wal, 2000, false, WritePath::PageCache),
            (WritePolicy::Wal, 1, true, WritePath::Direct),
        ];
        let durability = Durability::new(Offset(0));
        for (policy, len, is_recycling, expected) in cases {
            let mut direct = DirectAppends::default();
            direct.set_policy(policy);
            let paths: Vec<_> = (0..20).map(|_| direct.choose_path(1000, len, 0, &durability, is_recycling)).collect();
            assert_eq!(paths.last(), Some(&expected), "{policy:?}, {len} bytes");
            assert_eq!(direct.is_padded(), expected == WritePath::Direct);
        }
    }

    #[test]
    fn a_smaller_append_joins_direct_ones_only_while_they_are_unsynced() {
        for (flushed, expected) in [(0, WritePath::Direct), (5, WritePath::PageCache)] {
            let durability = Durability::new(Offset(flushed));
            let mut direct = DirectAppends::default();
            assert_eq!(direct.choose_path(1000, 4000, 0, &durability, false), WritePath::Direct);
            direct.note_append(Offset(5));
            assert_eq!(direct.choose_path(1000, 10, 0, &durability, false), expected);
        }
    }
}
