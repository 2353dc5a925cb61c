//! Selects the segments to compact, and groups those that are merged.

use std::collections::{BTreeMap, VecDeque};
use std::io;

use highwater_base::ids::Offset;
use highwater_base::planted::{self, Bug};
use highwater_base::time::Now;

use super::super::{Log, Segment};
use crate::disk::Disk;

/// The part of a log that a compaction would process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Cleanable {
    /// Segments that end at or below this may be compacted.
    pub(in crate::log) until: Offset,
    /// The size of the segments that were compacted before.
    pub clean_bytes: u64,
    /// The size of the segments that would be compacted for the first time.
    pub dirty_bytes: u64,
    /// Whether a dirty segment is older than `max.compaction.lag.ms`.
    pub is_overdue: bool,
}

impl Cleanable {
    /// The fraction of the bytes that would be compacted for the first time.
    pub fn dirty_ratio(&self) -> f64 {
        self.dirty_bytes as f64 / (self.clean_bytes + self.dirty_bytes) as f64
    }
}

impl Log {
    /// The part of the log that may be compacted now, if any. It ends at or below `stable`, above which records may
    /// still be truncated or aborted.
    pub fn cleanable(&self, now: Now, stable: Offset) -> Option<Cleanable> {
        let is_durable = self.checkpointer.is_durable(&self.durability);
        // A file that awaits removal may have the name that an output segment would get.
        if !self.config.compact || self.compactor.is_uncleanable() || !is_durable || !self.removing.is_empty() {
            return None;
        }

        let first_dirty = self.first_dirty();
        let newest = now.wall.0.saturating_sub(self.config.min_compaction_lag_ms);
        let oldest = now.wall.0.saturating_sub(self.config.max_compaction_lag_ms);

        let mut found = Cleanable { until: first_dirty, clean_bytes: 0, dirty_bytes: 0, is_overdue: false };
        for segment in self.closed() {
            if segment.next <= first_dirty {
                found.clean_bytes += segment.size;
                continue;
            }

            let is_too_new = self.config.min_compaction_lag_ms > 0 && segment.max_timestamp > newest;
            let stable = if planted::is(Bug::CompactionPastWatermark) { self.checkpointed() } else { stable };
            if segment.next > stable.min(self.checkpointed()) || is_too_new {
                break;
            }

            found.dirty_bytes += segment.size;
            found.until = segment.next;
            found.is_overdue |= segment.first_timestamp.is_some_and(|first| first < oldest);
        }
        (found.dirty_bytes > 0).then_some(found)
    }

    /// Whether [`Self::checkpoint`] has work other than new appends: an outdated checkpoint, files to remove, or closed
    /// segments that a checkpoint must list before they can be compacted.
    pub fn awaits_checkpoint(&self) -> bool {
        let is_covered = || self.closed().next_back().is_none_or(|segment| segment.next <= self.checkpointed());
        self.checkpointer.is_outdated() || !self.removing.is_empty() || self.config.compact && !is_covered()
    }

    /// Whether compaction waits for a checkpoint to be written or synced.
    pub fn is_checkpoint_pending(&self) -> bool {
        let is_durable = self.checkpointer.is_durable(&self.durability);
        self.config.compact && (self.awaits_checkpoint() || !is_durable)
    }

    /// Closes the active segment if its records have waited for `max.compaction.lag.ms`. Returns the next one's first
    /// offset.
    ///
    /// # Errors
    /// An I/O error.
    pub fn roll_for_compaction(&mut self, disk: &mut dyn Disk, now: Now) -> io::Result<Option<Offset>> {
        if self.must_roll_for_compaction(now) { self.roll(disk).map(Some) } else { Ok(None) }
    }

    /// Whether [`Self::roll_for_compaction`] would close the active segment.
    pub fn must_roll_for_compaction(&self, now: Now) -> bool {
        let oldest = now.wall.0.saturating_sub(self.config.max_compaction_lag_ms);
        self.config.compact && self.active().first_timestamp.is_some_and(|first| first < oldest)
    }

    /// The first offset that has not been through a compaction.
    pub(super) fn first_dirty(&self) -> Offset {
        self.compactor.cleaned_offset().max(self.start)
    }

    fn closed(&self) -> impl DoubleEndedIterator<Item = &Segment> {
        let mut segments = self.segments.values();
        segments.next_back();
        segments
    }
}

/// Groups adjacent segments that fit into one. It takes those that begin below `end` and end at or below `until`.
pub(super) fn groups(
    segments: &BTreeMap<Offset, Segment>,
    end: Offset,
    until: Offset,
    size_max: u64,
) -> VecDeque<Vec<Offset>> {
    let mut groups: VecDeque<Vec<Offset>> = VecDeque::new();
    let mut size = 0;
    for (base, segment) in segments.range(..end).filter(|(_, segment)| segment.next <= until) {
        size += segment.size;
        match groups.back_mut() {
            Some(group) if size <= size_max && segments[&group[0]].relative(segment.next).is_some() => {
                group.push(*base)
            }
            _ => {
                groups.push_back(vec![*base]);
                size = segment.size;
            }
        }
    }
    groups
}
