//! Runs in which a machine behind a bad network is replaced by an empty one several times in a row.
//!
//! One machine's requests may arrive while its successor is already running.

use std::time::Duration;

use super::{Kind, Options};
use crate::clock::SimTime;
use crate::faults::{Death, Degradation, Fault, ScheduledFault, Target};
use crate::rng::{Concern, Stream};

/// Runs per mille.
const PER_MILLE: u32 = 60;

/// A disk may be lost only while this many replicas are complete.
const COPIES: usize = 3;

/// When it begins.
const BEGINS_MS: (u64, u64) = (1_000, 2_000);

/// The delay until the first replacement starts, usually long enough for the broker to be fenced.
const DOWN_MS: (u64, u64) = (500, 3_500);

/// For how long a machine runs at most, and how soon the next one does.
const RUNS_MS_MAX: u64 = 400;
const NEXT_MS_MAX: u64 = 50;

/// How long the last machine may take to join the others.
const JOINS_WITHIN: Duration = Duration::from_secs(4);

impl Options {
    /// Replaces a machine several times in some runs.
    pub(super) fn with_replaced_machine(mut self, seed: u64, wanted: Option<Kind>) -> Self {
        let rng = &mut Stream::new(seed, Concern::Ageing, 2);
        if self.brokers.len() < COPIES || !self.becomes(Kind::Replaced, wanted, rng.chance(PER_MILLE)) {
            return self;
        }
        self.topics.iter_mut().for_each(|topic| topic.replicate(COPIES as i16, 2));
        for broker in &mut self.brokers {
            broker.configs.retain(|(key, _)| *key != "controller.quorum.voter.count");
        }
        let target = Target::Broker(rng.index(self.brokers.len()));
        let begin = SimTime(rng.between(BEGINS_MS.0, BEGINS_MS.1) * 1_000_000);
        let mut at = begin;
        let mut down = Duration::from_millis(rng.between(DOWN_MS.0, DOWN_MS.1));
        for _ in 0..rng.between(3, 8) {
            let fault = Fault::Death { death: Death::Wipe, down, again: 0, is_silent: true };
            self.faults.push(ScheduledFault { at, target, fault });
            at = at + down + Duration::from_millis(rng.skewed(2, RUNS_MS_MAX));
            down = Duration::from_millis(rng.skewed(1, NEXT_MS_MAX));
        }
        let bad_network =
            Fault::Degraded(Degradation::LostPackets, rng.between(50, 500), at.since(begin) + Duration::from_secs(1));
        self.faults.push(ScheduledFault { at: begin, target, fault: bad_network });
        if rng.chance(500) {
            at = at + JOINS_WITHIN;
            let fault = Degradation::Echo.draw(at.since(begin), rng);
            self.faults.push(ScheduledFault { at: begin, target, fault });
        }
        self.faults.sort_by_key(|scheduled| scheduled.at);
        self.heal_at = self.heal_at.max(at + Duration::from_secs(1));
        self
    }
}
