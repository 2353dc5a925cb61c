//! Runs in which transactions meet retention and compaction (`--kind trimmed`).
//!
//! Records are deleted while transactions are open, markers expire within a fraction of a second, and followers go down
//! just when their log start offset has moved, for longer than markers wait for them.

use std::time::Duration;

use crate::clock::SimTime;
use crate::faults::{Death, Fault, ScheduledFault, Target, Trigger};
use crate::options::{FAULTS_FROM, Kind, Options, Transactor, Variation};
use crate::rng::{Concern, Stream};

/// Runs per mille of those that are of no other kind.
const PER_MILLE: u32 = 120;

/// The first of their random streams. It draws no seed of a stored case, which would change its topics and clients.
const STREAM: u64 = 10;

/// How long they last.
const LASTS_MS: (u64, u64) = (6_000, 9_000);

/// When a follower goes down, and for how many milliseconds.
const ABSENCES: [(Trigger, (u64, u64)); 3] = [
    (Trigger::EmptiesLog, (1_500, 3_300)),
    (Trigger::EmptiesLog, (1_500, 3_300)),
    (Trigger::MovesLogStart, (300, 2_000)),
];

/// Decaying runs per mille that have journalists too.
const DECAYING_PER_MILLE: u32 = 400;

impl Options {
    /// Makes some runs of this kind. [`Self::with_journal`] adds their clients.
    pub(in crate::options) fn with_trimming(mut self, seed: u64, variation: &Variation) -> Self {
        let rng = &mut Stream::new(seed, Concern::Ageing, STREAM);
        if !self.becomes(Kind::Trimmed, variation.kind, rng.chance(PER_MILLE)) {
            return self;
        }
        self.heal_at = SimTime(rng.between(LASTS_MS.0, LASTS_MS.1) * 1_000_000);
        self.configure_brokers(&[("replica.lag.time.max.ms", rng.between(200, 800))]);
        // With fewer faults, transactions get on.
        self.faults.retain(|scheduled| rng.chance(400) || variation.with.contains(&scheduled.class()));
        let (trigger, away_ms) = *rng.pick(&ABSENCES);
        let mut at = FAULTS_FROM;
        while self.brokers.len() > 1 && at < self.heal_at {
            let death = *rng.pick(&[Death::Kill, Death::Kill, Death::PowerLoss]);
            let down = Duration::from_millis(rng.between(away_ms.0, away_ms.1));
            let fault = Fault::Death { death, down, again: 0, is_silent: false };
            self.faults.push(ScheduledFault { at, target: Target::Next(trigger), fault });
            at = at + down;
        }
        self.faults.sort_by_key(|scheduled| scheduled.at);
        self.with_unclean_elections()
    }

    /// Whether the run is to have journalists, and so transactions.
    pub(super) fn wants_journal(&self, seed: u64) -> bool {
        self.kind == Kind::Trimmed
            || self.kind == Kind::Decaying && Stream::new(seed, Concern::Ageing, STREAM + 1).chance(DECAYING_PER_MILLE)
    }

    /// Adds journalists to the transactional clients.
    pub(in crate::options) fn with_journal(mut self, seed: u64) -> Self {
        let is_wanted = self.wants_journal(seed);
        let Some(options) = self.transactions.as_mut().filter(|_| is_wanted) else { return self };
        let rng = &mut Stream::new(seed, Concern::Ageing, STREAM + 2);
        let roles = [Some(false), rng.chance(250).then_some(false), rng.chance(800).then_some(true)];
        for trims in roles.into_iter().flatten() {
            options.clients.insert(options.clients.len(), Transactor::Journalist { trims });
        }
        let mut journal = vec![
            ("cleanup.policy", "compact,delete".to_owned()),
            ("delete.retention.ms", rng.between(1, 100).to_string()),
            ("internal.segment.bytes", rng.between(1024, 1400).to_string()),
        ];
        journal.extend(rng.chance(400).then(|| ("segment.ms", rng.between(100, 1_000).to_string())));
        journal.extend(rng.chance(200).then(|| ("retention.bytes", rng.skewed(1_024, 16_384).to_string())));
        journal.extend(rng.chance(200).then(|| ("retention.ms", rng.skewed(200, 5_000).to_string())));
        options.journal = Some(journal);
        self.configure_brokers(&[("log.cleaner.backoff.ms", rng.between(10, 100))]);
        self
    }
}
