//! The timestamps of unread records that are older than the samples.
//!
//! A lookup reads the log, so results are kept while a group stays at its position, and lookups are limited. A record
//! without one counts as old as an earlier record of its partition, which can only overstate its age.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use highwater_core::ids::{Offset, PartitionId};

/// The most lookups in one measurement, beside that of the lowest offset in each partition.
const FURTHER_LOOKUPS_MAX: usize = 256;

/// A record's partition and offset.
pub(super) type Place = (PartitionId, Offset);

/// The timestamps that leaders have reported.
#[derive(Default)]
pub(super) struct RecordTimes(BTreeMap<Place, RecordTime>);

struct RecordTime {
    /// Negative if the record has none.
    timestamp_ms: i64,
    /// Whether it was reported twice. The first lookup of a tiered record only loads it, and finds a later one.
    is_confirmed: bool,
}

impl RecordTimes {
    /// Keeps only the `needed` records, and returns those to look up now.
    pub fn wanted(&mut self, needed: &BTreeSet<Place>) -> Vec<Place> {
        self.0.retain(|place, _| needed.contains(place));

        let mut wanted = Vec::new();
        let mut further = Vec::new();
        let mut previous = None;
        for &place in needed {
            let is_lowest = previous.replace(place.0) != Some(place.0);
            if !self.0.get(&place).is_some_and(|time| time.is_confirmed) {
                if is_lowest { wanted.push(place) } else { further.push(place) }
            }
        }
        wanted.extend(further.into_iter().take(FURTHER_LOOKUPS_MAX));
        wanted
    }

    /// Adds the results of lookups.
    pub fn extend(&mut self, timestamps: Vec<(Place, i64)>) {
        for (place, timestamp_ms) in timestamps {
            let is_confirmed = self.0.get(&place).is_some_and(|time| time.timestamp_ms == timestamp_ms);
            self.0.insert(place, RecordTime { timestamp_ms, is_confirmed });
        }
    }

    /// The age of a record; `None` if neither it nor an earlier one has been looked up.
    pub fn age(&self, partition: PartitionId, offset: Offset, now_ms: i64) -> Option<Duration> {
        let (_, time) = self.0.range((partition, Offset(i64::MIN))..=(partition, offset)).next_back()?;
        let age_ms = if time.timestamp_ms < 0 { 0 } else { now_ms.saturating_sub(time.timestamp_ms).max(0) };
        Some(Duration::from_millis(age_ms.unsigned_abs()))
    }
}

#[cfg(test)]
mod tests {
    use highwater_core::ids::{PartitionIndex, TopicId};

    use super::*;

    #[test]
    fn lookups_are_limited_and_end_and_no_age_is_too_low_meanwhile() {
        let partition = PartitionId { topic: TopicId(1), index: PartitionIndex(0) };
        let needed = (0..1000).map(|offset| (partition, Offset(offset))).collect();
        let mut times = RecordTimes::default();
        assert_eq!(times.age(partition, Offset(999), 2000), None);

        for _ in 0..8 {
            let wanted = times.wanted(&needed);
            assert!(wanted.len() <= 1 + FURTHER_LOOKUPS_MAX);
            times.extend(wanted.into_iter().map(|place| (place, place.1.0)).collect());
            assert!(times.age(partition, Offset(999), 2000) >= Some(Duration::from_millis(1001)));
        }
        assert_eq!(times.wanted(&needed), []);
        assert_eq!(times.age(partition, Offset(999), 2000), Some(Duration::from_millis(1001)));
    }
}
