//! Consumer lag of the groups that this broker coordinates.
//!
//! Lag in records is a partition's high watermark minus the group's position: its committed offset, or else the log
//! start offset. A group that has reached a partition's [records end](RECORDS_END) has no lag.
//!
//! Lag in seconds is the time since the high watermark passed the position. It comes from the [`Samples`] of earlier
//! measurements, so no record is read and producers' clocks play no part. Only a record that is older than all samples,
//! as after a restart, is dated by its timestamp.
//!
//! Invariant: a lag that lacks a leader's response is unknown, and never counts as 0.

mod leaders;
mod record_times;
mod samples;

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use highwater_client_machine::admin::offsets::{EARLIEST, LATEST};
use highwater_core::ids::{Offset, PartitionId, TopicId};
use highwater_core::measure::Measures;
use highwater_core::metadata::Image;
use highwater_core::metadata::lag::{self, GapSearch, RECORDS_END};
use tokio::time::Instant;

pub(super) use self::leaders::{Leaders, call_own_broker};
use self::record_times::RecordTimes;
use self::samples::Samples;

/// Finding a records end reads the log. While a partition grows, that is done only for a lag up to this.
const MARKER_LAG_MAX: i64 = 8;

/// How far one group is behind in one partition.
#[derive(Clone, Debug, PartialEq)]
pub struct Lag {
    /// The group.
    pub group: String,
    /// The partition.
    pub partition: PartitionId,
    /// Offsets that it has not committed.
    pub records: u64,
    /// For how long the first of them could have been read.
    pub time: Duration,
}

/// The lags of one measurement.
#[derive(Default)]
pub(super) struct Lags {
    pub known: Vec<Lag>,
    /// Where a partition's leader has not responded.
    pub unknown: Vec<Lag>,
}

/// Measures lags, and keeps what later measurements need. Measurements may overlap.
pub(super) struct LagMeter {
    pub leaders: Leaders,
    previous_ends: RefCell<BTreeMap<PartitionId, End>>,
    samples: RefCell<BTreeMap<PartitionId, Samples>>,
    record_times: RefCell<RecordTimes>,
}

/// The next offset that a group has to read in a partition.
struct Position<'a> {
    group: &'a str,
    partition: PartitionId,
    offset: Offset,
}

/// Where a partition ends.
#[derive(Clone)]
struct End {
    high_watermark: Offset,
    /// `None` if it was not needed, or the leader has not reported it.
    records_end: Option<Offset>,
    /// The gaps of restores, as far as they were needed and reported.
    gaps: Vec<Range<i64>>,
}

impl Lag {
    /// Stands for a lag that could not be measured, and adds nothing to a sum.
    pub(super) fn unknown(group: &str, partition: PartitionId) -> Self {
        Self { group: group.to_owned(), partition, records: 0, time: Duration::ZERO }
    }

    /// For each group and topic, the sum of the records and the longest of the times.
    pub(super) fn by_topic(lags: &[Self]) -> impl Iterator<Item = ((&str, TopicId), (u64, Duration))> {
        let mut by_topic: BTreeMap<_, (u64, Duration)> = BTreeMap::new();
        for lag in lags {
            let (records, time) = by_topic.entry((&*lag.group, lag.partition.topic)).or_default();
            (*records, *time) = (records.saturating_add(lag.records), lag.time.max(*time));
        }
        by_topic.into_iter()
    }
}

impl Lags {
    /// The known lags, without a group's topics in which any is unknown. Their sums would be too low.
    pub fn of_whole_topics(mut self) -> Vec<Lag> {
        let partial: BTreeSet<_> = self.unknown.iter().map(|lag| (&*lag.group, lag.partition.topic)).collect();
        self.known.retain(|lag| !partial.contains(&(&*lag.group, lag.partition.topic)));
        self.known
    }
}

impl LagMeter {
    pub fn new(leaders: Leaders) -> Self {
        Self {
            leaders,
            previous_ends: RefCell::default(),
            samples: RefCell::default(),
            record_times: RefCell::default(),
        }
    }

    /// The lag of each group in each partition of its topics.
    pub async fn measure(&self, measures: &Measures, now_ms: i64) -> Lags {
        let mut lags = Lags::default();
        let Some(image) = &measures.image else { return lags };
        let positions = self.positions(image, measures, &mut lags.unknown).await;
        let ends = self.ends(image, measures, &positions).await;
        let now = self.sample(&positions, &ends);

        let records = |position: &Position<'_>| Some(ends.get(&position.partition)?.lag(position.offset));
        let undated: BTreeSet<_> = positions
            .iter()
            .filter(|position| records(position) > Some(0) && self.precedes_samples(position))
            .map(|position| (position.partition, position.offset))
            .collect();
        let wanted = self.record_times.borrow_mut().wanted(&undated);
        let timestamps = self.leaders.timestamps(image, wanted).await;
        self.record_times.borrow_mut().extend(timestamps);

        for position @ &Position { group, partition, offset } in &positions {
            let age = match undated.contains(&(partition, offset)) {
                true => self.record_times.borrow().age(partition, offset, now_ms),
                false => Some(Duration::ZERO),
            };
            let Some((records, age)) = records(position).zip(age) else {
                lags.unknown.push(Lag::unknown(group, partition));
                continue;
            };

            let passed = self.samples.borrow().get(&partition).and_then(|samples| samples.passed(offset));
            let time = passed.map_or(Duration::ZERO, |passed| now - passed).max(age);
            lags.known.push(Lag { group: group.to_owned(), partition, records, time });
        }
        lags
    }

    /// The positions of all groups. Those without an offset whose leader does not respond are added to `unknown`.
    async fn positions<'a>(&self, image: &Image, measures: &'a Measures, unknown: &mut Vec<Lag>) -> Vec<Position<'a>> {
        let committed = measures.groups.iter().flat_map(|known| known.offsets());
        let mut positions: Vec<_> = committed
            .filter(|(_, partition, _)| image.partition(*partition).is_some())
            .map(|(group, partition, offset)| Position { group, partition, offset })
            .collect();

        let uncommitted: Vec<_> = measures.groups.iter().flat_map(|known| known.uncommitted()).collect();
        let partitions = uncommitted.iter().map(|(_, partition)| *partition).collect();
        let starts = BTreeMap::from_iter(self.leaders.list(image, partitions, EARLIEST).await);
        for (group, partition) in uncommitted {
            match starts.get(&partition) {
                Some(&offset) => positions.push(Position { group, partition, offset }),
                None => unknown.push(Lag::unknown(group, partition)),
            }
        }
        positions
    }

    /// The ends of the positions' partitions, for leaders that respond.
    async fn ends(&self, image: &Image, measures: &Measures, positions: &[Position<'_>]) -> BTreeMap<PartitionId, End> {
        let mut remote: BTreeSet<_> = positions.iter().map(|position| position.partition).collect();
        let own = measures.logs.iter().filter_map(|log| Some((log.partition, log.high_watermark?)));
        let mut high_watermarks: BTreeMap<_, _> = own.filter(|(partition, _)| remote.contains(partition)).collect();
        remote.retain(|partition| !high_watermarks.contains_key(partition));
        high_watermarks.extend(self.leaders.list(image, remote, LATEST).await);

        let mut ends = BTreeMap::new();
        let mut wanted = BTreeSet::new();
        let mut distant = BTreeSet::new();
        for &Position { partition, offset, .. } in positions {
            let Some(&high_watermark) = high_watermarks.get(&partition) else { continue };
            let previous = self.previous_ends.borrow().get(&partition).cloned();
            let idle = previous.filter(|end| end.high_watermark == high_watermark);
            let is_idle = idle.is_some();
            let end = idle.unwrap_or(End { high_watermark, records_end: None, gaps: Vec::new() });

            let distance = high_watermark.0.saturating_sub(offset.0);
            if end.records_end.is_none() && distance > 0 && (is_idle || distance <= MARKER_LAG_MAX) {
                wanted.insert(partition);
            }
            if lag::may_include_gap(distance) {
                distant.insert(partition);
            }
            ends.insert(partition, end);
        }

        let mut search = GapSearch::new(distant.clone());
        while let Some(timestamp) = search.next_timestamp() {
            let found = self.leaders.list(image, distant.clone(), timestamp).await;
            search.add(found.into_iter().map(|(partition, offset)| (partition, offset.0)));
        }
        for (partition, end) in &mut ends {
            let gaps = search.gaps(partition);
            if gaps.len() > end.gaps.len() {
                end.gaps = gaps;
            }
        }

        for (partition, records_end) in self.leaders.list(image, wanted, RECORDS_END).await {
            if let Some(end) = ends.get_mut(&partition) {
                end.records_end = Some(records_end.min(end.high_watermark));
            }
        }
        self.previous_ends.replace(ends.clone());
        ends
    }

    /// Adds a sample of each end, and returns their time.
    fn sample(&self, positions: &[Position<'_>], ends: &BTreeMap<PartitionId, End>) -> Instant {
        let now = Instant::now();
        let read: BTreeSet<_> = positions.iter().map(|position| position.partition).collect();
        let mut samples = self.samples.borrow_mut();
        samples.retain(|partition, _| read.contains(partition));
        for (partition, end) in ends {
            // Otherwise the next record would seem as old as the marker before it.
            samples.entry(*partition).or_default().add(now, end.records_end.unwrap_or(end.high_watermark));
        }
        now
    }

    fn precedes_samples(&self, position: &Position<'_>) -> bool {
        self.samples.borrow().get(&position.partition).is_some_and(|samples| samples.begin_after(position.offset))
    }
}

impl End {
    fn lag(&self, position: Offset) -> u64 {
        lag::records(position.0, self.high_watermark.0, self.records_end.map(|end| end.0), &self.gaps).unsigned_abs()
    }
}

#[cfg(test)]
mod tests {
    use highwater_core::ids::PartitionIndex;

    use super::*;

    #[test]
    fn a_topic_with_an_unknown_partition_has_no_sum() {
        let lag = |topic, index| Lag::unknown("g", PartitionId { topic: TopicId(topic), index: PartitionIndex(index) });
        let lags = Lags { known: vec![lag(1, 0), lag(2, 0)], unknown: vec![lag(1, 1)] };
        assert_eq!(lags.of_whole_topics(), [lag(2, 0)]);
    }
}
