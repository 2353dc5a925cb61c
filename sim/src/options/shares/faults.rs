//! A fault schedule for share groups. Faults come one at a time, so that the groups are busy when the next one begins.

use std::time::Duration;

use crate::clock::SimTime;
use crate::disk::Hang;
use crate::faults::{Death, Fault, ScheduledFault, Target};
use crate::options::Options;
use crate::rng::Stream;

/// By then the consumers have their first records, mostly.
const FIRST_FAULT_AT: SimTime = SimTime(1_200_000_000);

const HEAL_AT: SimTime = SimTime(6_000_000_000);

impl Options {
    /// Replaces the schedule with faults that separate a leader from its coordinator, its letters or its successor.
    pub(super) fn aim_faults_at_shares(&mut self, rng: &mut Stream) {
        let brokers = self.brokers.len();
        if brokers > 1 {
            self.configure_brokers(&[("broker.session.timeout.ms", 500), ("broker.heartbeat.interval.ms", 100)]);
        }
        self.heal_at = HEAL_AT;
        self.faults.clear();

        let mut at = FIRST_FAULT_AT;
        while at < HEAL_AT {
            let target = Target::Broker(rng.index(brokers));
            let short = Duration::from_millis(rng.between(50, 400));
            let long = Duration::from_millis(rng.between(1_000, 2_500));
            let end_by = |death| Fault::Death { death, down: short, again: 0, is_silent: false };

            // Each fault, and the time until the next.
            let steps = match rng.below(if brokers > 1 { 9 } else { 5 }) {
                0 => vec![(Fault::Resets, short)],
                1 => vec![(Fault::Stall(short * 2), short * 2)],
                2 => vec![(end_by(*rng.pick(&[Death::Kill, Death::Stop])), short)],
                3 | 4 => vec![(Fault::HungDisk(Hang::Syncs, short * 2), short), (end_by(Death::PowerLoss), short)],
                _ => vec![(Fault::Apart(long), long)],
            };
            for (fault, lasting) in steps {
                self.faults.extend((at < HEAL_AT).then_some(ScheduledFault { at, target, fault }));
                at = at + lasting;
            }
            at = at + Duration::from_millis(rng.between(200, 800));
        }
    }

    /// Replaces the schedule with outages of two brokers in a row. The first returns without the records that only the
    /// second has.
    pub(super) fn aim_unclean_elections(&mut self, rng: &mut Stream) {
        let brokers = self.brokers.len();
        let first = rng.index(brokers);
        let second = (first + 1 + rng.index(brokers - 1)) % brokers;
        self.faults.clear();

        let mut at = FIRST_FAULT_AT;
        for broker in [first, second] {
            let down = Duration::from_millis(rng.between(1_500, 2_300));
            let fault = Fault::Death { death: Death::Kill, down, again: 0, is_silent: false };
            self.faults.push(ScheduledFault { at, target: Target::Broker(broker), fault });
            at = at + down;
        }
    }
}
