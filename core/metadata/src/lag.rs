//! Consumer lag, as the metrics, the command line, the REST proxy and the console define it.

use std::collections::BTreeMap;
use std::ops::Range;

/// A special timestamp of ListOffsets that is Highwater's own. It asks for the *records end*: the offset from which a
/// partition has only transaction markers and aborted records, up to its high watermark.
///
/// The response repeats the timestamp, which tells it from that of a broker that has searched for a time.
pub const RECORDS_END: i64 = -1001;

/// The first of the special timestamps that ask for the bounds of the gaps that [restores](crate::restore) have left.
/// It asks for the highest bound, and each lower timestamp for the next lower one.
const HIGHEST_GAP_BOUND: i64 = -1002;

/// How many bounds can be asked for. Older gaps count as lag.
const GAP_BOUNDS_MAX: usize = 128;

/// How many higher bounds there are than the one that a timestamp asks for; `None` if it asks for something else.
pub fn gap_bound_rank(timestamp: i64) -> Option<usize> {
    usize::try_from(HIGHEST_GAP_BOUND.checked_sub(timestamp)?).ok().filter(|rank| *rank < GAP_BOUNDS_MAX)
}

/// Finds the gaps of partitions, with one round of ListOffsets for each bound.
///
/// A partition's search ends with its first missing offset, so a failure can only make its lag too high.
pub struct GapSearch<K> {
    /// From the highest down.
    bounds: BTreeMap<K, Vec<i64>>,
    rounds: usize,
}

impl<K: Ord> GapSearch<K> {
    /// A search in these partitions.
    pub fn new(partitions: impl IntoIterator<Item = K>) -> Self {
        Self { bounds: partitions.into_iter().map(|partition| (partition, Vec::new())).collect(), rounds: 0 }
    }

    /// The timestamp to look up next; `None` once the search is complete.
    pub fn next_timestamp(&self) -> Option<i64> {
        let is_open = self.rounds < GAP_BOUNDS_MAX && self.bounds.values().any(|bounds| bounds.len() == self.rounds);
        is_open.then_some(HIGHEST_GAP_BOUND - i64::try_from(self.rounds).ok()?)
    }

    /// Adds the offsets that were found for that timestamp.
    pub fn add(&mut self, found: impl IntoIterator<Item = (K, i64)>) {
        for (partition, offset) in found {
            let Some(bounds) = self.bounds.get_mut(&partition) else { continue };
            let above = bounds.last().copied().unwrap_or(i64::MAX);
            if bounds.len() == self.rounds && (0..above).contains(&offset) {
                bounds.push(offset);
            }
        }
        self.rounds += 1;
    }

    /// The gaps that were found in a partition.
    pub fn gaps(&self, partition: &K) -> Vec<Range<i64>> {
        let Some(bounds) = self.bounds.get(partition) else { return Vec::new() };
        let ends = bounds.iter().step_by(2);
        let starts = bounds.iter().skip(1).step_by(2);
        starts.zip(ends).map(|(start, end)| *start..*end).collect()
    }
}

/// Whether a distance between two offsets is large enough to include such a gap. Otherwise nobody needs to ask for it.
pub fn may_include_gap(distance: i64) -> bool {
    distance > i64::from(i32::MAX)
}

/// The distance from a group's position to the high watermark, without restores' gaps; 0 if no record is left to read.
///
/// The position is the committed offset. Without one it is the log start offset, since no broker knows where the
/// consumers have begun.
///
/// Many consumers commit the offset after their last record, and so never pass a trailing marker.
pub fn records(position: i64, high_watermark: i64, records_end: Option<i64>, gaps: &[Range<i64>]) -> i64 {
    if records_end.is_some_and(|end| position >= end) {
        return 0;
    }
    let unread = |gap: &Range<i64>| gap.end.min(high_watermark).saturating_sub(gap.start.max(position)).max(0);
    let skipped: i64 = gaps.iter().map(unread).sum();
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
            assert_eq!(records(position, high_watermark, None, &[10..1000, 1005..2000]), expected, "from {position}");
        }
    }

    #[test]
    fn the_gaps_of_all_restores_are_found_up_to_the_first_missing_offset() {
        let bounds = [2000, 1003, 1000, 10];
        let mut search = GapSearch::new(["whole", "failing"]);
        while let Some(timestamp) = search.next_timestamp() {
            let rank = gap_bound_rank(timestamp).unwrap();
            let offset = bounds.get(rank).copied().unwrap_or(-1);
            search.add([("whole", offset), ("failing", if rank == 2 { -1 } else { offset })]);
        }

        assert_eq!(records(4, 2005, None, &search.gaps(&"whole")), 6 + 3 + 5);
        assert_eq!(records(4, 2005, None, &search.gaps(&"failing")), 999 + 5);
    }
}
