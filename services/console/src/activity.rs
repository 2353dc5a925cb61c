//! Rates and lags: each broker samples its own, and they are summed here.

use std::collections::BTreeMap;

use highwater_rest::Failure;
use highwater_wire::DescribeActivityRequest;
use highwater_wire::describe_activity::{ActivitySample, LagActivity};
use serde::Serialize;
use serde_json::json;

use crate::call::{Call, Outcome, ok};

/// The samples of all brokers.
pub(crate) struct Activity {
    pub brokers: Vec<(i32, Vec<ActivitySample>)>,
    /// The brokers that have not responded, so that sums are too low.
    pub silent: Vec<i32>,
}

/// Of a topic, on all brokers. Rates are per second.
#[derive(Clone, Copy, Default, Serialize)]
pub(crate) struct Traffic {
    bytes: i64,
    offsets: i64,
    records_in: f64,
    bytes_in: f64,
    bytes_out: f64,
}

/// Of a group, in all its topics.
#[derive(Clone, Copy, Default, Serialize)]
pub(crate) struct Lag {
    lag: i64,
    lag_ms: i64,
    rate: f64,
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
    #[serde(flatten)]
    lag: Lag,
}

/// The edges between topics and groups.
pub(crate) async fn lags(call: &Call) -> Outcome {
    let activity = Activity::read(call, DescribeActivityRequest::default()).await?;
    ok(&json!({"lags": activity.readings(), "silent": activity.silent}))
}

impl Activity {
    pub async fn read(call: &Call, request: DescribeActivityRequest) -> Result<Self, Failure> {
        let (responses, silent) = call.send_to_all(request).await?;
        Ok(Self { brokers: responses.into_iter().map(|(id, response)| (id, response.samples)).collect(), silent })
    }

    pub fn newest(&self) -> impl Iterator<Item = &ActivitySample> {
        self.brokers.iter().filter_map(|(_, samples)| samples.last())
    }

    pub fn traffic(&self) -> BTreeMap<&str, Traffic> {
        let mut sums: BTreeMap<_, Traffic> = BTreeMap::new();
        for topic in self.newest().flat_map(|sample| &sample.topics) {
            sums.entry(&*topic.name).or_default().add(topic);
        }
        sums
    }

    pub fn readings(&self) -> Vec<Reading<'_>> {
        let lags = self.newest().flat_map(|sample| &sample.lags);
        lags.map(|it| Reading { group: &it.group, topic: &it.topic, lag: Lag::default().and(it) }).collect()
    }

    /// The history of the topic that the request has named.
    pub fn traffic_series(&self) -> Vec<Point<Traffic>> {
        self.series(|sum: &mut Traffic, sample| sample.topics.iter().for_each(|topic| sum.add(topic)))
    }

    /// The history of the group that the request has named.
    pub fn lag_series(&self) -> Vec<Point<Lag>> {
        self.series(|sum: &mut Lag, sample| *sum = sample.lags.iter().fold(*sum, Lag::and))
    }

    /// Brokers sample at the same times. A time is left out if a broker may have dropped the rows that are asked for.
    fn series<T: Default>(&self, add: impl Fn(&mut T, &ActivitySample)) -> Vec<Point<T>> {
        let mut sums: BTreeMap<i64, Option<T>> = BTreeMap::new();
        let last = self.newest().map(|sample| sample.time_ms).min().unwrap_or(0);
        for sample in self.brokers.iter().flat_map(|(_, samples)| samples).filter(|it| it.time_ms <= last) {
            let sum = sums.entry(sample.time_ms).or_insert_with(|| Some(T::default()));
            sum.take_if(|_| !sample.is_complete && sample.topics.is_empty() && sample.lags.is_empty());
            sum.iter_mut().for_each(|sum| add(sum, sample));
        }
        sums.into_iter().filter_map(|(time, value)| Some(Point { time, value: value? })).collect()
    }
}

impl Traffic {
    fn add(&mut self, topic: &highwater_wire::describe_activity::TopicActivity) {
        self.bytes = self.bytes.saturating_add(topic.bytes);
        self.offsets = self.offsets.saturating_add(topic.offsets);
        self.records_in += topic.records_in_rate;
        self.bytes_in += topic.bytes_in_rate;
        self.bytes_out += topic.bytes_out_rate;
    }
}

impl Lag {
    pub fn and(self, other: &LagActivity) -> Self {
        Self {
            lag: self.lag.saturating_add(other.records),
            lag_ms: self.lag_ms.max(other.time_ms),
            rate: self.rate + other.committed_rate,
        }
    }
}
