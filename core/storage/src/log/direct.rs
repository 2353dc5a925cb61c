//! Which appends bypass the page cache, and what follows from that for a log.
//!
//! A log under bulk traffic appends [directly](Disk::append_direct), and each sync writes the new bytes once, to the
//! segment. Other appends go to the page cache, and are made durable by the WAL or an fsync. Both kinds may share a
//! block: the later one writes the whole block again, with the earlier bytes unchanged.
//!
//! Invariants:
//! * What is in the WAL is in the page cache too, and so is all that precedes it or it is synced. A log therefore has
//!   no [`Tail`](super::Tail) while it [depends on its next sync](Log::depends_on_sync).
//! * Only the active segment stays padded. A roll trims the previous one, and the sync that first covers a later batch
//!   covers that too. So recovery meets no padding below its floor, and truncates it elsewhere like a torn write.
//! * A log that was quiet for [`BULK_PAUSE_MAX`], or was shut down cleanly, has no padding after its next sync.

use std::io;

use highwater_base::ids::{FileId, Offset};
use highwater_base::limits::BULK_PAUSE_MAX;
use highwater_base::planted::{self, Bug};
use highwater_base::time::Instant;

use super::Log;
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
    pub end: Offset,
    /// The last change that, like a direct append, was left to a sync: a lazy truncation, or a new log's start offset.
    pub deferred_change: u64,
    /// Whether the active segment may be padded.
    pub is_padded: bool,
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

    /// A sync is submitted.
    pub fn note_sync(&mut self, now: Instant) {
        if std::mem::take(&mut self.is_bulk) {
            self.bulk_at = Some(now);
        }
    }
}

impl Log {
    /// Applies its shard's policy to the next appends.
    pub fn set_write_policy(&mut self, policy: WritePolicy) {
        self.direct.policy = policy;
    }

    /// Whether a killed process could lose the records that are not synced. If it undid a lazy truncation or a new
    /// log's start offset, a segment created since would no longer continue the log.
    pub fn depends_on_sync(&self) -> bool {
        self.direct.end > self.flushed_offset()
            || self.is_recycling()
            || !self.durability.is_change_synced(self.direct.deferred_change)
    }

    /// Whether it occupies space that [`SyncContext::releases_space`] would free.
    pub fn has_unused_space(&self) -> bool {
        self.direct.is_padded || self.is_recycling()
    }

    /// Must precede each [`Self::dirty`] of a log that may append directly.
    ///
    /// # Errors
    /// An I/O error other than a full disk.
    ///
    /// # Panics
    /// If a sync is under way.
    pub fn prepare_sync(&mut self, disk: &mut dyn Disk, context: SyncContext) -> io::Result<()> {
        assert!(!self.durability.is_syncing(), "a log that appends directly has one sync at a time");
        self.direct.note_sync(context.now);
        let is_bulk = self.direct.bulk_at.is_some_and(|at| context.now - at < BULK_PAUSE_MAX)
            && self.config.direct_bytes_min.is_some()
            && !context.releases_space;
        if !is_bulk {
            self.trim_active(disk);
        }
        self.advance_recycling(disk, context, is_bulk)
    }

    /// Decides how a batch of `len` bytes is appended.
    pub(super) fn choose_write_path(&mut self, len: u64) -> WritePath {
        let Some(threshold) = self.config.direct_bytes_min else { return WritePath::PageCache };
        let threshold = match self.direct.policy {
            WritePolicy::PerLog => threshold,
            WritePolicy::Segments => threshold.div_ceil(2),
            WritePolicy::Wal if self.is_recycling() => return self.choose_direct(),
            WritePolicy::Wal => return WritePath::PageCache,
        };

        let unsynced = self.durability.tail_start().map_or(0, |(position, _)| self.active().size - position);
        let pending = (unsynced + len).min(SMOOTHING * threshold);
        let average = ((SMOOTHING - 1) * self.direct.pending_bytes + pending).div_ceil(SMOOTHING);
        self.direct.pending_bytes = average;
        self.direct.is_bulk |= average >= threshold;

        // An append through the page cache would wait for the unsynced direct ones.
        let joins = self.depends_on_sync() && average >= threshold / SMOOTHING;
        if average < threshold && !joins && !self.is_recycling() {
            return WritePath::PageCache;
        }
        self.choose_direct()
    }

    fn choose_direct(&mut self) -> WritePath {
        self.direct.is_padded = true;
        WritePath::Direct
    }

    /// The position of the [`Tail`](super::Tail), and the change that precedes it.
    pub(super) fn tail_start(&self) -> Option<(u64, u64)> {
        let (durable_len, change) = self.durability.tail_start()?;
        let is_cached = !self.depends_on_sync() || planted::is(Bug::WalBehindDirect);
        is_cached.then(|| (durable_len.max(self.durability.wal_len()), change))
    }

    /// Makes the next sync remove the padding of the active segment.
    pub(super) fn trim_active(&mut self, disk: &mut dyn Disk) {
        if !std::mem::take(&mut self.direct.is_padded) {
            return;
        }
        let file = self.active().file;
        disk.trim(file);
        if !planted::is(Bug::TrimNotSynced) {
            self.durability.touch(file);
        }
    }
}
