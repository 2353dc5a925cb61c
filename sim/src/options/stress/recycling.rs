//! Runs whose logs recycle a segment every few batches, and whose faults wait for the steps of that.
//!
//! A log stops recycling after a crash, at a shutdown, before a truncation and when `flush` changes. Each round of
//! faults causes one of the first three, and adds faults that wait for the steps that follow.

use std::time::Duration;

use crate::disk::LogStep;
use crate::faults::{Death, Degradation, Fault, ScheduledFault, Target, Trigger};
use crate::options::{FAULTS_FROM, Options, ProducerOptions, Range, Stress, Variation};
use crate::rng::Stream;

/// Runs per mille that keep the faults that were drawn before.
const MIXED_PER_MILLE: u32 = 250;

/// Runs per mille whose syncs take longer than the time between two batches.
const SLOW_SYNCS_PER_MILLE: u32 = 700;

/// The smallest value of `internal.segment.bytes`.
const SEGMENT_BYTES_MIN: u64 = 1024;

/// The triggers that a single broker can reach.
const TRIGGERS: [Trigger; 5] = [
    Trigger::Log(LogStep::CreatesEndFile),
    Trigger::Log(LogStep::ReusesSpare),
    Trigger::Log(LogStep::TrimsOldContents),
    Trigger::Log(LogStep::RemovesEndFile),
    Trigger::Log(LogStep::FindsEndFile),
];

/// The triggers that only a follower reaches.
const FOLLOWER_TRIGGERS: [Trigger; 2] = [Trigger::PreparesCut, Trigger::Log(LogStep::TruncatesLazily)];

impl Options {
    /// Concentrates the producers on a few logs with direct I/O, small segments and a short retention.
    pub(super) fn recycle_constantly(&mut self, rng: &mut Stream) {
        // Appends, rolls and reconnects must fit between the syncs by which a log starts or stops recycling.
        if rng.chance(SLOW_SYNCS_PER_MILLE) {
            self.sync = Range::of_millis(rng.between(2, 15), 50);
        }
        for producer in &mut self.producers {
            producer.timeout = producer.timeout.max(self.sync.to * 10);
            producer.records_max = producer.records_max.min(2);
            producer.value_bytes_max = rng.between(100, 600);
            producer.batches = rng.between(120, 200) as u32;
            let think = Duration::from_nanos(self.heal_at.0) / producer.batches;
            producer.think = Range { from: think / 2, to: think * 4 };
        }
        let batch_bytes = self.producers.iter().map(ProducerOptions::batch_bytes_max);
        self.segment_bytes_min = batch_bytes.fold(SEGMENT_BYTES_MIN, u64::max);

        let replicas = self.brokers.len().min(3) as i16;
        for topic in &mut self.topics {
            topic.partitions = 1;
            topic.replicate(replicas, topic.insync_min);
            topic.compact = false;
            topic.page_cache = false;
            topic.retention = true;
            topic.configs.retain(|(key, _)| !["cleanup.policy", "flush"].contains(key));
            topic.configure("internal.segment.bytes", self.segment_bytes_min);
            topic.configure("retention.bytes", self.segment_bytes_min * rng.between(1, 4));
        }

        for broker in &mut self.brokers {
            broker.configs.retain(|(key, _)| !key.starts_with("log.direct.io."));
            broker.configs.push(("log.direct.io.enable", true.to_string()));
        }
        // A low threshold makes truncations lazy, and a high one mixes direct appends with the WAL.
        self.configure_brokers(&[
            ("log.direct.io.min.bytes", *rng.pick(&[1, 1, 20, 300, 500])),
            ("log.retention.check.interval.ms", rng.skewed(10, 100)),
        ]);
    }

    /// Schedules rounds of faults until the heal.
    pub(super) fn add_recycling_faults(&mut self, variation: &Variation, rng: &mut Stream) {
        if !rng.chance(MIXED_PER_MILLE) {
            self.faults.clear();
        }
        let mut triggers = TRIGGERS.to_vec();
        let has_followers = self.brokers.len() > 1;
        if has_followers {
            triggers.extend(FOLLOWER_TRIGGERS);
            // A partitioned leader must be replaced before it returns, or it has nothing to truncate.
            self.configure_brokers(&[
                ("controller.quorum.election.timeout.ms", 300),
                ("broker.session.timeout.ms", 400),
                ("broker.heartbeat.interval.ms", 100),
            ]);
        }

        let truncates = self.stress == Stress::Truncations;
        let mut at = FAULTS_FROM + Duration::from_millis(rng.between(200, 800));
        while at < self.heal_at {
            let fault = match rng.below(6) {
                _ if truncates => Fault::Apart(Duration::from_millis(rng.between(600, 1200))),
                0..4 if has_followers => Fault::Apart(Duration::from_millis(rng.between(500, 900))),
                4 => death(Death::Stop, rng),
                _ => crash_or_failed_sync(rng),
            };
            let target = Target::LeaderOf(rng.index(self.topics.len()), 0);
            self.faults.push(ScheduledFault { at, target, fault });
            if truncates {
                let target = Target::Next(*rng.pick(&FOLLOWER_TRIGGERS));
                self.faults.push(ScheduledFault { at, target, fault: death(Death::PowerLoss, rng) });
            }
            if rng.chance(300) {
                // The log stops recycling with unsynced appends, and with most of the old contents behind them.
                let target = Target::Next(Trigger::Log(LogStep::ReusesSpare));
                self.faults.push(ScheduledFault { at, target, fault: death(Death::Stop, rng) });
            }
            for _ in 0..rng.between(1, 2) {
                let target = Target::Next(*rng.pick(&triggers));
                self.faults.push(ScheduledFault { at, target, fault: crash_or_failed_sync(rng) });
            }
            at = at + fault.lasting().unwrap_or_default() + Duration::from_millis(rng.between(300, 800));
        }
        self.faults.retain(|scheduled| variation.allows(scheduled.class()));
        self.faults.sort_by_key(|scheduled| scheduled.at);
    }
}

fn crash_or_failed_sync(rng: &mut Stream) -> Fault {
    match rng.below(3) {
        0 => death(Death::Kill, rng),
        1 => death(Death::PowerLoss, rng),
        _ => Fault::Degraded(Degradation::SyncErrors, 1000, Duration::from_millis(rng.between(10, 40))),
    }
}

fn death(death: Death, rng: &mut Stream) -> Fault {
    Fault::Death { death, down: Duration::from_millis(rng.skewed(1, 50)), again: 0, is_silent: false }
}
