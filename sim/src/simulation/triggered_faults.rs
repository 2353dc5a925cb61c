//! Faults that wait for a [`Trigger`], and are injected into the broker that reaches it.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use highwater_core::ids::ShardId;

use super::checks::crash_copies::SYNCS_AFTER_RARE_STEP;
use super::{Environment, Event};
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
    pub fn lay(&mut self, trigger: Trigger, index: usize) {
        self.waiting.entry(trigger).or_default().push_back(index);
    }

    /// A starting broker requests a sync. A fault that waits for that may let it pass, to meet a later step.
    pub fn maybe_trigger_in_recovery(&mut self, env: &mut Environment, broker: usize) {
        let is_awaited = self.awaits(Trigger::Recovers);
        if is_awaited && !env.brokers[broker].is_ready() && env.fault_rng.chance(STEP_PER_MILLE) {
            env.outcome.branch("fault during recovery");
            self.maybe_trigger_fault(env, Trigger::Recovers, broker);
        }
    }

    /// A broker sends a step of a restore point. A fault that waits for that may let it pass too.
    pub fn maybe_trigger_in_restore_point(&mut self, env: &mut Environment, broker: usize) {
        if self.awaits(Trigger::TakesRestorePoint) && env.fault_rng.chance(STEP_PER_MILLE) {
            self.maybe_trigger_fault(env, Trigger::TakesRestorePoint, broker);
        }
    }

    /// Counts the steps that a shard's logs have just taken, and releases the faults that wait for them.
    pub fn follow_log_steps(&mut self, env: &mut Environment, broker: usize, shard: ShardId) {
        for step in env.brokers[broker].disk.take_steps() {
            self.maybe_trigger_fault(env, Trigger::Log(step), broker);
            let (name, syncs) = match step {
                LogStep::CreatesEndFile => ("recycling started", SYNCS_AFTER_RARE_STEP),
                LogStep::ReusesSpare => ("spare reused", 1),
                LogStep::TrimsOldContents => ("recycled segment trimmed", 1),
                LogStep::RemovesEndFile => ("recycling stopped", SYNCS_AFTER_RARE_STEP),
                LogStep::FindsEndFile => ("recycling log recovered", SYNCS_AFTER_RARE_STEP),
                LogStep::TruncatesLazily => ("log truncated lazily", SYNCS_AFTER_RARE_STEP),
            };
            env.outcome.branch(name);
            if let Some(process) = &mut env.brokers[broker].process {
                let hosted = process.shard(shard);
                hosted.syncs_to_crash = hosted.syncs_to_crash.max(syncs);
            }
        }
    }

    /// A broker has come to a moment.
    pub fn maybe_trigger_fault(&mut self, env: &mut Environment, trigger: Trigger, broker: usize) {
        let now = env.queue.now();
        let Some(index) = self.spring(now, trigger, broker) else { return };
        let after = if env.fault_rng.chance(600) { 0 } else { env.fault_rng.skewed(AFTER_US.0, AFTER_US.1) };
        let at = now + Duration::from_micros(after);
        if at < env.options.heal_at {
            env.outcome.branch("triggered fault injected");
            env.queue.schedule(at, Event::TriggeredFault { index, broker });
        }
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
