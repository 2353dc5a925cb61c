//! Searches for seeds that expose a flaw: a planted bug, or a disabled rejection of the core.
//!
//! Each seed first runs without a flaw. It then runs again only for the flaws whose code it reached, since no other can
//! change it.

use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

use highwater_core::planted::{forget_met, has_met, refusals_met, switch_off};
use highwater_sim::options::Variation;
use highwater_sim::plant::Bug;
use highwater_sim::report::{Outcome, how_to_replay};
use highwater_sim::runner::run_seed;

use super::silence_panics;

/// A deliberate defect in a run.
#[derive(Clone, Copy, Debug)]
pub enum Flaw {
    /// A planted bug.
    Planted(Bug),
    /// A disabled rejection.
    SwitchedOff(&'static str),
}

/// The search for one flaw, and its results so far.
#[derive(Clone, Debug)]
pub struct Search {
    /// The flaw.
    pub flaw: Flaw,
    /// The number of seeds to search.
    pub seeds: u64,
    /// The number of seeds that reached its code.
    pub met: u64,
    /// The first seed whose trace it changes.
    pub differs: Option<u64>,
    /// The first seed that exposes it, and the violated property.
    pub found: Option<(u64, &'static str)>,
    /// Whether one of its seeds has failed without any flaw.
    pub has_red_seed: bool,
}

/// The number of seeds in which an effective rejection is disabled, to see whether a property fails.
const NOTICED_WITHIN: u64 = 12;

impl Search {
    /// A search over this many seeds.
    pub fn new(flaw: Flaw, seeds: u64) -> Self {
        Self { flaw, seeds, met: 0, differs: None, found: None, has_red_seed: false }
    }

    /// Whether running a seed could improve the result.
    fn wants(&self, seed: u64, from: u64) -> bool {
        let is_known = self.found.is_some_and(|(found, _)| found < seed);
        let is_enough =
            matches!(self.flaw, Flaw::SwitchedOff(_)) && self.differs.is_some() && self.met >= NOTICED_WITHIN;
        seed - from < self.seeds && !is_known && !is_enough
    }

    fn note(&mut self, sound: &Outcome, flawed: &Outcome) {
        self.met += 1;
        let seed = sound.seed;
        if sound.trace_hash != flawed.trace_hash {
            self.differs = Some(self.differs.map_or(seed, |first| first.min(seed)));
        }
        if let Some(violation) = &flawed.violation
            && self.found.is_none_or(|(first, _)| seed < first)
        {
            self.found = Some((seed, violation.property));
        }
    }
}

impl Flaw {
    /// Its name.
    pub fn name(self) -> &'static str {
        match self {
            Self::Planted(plant) => plant.name(),
            Self::SwitchedOff(refusal) => refusal,
        }
    }

    fn is_met(self) -> bool {
        match self {
            Self::Planted(plant) => has_met(plant),
            Self::SwitchedOff(refusal) => refusals_met().contains(refusal),
        }
    }

    /// Runs a seed with the flaw.
    fn run(self, seed: u64, variation: &Variation) -> Outcome {
        let refusal = match self {
            Self::Planted(plant) => {
                return run_seed(seed, &Variation { plant: Some(plant), ..variation.clone() }, None);
            }
            Self::SwitchedOff(refusal) => refusal,
        };
        switch_off(Some(refusal));
        let outcome = run_seed(seed, variation, None);
        switch_off(None);
        outcome
    }
}

/// Runs seeds from `from` on all cores, until every flaw is found, the seeds are exhausted or the deadline passes.
pub fn search(searches: Vec<Search>, from: u64, variation: &Variation, until: Option<Instant>) -> Vec<Search> {
    silence_panics();
    let (next, searches) = (AtomicU64::new(from), Mutex::new(searches));
    std::thread::scope(|scope| {
        for _ in 0..std::thread::available_parallelism().map_or(1, usize::from) {
            scope.spawn(|| {
                while until.is_none_or(|until| Instant::now() < until) {
                    if !run_flawed(next.fetch_add(1, Ordering::Relaxed), from, variation, &searches) {
                        return;
                    }
                }
            });
        }
    });
    searches.into_inner().expect("no thread panics while it holds the lock")
}

/// Runs a seed without a flaw, then with each flaw that it reached. Returns false if no search needs more seeds.
fn run_flawed(seed: u64, from: u64, variation: &Variation, searches: &Mutex<Vec<Search>>) -> bool {
    let lock = || searches.lock().expect("no thread panics while it holds the lock");
    let wanted: Vec<(usize, Flaw)> = {
        let searches = lock();
        let wanted = searches.iter().enumerate().filter(|(_, search)| search.wants(seed, from));
        wanted.map(|(at, search)| (at, search.flaw)).collect()
    };
    if wanted.is_empty() {
        return false;
    }
    // With one bug left, the run without it is needed only to confirm that the bug causes a failure.
    if let [(at, flaw @ Flaw::Planted(_))] = wanted[..] {
        forget_met();
        let holds = flaw.run(seed, variation).violation.is_none();
        if holds {
            lock()[at].met += u64::from(flaw.is_met());
            return true;
        }
    }
    forget_met();
    let sound = run_seed(seed, variation, None);
    if let Some(violation) = &sound.violation {
        eprintln!("seed {seed} fails without a planted bug: {}: {}", violation.property, violation.witness);
        eprintln!("{}", how_to_replay(format_args!("{seed}{variation}")));
        wanted.iter().for_each(|(at, _)| lock()[*at].has_red_seed = true);
        return true;
    }
    let met: Vec<bool> = wanted.iter().map(|(_, flaw)| flaw.is_met()).collect();
    for ((at, flaw), is_met) in wanted.into_iter().zip(met) {
        if !is_met || !lock()[at].wants(seed, from) {
            continue;
        }
        let flawed = flaw.run(seed, variation);
        let mut searches = lock();
        searches[at].note(&sound, &flawed);
        if let Some((found, property)) = searches[at].found.filter(|(found, _)| *found == seed) {
            eprintln!("{}: seed {found}, {property}", flaw.name());
        }
    }
    true
}
