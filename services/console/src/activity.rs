//! Rates and lags: each broker samples its own, and they are summed here.

use std::collections::BTreeMap;

use highwater_client_machine::admin::cluster::describe_activity;
use highwater_rest::Failure;
use highwater_wire::DescribeActivityRequest;
use highwater_wire::describe_activity::{ActivitySample, LagActivity, TopicActivity};
use serde::Serialize;
use serde_json::json;

use crate::call::{Call, Outcome, ok};

/// The samples of all brokers.
pub(crate) struct Activity {
    pub brokers: Vec<(i32, Vec<ActivitySample>)>,
    /// The brokers that have not responded, so that sums are too low.
    pub silent: Vec<i32>,
}

/// The size and the rates of a topic, on all brokers. Rates are per second.
#[derive(Clone, Copy, Default, Serialize)]
pub(crate) struct Traffic {
    bytes: i64,
    offsets: i64,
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

/// The latest lag of each group in each topic that it consumes.
pub(crate) async fn lags(call: &Call) -> Outcome {
    let activity = Activity::read(call).await?;
    ok(&json!({"lags": activity.readings(), "silent": activity.silent}))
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
        lags.map(|lag| Reading { group: &lag.group, topic: &lag.topic, lag: Lag::default().and(lag) }).collect()
    }

    /// The history of the topic that the request has named.
    pub fn traffic_series(&self) -> Vec<Point<Traffic>> {
        self.series(|sum: &mut Traffic, sample| {
            for topic in &sample.topics {
                sum.add(topic);
            }
        })
    }

    /// The history of the group that the request has named.
    pub fn lag_series(&self) -> Vec<Point<Lag>> {
        self.series(|sum: &mut Lag, sample| *sum = sample.lags.iter().fold(*sum, Lag::and))
    }

    /// Brokers sample at the same times. A time is left out if a broker may have dropped the rows that are asked for.
    fn series<T: Default>(&self, add: impl Fn(&mut T, &ActivitySample)) -> Vec<Point<T>> {
        // A later sum would lack the brokers that have not taken that sample yet.
        let last = self.newest().map(|sample| sample.time_ms).min().unwrap_or(0);
        let samples = self.brokers.iter().flat_map(|(_, samples)| samples);

        let mut sums: BTreeMap<i64, Option<T>> = BTreeMap::new();
        for sample in samples.filter(|sample| sample.time_ms <= last) {
            let sum = sums.entry(sample.time_ms).or_insert_with(|| Some(T::default()));
            let may_lack_rows = !sample.is_complete && sample.topics.is_empty() && sample.lags.is_empty();
            if may_lack_rows {
                *sum = None;
            } else if let Some(sum) = sum {
                add(sum, sample);
            }
        }
        sums.into_iter().filter_map(|(time, value)| Some(Point { time, value: value? })).collect()
    }
}

impl Traffic {
    fn add(&mut self, topic: &TopicActivity) {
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
