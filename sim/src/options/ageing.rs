//! Ageing runs, in which hours and days pass under load. Timeouts and think times are long, so waiting is cheap.
//!
//! Everything with an expiry expires, both in use and idle: records, segments, tombstones, idempotent producers and
//! committed offsets.

use std::time::Duration;

use super::{Options, Range};
use crate::clock::SimTime;
use crate::rng::{Concern, Stream};

/// Runs per mille. Each costs as much as five others.
const PER_MILLE: u32 = 10;

/// How long they last, in hours.
const HOURS_MAX: u64 = 10;

/// The group session timeout, short enough that offsets outlast a member's absences, and the number of a member's
/// actions per session.
const GROUP_SESSION: Duration = Duration::from_secs(10 * 60);
const STEPS_PER_SESSION: u32 = 8;

/// In a long run, checking a shard's invariants this often is enough.
const RUNS_PER_CHECK: u32 = 32;

/// The brokers' timeouts and polling intervals.
const PATIENCE: [(&str, u64); 11] = [
    ("broker.heartbeat.interval.ms", 60_000),
    ("broker.session.timeout.ms", 240_000),
    ("controller.quorum.election.timeout.ms", 120_000),
    ("replica.lag.time.max.ms", 240_000),
    ("replica.fetch.wait.max.ms", 100_000),
    ("log.cleaner.backoff.ms", 300_000),
    ("log.retention.check.interval.ms", 300_000),
    ("group.consumer.min.session.timeout.ms", GROUP_SESSION.as_millis() as u64),
    ("group.consumer.max.session.timeout.ms", GROUP_SESSION.as_millis() as u64),
    ("group.consumer.session.timeout.ms", GROUP_SESSION.as_millis() as u64),
    ("group.consumer.max.heartbeat.interval.ms", GROUP_SESSION.as_millis() as u64),
];

/// The topic configurations that set an age.
const AGES: [&str; 4] = ["retention.ms", "segment.ms", "min.compaction.lag.ms", "max.compaction.lag.ms"];

impl Options {
    /// Lets hours or days pass: in a few runs, or in all on request.
    pub(super) fn with_ageing(mut self, seed: u64, is_wanted: bool) -> Self {
        let is_drawn = Stream::new(seed, Concern::Ageing, 4).chance(PER_MILLE);
        if !(is_wanted || is_drawn) || self.has_witness {
            return self;
        }
        let rng = &mut Stream::new(seed, Concern::Ageing, 0);
        let lasts = Duration::from_secs(rng.skewed(2, HOURS_MAX) * 3600);
        let slowness = (lasts.as_nanos() / u128::from(self.heal_at.0)) as u32;
        (self.is_ageing, self.forgets, self.rests, self.runs_per_check) = (true, true, true, RUNS_PER_CHECK);
        self.heal_at = SimTime(0) + lasts;
        self.faults.iter_mut().for_each(|scheduled| scheduled.at.0 *= u64::from(slowness));
        self.slow_clients_down(slowness);
        for (key, value) in self.topics.iter_mut().flat_map(|topic| &mut topic.configs) {
            if AGES.contains(key) {
                let drawn: u64 = value.parse().expect("ages are drawn as numbers");
                *value = (drawn * u64::from(slowness)).to_string();
            }
        }
        let mut hours = |first: u64, last: u64| rng.skewed(first * 3_600_000, last * 3_600_000);
        let kept = [
            ("log.cleaner.delete.retention.ms", hours(1, 12)),
            ("producer.id.expiration.ms", hours(1, 24)),
            ("offsets.retention.minutes", hours(1, 24) / 60_000),
        ];
        for broker in &mut self.brokers {
            let all = || PATIENCE.into_iter().chain(kept);
            broker.configs.retain(|(key, _)| all().all(|(known, _)| known != *key));
            broker.configs.extend(all().map(|(key, value)| (key, value.to_string())));
        }
        self
    }

    fn slow_clients_down(&mut self, slowness: u32) {
        let slow = |range: &mut Range| *range = range.slowed(slowness);
        self.producers.iter_mut().for_each(|producer| slow(&mut producer.think));
        self.consumers.iter_mut().for_each(|consumer| slow(&mut consumer.think));
        slow(&mut self.admin_think);
        self.garbage_think.iter_mut().for_each(slow);
        let step = GROUP_SESSION / STEPS_PER_SESSION;
        for group in &mut self.groups {
            group.session_timeout_ms = GROUP_SESSION.as_millis() as i32;
            group.rebalance_timeout_ms = GROUP_SESSION.as_millis() as i32;
            group.members.iter_mut().for_each(|member| member.reading.think = Range { from: step / 2, to: step });
        }
    }
}
