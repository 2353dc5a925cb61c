//! Runs in which tombstones expire quickly, and brokers stay down for longer than that.
//!
//! A returning broker may hold keys that were deleted meanwhile, or records that were never committed, and the other
//! replicas may have no trace of that left.

use std::time::Duration;

use super::{Kind, Options, TopicOptions};
use crate::clock::SimTime;
use crate::faults::{Death, Directory, Fault, ScheduledFault, Target};
use crate::rng::{Concern, Stream};

/// Runs per mille.
const PER_MILLE: u32 = 100;

/// How long they last.
const LASTS_MS: (u64, u64) = (8_000, 14_000);

/// How long a tombstone stays.
const TOMBSTONES_MS_MAX: u64 = 500;

/// The delay between two brokers going down, and their downtime.
const GOES_AFTER_MS: (u64, u64) = (200, 2_500);
const AWAY_MS: (u64, u64) = (500, 5_000);

/// Such runs per mille in which the other replicas are lost one by one while a broker is down. Tombstones are kept, or
/// that broker would refetch its whole log.
const REPLACED_PER_MILLE: u32 = 400;

/// The replication factor of those runs.
const COPIES: usize = 3;

/// The delay until the next replica is lost, which lets the previous one catch up.
const COPIED_MS: (u64, u64) = (800, 2_500);

/// How long tombstones stay.
const TOMBSTONES_STAY: &str = "delete.retention.ms";

/// The compaction settings of topics and brokers.
const OF_TOPICS: [&str; 5] = [
    "cleanup.policy",
    "internal.segment.bytes",
    "max.compaction.lag.ms",
    "min.cleanable.dirty.ratio",
    "min.compaction.lag.ms",
];
const OF_BROKERS: [&str; 3] =
    ["log.cleaner.backoff.ms", "log.cleaner.io.max.bytes.per.second", "replica.lag.time.max.ms"];

impl Options {
    /// Gives some runs short tombstone retention and long broker outages.
    pub(super) fn with_forgetting(mut self, seed: u64, wanted: Option<Kind>) -> Self {
        let rng = &mut Stream::new(seed, Concern::Ageing, 1);
        if !self.becomes(Kind::Forgetting, wanted, rng.chance(PER_MILLE)) {
            return self;
        }
        self.forgets = true;
        let lasts = SimTime(rng.between(LASTS_MS.0, LASTS_MS.1) * 1_000_000);
        let slowness = lasts.0.div_ceil(self.heal_at.0) as u32;
        self.heal_at = lasts;
        for producer in &mut self.producers {
            (producer.deletes_keys, producer.think) = (true, producer.think.slowed(slowness));
        }
        let are_replaced = self.brokers.len() >= COPIES && rng.chance(REPLACED_PER_MILLE);
        for topic in &mut self.topics {
            topic.forget_quickly(self.segment_bytes_min, rng);
            if are_replaced {
                topic.replicate(COPIES as i16, 2);
                topic.configs.retain(|(key, _)| *key != TOMBSTONES_STAY);
            }
        }
        let [backoff, lag] = [rng.skewed(1, 100), rng.between(200, 1_000)];
        for broker in &mut self.brokers {
            broker.configs.retain(|(key, _)| !OF_BROKERS.contains(key));
            broker.configs.push(("log.cleaner.backoff.ms", backoff.to_string()));
            broker.configs.push(("replica.lag.time.max.ms", lag.to_string()));
        }
        match self.brokers.len() {
            1 => {}
            _ if are_replaced => self.faults = replacements(lasts, rng),
            brokers => self.faults.extend(absences(brokers, lasts, rng)),
        }
        self.faults.sort_by_key(|scheduled| scheduled.at);
        self
    }
}

impl TopicOptions {
    fn forget_quickly(&mut self, segment_bytes_min: u64, rng: &mut Stream) {
        self.compact = true;
        self.configs.retain(|(key, _)| !OF_TOPICS.contains(key));
        let policy = if self.retention { "compact,delete" } else { "compact" };
        self.configs.extend([
            ("cleanup.policy", policy.to_owned()),
            ("internal.segment.bytes", rng.between(segment_bytes_min, 2 * segment_bytes_min).to_string()),
            ("min.cleanable.dirty.ratio", format!("0.{}", rng.below(3))),
            (TOMBSTONES_STAY, rng.skewed(1, TOMBSTONES_MS_MAX).to_string()),
        ]);
    }
}

/// Brokers go one after the other, leaders more often, and may be away together.
fn absences(brokers: usize, until: SimTime, rng: &mut Stream) -> Vec<ScheduledFault> {
    let mut schedule = Vec::new();
    let mut at = SimTime(1_000_000_000);
    while at < until {
        let target = if rng.chance(600) { Target::LeaderOf(0, 0) } else { Target::Broker(rng.index(brokers)) };
        let death = *rng.pick(&[Death::Kill, Death::Kill, Death::PowerLoss, Death::Wipe]);
        let down = Duration::from_millis(rng.between(AWAY_MS.0, AWAY_MS.1));
        schedule.push(ScheduledFault {
            at,
            target,
            fault: Fault::Death { death, down, again: 0, is_silent: rng.chance(300) },
        });
        at = at + Duration::from_millis(rng.between(GOES_AFTER_MS.0, GOES_AFTER_MS.1));
    }
    schedule
}

/// The leader is partitioned while clients still write to it, crashes, and returns when the new leader has fetched its
/// whole log from other replicas.
fn replacements(until: SimTime, rng: &mut Stream) -> Vec<ScheduledFault> {
    let leader = |at: SimTime, fault: Fault| ScheduledFault { at, target: Target::LeaderOf(0, 0), fault };
    let death = |down: Duration| Fault::Death { death: Death::Kill, down, again: 0, is_silent: false };
    let first = SimTime(rng.between(1_000, 2_500) * 1_000_000);
    let dies = first + Duration::from_millis(rng.between(20, 300));
    let mut schedule = Vec::new();
    let mut at = dies;
    for _ in 0..rng.between(1, 3) {
        at = at + Duration::from_millis(rng.between(COPIED_MS.0, COPIED_MS.1));
        schedule.push(leader(at, Fault::LostDirectory(Directory::Partition)));
        at = at + Duration::from_millis(rng.between(COPIED_MS.0, COPIED_MS.1));
        schedule.push(leader(at, death(Duration::from_millis(rng.between(200, 1_000)))));
    }
    let back = at.min(until) + Duration::from_millis(rng.between(50, 1_000));
    let unheard = Fault::Isolation { hears: true, is_heard: false, lasting: dies.since(first) };
    schedule.extend([leader(first, unheard), leader(dies, death(back.since(dies)))]);
    schedule.sort_by_key(|scheduled| scheduled.at);
    schedule
}
