//! Selects the segments to compact, and groups those that are merged.

use std::collections::VecDeque;

use highwater_base::ids::Offset;
use highwater_base::planted::{self, Bug};
use highwater_base::time::WallMs;

use crate::log::config::LogConfig;
use crate::log::segments::Segments;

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
    /// The closed segments from `first_dirty` on that are old enough, and end at or below `stable` and `checkpointed`.
    pub(in crate::log) fn find(
        segments: &Segments,
        config: &LogConfig,
        first_dirty: Offset,
        stable: Offset,
        checkpointed: Offset,
        now: WallMs,
    ) -> Option<Self> {
        let newest = now.0.saturating_sub(config.min_compaction_lag_ms);
        let oldest = now.0.saturating_sub(config.max_compaction_lag_ms);

        let mut found = Self { until: first_dirty, clean_bytes: 0, dirty_bytes: 0, is_overdue: false };
        for segment in segments.closed() {
            if segment.next <= first_dirty {
                found.clean_bytes += segment.size;
                continue;
            }

            let is_too_new = config.min_compaction_lag_ms > 0 && segment.newest_time().is_none_or(|time| time > newest);
            let stable = if planted::is(Bug::CompactionPastWatermark) { checkpointed } else { stable };
            if segment.next > stable.min(checkpointed) || is_too_new {
                break;
            }

            found.dirty_bytes += segment.size;
            found.until = segment.next;
            found.is_overdue |= segment.first_timestamp.is_some_and(|first| first < oldest);
        }
        (found.dirty_bytes > 0).then_some(found)
    }

    /// The fraction of the bytes that would be compacted for the first time.
    pub fn dirty_ratio(&self) -> f64 {
        self.dirty_bytes as f64 / (self.clean_bytes + self.dirty_bytes) as f64
    }
}

/// Groups adjacent segments that fit into one. It takes those that begin below `end` and end at or below `until`.
pub(super) fn groups(segments: &Segments, end: Offset, until: Offset, size_max: u64) -> VecDeque<Vec<Offset>> {
    let mut groups: VecDeque<Vec<Offset>> = VecDeque::new();
    let mut size = 0;
    for segment in segments.range(..end).filter(|segment| segment.next <= until) {
        size += segment.size;
        match groups.back_mut() {
            Some(group) if size <= size_max && segments[group[0]].relative(segment.next).is_some() => {
                group.push(segment.base)
            }
            _ => {
                groups.push_back(vec![segment.base]);
                size = segment.size;
            }
        }
    }
    groups
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::log::fixtures::three_segments;

    #[test]
    fn only_closed_stable_checkpointed_and_old_segments_are_cleanable() {
        let (_, segments) = three_segments();
        let cases = [
            ("all closed ones", 0, 12, 12, 0, Some(8)),
            ("nothing is dirty", 8, 12, 12, 0, None),
            ("unstable records", 0, 7, 12, 0, Some(4)),
            ("beyond the checkpoint", 0, 12, 7, 0, Some(4)),
            ("too new", 0, 12, 12, 1500, Some(4)),
        ];
        for (case, first_dirty, stable, checkpointed, min_compaction_lag_ms, expected) in cases {
            let config = LogConfig { min_compaction_lag_ms, ..LogConfig::default() };
            let found = Cleanable::find(
                &segments,
                &config,
                Offset(first_dirty),
                Offset(stable),
                Offset(checkpointed),
                WallMs(3000),
            );
            assert_eq!(found.map(|cleanable| cleanable.until.0), expected, "{case}");
        }
    }
}
