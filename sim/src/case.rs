//! One run as data: a seed, overrides, and a fault schedule.
//!
//! A failing seed is a case. So is the result of shrinking it, which people can read, edit, replay and keep: see
//! [`Case::parse`].

mod subject;
mod text;

use std::collections::BTreeSet;

use crate::clock::SimTime;
pub use crate::faults::{Fault, FaultClass, ScheduledFault, Target};
use crate::options::{Options, Stress, Variation};
use crate::plant::while_planted;
use crate::report::Outcome;
use crate::runner::{run_once, run_simulation};
use crate::tenant::Tenant;
use crate::trace::EventLog;
pub use subject::{Subject, load};
pub use text::ParseError;

/// A replayable run: its seed, overrides and fault schedule.
#[derive(Clone, Debug, PartialEq)]
pub struct Case {
    /// Determines machines, topics, clients and their behaviour.
    pub seed: u64,
    /// Overrides of what the seed draws.
    pub variation: Variation,
    /// The seed for random choices during the run (`dice` in a case file); `seed` if absent.
    pub rng_seed: Option<u64>,
    /// The clients that are left out, by number.
    pub left_out: BTreeSet<usize>,
    /// Whether it has users, ACLs and quotas.
    pub is_secured: bool,
    /// Whether it has share groups.
    pub has_share_groups: bool,
    /// Whether it has tiered storage.
    pub is_tiered: bool,
    /// What it stresses.
    pub stress: Stress,
    /// When all faults are healed.
    pub heal_at: SimTime,
    /// The fault schedule.
    pub schedule: Vec<ScheduledFault>,
    /// The property that it violates; `None` if it passes.
    pub shows: Option<String>,
}

impl Case {
    /// The case that a seed stands for.
    pub fn of_seed(seed: u64, variation: &Variation) -> Self {
        let drawn = Options::draw(seed, variation);
        Self {
            seed,
            variation: variation.clone(),
            rng_seed: None,
            left_out: BTreeSet::new(),
            is_secured: drawn.access.is_some(),
            has_share_groups: drawn.shares.is_some(),
            is_tiered: drawn.tiers.is_some(),
            stress: drawn.stress,
            heal_at: drawn.heal_at,
            schedule: drawn.faults,
            shows: None,
        }
    }

    /// The options of its run.
    pub fn options(&self) -> Options {
        let healed = Options { heal_at: self.heal_at, ..self.drawn() };
        healed.without_clients(&self.left_out).with_schedule(self.schedule.clone())
    }

    /// Runs it to the end or to the first violation.
    pub fn run(&self, event_log: Option<&EventLog>) -> Outcome {
        self.run_within(u64::MAX, event_log)
    }

    /// Runs it for at most `events_max` events.
    pub fn run_within(&self, events_max: u64, event_log: Option<&EventLog>) -> Outcome {
        self.run_by(|rng_seed| run_simulation(rng_seed, self.options(), events_max, event_log))
    }

    /// Runs it with a service on its brokers, which `tenant` creates from the seed for random choices.
    pub fn run_with_tenant(
        &self,
        tenant: impl FnOnce(u64) -> Box<dyn Tenant>,
        events_max: u64,
        event_log: Option<&EventLog>,
    ) -> Outcome {
        self.run_by(|rng_seed| run_once(rng_seed, self.options(), events_max, Some(tenant(rng_seed)), event_log))
    }

    /// The property that it must violate in this build; `None` if it needs a planted bug that this build lacks.
    pub fn expected(&self) -> Option<&str> {
        self.shows.as_deref().filter(|_| cfg!(planted) || self.variation.plant.is_none())
    }

    /// The classes of its faults.
    pub fn classes(&self) -> BTreeSet<FaultClass> {
        self.schedule.iter().map(ScheduledFault::class).collect()
    }

    /// The clients that take part, by number.
    pub fn clients(&self) -> Vec<usize> {
        let all = self.drawn().all_clients();
        (0..all).filter(|number| !self.left_out.contains(number)).collect()
    }

    fn run_by(&self, run: impl FnOnce(u64) -> Outcome) -> Outcome {
        let rng_seed = self.rng_seed.unwrap_or(self.seed);
        Outcome { seed: self.seed, ..while_planted(self.variation.plant, || run(rng_seed)) }
    }

    fn drawn(&self) -> Options {
        let variation = Variation {
            stress: Some(self.stress),
            share_groups: Some(self.has_share_groups),
            tiered: Some(self.is_tiered),
            ..self.variation.clone()
        };
        Options::draw(self.seed, &variation).with_access(self.seed, self.is_secured)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Seed 401741 failed in `sim run` and held in `sim replay`: only the replay allowed for a power loss that was
    /// drawn late.
    #[test]
    fn the_case_of_a_seed_has_the_options_of_that_seed() {
        let variation = Variation::default();
        let differs = |seed: &u64| {
            let (drawn, replayed) = (Options::draw(*seed, &variation), Case::of_seed(*seed, &variation).options());
            format!("{drawn:?}") != format!("{replayed:?}")
        };
        assert_eq!((401_700..402_300).filter(differs).collect::<Vec<_>>(), [0; 0]);
    }
}
