//! Decides which of a log's oldest segments have expired: by age, by size, or after DeleteRecords.
//!
//! A segment's age counts from its last append or its largest timestamp, whichever is later. So records with old
//! timestamps stay for the whole retention time.
//!
//! Deliberately absent: I/O. The log removes what these functions select.

use highwater_base::ids::Offset;
use highwater_base::planted::{self, Bug};
use highwater_base::time::WallMs;

use super::config::LogConfig;
use super::segment::Segment;
use super::segments::Segments;

/// Limits on the age of a segment, and on the bytes that follow it. Either suffices, and `None` is no limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct AgeLimit {
    /// The age of its newest record, in milliseconds.
    pub ms: Option<u64>,
    /// The size of all newer records.
    pub bytes: Option<u64>,
}

impl AgeLimit {
    /// Whether records have reached the limit, whose newest is from `newest_ms`, and which `newer_bytes` follow.
    pub fn is_reached(self, now: WallMs, newest_ms: i64, newer_bytes: u64) -> bool {
        let age_ms = u64::try_from(now.0.saturating_sub(newest_ms)).unwrap_or(0);
        self.ms.is_some_and(|limit| age_ms > limit) || self.bytes.is_some_and(|limit| newer_bytes >= limit)
    }
}

/// Makes `now` the append time of the segments that have none, or one from a clock that was ahead. Returns whether
/// there were any.
pub(super) fn bound_append_times(segments: &mut Segments, now: WallMs) -> bool {
    let mut has_changed = false;
    for segment in segments.iter_mut().filter(|segment| !segment.is_empty()) {
        if segment.appended_ms.is_none_or(|appended_ms| appended_ms > now.0) {
            segment.appended_ms = Some(now.0);
            has_changed = true;
        }
    }
    has_changed
}

/// How many of the oldest segments have expired. Without `now`, only those below the log `start` offset count.
pub(super) fn expired(
    segments: &Segments,
    config: &LogConfig,
    start: Offset,
    high_watermark: Offset,
    now: Option<WallMs>,
) -> usize {
    let mut excess = match config.retention_bytes.filter(|_| config.delete && now.is_some()) {
        Some(keep) => segments.size_bytes().saturating_sub(keep),
        None => 0,
    };

    let mut count = 0;
    for (index, segment) in segments.iter().enumerate() {
        let is_oversize = excess > 0 && (segment.size <= excess || planted::is(Bug::RetentionTakesOneMore));
        let is_expired =
            is_oversize || segment.next <= start || now.is_some_and(|now| is_too_old(segment, config, now));
        let is_uncommitted = segment.next > high_watermark && !planted::is(Bug::RetentionPastWatermark);
        if segment.is_empty() || is_uncommitted || !is_expired && !segment.is_emptied() {
            break;
        }

        // A segment that compaction has emptied is removed with the next one that expires, whatever its age.
        excess = excess.saturating_sub(segment.size);
        if is_expired {
            count = index + 1;
        }
    }
    count
}

/// The end of the oldest segments that have reached `limit` and end at or below `end`, or the log `start` offset.
pub(super) fn aged_end(segments: &Segments, limit: AgeLimit, start: Offset, end: Offset, now: WallMs) -> Offset {
    let mut newer_bytes = limit.bytes.map_or(0, |_| segments.size_bytes());
    let mut aged_end = start;
    for segment in segments.iter().take_while(|segment| segment.next <= end) {
        newer_bytes = newer_bytes.saturating_sub(segment.size);
        let is_aged = limit.is_reached(now, segment.newest_time().unwrap_or(now.0), newer_bytes);
        if !is_aged && segment.next > start && !segment.is_emptied() {
            break;
        }
        aged_end = aged_end.max(segment.next);
    }
    aged_end
}

fn is_too_old(segment: &Segment, config: &LogConfig, now: WallMs) -> bool {
    let Some(limit) = config.retention_ms.filter(|_| config.delete) else { return false };
    let is_over = |time: i64| now.0.saturating_sub(time) > limit;
    segment.newest_time().is_some_and(is_over)
        || segment.first_timestamp.is_some_and(is_over) && planted::is(Bug::AgeOfFirstRecord)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::log::fixtures::{batch, segments_of, three_segments};

    #[test]
    fn segments_expire_by_age_size_and_start_but_not_above_the_high_watermark() {
        let (_, segments) = three_segments();
        let size = segments.first().size;
        let by_age = LogConfig { retention_ms: Some(500), ..LogConfig::default() };
        let by_size = |bytes| LogConfig { retention_bytes: Some(bytes), ..LogConfig::default() };

        let cases = [
            ("exactly as old as the limit", by_age.clone(), 0, 12, Some(2500), 1),
            ("older than the limit", by_age.clone(), 0, 12, Some(2501), 2),
            ("the active segment too", by_age.clone(), 0, 12, Some(9000), 3),
            ("uncommitted records", by_age.clone(), 0, 7, Some(9000), 1),
            ("another cleanup policy", LogConfig { delete: false, ..by_age }, 0, 12, Some(9000), 0),
            ("a whole segment too large", by_size(2 * size), 0, 12, Some(0), 1),
            ("less than a segment too large", by_size(2 * size + 1), 0, 12, Some(0), 0),
            ("only deleted records", by_size(0), 7, 12, None, 1),
        ];
        for (case, config, start, high_watermark, now, expected) in cases {
            let count = expired(&segments, &config, Offset(start), Offset(high_watermark), now.map(WallMs));
            assert_eq!(count, expected, "{case}");
        }
    }

    #[test]
    fn a_segment_without_an_append_time_ages_from_when_it_was_first_seen() {
        let (_, mut segments) = segments_of(&[&[batch(1, -1)], &[]]);
        let config = LogConfig { retention_ms: Some(500), ..LogConfig::default() };
        assert!(bound_append_times(&mut segments, WallMs(7000)));
        assert!(!bound_append_times(&mut segments, WallMs(7400)));

        for (now, expected) in [(7500, 0), (7501, 1)] {
            assert_eq!(expired(&segments, &config, Offset(0), Offset(1), Some(WallMs(now))), expected);
        }
    }

    #[test]
    fn either_limit_ages_a_segment() {
        let (_, segments) = three_segments();
        let size = segments.first().size;
        for (ms, bytes, end, expected) in
            [(None, None, 12, 0), (Some(1500), None, 12, 4), (None, Some(size), 12, 8), (Some(0), None, 7, 4)]
        {
            let limit = AgeLimit { ms, bytes };
            assert_eq!(aged_end(&segments, limit, Offset(0), Offset(end), WallMs(3000)), Offset(expected), "{limit:?}");
        }
    }
}
