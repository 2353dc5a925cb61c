//! A log whose older records are in tiered storage. Its start offset is then only the *local* start.
//!
//! A new replica begins in the middle of such a partition, with the producers' state that its leader had there. One file
//! holds both that offset and the state, so no crash leaves a log that starts there without it.

use std::io;

use bytes::Bytes;
use highwater_base::ids::{LeaderEpoch, Offset};
use highwater_base::time::WallMs;
use highwater_wire::records::BatchHeader;

use super::producers::Producers;
use super::rollback::SNAPSHOT_BYTES_MAX;
use super::{Log, LogConfig, Segment, names};
use crate::disk::{Disk, LogPath, read_file};

/// Their state takes up to 48 KiB in each root of a manifest.
const UPLOADED_PRODUCERS_MAX: usize = 256;

/// Where a new log starts.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LogStart {
    /// Its first offset.
    pub offset: Offset,
    /// The result of [`Log::producers_at`] for that offset, or nothing.
    pub producers: Bytes,
}

/// Limits on the age of a segment, and on the bytes that follow it. Either suffices, and `None` is no limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct AgeLimit {
    /// The age of its newest record, in milliseconds.
    pub ms: Option<u64>,
    /// The size of all newer records.
    pub bytes: Option<u64>,
}

impl Log {
    /// Creates an empty log at `start`.
    ///
    /// # Errors
    /// As [`Self::create`].
    pub fn create_from(disk: &mut dyn Disk, dir: LogPath, config: LogConfig, start: &LogStart) -> io::Result<Self> {
        let Ok(producers) = Producers::from_bytes(&start.producers, start.offset) else {
            return Self::create_at(disk, dir, config, start.offset);
        };
        disk.create_dir(&dir)?;
        disk.replace(&dir.join(names::INITIAL_PRODUCERS), &start.producers)?;
        Ok(Self { producers, ..Self::create_segment(disk, dir, config, start.offset)? })
    }

    /// The highest offset up to `offset` at which the producers' state is stored, or else where the log starts.
    pub fn snapshot_offset(&self, offset: Offset) -> Offset {
        self.segments.range(..=offset).next_back().map_or(self.start_batch, |(base, _)| self.start_batch.max(*base))
    }

    /// The producers' state before `offset`, for a replica that starts there.
    ///
    /// # Errors
    /// An I/O error; [`io::ErrorKind::InvalidData`] if the state cannot be known.
    pub fn producers_at(&self, disk: &mut dyn Disk, offset: Offset) -> io::Result<Bytes> {
        Ok(self.producers_before(disk, offset)?.producers.to_bytes(offset).into())
    }

    /// The leader epochs after this one, or all, and where they begin.
    pub fn epochs_after(&self, epoch: Option<LeaderEpoch>) -> impl Iterator<Item = (LeaderEpoch, Offset)> {
        self.epochs.after(epoch)
    }

    /// The base offset of the active segment.
    pub fn active_base(&self) -> Offset {
        self.active().base
    }

    /// Whether segments below the start, or their files, are yet to be removed.
    pub fn has_deleted_segments(&self) -> bool {
        let is_deleted = |first: &Segment| !first.is_empty() && first.next <= self.start;
        !self.removing.is_empty() || self.segments.values().next().is_some_and(is_deleted)
    }

    /// The end of the oldest segments that have reached `limit` and end at or below `end`, or the log's start.
    pub fn aged_end(&self, limit: AgeLimit, now: WallMs, end: Offset) -> Offset {
        let mut newer_bytes = limit.bytes.map_or(0, |_| self.size_bytes());
        let mut aged_end = self.start;
        for segment in self.segments.values().take_while(|segment| segment.next <= end) {
            newer_bytes = newer_bytes.saturating_sub(segment.size);
            let is_aged = limit.is_reached(now, segment.newest_time().unwrap_or(now.0), newer_bytes);
            if !is_aged && segment.next > self.start && !segment.is_emptied() {
                break;
            }
            aged_end = aged_end.max(segment.next);
        }
        aged_end
    }

    /// A lower bound of the bytes from `offset` on: those of the segments that begin there or later.
    pub fn whole_segment_bytes_from(&self, offset: Offset) -> u64 {
        self.segments.range(offset..).map(|(_, segment)| segment.size).sum()
    }

    /// The segments that end above `offset`.
    pub(super) fn segments_from(&self, offset: Offset) -> impl Iterator<Item = &Segment> {
        let first = self.segments.range(..=offset).next_back().map_or(offset, |(base, _)| *base);
        self.segments.range(first..).map(|(_, segment)| segment).filter(move |segment| segment.next > offset)
    }
}

impl AgeLimit {
    /// Whether records have reached the limit, whose newest is from `newest_ms`, and which `newer_bytes` follow.
    pub fn is_reached(self, now: WallMs, newest_ms: i64, newer_bytes: u64) -> bool {
        let age_ms = u64::try_from(now.0.saturating_sub(newest_ms)).unwrap_or(0);
        self.ms.is_some_and(|limit| age_ms > limit) || self.bytes.is_some_and(|limit| newer_bytes >= limit)
    }
}

impl From<Offset> for LogStart {
    fn from(offset: Offset) -> Self {
        Self { offset, producers: Bytes::new() }
    }
}

/// Continues the state of the most recent producers over uploaded batches, as a [`LogStart`] after them needs it. `before`
/// is the previous result, and is ignored after a gap.
///
/// No transaction is open in it: those of uploaded batches have ended, even if their markers come later.
pub fn uploaded_producers(before: &[u8], headers: impl Iterator<Item = BatchHeader>) -> Bytes {
    let mut headers = headers.peekable();
    let Some(first) = headers.peek() else { return Bytes::copy_from_slice(before) };
    let mut end = Offset(first.base_offset);
    let mut producers = Producers::from_bytes(before, end).unwrap_or_default();
    for header in headers {
        producers.update(&header, None);
        end = Offset(header.next_offset());
    }

    producers.retain_newest(UPLOADED_PRODUCERS_MAX);
    if producers.is_empty() { Bytes::new() } else { producers.to_bytes(end).into() }
}

/// The state with which the log in `dir` was created, if it was created at `base` with one.
pub(super) fn initial_producers(disk: &mut dyn Disk, dir: &LogPath, base: Offset) -> io::Result<Option<Producers>> {
    if base == Offset(0) {
        return Ok(None);
    }
    let bytes = read_file(disk, &dir.join(names::INITIAL_PRODUCERS), SNAPSHOT_BYTES_MAX)?;
    Ok(bytes.and_then(|bytes| Producers::from_bytes(&bytes, base).ok()))
}
