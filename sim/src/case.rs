//! One world as data: a seed, what is otherwise than it says, and what strikes when.
//!
//! A seed that fails is one case. What is left of it once everything is gone that the failure does not need is another, which people
//! can read, change, replay and keep: see [`Case::parse`].

mod text;

use std::collections::BTreeSet;

use crate::clock::SimTime;
pub use crate::faults::{FaultClass, ScheduledFault};
use crate::options::{Options, Variation};
use crate::plant::while_planted;
use crate::report::Outcome;
use crate::runner::run_simulation;
use crate::trace::EventLog;
pub use text::ParseError;

/// See the [module](self).
#[derive(Clone, Debug, PartialEq)]
pub struct Case {
    /// Draws machines, topics, clients and their habits.
    pub seed: u64,
    /// What is otherwise than the seed says.
    pub variation: Variation,
    /// What is thrown for everything that happens by chance once the world goes on: the seed, unless this is.
    pub rng_seed: Option<u64>,
    /// The clients that are not there, by number.
    pub left_out: BTreeSet<usize>,
    /// When everything is healed.
    pub heal_at: SimTime,
    /// What strikes, and when.
    pub schedule: Vec<ScheduledFault>,
    /// The property that it violates; none if it holds.
    pub shows: Option<String>,
}

impl Case {
    /// What a seed means.
    pub fn of_seed(seed: u64, variation: &Variation) -> Self {
        let drawn = Options::draw(seed, variation);
        Self {
            seed,
            variation: variation.clone(),
            rng_seed: None,
            left_out: BTreeSet::new(),
            heal_at: drawn.heal_at,
            schedule: drawn.faults,
            shows: None,
        }
    }

    /// The options of its world.
    pub fn options(&self) -> Options {
        let drawn = Options::draw(self.seed, &self.variation);
        let healed = Options { heal_at: self.heal_at, ..drawn };
        healed.without_clients(&self.left_out).with_schedule(self.schedule.clone())
    }

    /// Runs it.
    pub fn run(&self, event_log: Option<&EventLog>) -> Outcome {
        self.run_within(u64::MAX, event_log)
    }

    /// Runs it, and gives up after so many events.
    pub fn run_within(&self, events_max: u64, event_log: Option<&EventLog>) -> Outcome {
        let rng_seed = self.rng_seed.unwrap_or(self.seed);
        let run = || run_simulation(rng_seed, self.options(), events_max, event_log);
        Outcome { seed: self.seed, ..while_planted(self.variation.plant, run) }
    }

    /// The property that it must violate in a build like this one: none where the bug is not planted that it shows.
    pub fn expected(&self) -> Option<&str> {
        self.shows.as_deref().filter(|_| cfg!(planted) || self.variation.plant.is_none())
    }

    /// The classes of what strikes.
    pub fn classes(&self) -> BTreeSet<FaultClass> {
        self.schedule.iter().map(ScheduledFault::class).collect()
    }

    /// The clients that are there, by number.
    pub fn clients(&self) -> Vec<usize> {
        let all = Options::draw(self.seed, &self.variation).all_clients();
        (0..all).filter(|number| !self.left_out.contains(number)).collect()
    }
}
