//! Shrinks a failing case until nothing more can be removed.
//!
//! Removing something changes every later random choice, so a smaller case may pass by chance. Each candidate therefore
//! runs with a few different seeds for those choices.
//!
//! Invariants:
//! * Every intermediate case violates the same property as the first.
//! * The result is the same on any number of cores: of the candidates tried together, the first that fails is kept.
//!
//! Source: Zeller and Hildebrandt, *Simplifying and Isolating Failure-Inducing Input* (2002). `take_out` is their
//! `ddmin` without its test of each part alone, which seldom fails when a failure needs several things.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};

use crate::case::Case;
use crate::clock::SimTime;
use crate::faults::ScheduledFault;
use crate::oracle::Violation;
use crate::report::{Outcome, count};

/// The attempts for a candidate with something removed, and for one with something simplified.
const ATTEMPTS_WITHOUT: usize = 8;
const ATTEMPTS_SIMPLER: usize = 3;

/// The event limit of a candidate, as a multiple of the smallest case's events, and its lower bound.
const EVENTS_TIMES: u64 = 2;
const EVENTS_MIN: u64 = 5_000;

/// Shrinks a case, and calls `progress` after each step that changes it. Returns `None` if the case passes.
pub fn shrink(case: &Case, progress: impl FnMut(&Progress<'_>)) -> Option<Case> {
    shrink_by(case, |case, events_max| case.run_within(events_max, None), progress)
}

/// Like [`shrink`], with the function that runs a case for at most a number of events.
pub fn shrink_by(
    case: &Case,
    run: impl Fn(&Case, u64) -> Outcome + Sync,
    progress: impl FnMut(&Progress<'_>),
) -> Option<Case> {
    let outcome = run(case, u64::MAX);
    let violation = outcome.violation?;
    let symptom = Symptom::of(&violation);
    let fails = |case: &Case, events_max| {
        let outcome = run(case, events_max);
        outcome.violation.is_some_and(|violation| Symptom::of(&violation) == symptom).then_some(outcome.events)
    };
    let smallest = Case { shows: Some(violation.property.to_owned()), ..case.clone() };
    Some(Shrinker { smallest, fails, events: outcome.events, runs: 1, reported: None, progress }.run())
}

/// The progress of shrinking.
#[derive(Debug)]
pub struct Progress<'a> {
    /// The last step.
    pub step: &'static str,
    /// The smallest case so far.
    pub smallest: &'a Case,
    /// How many events it takes until it fails.
    pub events: u64,
    /// The number of runs so far.
    pub runs: usize,
}

/// One line about the smallest case so far.
impl fmt::Display for Progress<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { step, smallest, events, runs } = self;
        let faults = count(smallest.schedule.len(), "fault");
        let classes = count(smallest.classes().len(), "class");
        let (clients, brokers) = (smallest.clients().len(), smallest.options().brokers.len());
        let (clients, brokers) = (count(clients, "client"), count(brokers, "broker"));
        let property = smallest.shows.as_deref().unwrap_or_default();
        write!(f, "{step:<22} {faults} of {classes}, {clients}, {brokers}: ")?;
        write!(f, "{property} after {events} events ({runs} runs)")
    }
}

struct Shrinker<F, P> {
    smallest: Case,
    /// Returns after how many events a case fails like the first one, if it does so within a limit.
    fails: F,
    events: u64,
    runs: usize,
    /// The case last reported.
    reported: Option<Case>,
    progress: P,
}

impl<F: Fn(&Case, u64) -> Option<u64> + Sync, P: FnMut(&Progress<'_>)> Shrinker<F, P> {
    fn run(mut self) -> Case {
        self.report("original case");
        loop {
            let before = self.smallest.clone();
            self.run_pass();
            if self.smallest == before {
                return before;
            }
        }
    }

    fn run_pass(&mut self) {
        let classes = self.smallest.classes().into_iter().collect();
        self.take_out(classes, |case, left| {
            let schedule = case.schedule.iter().filter(|scheduled| left.contains(&scheduled.class()));
            Case { schedule: schedule.copied().collect(), ..case.clone() }
        });
        self.report("removed fault classes");
        let clients = self.smallest.clients();
        self.take_out(clients.clone(), |case, left| case.with_clients(&clients, left));
        self.report("removed clients");
        self.take_out_brokers();
        self.report("removed brokers");
        let schedule = self.smallest.schedule.clone();
        self.take_out(schedule, |case, left| Case { schedule: left.to_vec(), ..case.clone() });
        self.report("removed single faults");
        while self.try_all(&self.smallest.simpler(), ATTEMPTS_SIMPLER).is_some() {}
        self.report("simplified faults");
    }

    /// Removes items for as long as the case still fails: all at once, then halves, and so on down to single ones.
    fn take_out<T: Clone>(&mut self, mut things: Vec<T>, with: impl Fn(&Case, &[T]) -> Case) {
        let mut count = things.len();
        let mut begin = 0;
        while count > 0 {
            let mut starts: Vec<usize> = (0..things.len()).step_by(count).collect();
            // The items after the last removal have gone untested the longest.
            let behind = starts.partition_point(|start| *start < begin) % starts.len();
            starts.rotate_left(behind);
            let without = |start: &usize| [&things[..*start], &things[things.len().min(start + count)..]].concat();
            let cases: Vec<Case> = starts.iter().map(|start| with(&self.smallest, &without(start))).collect();
            match self.try_all(&cases, ATTEMPTS_WITHOUT) {
                Some(index) => {
                    things = without(&starts[index]);
                    begin = starts[index];
                    count = count.min(things.len());
                }
                None => count /= 2,
            }
        }
    }

    fn take_out_brokers(&mut self) {
        loop {
            let brokers = self.smallest.options().brokers.len();
            // A scenario has a fixed number of brokers.
            if brokers == 1 || self.smallest.variation.story.is_some() {
                return;
            }
            let cases: Vec<Case> = (0..brokers).rev().map(|gone| self.smallest.without_broker(gone, brokers)).collect();
            if self.try_all(&cases, ATTEMPTS_WITHOUT).is_none() {
                return;
            }
        }
    }

    /// Runs candidates on all cores, with the current random seed first. The first that fails in the same way becomes
    /// the smallest.
    fn try_all(&mut self, cases: &[Case], attempts: usize) -> Option<usize> {
        let others = (0..).map(Some).filter(|rng_seed| *rng_seed != self.smallest.rng_seed);
        let rng_seed = [self.smallest.rng_seed].into_iter().chain(others).take(attempts);
        let tries: Vec<(usize, Case)> = rng_seed
            .flat_map(|rng_seed| (0..).zip(cases.iter().map(move |case| Case { rng_seed, ..case.clone() })))
            .collect();
        let events_max = EVENTS_MIN.max(self.events * EVENTS_TIMES);
        let (next, first, fails) = (AtomicUsize::new(0), Mutex::new(None), &self.fails);
        let run = || {
            loop {
                let at = next.fetch_add(1, Ordering::Relaxed);
                let found: Option<(usize, u64)> = *first.lock().expect("no thread panics while it holds the lock");
                let Some((_, case)) = tries.get(at).filter(|_| found.is_none_or(|(found, _)| at < found)) else {
                    return;
                };
                if let Some(events) = fails(case, events_max) {
                    let mut first = first.lock().expect("no thread panics while it holds the lock");
                    *first = first.filter(|(found, _)| *found < at).or(Some((at, events)));
                }
            }
        };
        std::thread::scope(|scope| {
            for _ in 0..std::thread::available_parallelism().map_or(1, usize::from) {
                scope.spawn(run);
            }
        });
        let first = first.into_inner().expect("no thread panics while it holds the lock");
        self.runs += first.map_or(tries.len(), |(at, _)| at + 1);
        let (at, events) = first?;
        self.events = events;
        self.smallest = tries[at].1.clone();
        Some(tries[at].0)
    }

    /// Reports progress if the case has changed.
    fn report(&mut self, step: &'static str) {
        if self.reported.as_ref() == Some(&self.smallest) {
            return;
        }
        let Self { smallest, events, runs, progress, .. } = self;
        progress(&Progress { step, smallest, events: *events, runs: *runs });
        self.reported = Some(smallest.clone());
    }
}

impl Case {
    /// The same with only those of its clients that are left.
    fn with_clients(&self, clients: &[usize], left: &[usize]) -> Self {
        let gone: BTreeSet<usize> = clients.iter().filter(|client| !left.contains(client)).copied().collect();
        let schedule =
            self.schedule.iter().filter_map(|scheduled| scheduled.without_clients(|client| gone.contains(&client)));
        Self { schedule: schedule.collect(), left_out: &self.left_out | &gone, ..self.clone() }
    }

    /// The same case without one of its `brokers`.
    fn without_broker(&self, gone: usize, brokers: usize) -> Self {
        let mut case = self.clone();
        case.variation.brokers = Some(brokers - 1);
        case.schedule = self.schedule.iter().filter_map(|scheduled| scheduled.without_broker(gone)).collect();
        // Smaller clusters may have no witness.
        let there: BTreeSet<usize> = Self { left_out: BTreeSet::new(), ..case.clone() }.clients().into_iter().collect();
        case.left_out = &self.left_out & &there;
        case
    }

    /// Everything that is one step simpler.
    fn simpler(&self) -> Vec<Self> {
        const MS: u64 = 1_000_000;
        let with = |index: usize, scheduled: ScheduledFault| {
            let mut case = self.clone();
            case.schedule[index] = scheduled;
            case
        };
        let each = self.schedule.iter().enumerate();
        let simpler = each
            .flat_map(|(index, scheduled)| scheduled.simpler().into_iter().map(move |simpler| with(index, simpler)));
        let last = self.schedule.iter().map(|scheduled| scheduled.at.0).max().unwrap_or(0);
        let sooner = [8, 2].map(|times| SimTime((last + (self.heal_at.0 - last) / times) / MS * MS + MS));
        let sooner = sooner.into_iter().filter(|heal_at| *heal_at < self.heal_at);
        simpler.chain(sooner.map(|heal_at| Self { heal_at, ..self.clone() })).collect()
    }
}

/// How a failure shows: smaller cases must fail in the same way.
#[derive(Debug, PartialEq, Eq)]
struct Symptom {
    property: &'static str,
    /// The assertion's message without its numbers, since all assertions share one property.
    assertion: String,
}

impl Symptom {
    fn of(violation: &Violation) -> Self {
        let first_line = violation.witness.lines().next().filter(|_| violation.property == "NoPanic");
        let assertion = first_line.unwrap_or_default().chars().filter(|letter| !letter.is_ascii_digit()).collect();
        Self { property: violation.property, assertion }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::faults::FaultClass;
    use crate::options::Variation;

    /// Shrinks a case whose failure is given by a predicate, without running it.
    fn smallest(case: &Case, fails: impl Fn(&Case) -> bool + Sync) -> Case {
        let fails = |case: &Case, _| fails(case).then_some(1000);
        Shrinker {
            smallest: case.clone(),
            fails,
            events: 1000,
            runs: 1,
            reported: None,
            progress: |_: &Progress<'_>| {},
        }
        .run()
    }

    fn count(case: &Case, class: FaultClass) -> usize {
        case.schedule.iter().filter(|scheduled| scheduled.class() == class).count()
    }

    #[test]
    fn nothing_stays_but_what_the_failure_needs() {
        let wanted =
            Variation { brokers: Some(5), with: vec![FaultClass::Kill, FaultClass::Stall], ..Variation::default() };
        // A kill and a stall, while two certain clients are there.
        let fails = |case: &Case| {
            let clients = case.clients();
            [FaultClass::Kill, FaultClass::Stall].iter().all(|class| count(case, *class) > 0)
                && [1, 3].iter().all(|client| clients.contains(client))
        };
        // Some seeds draw a lasting fault and no other.
        let cases: Vec<Case> = (0..20).map(|seed| Case::of_seed(seed, &wanted)).filter(fails).collect();
        assert!(cases.len() > 10, "only {} of 20 fail", cases.len());
        for case in cases {
            let smallest = smallest(&case, fails);
            assert!(fails(&smallest));
            assert_eq!((smallest.schedule.len(), smallest.clients()), (2, vec![1, 3]), "{smallest}");
            assert!(smallest.options().brokers.len() <= 2, "nobody needs the others: {smallest}");
            let shortest = smallest.schedule.iter().filter(|scheduled| scheduled.to_string().contains("=1ms")).count();
            assert_eq!(shortest, 2, "both are as short as they get: {smallest}");
            assert_eq!(Case::parse(&smallest.to_string()).as_ref(), Ok(&smallest), "it can be written and read");
        }
    }

    #[test]
    fn other_seeds_are_tried_where_a_smaller_case_passes_by_chance() {
        let case = Case::of_seed(4, &Variation::default());
        let smallest = smallest(&case, |case| {
            case.schedule == Case::of_seed(4, &Variation::default()).schedule || case.rng_seed == Some(5)
        });
        assert_eq!((smallest.schedule.len(), smallest.rng_seed), (0, Some(5)));
    }

    #[test]
    fn assertions_are_told_apart_by_their_words() {
        let symptom = |witness: &str| Symptom::of(&Violation { property: "NoPanic", witness: witness.to_owned() });
        assert_eq!(symptom("offset 17 is lost\n left: 1"), symptom("offset 4 is lost\n left: 2"));
        assert_ne!(symptom("offset 17 is lost"), symptom("epoch 17 is lost"));
    }
}
