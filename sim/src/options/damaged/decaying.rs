//! Runs in which disks decay under running brokers (`--kind decaying`).
//!
//! Every partition has enough replicas for the fault budget to allow a loss, and one silent fault follows the other.
//! In most of these runs the brokers scrub often, so that corrupt batches are left to them.

use std::time::Duration;

use crate::clock::SimTime;
use crate::faults::{Copied, Directory, Fault, Rot, ScheduledFault, Target};
use crate::options::{FAULTS_FROM, Kind, Options, Variation};
use crate::rng::{Concern, Stream};

/// Runs per mille of those with enough brokers that are of no other kind.
const PER_MILLE: u32 = 200;

/// With fewer brokers, the fault budget allows no old copy of a disk.
const BROKERS_MIN: usize = 3;

/// Their random stream. It draws no seed of a stored case, which would change its topics and clients.
const STREAM: u64 = 119;

/// How long they last.
const LASTS_MS: (u64, u64) = (6_000, 9_000);

/// Such runs per mille in which the brokers scrub often.
const SCRUBBED_PER_MILLE: u32 = 700;

impl Options {
    /// Makes some runs of this kind.
    pub(in crate::options) fn with_decay(mut self, seed: u64, variation: &Variation) -> Self {
        let rng = &mut Stream::new(seed, Concern::Ageing, STREAM);
        if self.brokers.len() < BROKERS_MIN || !self.becomes(Kind::Decaying, variation.kind, rng.chance(PER_MILLE)) {
            return self;
        }
        let lasts = SimTime(rng.between(LASTS_MS.0, LASTS_MS.1) * 1_000_000);
        let slowness = lasts.0.div_ceil(self.heal_at.0) as u32;
        self.heal_at = lasts;
        // The fault budget relies on stable replicas, and the library's group gives up on a corrupt batch.
        self.duties.clear();
        self.library = None;
        self.producers.iter_mut().for_each(|producer| producer.think = producer.think.slowed(slowness));
        for topic in &mut self.topics {
            topic.replicate(rng.between(2, 3) as i16, 2);
            topic.page_cache = false;
            topic.configs.retain(|(key, _)| !["flush", "unclean.leader.election.enable"].contains(key));
        }
        for broker in &mut self.brokers {
            broker.configs.retain(|(key, _)| *key != "controller.quorum.voter.count");
        }
        self.configure_brokers(&[("replica.fetch.backoff.ms", rng.skewed(20, 500))]);
        if rng.chance(SCRUBBED_PER_MILLE) {
            self.configure_brokers(&[
                ("log.scrub.interval.ms", rng.between(300, 3_000)),
                ("log.scrub.bytes.per.second", rng.skewed(1_000_000, 50_000_000)),
            ]);
        }
        // The budget allows one loss at a time, and other faults delay its repair.
        self.faults.retain(|scheduled| rng.chance(400) || variation.with.contains(&scheduled.class()));
        let mut at = FAULTS_FROM + Duration::from_millis(rng.between(500, 1_500));
        while at < lasts {
            let target =
                if rng.chance(300) { Target::LeaderOf(0, 0) } else { Target::Broker(rng.index(self.brokers.len())) };
            self.faults.push(ScheduledFault { at, target, fault: silent_fault(rng) });
            at = at + Duration::from_millis(rng.between(100, 800));
        }
        self.faults.sort_by_key(|scheduled| scheduled.at);
        self
    }
}

fn silent_fault(rng: &mut Stream) -> Fault {
    let age = Duration::from_millis(rng.between(200, 1_500));
    match rng.below(12) {
        0..4 => Fault::Rot(Rot::Batches),
        4..6 => Fault::Rot(Rot::Derived),
        6 => Fault::Rot(*rng.pick(&[Rot::Marks, Rot::Metadata])),
        7 => Fault::LostDirectory(*rng.pick(&[Directory::Partition, Directory::Metadata, Directory::RecoveryPoints])),
        8 | 9 => Fault::OldCopy(Copied::Disk, age),
        _ => Fault::OldCopy(Copied::Partition, age),
    }
}
