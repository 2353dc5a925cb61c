//! Consumer lag, as the metrics, the command line, the REST proxy and the console define it.

use std::ops::Range;

/// A special timestamp of ListOffsets that is Highwater's own. It asks for the *records end*: the offset from which a
/// partition has only transaction markers and aborted records, up to its high watermark.
///
/// The response repeats the timestamp, which tells it from that of a broker that has searched for a time.
pub const RECORDS_END: i64 = -1001;

/// Special timestamps that ask for the bounds of the gap that the last [restore](crate::restore) has left.
pub const GAP_START: i64 = -1002;
/// See [`GAP_START`].
pub const GAP_END: i64 = -1003;

/// Whether a distance between two offsets is large enough to include such a gap. Otherwise nobody needs to ask for it.
pub fn may_include_gap(distance: i64) -> bool {
    distance > i64::from(i32::MAX)
}

/// The distance from a group's position to the high watermark, without a restore's gap; 0 if no record is left to read.
///
/// The position is the committed offset. Without one it is the log start offset, since no broker knows where the
/// consumers have begun.
///
/// Many consumers commit the offset after their last record, and so never pass a trailing marker.
pub fn records(position: i64, high_watermark: i64, records_end: Option<i64>, gap: Option<Range<i64>>) -> i64 {
    if records_end.is_some_and(|end| position >= end) {
        return 0;
    }
    let skipped = gap.map_or(0, |gap| gap.end.min(high_watermark).saturating_sub(gap.start.max(position)).max(0));
    high_watermark.saturating_sub(position).saturating_sub(skipped).max(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_gap_of_a_restore_is_no_lag() {
        for (position, high_watermark, expected) in
            [(4, 1005, 11), (10, 1005, 5), (500, 1005, 5), (1002, 1005, 3), (4, 10, 6)]
        {
            assert_eq!(records(position, high_watermark, None, Some(10..1000)), expected, "from {position}");
        }
    }
}
