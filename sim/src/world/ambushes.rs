//! Faults that wait for a [`Moment`], and strike the broker that comes to it.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use super::{Event, World};
use crate::clock::SimTime;
use crate::faults::Moment;

/// A broker comes to one moment for many partitions at once: within so long, that springs one ambush.
const SAME_WITHIN: Duration = Duration::from_millis(50);

/// How long after the moment a fault strikes that does not strike at once.
const AFTER_US: (u64, u64) = (100, 50_000);

/// The faults that wait, by their places in the schedule.
#[derive(Debug, Default)]
pub(super) struct Ambushes {
    waiting: BTreeMap<Moment, VecDeque<usize>>,
    sprung_at: BTreeMap<(Moment, usize), SimTime>,
}

impl Ambushes {
    /// A fault waits from now on, behind those that wait for the same moment already.
    pub(super) fn lay(&mut self, moment: Moment, index: usize) {
        self.waiting.entry(moment).or_default().push_back(index);
    }

    fn spring(&mut self, now: SimTime, moment: Moment, broker: usize) -> Option<usize> {
        if self.sprung_at.get(&(moment, broker)).is_some_and(|at| now.since(*at) < SAME_WITHIN) {
            return None;
        }
        let index = self.waiting.get_mut(&moment)?.pop_front()?;
        self.sprung_at.insert((moment, broker), now);
        Some(index)
    }
}

impl World {
    /// A broker has come to a moment.
    pub(super) fn maybe_ambush(&mut self, moment: Moment, broker: usize) {
        let now = self.queue.now();
        let Some(index) = self.ambushes.spring(now, moment, broker) else { return };
        let after = if self.fault_rng.chance(600) { 0 } else { self.fault_rng.skewed(AFTER_US.0, AFTER_US.1) };
        let at = now + Duration::from_micros(after);
        if at < self.options.heal_at {
            self.outcome.branch("ambush sprung");
            self.queue.schedule(at, Event::Ambush { index, broker });
        }
    }
}
