//! Which records a leader uploads, and which have expired.

use std::ops::Range;
use std::time::Duration;

use super::Host;
use crate::config::TierConfig;
use crate::disk::space::{SpaceLevel, SpaceReport};
use crate::ids::Offset;
use crate::log::AgeLimit;
use crate::metadata::remote::{RemoteLog, Span};
use crate::partition::Replica;
use crate::planted::{self, Bug};
use crate::time::WallMs;

/// Uploaded segments go early within a quarter of the disk of its low level, and within at most so many bytes.
const HEADROOM_BYTES_MAX: u64 = 4 << 30;

/// How urgently the disk needs space.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Pressure {
    None,
    /// It would soon be low.
    Rising,
    /// Records are rejected.
    Full,
}

/// Decides which of the oldest extents have expired.
#[derive(Clone)]
pub(super) struct Expiry {
    limit: AgeLimit,
    /// If retention waits for share groups: the limit for the records from `processed_end` on.
    limit_for_jobs: Option<AgeLimit>,
    processed_end: i64,
    now: WallMs,
    start: i64,
    /// The size of both tiers, without what has expired so far.
    bytes: u64,
}

impl Pressure {
    pub fn of(report: Option<SpaceReport>) -> Self {
        let Some(SpaceReport { space, threshold, level, .. }) = report else { return Self::None };
        let wanted = SpaceLevel::Low.exit(threshold).saturating_add((space.total / 4).min(HEADROOM_BYTES_MAX));
        match level {
            SpaceLevel::Full => Self::Full,
            SpaceLevel::Ample | SpaceLevel::Low if space.usable < wanted => Self::Rising,
            SpaceLevel::Ample | SpaceLevel::Low => Self::None,
        }
    }

    /// The bytes that are worth an upload.
    pub fn upload_bytes_min(self, extent_bytes: u64) -> u64 {
        match self {
            Self::None => extent_bytes,
            Self::Rising => extent_bytes / 4,
            Self::Full => 1,
        }
    }
}

impl Expiry {
    pub fn new(
        host: &Host<'_>,
        replica: &Replica,
        config: &TierConfig,
        pointer: &RemoteLog,
        failed_bytes: u64,
    ) -> Self {
        let counted_from = if planted::is(Bug::TierBytesCountedTwice) { Offset(0) } else { pointer.end() };
        let mut bytes = pointer.manifest.total.bytes + replica.log.whole_segment_bytes_from(counted_from);
        if failed_bytes > 0 && planted::is(Bug::TierFailedUploadCounted) {
            bytes += failed_bytes;
        }
        let limit_for_jobs = host.image.retention_for_jobs(&replica.state.topic);
        Self {
            limit: retention(host, config),
            limit_for_jobs: limit_for_jobs.map(|limit| host.replicas.leaps().extended(host.now.wall, limit)),
            processed_end: 0,
            now: host.now.wall,
            start: pointer.start,
            bytes,
        }
    }

    /// The same, if no share group needs the records below an offset.
    pub fn with_processed_end(self, end: Offset) -> Self {
        Self { processed_end: end.0, ..self }
    }

    /// Whether the oldest extent that is left has expired. If so, it no longer counts.
    pub fn take(&mut self, oldest: &Span) -> bool {
        let newer_bytes = self.bytes.saturating_sub(oldest.bytes);
        let is_reached = |limit: AgeLimit| limit.is_reached(self.now, oldest.newest_ms, newer_bytes);
        let is_needed = oldest.end > self.processed_end && !self.limit_for_jobs.is_none_or(is_reached);
        let has_expired = oldest.end <= self.start || is_reached(self.limit) && !is_needed;
        if has_expired {
            self.bytes = newer_bytes;
        }
        has_expired
    }
}

/// The limits of both tiers together. That of age does not apply until the brokers have compared their clocks.
pub(super) fn retention(host: &Host<'_>, config: &TierConfig) -> AgeLimit {
    let limit = AgeLimit { ms: config.retention.ms.filter(|_| host.is_time_known), ..config.retention };
    host.replicas.leaps().extended(host.now.wall, limit)
}

/// The offsets that the topic's settings allow to be uploaded, including those of open transactions.
pub(super) fn eligible(now: WallMs, replica: &Replica, config: &TierConfig, pressure: Pressure) -> Range<Offset> {
    let from = replica.pointer().map_or(Offset(0), |pointer| pointer.end()).max(replica.log.start_offset());
    let end = match config.copy_lag {
        _ if config.is_copy_disabled => from,
        Some(lag) if pressure == Pressure::None => replica.log.aged_end(lag, now, replica.high_watermark),
        Some(_) | None => replica.high_watermark,
    };
    from..end.max(from)
}

/// The offsets to upload now: stable ones that are overdue, fill an extent, or keep a segment on the disk. The oldest
/// has `waited` for its upload.
pub(super) fn due(
    host: &Host<'_>,
    replica: &Replica,
    config: &TierConfig,
    pressure: Pressure,
    waited: Duration,
) -> Option<Range<Offset>> {
    let Range { start, mut end } = eligible(host.now.wall, replica, config, pressure);
    let stable = replica.last_stable_offset();
    if stable < end && !planted::is(Bug::TierUploadsUnstable) {
        end = stable;
    }
    if start >= end {
        return None;
    }

    // If the leader's clock is behind, records may be beyond local retention when they arrive. Each would be an upload.
    let ms = config.local_retention.ms.filter(|ms| waited + super::TICK >= Duration::from_millis(*ms));
    let local_retention = AgeLimit { ms, ..config.local_retention };

    let log = &replica.log;
    let is_due = waited >= host.config.remote.upload_interval
        || start < log.snapshot_offset(end)
        || log.bytes_between(start, end) >= pressure.upload_bytes_min(host.config.remote.extent_bytes)
        || log.aged_end(local_retention, host.now.wall, end) > start;
    is_due.then_some(start..end)
}
