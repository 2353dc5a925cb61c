//! Rates and lags, which each broker samples.
//!
//! Rates are summed. A group's lag is taken from one broker, since two can report it while its coordinator moves.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use highwater_client_machine::admin::cluster::describe_activity;
use highwater_client_machine::admin::coordinators::check_coverage;
use highwater_client_machine::admin::topics::name_of;
use highwater_metadata::coordinator_index;
use highwater_rest::Failure;
use highwater_wire::DescribeActivityRequest;
use highwater_wire::describe_activity::{ActivitySample, LagActivity, TopicActivity};
use highwater_wire::metadata::MetadataResponseTopic;
use serde::Serialize;
use serde_json::json;

use crate::call::{Call, Outcome, ok};

/// The samples of all brokers.
pub(crate) struct Activity {
    pub brokers: Vec<(i32, Vec<ActivitySample>)>,
    /// The brokers that have not responded, so that sums are too low.
    pub silent: Vec<i32>,
}

/// The size and the rates of a topic, on all brokers.
#[derive(Serialize)]
pub(crate) struct Traffic {
    bytes: i64,
    /// `None` while a partition has no leader.
    offsets: Option<i64>,
    #[serde(flatten)]
    rates: Rates,
}

/// Per second.
#[derive(Default, Serialize)]
pub(crate) struct Rates {
    records_in: f64,
    bytes_in: f64,
    bytes_out: f64,
}

/// The lag of a group, in all its topics.
#[derive(Clone, Copy, Default, Serialize)]
pub(crate) struct Lag {
    lag: i64,
    lag_ms: i64,
    rate: f64,
}

/// What one sample says about a group.
pub(crate) struct GroupLags<'a> {
    time_ms: i64,
    pub topics: Vec<&'a LagActivity>,
    /// Whether `topics` lack a partition.
    is_partial: bool,
}

#[derive(Serialize)]
pub(crate) struct Point<T> {
    time: i64,
    #[serde(flatten)]
    value: T,
}

#[derive(Serialize)]
pub(crate) struct Reading<'a> {
    group: &'a str,
    topic: &'a str,
    /// `None` while the group's lags lack a partition.
    #[serde(flatten)]
    lag: Option<Lag>,
}

/// The latest lag of each group in each topic that it consumes.
pub(crate) async fn lags(call: &Call) -> Outcome {
    let activity = Activity::read(call).await?;
    ok(&json!({"lags": activity.readings(), "silent": activity.silent, "is_incomplete": activity.lacks_groups()}))
}

impl Activity {
    /// The samples without the history of any topic or group.
    pub async fn read(call: &Call) -> Result<Self, Failure> {
        Self::gather(call, describe_activity(None, None)).await
    }

    /// The samples with a topic's history, for [`traffic_series`](Self::traffic_series).
    pub async fn of_topic(call: &Call, topic: &str) -> Result<Self, Failure> {
        Self::gather_history(call, describe_activity(Some(topic), None)).await
    }

    /// The samples with a group's history, for [`lag_series`](Self::lag_series).
    pub async fn of_group(call: &Call, group: &str) -> Result<Self, Failure> {
        Self::gather_history(call, describe_activity(None, Some(group))).await
    }

    /// A fenced broker counts as silent here, since the brokers that took over its work do not have its history.
    async fn gather_history(call: &Call, request: DescribeActivityRequest) -> Result<Self, Failure> {
        let Self { brokers, .. } = Self::gather(call, request).await?;
        let has_responded = |id: &i32| brokers.iter().any(|(responded, _)| responded == id);
        let silent = call.host().image().brokers().map(|broker| broker.id.0).filter(|id| !has_responded(id)).collect();
        Ok(Self { brokers, silent })
    }

    async fn gather(call: &Call, request: DescribeActivityRequest) -> Result<Self, Failure> {
        let (responses, silent) = call.send_to_all(request).await?;
        let brokers = responses.into_iter().map(|(id, response)| (id, response.samples)).collect();
        let mut activity = Self { brokers, silent };
        activity.discount_markers();
        Ok(activity)
    }

    /// Turns the groups' rates of offsets into rates of records.
    fn discount_markers(&mut self) {
        let mut fractions: BTreeMap<String, Vec<f64>> = BTreeMap::new();
        for topic in self.newest().flat_map(|sample| &sample.topics).filter(|topic| topic.marker_fraction > 0.0) {
            fractions.entry(topic.name.clone()).or_default().push(topic.marker_fraction);
        }

        let samples = self.brokers.iter_mut().flat_map(|(_, samples)| samples);
        for lag in samples.flat_map(|sample| &mut sample.lags) {
            if let Some(of_leaders) = fractions.get(&lag.topic) {
                lag.committed_rate *= 1.0 - of_leaders.iter().sum::<f64>() / of_leaders.len() as f64;
            }
        }
    }

    pub fn newest(&self) -> impl Iterator<Item = &ActivitySample> {
        self.brokers.iter().filter_map(|(_, samples)| samples.last())
    }

    /// The latest traffic of those of these topics for which it is known.
    pub fn traffic<'a>(&self, topics: &'a [MetadataResponseTopic]) -> BTreeMap<&'a str, Traffic> {
        let mut rows: BTreeMap<&str, Vec<&TopicActivity>> = BTreeMap::new();
        for row in self.newest().flat_map(|sample| &sample.topics) {
            rows.entry(&row.name).or_default().push(row);
        }

        let traffic = |topic| Some((name_of(topic), Traffic::of(rows.get(name_of(topic))?, topic.partitions.len())?));
        topics.iter().filter_map(traffic).collect()
    }

    /// Whether the newest samples lack the groups of a coordinator, which has no leader or has just moved.
    pub fn lacks_groups(&self) -> bool {
        check_coverage(self.newest().map(|sample| &sample.coverage)).is_err()
    }

    /// The latest lags of each group.
    pub fn lags(&self) -> BTreeMap<&str, GroupLags<'_>> {
        // Of two reports for the same time, the former coordinator's lacks the latest commits.
        let rank = |lags: &GroupLags<'_>| (lags.time_ms, !lags.is_partial, Reverse(lags.sum().lag));

        let mut latest = BTreeMap::new();
        for (group, lags) in self.newest().flat_map(GroupLags::by_group) {
            if latest.get(group).is_none_or(|other| rank(&lags) > rank(other)) {
                latest.insert(group, lags);
            }
        }
        latest
    }

    pub fn readings(&self) -> Vec<Reading<'_>> {
        let mut readings = Vec::new();
        for (group, lags) in self.lags() {
            for row in lags.topics {
                let lag = (!lags.is_partial).then(|| Lag::default().and(row));
                readings.push(Reading { group, topic: &row.topic, lag });
            }
        }
        readings
    }

    /// For each topic, the lag in records of the group that is furthest behind. `None` if that of any is not known.
    pub fn largest_lags(&self) -> BTreeMap<&str, Option<i64>> {
        let start = (!self.lacks_groups()).then_some(0);
        let mut largest = BTreeMap::new();
        for Reading { topic, lag, .. } in self.readings() {
            let so_far = largest.entry(topic).or_insert(start);
            *so_far = so_far.zip(lag).map(|(so_far, lag)| lag.lag.max(so_far));
        }
        largest
    }

    /// The history of the topic that the request has named.
    ///
    /// Brokers sample at the same times. A time is left out unless every broker with a replica has reported it.
    pub fn traffic_series(&self) -> Vec<Point<Rates>> {
        let has_replica = |samples: &[ActivitySample]| samples.last().is_some_and(|newest| !newest.topics.is_empty());
        let replicas = self.brokers.iter().filter(|(_, samples)| has_replica(samples)).count();

        let mut sums: BTreeMap<i64, (Rates, usize)> = BTreeMap::new();
        for (_, samples) in &self.brokers {
            // An older sample may have dropped the topic for busier ones.
            let is_known = |it: &&ActivitySample| it.is_complete || it.has_all_topics || !it.topics.is_empty();
            for sample in samples.iter().filter(is_known) {
                let (sum, reported) = sums.entry(sample.time_ms).or_default();
                *reported += usize::from(has_replica(samples));
                for topic in &sample.topics {
                    sum.add(topic);
                }
            }
        }

        sums.retain(|_, (_, reported)| *reported == replicas);
        sums.into_iter().map(|(time, (value, _))| Point { time, value }).collect()
    }

    /// The history of the group that the request has named. A time is left out if no coordinator has measured it.
    pub fn lag_series(&self, group: &str) -> Vec<Point<Lag>> {
        let mut lags: BTreeMap<i64, Lag> = BTreeMap::new();
        for sample in self.brokers.iter().flat_map(|(_, samples)| samples) {
            let Some(lag) = Lag::of_group(sample, group) else { continue };
            if lags.get(&sample.time_ms).is_none_or(|other| lag.lag < other.lag) {
                lags.insert(sample.time_ms, lag);
            }
        }
        lags.into_iter().map(|(time, value)| Point { time, value }).collect()
    }
}

impl<'a> GroupLags<'a> {
    fn by_group(sample: &'a ActivitySample) -> BTreeMap<&'a str, Self> {
        let empty = || Self { time_ms: sample.time_ms, topics: Vec::new(), is_partial: false };
        let mut groups = BTreeMap::new();
        for lag in &sample.lags {
            groups.entry(&*lag.group).or_insert_with(empty).topics.push(lag);
        }
        for group in &sample.unmeasured_groups {
            groups.entry(group).or_insert_with(empty).is_partial = true;
        }
        groups
    }

    /// The lag in all topics, if it is known.
    pub fn total(&self) -> Option<Lag> {
        (!self.is_partial).then(|| self.sum())
    }

    fn sum(&self) -> Lag {
        self.topics.iter().copied().fold(Lag::default(), Lag::and)
    }
}

impl Traffic {
    /// Sums the brokers' rows of one topic. `None` if they count a partition twice, since its leader has just changed.
    fn of(rows: &[&TopicActivity], partitions: usize) -> Option<Self> {
        let counted: i64 = rows.iter().map(|row| i64::from(row.led_partitions)).sum();
        let partitions = partitions as i64;
        if counted > partitions {
            return None;
        }

        let total = |size: fn(&TopicActivity) -> i64| rows.iter().copied().map(size).fold(0, i64::saturating_add);
        let mut rates = Rates::default();
        for row in rows {
            rates.add(row);
        }
        let offsets = (counted == partitions).then(|| total(|row| row.offsets));
        Some(Self { bytes: total(|row| row.bytes), offsets, rates })
    }
}

impl Rates {
    fn add(&mut self, topic: &TopicActivity) {
        self.records_in += topic.records_in_rate;
        self.bytes_in += topic.bytes_in_rate;
        self.bytes_out += topic.bytes_out_rate;
    }
}

impl Lag {
    /// The lag in a sample that has only this group's rows. `None` if the broker has not measured it.
    fn of_group(sample: &ActivitySample, group: &str) -> Option<Self> {
        let has_rows = !sample.lags.is_empty();
        let is_coordinator = sample.coverage.as_ref().map_or(has_rows, |coverage| {
            let count = coverage.partition_count;
            count > 0 && coverage.partitions.contains(&coordinator_index(group, count).0)
        });
        // An older sample has no row for a lag of 0, and may have dropped others for larger ones.
        let is_measured =
            sample.unmeasured_groups.is_empty() && (has_rows || sample.is_complete || sample.has_all_lags);
        (is_coordinator && is_measured).then(|| sample.lags.iter().fold(Self::default(), Self::and))
    }

    fn and(self, other: &LagActivity) -> Self {
        Self {
            lag: self.lag.saturating_add(other.records),
            lag_ms: self.lag_ms.max(other.time_ms),
            rate: self.rate + other.committed_rate,
        }
    }
}

#[cfg(test)]
mod tests {
    use highwater_wire::list_groups::Coverage;

    use super::*;

    /// A sample of a broker that is not the coordinator.
    fn other(time_ms: i64) -> ActivitySample {
        let coverage = Some(Coverage { partition_count: 1, partitions: Vec::new() });
        ActivitySample { time_ms, is_complete: true, coverage, ..Default::default() }
    }

    fn coordinator(time_ms: i64, lags: &[i64]) -> ActivitySample {
        let row = |&records| LagActivity { group: "billing".to_owned(), records, ..Default::default() };
        let coverage = Some(Coverage { partition_count: 1, partitions: vec![0] });
        ActivitySample { coverage, lags: lags.iter().map(row).collect(), ..other(time_ms) }
    }

    fn unmeasured(sample: ActivitySample) -> ActivitySample {
        ActivitySample { unmeasured_groups: vec!["billing".to_owned()], ..sample }
    }

    fn activity<const N: usize>(brokers: [Vec<ActivitySample>; N]) -> Activity {
        Activity { brokers: (1..).zip(brokers).collect(), silent: Vec::new() }
    }

    #[test]
    fn a_point_of_the_lag_history_is_one_coordinators_or_missing() {
        let check = |first, second, expected: Option<i64>| {
            let series = activity([vec![first], vec![second]]).lag_series("billing");
            assert_eq!(series.first().map(|point| point.value.lag), expected);
        };

        check(coordinator(5, &[30, 10]), other(5), Some(40));
        check(coordinator(5, &[]), other(5), Some(0));
        check(coordinator(5, &[90]), coordinator(5, &[40]), Some(40));
        check(other(5), other(5), None);
        check(unmeasured(coordinator(5, &[30])), other(5), None);
        check(ActivitySample { is_complete: false, ..coordinator(5, &[]) }, other(5), None);
        check(ActivitySample { coverage: None, ..coordinator(5, &[40]) }, other(5), Some(40));
    }

    /// A sink was shown to read 8.8 records a second of a topic that got 5.
    #[test]
    fn a_groups_rate_has_no_markers() {
        let mut reader = coordinator(5, &[0]);
        reader.lags[0].committed_rate = 10.0;
        let leader =
            ActivitySample { topics: vec![TopicActivity { marker_fraction: 0.5, ..Default::default() }], ..other(5) };

        let mut activity = activity([vec![reader], vec![leader]]);
        activity.discount_markers();
        assert_eq!(activity.readings()[0].lag.map(|lag| lag.rate), Some(5.0));
    }

    #[test]
    fn the_latest_lag_counts_once_and_only_if_it_is_whole() {
        let check = |first, second, expected: Option<i64>| {
            let activity = activity([vec![first], vec![second]]);
            assert_eq!(activity.lags()["billing"].total().map(|total| total.lag), expected);
            let readings: Vec<_> = activity.readings().iter().map(|row| row.lag.map(|lag| lag.lag)).collect();
            assert_eq!(readings, [expected]);
            assert_eq!(activity.largest_lags()[""], expected);
        };

        check(coordinator(5, &[10]), coordinator(10, &[40]), Some(40));
        check(coordinator(5, &[40]), coordinator(5, &[90]), Some(40));
        check(unmeasured(coordinator(5, &[10])), coordinator(5, &[40]), Some(40));
        check(unmeasured(coordinator(5, &[10])), other(5), None);
    }

    #[test]
    fn the_largest_lag_is_unknown_while_a_coordinator_is_missing() {
        let coverage = Some(Coverage { partition_count: 2, partitions: vec![0] });
        let activity = activity([vec![ActivitySample { coverage, ..coordinator(5, &[1]) }]]);
        assert!(activity.lacks_groups());
        assert_eq!(activity.largest_lags()[""], None);
    }

    #[test]
    fn offsets_are_summed_only_if_each_partition_counts_once() {
        let offsets = |led: [i32; 2]| {
            let rows = led.map(|led_partitions| TopicActivity { offsets: 100, led_partitions, ..Default::default() });
            Traffic::of(&rows.each_ref(), 3).map(|traffic| traffic.offsets)
        };
        assert_eq!(offsets([2, 1]), Some(Some(200)));
        assert_eq!(offsets([1, 1]), Some(None));
        assert_eq!(offsets([2, 2]), None);
    }

    #[test]
    fn the_traffic_history_lacks_the_times_that_a_replicas_broker_has_missed() {
        let replica = |time_ms| {
            let topics = vec![TopicActivity { bytes_in_rate: 100.0, ..Default::default() }];
            ActivitySample { topics, ..other(time_ms) }
        };
        let steady = [5, 10, 15].map(replica).into();
        let frozen_at_10 = [5, 15].map(replica).into();
        let new_without_replica = vec![other(15)];

        let series = activity([steady, frozen_at_10, new_without_replica]).traffic_series();
        let points: Vec<_> = series.iter().map(|point| (point.time, point.value.bytes_in)).collect();
        assert_eq!(points, [(5, 200.0), (15, 200.0)]);
    }
}
