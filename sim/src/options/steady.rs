//! Long runs under a constant load, for effects that need time and for measurements.
//!
//! Brokers and clients use long intervals. Otherwise most events of a long run would be idle polling.

use std::time::Duration;

use super::{Options, ProducerOptions, Range, TopicOptions};
use crate::clock::SimTime;

/// Topics, and partitions of each.
const TOPICS: usize = 4;
const PARTITIONS: i32 = 4;

/// The number of producers, and their send interval.
const PRODUCERS: usize = 4;
const PRODUCER_THINK: Range = Range::of_millis(250, 800);
const PRODUCER_TIMEOUT: Duration = Duration::from_secs(3);

/// The consumers' think time and fetch wait.
const CONSUMER_THINK: Range = Range::of_millis(100, 400);
const CONSUMER_WAIT_MS: i32 = 1500;
const CONSUMER_SEEKS_PER_MILLE_MAX: u32 = 20;

/// In a long run, checking a shard's invariants this often is enough.
const RUNS_PER_CHECK: u32 = 16;

/// The think time of all other clients.
const IDLE_THINK: Range = Range::of_millis(500, 3000);

/// The brokers' timeouts: three times the defaults.
const PATIENCE: [(&str, &str); 4] = [
    ("broker.heartbeat.interval.ms", "1500"),
    ("broker.session.timeout.ms", "6000"),
    ("controller.quorum.election.timeout.ms", "3000"),
    ("replica.fetch.wait.max.ms", "1500"),
];

/// These intervals are reset to their defaults.
const INTERVALS: [&str; 7] = [
    "group.consumer.heartbeat.interval.ms",
    "group.consumer.min.heartbeat.interval.ms",
    "group.consumer.min.session.timeout.ms",
    "group.consumer.session.timeout.ms",
    "log.cleaner.backoff.ms",
    "log.retention.check.interval.ms",
    "replica.lag.time.max.ms",
];

impl Options {
    /// Sets the run's length in seconds. Topics and producers keep their drawn kinds.
    pub(super) fn make_steady(&mut self, seconds: u64) {
        self.heal_at = SimTime(0) + Duration::from_secs(seconds);
        let topic = |(number, drawn): (usize, &TopicOptions)| TopicOptions {
            name: format!("topic-{number}"),
            partitions: PARTITIONS,
            ..drawn.clone()
        };
        self.topics = self.topics.iter().cycle().take(TOPICS).enumerate().map(topic).collect();
        let batches = seconds * 1000 / PRODUCER_THINK.from.as_millis() as u64;
        let steady = |drawn: &ProducerOptions| ProducerOptions {
            batches: batches as u32,
            think: PRODUCER_THINK,
            timeout: PRODUCER_TIMEOUT,
            ..drawn.clone()
        };
        self.producers = self.producers.iter().cycle().take(PRODUCERS).map(steady).collect();
        let members = self.groups.iter_mut().flat_map(|group| &mut group.members).map(|member| &mut member.reading);
        for reading in self.consumers.iter_mut().chain(members) {
            reading.think = CONSUMER_THINK;
            reading.wait_ms_max = CONSUMER_WAIT_MS;
            reading.seek_per_mille = reading.seek_per_mille.min(CONSUMER_SEEKS_PER_MILLE_MAX);
        }
        self.runs_per_check = RUNS_PER_CHECK;
        self.admin_think = IDLE_THINK;
        self.garbage_think = self.garbage_think.map(|_| IDLE_THINK);
        for broker in &mut self.brokers {
            broker
                .configs
                .retain(|(key, _)| !INTERVALS.contains(key) && PATIENCE.iter().all(|(known, _)| known != key));
            broker.configs.extend(PATIENCE.map(|(key, value)| (key, value.to_owned())));
        }
    }
}
