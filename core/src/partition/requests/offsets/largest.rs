//! The search for the record with the largest timestamp (KIP-734), as a series of lookups by timestamp.
//!
//! Segments and extents know their largest timestamp, so one lookup suffices unless DeleteRecords has removed that
//! record. The search then bisects the timestamps, in both tiers alike, with at most 65 lookups.

use std::ops::ControlFlow;

use crate::log::TimestampAndOffset;

/// What is known about the largest timestamp of a partition.
#[derive(Clone, Copy, Debug)]
pub(super) struct Largest {
    /// No record has a larger timestamp.
    ceiling: i64,
    /// The newest record that was found.
    newest: Option<TimestampAndOffset>,
    probe: i64,
}

impl Largest {
    /// Begins with the largest timestamp of all stored records, deleted or not.
    pub(super) fn new(stored: i64) -> Self {
        let ceiling = stored.max(0);
        Self { ceiling, newest: None, probe: ceiling }
    }

    /// The timestamp to look up next.
    pub(super) fn probe(&self) -> i64 {
        self.probe
    }

    /// Takes the first record that reaches [`Self::probe`]. Breaks with the first one that has the largest timestamp.
    pub(super) fn narrow(&mut self, found: Option<TimestampAndOffset>) -> ControlFlow<Option<TimestampAndOffset>> {
        match found {
            Some(_) => self.newest = found,
            None => self.ceiling = self.probe - 1,
        }

        let reached = self.newest.map_or(-1, |newest| newest.timestamp);
        if reached >= self.ceiling {
            return ControlFlow::Break(self.newest);
        }

        // The lookup of 0 ends the search at once if all records are deleted.
        self.probe = if self.newest.is_some() { (reached + 1).midpoint(self.ceiling) } else { 0 };
        ControlFlow::Continue(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::{LeaderEpoch, Offset};

    /// The offset that the search finds among the records from `start` on, and the number of its lookups.
    fn search(timestamps: &[i64], start: usize) -> (Option<i64>, usize) {
        let mut largest = Largest::new(timestamps.iter().copied().max().unwrap_or(-1));
        for lookups in 1..=65 {
            let mut kept = (0..).zip(timestamps).skip(start);
            let found = kept.find(|(_, timestamp)| **timestamp >= largest.probe()).map(|(offset, timestamp)| {
                TimestampAndOffset { timestamp: *timestamp, offset: Offset(offset), leader_epoch: LeaderEpoch(0) }
            });
            if let ControlFlow::Break(newest) = largest.narrow(found) {
                return (newest.map(|newest| newest.offset.0), lookups);
            }
        }
        panic!("the search in {timestamps:?} from {start} does not end");
    }

    /// Regression: once the newest record was deleted, the response was that for an empty partition.
    #[test]
    fn the_newest_record_that_is_left_is_found() {
        let timestamps = [50, i64::MAX, 60, 70, 90, 90, 0, -1];
        for (start, expected) in [(0, Some(1)), (2, Some(4)), (5, Some(5)), (6, Some(6)), (7, None), (8, None)] {
            assert_eq!(search(&timestamps, start).0, expected, "from {start}");
        }
    }

    #[test]
    fn common_cases_need_no_bisection() {
        assert_eq!(search(&[], 0), (None, 1));
        assert_eq!(search(&[10, 30, 20], 1), (Some(1), 1));
        assert_eq!(search(&[10, 30, 20], 3), (None, 2));
    }
}
