//! Faults that wait for a [`Trigger`], and are injected into the broker that reaches it.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use highwater_core::ids::ShardId;

use super::checks::crash_copies::SYNCS_AFTER_RARE_STEP;
use super::{Event, Simulation};
use crate::clock::SimTime;
use crate::disk::LogStep;
use crate::faults::Trigger;

/// A broker reaches a trigger for many partitions at once. Within this time, that releases only one fault.
const SAME_WITHIN: Duration = Duration::from_millis(50);

/// The delay after the trigger, for faults that are not injected at once.
const AFTER_US: (u64, u64) = (100, 50_000);

/// How often a sync of a starting broker, or a step of a restore point, releases a fault that waits for one.
const STEP_PER_MILLE: u32 = 250;

/// The faults that wait, by their places in the schedule.
#[derive(Debug, Default)]
pub(super) struct TriggeredFaults {
    waiting: BTreeMap<Trigger, VecDeque<usize>>,
    sprung_at: BTreeMap<(Trigger, Option<usize>), SimTime>,
}

impl TriggeredFaults {
    /// A fault waits from now on, behind those that wait for the same moment already.
    pub(super) fn lay(&mut self, trigger: Trigger, index: usize) {
        self.waiting.entry(trigger).or_default().push_back(index);
    }

    fn awaits(&self, trigger: Trigger) -> bool {
        self.waiting.get(&trigger).is_some_and(|faults| !faults.is_empty())
    }

    fn spring(&mut self, now: SimTime, trigger: Trigger, broker: usize) -> Option<usize> {
        // All followers reach these together, and the partition is to go on without one of them.
        let broker = (!matches!(trigger, Trigger::MovesLogStart | Trigger::EmptiesLog)).then_some(broker);
        if self.sprung_at.get(&(trigger, broker)).is_some_and(|at| now.since(*at) < SAME_WITHIN) {
            return None;
        }
        let index = self.waiting.get_mut(&trigger)?.pop_front()?;
        self.sprung_at.insert((trigger, broker), now);
        Some(index)
    }
}

impl Simulation {
    /// A starting broker requests a sync. A fault that waits for that may let it pass, to meet a later step.
    pub(super) fn maybe_trigger_in_recovery(&mut self, broker: usize) {
        let is_awaited = self.triggered_faults.awaits(Trigger::Recovers);
        if is_awaited && !self.brokers[broker].is_ready() && self.fault_rng.chance(STEP_PER_MILLE) {
            self.outcome.branch("fault during recovery");
            self.maybe_trigger_fault(Trigger::Recovers, broker);
        }
    }

    /// A broker sends a step of a restore point. A fault that waits for that may let it pass too.
    pub(super) fn maybe_trigger_in_restore_point(&mut self, broker: usize) {
        if self.triggered_faults.awaits(Trigger::TakesRestorePoint) && self.fault_rng.chance(STEP_PER_MILLE) {
            self.maybe_trigger_fault(Trigger::TakesRestorePoint, broker);
        }
    }

    /// Counts the steps that a shard's logs have just taken, and releases the faults that wait for them.
    pub(super) fn follow_log_steps(&mut self, broker: usize, shard: ShardId) {
        for step in self.brokers[broker].disk.take_steps() {
            self.maybe_trigger_fault(Trigger::Log(step), broker);
            let (name, syncs) = match step {
                LogStep::CreatesEndFile => ("recycling started", SYNCS_AFTER_RARE_STEP),
                LogStep::ReusesSpare => ("spare reused", 1),
                LogStep::TrimsOldContents => ("recycled segment trimmed", 1),
                LogStep::RemovesEndFile => ("recycling stopped", SYNCS_AFTER_RARE_STEP),
                LogStep::FindsEndFile => ("recycling log recovered", SYNCS_AFTER_RARE_STEP),
                LogStep::TruncatesLazily => ("log truncated lazily", SYNCS_AFTER_RARE_STEP),
            };
            self.outcome.branch(name);
            if let Some(process) = &mut self.brokers[broker].process {
                let hosted = process.shard(shard);
                hosted.syncs_to_crash = hosted.syncs_to_crash.max(syncs);
            }
        }
    }

    /// A broker has come to a moment.
    pub(super) fn maybe_trigger_fault(&mut self, trigger: Trigger, broker: usize) {
        let now = self.queue.now();
        let Some(index) = self.triggered_faults.spring(now, trigger, broker) else { return };
        let after = if self.fault_rng.chance(600) { 0 } else { self.fault_rng.skewed(AFTER_US.0, AFTER_US.1) };
        let at = now + Duration::from_micros(after);
        if at < self.options.heal_at {
            self.outcome.branch("triggered fault injected");
            self.queue.schedule(at, Event::TriggeredFault { index, broker });
        }
    }
}
