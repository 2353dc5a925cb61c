//! Runs with constant leader changes and triggered faults (`--kind ambushed`).
//!
//! A run draws a few pairs of a trigger and a fault, and repeats them. For example, several new leaders in a row are
//! partitioned, or a follower crashes each time it is about to join the ISR.

mod transactions;

use std::time::Duration;

use super::{FAULTS_FROM, Kind, Options, Variation};
use crate::clock::SimTime;
use crate::disk::Hang;
use crate::faults::{Death, Degradation, Fault, ScheduledFault, Target, Trigger};
use crate::rng::{Concern, Stream};

/// Runs per mille of those with enough brokers.
const PER_MILLE: u32 = 250;

/// With fewer brokers, the quorum is unavailable while one is down.
const BROKERS_MIN: usize = 3;

/// How often a tactic is one for both ends of a moment: leader and follower.
const BOTH_PER_MILLE: u32 = 600;

/// Such runs per mille in which disks are lost.
const LOSES_DISKS_PER_MILLE: u32 = 250;

/// Such runs per mille in which disks hang while a truncation is pending.
const HOLDS_CUTS_PER_MILLE: u32 = 200;

/// The moments that go with any fault, each with its other end.
const MOMENTS: [(Trigger, Option<Trigger>); 8] = [
    (Trigger::Leads, Some(Trigger::Follows)),
    (Trigger::Follows, Some(Trigger::Leads)),
    (Trigger::Truncates, None),
    (Trigger::Proposes, Some(Trigger::IsProposed)),
    (Trigger::IsProposed, Some(Trigger::Proposes)),
    (Trigger::DropsLog, None),
    (Trigger::Rolls, None),
    (Trigger::Controls, None),
];

impl Options {
    /// Adds triggered faults to some runs. Of the faults drawn before, only those that the variation requests are kept.
    pub(super) fn with_triggered_faults(mut self, seed: u64, variation: &Variation) -> Self {
        let is_drawn = Stream::new(seed, Concern::TriggeredFaults, 0).chance(PER_MILLE);
        if self.brokers.len() < BROKERS_MIN || !self.becomes(Kind::Ambushed, variation.kind, is_drawn) {
            return self;
        }
        let rng = &mut Stream::new(seed, Concern::TriggeredFaults, 1);
        // A long session outlasts every partition: the broker's delayed requests arrive late and are still valid.
        let session = if rng.chance(300) { 1_500 } else { rng.between(200, 500) };
        self.configure_brokers(&[
            ("controller.quorum.election.timeout.ms", rng.between(300, 500)),
            ("broker.session.timeout.ms", session),
            ("broker.heartbeat.interval.ms", session.min(400) / 4),
            ("replica.lag.time.max.ms", rng.between(200, 1_000)),
        ]);
        let loses_disks = rng.chance(LOSES_DISKS_PER_MILLE);
        for topic in &mut self.topics {
            // The fault budget allows a lost disk only while every committed record is on two.
            let insync_min = if loses_disks { 2 } else { rng.between(1, 2) };
            topic.replicate(rng.between(2, 3) as i16, insync_min as i16);
            topic.delete_records |= rng.chance(300);
        }
        // They write until the end.
        self.producers.iter_mut().for_each(|producer| producer.think = producer.think.slowed(2));
        self.faults.retain(|scheduled| variation.with.contains(&scheduled.class()));
        let (stirs, faults): (&[Draw], &[Draw]) = match loses_disks {
            true => (&[kill, apart, wipe], &[wipe, apart, unheard]),
            false => (&[kill, apart], &[kill, power_loss, apart, unheard, slow_disk]),
        };
        let stir = *rng.pick(stirs);
        let tactics: Vec<_> = draw_moments(rng).into_iter().map(|trigger| (trigger, *rng.pick(faults))).collect();
        let mut at = FAULTS_FROM + Duration::from_millis(rng.below(500));
        while at < self.heal_at {
            self.faults.push(ScheduledFault { at, target: Target::LeaderOf(0, 0), fault: stir(rng) });
            self.faults.extend(tactics.iter().map(|(trigger, draw)| ScheduledFault {
                at,
                target: Target::Next(*trigger),
                fault: draw(rng),
            }));
            at = at + Duration::from_millis(rng.between(500, 1_500));
        }
        if rng.chance(300) {
            let fault = Degradation::Repeat.draw(self.heal_at.since(SimTime(0)), rng);
            self.faults.push(ScheduledFault { at: SimTime(0), target: Target::Broker(0), fault });
        }
        if rng.chance(HOLDS_CUTS_PER_MILLE) {
            // The leader that caused the truncation is often gone when the disk recovers.
            let fault = Fault::HungDisk(Hang::Syncs, Duration::from_millis(rng.between(500, 1_500)));
            self.faults.push(ScheduledFault { at: FAULTS_FROM, target: Target::Next(Trigger::PreparesCut), fault });
        }
        self.faults.sort_by_key(|scheduled| scheduled.at);
        self
    }
}

/// Draws one fault of a kind.
type Draw = fn(&mut Stream) -> Fault;

fn draw_moments(rng: &mut Stream) -> Vec<Trigger> {
    let mut triggers = Vec::new();
    for _ in 0..rng.between(1, 2) {
        let (trigger, other_end) = *rng.pick(&MOMENTS);
        triggers.push(trigger);
        triggers.extend(other_end.filter(|_| rng.chance(BOTH_PER_MILLE)));
    }
    triggers
}

fn lasting(rng: &mut Stream) -> Duration {
    Duration::from_millis(rng.between(100, 1_000))
}

fn death(death: Death, rng: &mut Stream) -> Fault {
    let is_silent = death != Death::Kill && rng.chance(300);
    Fault::Death { death, down: Duration::from_millis(rng.skewed(10, 1_000)), again: 0, is_silent }
}

fn kill(rng: &mut Stream) -> Fault {
    death(Death::Kill, rng)
}

fn power_loss(rng: &mut Stream) -> Fault {
    death(Death::PowerLoss, rng)
}

fn wipe(rng: &mut Stream) -> Fault {
    death(Death::Wipe, rng)
}

fn apart(rng: &mut Stream) -> Fault {
    Fault::Apart(lasting(rng))
}

fn unheard(rng: &mut Stream) -> Fault {
    Fault::Isolation { hears: true, is_heard: false, lasting: lasting(rng) }
}

fn slow_disk(rng: &mut Stream) -> Fault {
    match rng.chance(500) {
        true => Fault::HungDisk(Hang::Syncs, lasting(rng)),
        false => Degradation::SlowSync.draw(lasting(rng), rng),
    }
}
