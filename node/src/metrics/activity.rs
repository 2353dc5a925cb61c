//! Samples rates, latencies and lags for the console and `highwater top`, and hands them to the shards, which serve
//! DescribeActivity.
//!
//! Samples are taken at multiples of the interval by the wall clock, so that those of several brokers can be summed.
//! Only the newest has every topic and group, which bounds the memory. They do not outlast the process.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use highwater_client::Clock;
use highwater_client_machine::admin::offsets::LATEST;
use highwater_core::Input;
use highwater_core::ids::{Offset, PartitionId, TopicId};
use highwater_core::measure::{Gauge, Histogram, Measures, Traffic};
use highwater_core::metadata::{Image, OFFSETS_TOPIC, coordinator_coverage};
use highwater_core::usage::UsageTable;
use highwater_wire::ApiKey;
use highwater_wire::describe_activity::{
    ActivitySample, BrokerActivity, GroupActivity, LagActivity, PartitionActivity, TopicActivity,
};
use highwater_wire::list_groups::Coverage;
use slog::{Logger, info};
use tokio::sync::watch;
use tokio::time::Instant;

use super::clients::{Clients, Totals};
use super::lag::{Lag, LagMeter, Lags, Leaders};
use super::shares::{ShareLag, ShareLags};
use super::{collect, measure};
use crate::shard::{InboxSender, Message};

const INTERVAL_MS: i64 = 5000;
/// Half an hour.
const SAMPLES_MAX: usize = 360;
/// The most topics, and the most unmeasured groups, in a sample that is not the newest.
const ROWS_MAX: usize = 100;
/// The most lags in such a sample. A group has one for each of its topics.
const LAGS_MAX: usize = 500;
/// The most clients of one interval whose throttling is logged.
const LOGGED_THROTTLES_MAX: usize = 5;

/// The counters at the last sample.
#[derive(Default)]
struct Counters {
    traffic: BTreeMap<TopicId, Traffic>,
    /// Those of each topic's last interval with records, since a reader may be far behind.
    marker_fractions: BTreeMap<TopicId, f64>,
    partitions: BTreeMap<PartitionId, Traffic>,
    produce: Histogram,
    positions: Positions,
}

/// How far each group has got in each topic, summed over its partitions, and the number of those.
type Positions = BTreeMap<(String, TopicId), (i64, usize)>;

/// Takes one sample after the other.
struct Sampler {
    meter: LagMeter,
    clock: Clock,
    counters: Counters,
    taken_at: Instant,
    clients: Clients,
    /// What the HTTP listener has counted.
    http_usage: Arc<Mutex<UsageTable>>,
    totals: watch::Sender<Totals>,
    log: Logger,
}

/// `shards` begin with the controller's.
pub(super) async fn record(
    shards: Vec<InboxSender>,
    meter: LagMeter,
    http_usage: Arc<Mutex<UsageTable>>,
    clock: Clock,
    totals: watch::Sender<Totals>,
    log: Logger,
) {
    let mut sampler = Sampler {
        meter,
        clock,
        counters: Counters::default(),
        taken_at: Instant::now(),
        clients: Clients::default(),
        http_usage,
        totals,
        log,
    };
    let mut samples: VecDeque<Arc<ActivitySample>> = VecDeque::new();
    loop {
        let Some(sample) = sampler.next(&shards).await else { continue };

        // The wall clock may have been set back.
        samples.retain(|older| older.time_ms < sample.time_ms);
        if let Some(last) = samples.back_mut() {
            *last = Arc::new(abridge(last));
        }
        samples.push_back(Arc::new(sample));
        samples.drain(..samples.len().saturating_sub(SAMPLES_MAX));

        for shard in &shards[1..] {
            shard.send(Message::Input(Input::Activity(samples.clone().into())));
        }
    }
}

impl Sampler {
    /// Waits for the end of the interval. `None` if the broker could not be measured at that time.
    async fn next(&mut self, shards: &[InboxSender]) -> Option<ActivitySample> {
        // At least half an interval ahead, so that a timer that fires early does not yield the same time twice.
        let now_ms = self.clock.now().wall.0;
        let time_ms = (now_ms + INTERVAL_MS / 2).div_euclid(INTERVAL_MS) * INTERVAL_MS + INTERVAL_MS;
        tokio::time::sleep(Duration::from_millis((time_ms - now_ms).unsigned_abs())).await;

        let measures = measure(shards).await.ok()?;
        let image = measures.image.as_ref()?;
        // After a freeze, the sample would show a later state than those of other brokers for the same time.
        if self.clock.now().wall.0 > time_ms + INTERVAL_MS / 2 {
            return None;
        }
        let seconds = std::mem::replace(&mut self.taken_at, Instant::now()).elapsed().as_secs_f64();
        self.count_clients(&shards[1..]).await?;

        let Lags { known: mut lags, mut unknown } = self.meter.measure(&measures, self.clock.now().wall.0).await;
        let share_lags = ShareLags::read(&shards[1..], &measures, self.clock.now().wall.0).await;
        lags.extend(share_lags.known.iter().map(ShareLag::to_lag));
        let positions = positions(&self.meter.leaders, &measures, image, &share_lags.known).await;

        // Their rows tell the console in which topics a lag is missing.
        unknown.extend(share_lags.unknown);
        let mut unmeasured = share_lags.failed_groups;
        unmeasured.extend(unknown.iter().map(|lag| lag.group.clone()));
        lags.extend(unknown);

        let topics = self.counters.topics(&measures, image, seconds);
        Some(ActivitySample {
            time_ms,
            is_complete: true,
            has_all_topics: true,
            has_all_lags: true,
            broker: Some(self.counters.broker(&measures, &topics)),
            topics,
            groups: groups_with_members(&measures),
            lags: self.counters.lags(positions, image, &lags, seconds),
            coverage: Some(coordinator_coverage(image, OFFSETS_TOPIC, &measures.group_partitions)),
            unmeasured_groups: unmeasured.into_iter().collect(),
            clients: Some(self.clients.activity(seconds)),
            partitions: self.counters.partitions(&measures, image, seconds),
            writers: self.clients.writers(image, seconds),
        })
    }

    async fn count_clients(&mut self, data_shards: &[InboxSender]) -> Option<()> {
        let mut usage = collect(data_shards, || Input::TakeUsage).await.ok()?.usage;
        usage.add(&std::mem::take(&mut *self.http_usage.lock().unwrap_or_else(PoisonError::into_inner)));

        for name in self.clients.advance(usage).iter().take(LOGGED_THROTTLES_MAX) {
            info!(self.log, "a client is throttled"; "user" => ?name.user, "client_id" => ?name.client_id);
        }
        self.totals.send_replace(self.clients.totals().clone());
        Some(())
    }
}

/// Each method returns what has happened since its last call.
impl Counters {
    fn broker(&mut self, measures: &Measures, topics: &[TopicActivity]) -> BrokerActivity {
        let produce = measures.requests.by_api.get(&ApiKey::Produce).cloned().unwrap_or_default();
        let before = std::mem::replace(&mut self.produce, produce.clone());
        let counts: Vec<u64> =
            produce.counts.iter().zip(before.counts).map(|(now, then)| now.saturating_sub(then)).collect();

        let total = |rate: fn(&TopicActivity) -> f64| topics.iter().map(rate).fold(0.0, |sum, rate| sum + rate);
        BrokerActivity {
            records_in_rate: total(|it| it.records_in_rate),
            bytes_in_rate: total(|it| it.bytes_in_rate),
            bytes_out_rate: total(|it| it.bytes_out_rate),
            produce_p50_ms: quantile_ms(&counts, 0.5),
            produce_p99_ms: quantile_ms(&counts, 0.99),
            connections: signed(measures.gauges.get(&Gauge::Connections).copied().unwrap_or(0)),
        }
    }

    fn topics(&mut self, measures: &Measures, image: &Image, seconds: f64) -> Vec<TopicActivity> {
        let mut topics: BTreeMap<TopicId, TopicActivity> = BTreeMap::new();
        for log in &measures.logs {
            let topic =
                topics.entry(log.partition.topic).or_insert(TopicActivity { led_partitions: 0, ..Default::default() });
            topic.led_partitions += i32::from(log.high_watermark.is_some());
            topic.bytes += signed(log.bytes);
            topic.offsets += log.high_watermark.map_or(0, |end| (end.0 - log.start.0).max(0));
        }
        let before = std::mem::replace(&mut self.traffic, measures.traffic_by_topic());
        self.update_marker_fractions(&before);

        let complete = |(id, topic): (TopicId, TopicActivity)| {
            let rate = |count: fn(&Traffic) -> u64| {
                self.traffic.get(&id).map_or(0, count).saturating_sub(before.get(&id).map_or(0, count)) as f64 / seconds
            };
            Some(TopicActivity {
                name: image.topic_by_id(id)?.name.to_string(),
                records_in_rate: rate(|it| it.records_in),
                bytes_in_rate: rate(|it| it.bytes_in),
                bytes_out_rate: rate(|it| it.bytes_out),
                marker_fraction: self.marker_fractions.get(&id).copied().unwrap_or(0.0),
                ..topic
            })
        };
        topics.into_iter().filter_map(complete).collect()
    }

    fn update_marker_fractions(&mut self, before: &BTreeMap<TopicId, Traffic>) {
        self.marker_fractions.retain(|id, _| self.traffic.contains_key(id));
        for (id, now) in &self.traffic {
            let then = before.get(id).copied().unwrap_or_default();
            let records = now.records_in.saturating_sub(then.records_in) as f64;
            let markers = now.markers_in.saturating_sub(then.markers_in) as f64;
            if records > 0.0 {
                self.marker_fractions.insert(*id, markers / (records + markers));
            }
        }
    }

    /// The busiest partitions.
    fn partitions(&mut self, measures: &Measures, image: &Image, seconds: f64) -> Vec<PartitionActivity> {
        let before = std::mem::replace(&mut self.partitions, measures.traffic.clone());
        let changed = measures.traffic.iter().filter(|(id, traffic)| before.get(id) != Some(traffic));
        let row = |(id, traffic): (&PartitionId, &Traffic)| {
            let rate = |count: fn(&Traffic) -> u64| {
                count(traffic).saturating_sub(before.get(id).map_or(0, count)) as f64 / seconds
            };
            Some(PartitionActivity {
                topic: image.topic_by_id(id.topic)?.name.to_string(),
                partition: id.index.0,
                records_in_rate: rate(|it| it.records_in),
                bytes_in_rate: rate(|it| it.bytes_in),
                bytes_out_rate: rate(|it| it.bytes_out),
            })
        };

        let mut rows: Vec<_> = changed.filter_map(row).collect();
        let bytes = |row: &PartitionActivity| row.bytes_in_rate + row.bytes_out_rate;
        rows.sort_by(|left, right| bytes(right).total_cmp(&bytes(left)));
        rows.truncate(ROWS_MAX);
        rows
    }

    fn lags(&mut self, positions: Positions, image: &Image, lags: &[Lag], seconds: f64) -> Vec<LagActivity> {
        let before = std::mem::replace(&mut self.positions, positions);
        let row = |((group, topic), (records, time)): ((&str, TopicId), (u64, Duration))| {
            let key = (group.to_owned(), topic);
            // A partition that only one of the samples has would count with its whole offset.
            let comparable = before.get(&key).zip(self.positions.get(&key)).filter(|(then, now)| then.1 == now.1);
            let progress = comparable.map(|(then, now)| now.0.saturating_sub(then.0));
            Some(LagActivity {
                topic: image.topic_by_id(topic)?.name.to_string(),
                group: key.0,
                records: signed(records),
                time_ms: signed(time.as_millis()),
                committed_rate: progress.unwrap_or(0).max(0) as f64 / seconds,
            })
        };
        Lag::by_topic(lags).filter_map(row).collect()
    }
}

fn groups_with_members(measures: &Measures) -> Vec<GroupActivity> {
    let standings = measures.groups.iter().flat_map(|known| known.standings()).filter(|(_, it)| it.members > 0);
    standings.map(|(group, it)| GroupActivity { group: group.to_owned(), members: signed(it.members) }).collect()
}

/// A share group's position is the log's end less its lag, since one waiting record holds its start offset back.
async fn positions(leaders: &Leaders, measures: &Measures, image: &Image, share_lags: &[ShareLag]) -> Positions {
    let partitions = share_lags.iter().map(|lag| lag.partition).collect();
    let ends = BTreeMap::from_iter(leaders.list(image, partitions, LATEST).await);
    let finished = share_lags
        .iter()
        .filter_map(|lag| Some((&*lag.group, lag.partition, Offset(ends.get(&lag.partition)?.0 - lag.backlog.lag))));

    let mut positions = Positions::new();
    for (group, partition, offset) in measures.groups.iter().flat_map(|known| known.offsets()).chain(finished) {
        let (sum, count) = positions.entry((group.to_owned(), partition.topic)).or_default();
        *sum = sum.saturating_add(offset.0);
        *count += 1;
    }
    positions
}

/// Keeps the busiest topics and the largest lags.
fn abridge(sample: &ActivitySample) -> ActivitySample {
    let (topics, has_all_topics) = busiest_topics(&sample.topics);
    let (lags, has_all_lags) = largest_lags(&sample.lags);

    // A sample that covers no partition says the same about the unmeasured groups, in less memory.
    let (coverage, unmeasured_groups) = if sample.unmeasured_groups.len() <= ROWS_MAX {
        (sample.coverage.clone(), sample.unmeasured_groups.clone())
    } else {
        (Some(Coverage::default()), Vec::new())
    };
    ActivitySample {
        time_ms: sample.time_ms,
        is_complete: has_all_topics && has_all_lags,
        has_all_topics,
        has_all_lags,
        broker: sample.broker.clone(),
        topics,
        groups: Vec::new(),
        lags,
        coverage,
        unmeasured_groups,
        ..Default::default()
    }
}

/// Also returns whether these are all topics with traffic.
fn busiest_topics(topics: &[TopicActivity]) -> (Vec<TopicActivity>, bool) {
    let traffic = |topic: &TopicActivity| topic.bytes_in_rate + topic.bytes_out_rate;
    let mut active: Vec<_> = topics.iter().filter(|topic| traffic(topic) > 0.0).collect();
    active.sort_by(|left, right| traffic(right).total_cmp(&traffic(left)));
    (active.iter().take(ROWS_MAX).copied().cloned().collect(), active.len() <= ROWS_MAX)
}

/// Keeps or drops each group as a whole, since its lags are summed. Also returns whether all active groups are kept.
///
/// `lags` are sorted by group.
fn largest_lags(lags: &[LagActivity]) -> (Vec<LagActivity>, bool) {
    let size = |lag: &LagActivity| lag.records as f64 + lag.committed_rate;
    let total = |group: &[&LagActivity]| group.iter().copied().map(size).sum::<f64>();
    let active: Vec<_> = lags.iter().filter(|lag| size(lag) > 0.0).collect();
    let mut groups: Vec<_> = active.chunk_by(|left, right| left.group == right.group).collect();
    groups.sort_by(|left, right| total(right).total_cmp(&total(left)));

    let mut kept = Vec::new();
    for group in groups {
        if kept.len() + group.len() <= LAGS_MAX {
            kept.extend(group.iter().copied().cloned());
        }
    }
    (kept, active.len() <= LAGS_MAX)
}

/// Interpolates within a bucket, as Prometheus does. It is negative if nothing was counted.
fn quantile_ms(counts: &[u64], quantile: f64) -> f64 {
    let (mut rank, mut lower) = (quantile * counts.iter().sum::<u64>() as f64, 0.0);
    if rank == 0.0 {
        return -1.0;
    }
    for (count, bound) in counts.iter().zip(Histogram::BOUNDS_US) {
        let (count, upper) = (*count as f64, f64::from(bound) / 1000.0);
        if rank <= count {
            return lower + (upper - lower) * rank / count;
        }
        (rank, lower) = (rank - count, upper);
    }
    lower
}

fn signed(number: impl TryInto<i64>) -> i64 {
    number.try_into().unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_quantile_lies_within_its_bucket() {
        let mut times = Histogram::default();
        assert!(quantile_ms(&times.counts, 0.5) < 0.0);
        [700, 800, 20_000, 99_000_000].into_iter().for_each(|micros| times.note(Duration::from_micros(micros)));
        assert_eq!([0.25, 0.5, 0.75, 0.99].map(|it| quantile_ms(&times.counts, it)), [0.75, 1.0, 25.0, 10_000.0]);
    }

    #[test]
    fn an_older_sample_keeps_the_busiest_topics_and_says_if_it_lacks_any() {
        let sample = |count: u32| {
            let topics = (0..count).map(|rate| TopicActivity { bytes_in_rate: rate.into(), ..Default::default() });
            let older = abridge(&ActivitySample { topics: topics.collect(), ..Default::default() });
            (older.topics.len(), older.topics[0].bytes_in_rate, older.is_complete)
        };
        assert_eq!([sample(101), sample(10_000)], [(100, 100.0, true), (100, 9999.0, false)]);
    }

    #[test]
    fn an_older_sample_has_all_lags_of_a_group_or_none() {
        let group = |group: &str, records, topics| {
            vec![LagActivity { group: group.to_owned(), records, ..Default::default() }; topics]
        };
        let lags = [group("audit", 1, 100), group("billing", 9, 300), group("mirror", 5, 300)].concat();
        let older = abridge(&ActivitySample { lags, ..Default::default() });

        assert_eq!(older.lags, [group("billing", 9, 300), group("audit", 1, 100)].concat());
        assert!(older.has_all_topics && !older.has_all_lags && !older.is_complete);
    }

    #[test]
    fn an_older_sample_names_its_unmeasured_groups_or_covers_none() {
        let check = |count: usize, expected: (usize, usize)| {
            let coverage = Some(Coverage { partition_count: 2, partitions: vec![0, 1] });
            let unmeasured_groups = vec!["billing".to_owned(); count];
            let older = abridge(&ActivitySample { coverage, unmeasured_groups, ..Default::default() });
            assert_eq!((older.unmeasured_groups.len(), older.coverage.unwrap().partitions.len()), expected);
        };
        check(100, (100, 2));
        check(101, (0, 0));
    }
}
