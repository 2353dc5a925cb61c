//! A replica's view of both tiers. Without a pointer, each method gives what the log alone does.

use std::io;
use std::sync::Arc;

use crate::config::TierConfig;
use crate::disk::Disk;
use crate::ids::{LeaderEpoch, Offset};
use crate::log::{TimestampAnswer, TimestampSearch};
use crate::metadata::remote::RemoteLog;
use crate::partition::replica::Replica;
use crate::planted::{self, Bug};
use crate::remote::cache::{Cache, Miss, Source};
use crate::time::Instant;

/// What the metadata says of a tiered partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Tier {
    /// Its topic's settings.
    pub config: TierConfig,
    /// Its committed pointer, once its leader has asked for one.
    pub pointer: Option<Arc<RemoteLog>>,
}

impl Replica {
    pub(crate) fn pointer(&self) -> Option<&Arc<RemoteLog>> {
        self.state.tier.as_ref()?.pointer.as_ref()
    }

    /// The first offset that can be read from either tier.
    pub(crate) fn start_offset(&self) -> Offset {
        self.pointer().map_or(self.log.start_offset(), |pointer| Offset(pointer.start).min(self.high_watermark))
    }

    /// The tiered records, if only they have `offset`.
    pub(crate) fn remote_source(&self, offset: Offset) -> Option<Source> {
        let local_start = self.log.start_offset().0;
        let has_it = |pointer: &&Arc<RemoteLog>| {
            (pointer.start..local_start.min(pointer.manifest.total.end)).contains(&offset.0)
        };
        let log = Arc::clone(self.pointer().filter(has_it)?);
        Some(Source { log, keys: self.log.keys().cloned(), local_start })
    }

    /// The epoch of the record at `offset`.
    pub(super) fn epoch_at(&self, offset: Offset) -> Option<LeaderEpoch> {
        self.log.epoch_at(offset).or_else(|| self.pointer()?.epoch_at(offset))
    }

    /// As [`Log::end_offset_for_epoch`](crate::log::Log::end_offset_for_epoch). For an epoch whose successor the pointer
    /// omits, the end is too high.
    pub(crate) fn end_offset_for_epoch(&self, epoch: LeaderEpoch) -> Option<(LeaderEpoch, Offset)> {
        let local = self.log.end_offset_for_epoch(epoch)?;
        let Some(pointer) = self.pointer().filter(|_| self.log.starts_after(epoch)) else { return Some(local) };
        let next = pointer.manifest.epochs.iter().find(|start| start.epoch > epoch.0);
        Some(next.map_or(local, |next| (epoch, Offset(next.offset))))
    }

    /// As [`Log::records_end`](crate::log::Log::records_end). All tiered batches count as records.
    pub(crate) fn records_end(&self, disk: &dyn Disk) -> io::Result<Offset> {
        let remote_end = self.remote_source(self.start_offset()).map_or(0, |source| source.local_start);
        Ok(self.log.records_end(disk, self.high_watermark)?.max(Offset(remote_end)))
    }

    /// The largest timestamp of any record; -1 if there is none.
    pub(super) fn largest_timestamp(&self) -> i64 {
        let remote =
            self.remote_source(self.start_offset()).map_or(-1, |source| source.log.manifest.total.max_timestamp);
        self.log.largest_timestamp().max(remote)
    }

    /// Looks for the first record whose timestamp is at least `timestamp`.
    pub(super) fn find_timestamp(
        &self,
        now: Instant,
        disk: &dyn Disk,
        cache: &mut Cache,
        timestamp: i64,
    ) -> io::Result<Result<TimestampAnswer, Miss>> {
        let local = self.log.find_timestamp(disk, timestamp)?;
        let start = self.start_offset();
        let Some(source) = self.remote_source(start) else { return Ok(Ok(local)) };
        let blocks = cache.blocks_with(now, &source, timestamp);
        Ok(blocks.map(|slices| TimestampAnswer::Search(TimestampSearch::before(local, slices, timestamp, start))))
    }

    /// Raises a new leader's high watermark over what is uploaded or deleted, since only committed records are.
    pub(super) fn commit_to_pointer(&mut self, disk: &dyn Disk) {
        let Some(pointer) = self.pointer().filter(|pointer| pointer.end() > self.high_watermark) else { return };
        let mut end = pointer.end();
        // DeleteRecords can end inside a batch. If that is unreadable, its next reader reports the error.
        if pointer.start > pointer.manifest.total.end
            && let Ok(Some(batch)) = self.log.batch_around(disk, end)
            && !planted::is(Bug::TierWatermarkInsideBatch)
        {
            end = batch.end;
        }
        self.high_watermark = end;
    }

    /// Where a follower of this leader starts a new log.
    pub(super) fn tail_offset(&self) -> Option<Offset> {
        Some(self.log.snapshot_offset(self.pointer()?.end()))
    }

    /// The pointer at whose end this replica must start again before it can lead, if its log does not continue there.
    pub(super) fn required_restart(&self) -> Option<&Arc<RemoteLog>> {
        let pointer = self.pointer()?;
        let last = pointer.end().advanced(-1);
        let overlaps = pointer.has_records() && self.log.start_offset() <= last;
        // A crash can undo an eviction, but keep the checkpoint that has dropped the epochs of those records.
        let epochs = self.log.epoch_at(last).zip(pointer.epoch_at(last));
        let differs = |(local, uploaded)| local != uploaded;
        let diverges = overlaps && epochs.map_or_else(|| planted::is(Bug::TierUnknownEpochDiverges), differs);
        (diverges || self.log.end_offset() < pointer.end()).then_some(pointer)
    }
}
