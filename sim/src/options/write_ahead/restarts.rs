//! Runs with hard restarts: the WAL is torn or damaged, an fsync has failed, the disk is full, descriptors are scarce,
//! or the broker crashes again while it recovers.
//!
//! Only faults are added, so the rest of a seed's options, and the case files that rely on them, stay as they are.

use std::time::Duration;

use crate::clock::SimTime;
use crate::faults::{Death, Degradation, Fault, ScheduledFault, Target, Trigger, WalDamage};
use crate::options::{FAULTS_FROM, Kind, Options, Variation};
use crate::rng::{Concern, Stream};

/// Runs per mille of the plain ones without operators.
const PER_MILLE: u32 = 600;

/// How often a hard restart is followed by a crash during recovery.
const CRASHES_AGAIN_PER_MILLE: u32 = 400;

/// Flips in old WAL writes in each ageing run. No other run lasts long enough.
const OLD_FLIPS: usize = 4;

/// The delay of a fault that is to find its broker down.
const WHILE_DOWN: Duration = Duration::from_millis(1);

const DAMAGES: [WalDamage; 3] = [WalDamage::EarlierWrite, WalDamage::LastWrite, WalDamage::File];

/// The faults of one hard restart of a broker, each with its delay.
type Restart = Vec<(Duration, Target, Fault)>;

const RESTARTS: [fn(Target, &mut Stream) -> Restart; 6] =
    [torn_write, damaged_wal, damaged_wal_in_blackout, failed_sync, full_disk, few_descriptors];

impl Options {
    /// Adds hard restarts to some runs. Not with operators, because the fault budget relies on stable replicas.
    pub(super) fn with_hard_restarts(mut self, seed: u64, variation: &Variation) -> Self {
        let rng = &mut Stream::new(seed, Concern::Options, 20);
        let is_plain = self.kind == Kind::Plain && variation.story.is_none() && variation.steady.is_none();
        let mut restarts = Vec::new();
        if is_plain && self.duties.is_empty() && self.survives_power_loss() && rng.chance(PER_MILLE) {
            for _ in 0..rng.between(1, 4) {
                let mut restart = rng.pick(&RESTARTS)(Target::Broker(rng.index(self.brokers.len())), rng);
                restart.extend(rng.chance(CRASHES_AGAIN_PER_MILLE).then(|| crash_in_recovery(rng)));
                restarts.push(restart);
            }
        }
        // Elsewhere a partition without a second replica often rules damage out.
        if self.kind == Kind::Decaying {
            for _ in 0..rng.between(0, 3) {
                restarts.push(damaged_wal_in_blackout(Target::Broker(rng.index(self.brokers.len())), rng));
            }
        }
        if is_plain && self.is_ageing && self.duties.is_empty() {
            let flip = |broker| vec![(Duration::ZERO, Target::Broker(broker), Fault::Wal(WalDamage::FlushedWrite))];
            restarts.extend((0..OLD_FLIPS).map(|_| flip(rng.index(self.brokers.len()))));
        }
        for restart in restarts {
            let from = SimTime(rng.between(FAULTS_FROM.0, self.heal_at.0 - 1));
            let faults =
                restart.into_iter().map(|(after, target, fault)| ScheduledFault { at: from + after, target, fault });
            self.faults.extend(faults.filter(|fault| fault.at < self.heal_at && variation.allows(fault.class())));
        }
        self.faults.sort_by_key(|scheduled| scheduled.at);
        self
    }

    /// Whether every partition gets a leader again after all its replicas have lost their page caches.
    fn survives_power_loss(&self) -> bool {
        let is_unclean = |configs: &[(&str, String)]| configs.iter().any(|(key, _)| key.starts_with("unclean."));
        self.brokers.len() == 1 || self.topics.iter().all(|topic| !topic.page_cache || is_unclean(&topic.configs))
    }
}

fn torn_write(_: Target, rng: &mut Stream) -> Restart {
    let losses = 0..rng.between(1, 3);
    losses.map(|_| (Duration::ZERO, Target::Next(Trigger::WritesWal), death(Death::PowerLoss, rng))).collect()
}

fn damaged_wal(broker: Target, rng: &mut Stream) -> Restart {
    let damage = *rng.pick(&DAMAGES);
    vec![(Duration::ZERO, broker, Fault::Wal(damage))]
}

/// The damage is tried on the leader first. The fault budget lets at most one attempt succeed.
fn damaged_wal_in_blackout(broker: Target, rng: &mut Stream) -> Restart {
    let damage = Fault::Wal(*rng.pick(&DAMAGES));
    let blackout = (Duration::ZERO, Target::Everybody, death(Death::PowerLoss, rng));
    vec![blackout, (WHILE_DOWN, Target::LeaderOf(0, 0), damage), (WHILE_DOWN, broker, damage)]
}

/// The broker halts and restarts without a reboot. Only a later power loss shows what is on the disk.
fn failed_sync(broker: Target, rng: &mut Stream) -> Restart {
    let lasting = Duration::from_millis(rng.between(20, 200));
    let failure = Fault::Degraded(Degradation::SyncErrors, 1000, lasting);
    let later = lasting + Duration::from_millis(rng.between(200, 1_500));
    vec![(Duration::ZERO, broker, failure), (later, broker, death(Death::PowerLoss, rng))]
}

fn full_disk(broker: Target, rng: &mut Stream) -> Restart {
    let full = Fault::Degraded(Degradation::DiskFull, 0, outlasting_restart(rng));
    vec![(Duration::ZERO, broker, death(Death::PowerLoss, rng)), (WHILE_DOWN, broker, full)]
}

fn few_descriptors(broker: Target, rng: &mut Stream) -> Restart {
    let limit = Degradation::FewDescriptors.draw(outlasting_restart(rng), rng);
    vec![(Duration::ZERO, broker, crash(rng)), (WHILE_DOWN, broker, limit)]
}

fn crash_in_recovery(rng: &mut Stream) -> (Duration, Target, Fault) {
    (Duration::ZERO, Target::Next(Trigger::Recovers), crash(rng))
}

fn outlasting_restart(rng: &mut Stream) -> Duration {
    Duration::from_millis(rng.between(400, 1_500))
}

fn crash(rng: &mut Stream) -> Fault {
    death(*rng.pick(&[Death::Kill, Death::PowerLoss]), rng)
}

fn death(death: Death, rng: &mut Stream) -> Fault {
    Fault::Death { death, down: Duration::from_millis(rng.skewed(5, 300)), again: 0, is_silent: false }
}
