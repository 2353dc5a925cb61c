//! When a member's tasks take steps, and for how long.
//!
//! A *step* is a task's unit of work, such as processing one record. A *slice* is a series of steps during which the
//! member does not serve its connections.
//!
//! A slice ends by time, by steps or by memory. One step can still block the thread for longer than a transaction may
//! stay open. After such a step the member counts as *slow* for a while: it sends records only with their commit, and
//! takes no step during a commit or a rebalance. So at most the first slow step costs a transaction.

use std::time::Duration;

use highwater_base::time::{Instant, Now};

use super::replica::{Replica, Role};
use super::{GLOBALS, Member, Outbox, RETRY_PAUSE};
use crate::context::{Output, Shared};
use crate::layout::TaskId;
use crate::state::State;
use crate::task::Task;
use crate::{Bug, ErrorKind, Result};

/// A slice is slow if this many would exceed a timeout. Each round trip of a commit may wait for one.
const SLICES_PER_TIMEOUT_MIN: u32 = 40;
/// For how many times the duration of a slow slice a member stays slow.
const SLOW_PERIOD_FACTOR: u32 = 10;
/// A slow member works this many times as long as its last commit took, up to [`COMMIT_DEFERRAL_MAX`].
const WORK_PER_COMMIT: u32 = 4;
const COMMIT_DEFERRAL_MAX: Duration = Duration::from_secs(2);
/// The number of steps between two looks at the memory of the state.
const MEMORY_CHECK_STEPS: usize = 16;
/// The slices in a row of a task that reads a repartition. It may have several tasks' records to keep up with.
const DOWNSTREAM_SLICES_MAX: u32 = 8;

#[derive(Default)]
pub(super) struct Pacing {
    /// No task takes a step before.
    pub paused_until: Instant,
    slow_until: Instant,
    turn: Turn,
    /// Whether a task waits for an asynchronous call, whose end arrives as a timeout.
    awaits_calls: bool,
}

/// The task that has used up the last slice. It goes first in the next one if it has slices left, and else last.
#[derive(Default)]
struct Turn {
    task: Option<TaskId>,
    slices_left: u32,
}

/// What is left of a slice.
struct Budget {
    /// By the driver's clock.
    start: Duration,
    steps: usize,
}

impl Member {
    /// Whether a step has blocked the thread lately.
    pub fn is_slow(&self, now: Instant) -> bool {
        now < self.pacing.slow_until
    }

    /// Whether it has a transaction that would time out if the thread were blocked now.
    pub fn has_open_transaction(&self) -> bool {
        self.writer.has_begun()
    }

    /// Lets no task take a step before a time, so that other members of the thread get their turn.
    pub fn pause_until(&mut self, until: Instant) {
        self.pacing.paused_until = self.pacing.paused_until.max(until);
    }

    /// Runs a slice, if one is due.
    pub(super) fn maybe_work(&mut self, now: Now, out: &mut Outbox) -> Result<()> {
        if std::mem::take(&mut self.pacing.awaits_calls) {
            self.work_at = Some(now.mono);
        }
        if self.work_at.is_none_or(|at| at.max(self.pacing.paused_until) > now.mono) {
            return Ok(());
        }
        self.work_at = None;
        if !self.may_work(now.mono) {
            return Ok(());
        }

        let steps = self.settings.slice.0.min(self.steps_left_in_transaction());
        let mut budget = Budget { start: self.settings.driver.elapsed(), steps };
        self.output.rejections.wall_ms = now.wall.0;

        // Taken out of the map, so that tasks can read the global tables while their own replicas are borrowed mutably.
        let globals = self.replicas.remove(&GLOBALS);
        let outcome = self.run_slice(now, &mut budget, globals.as_ref());
        self.replicas.extend(globals.map(|replica| (GLOBALS, replica)));

        self.writer.steps += steps - budget.steps;
        self.finish_slice(now, budget.start, outcome, out).map(drop)
    }

    /// Flushes the caches of all tasks for a commit. Returns false if it had to roll back instead.
    pub(super) fn flush_caches(&mut self, now: Now, out: &mut Outbox) -> Result<bool> {
        if self.replicas.values().all(|replica| replica.state.caches.is_empty()) {
            return Ok(true);
        }
        if !self.has_globals() {
            self.roll_back(now);
            return Ok(false);
        }

        let start = self.settings.driver.elapsed();
        let globals = self.replicas.remove(&GLOBALS);
        let outcome = self.flush_tasks(now, globals.as_ref());
        self.replicas.extend(globals.map(|replica| (GLOBALS, replica)));
        self.finish_slice(now, start, outcome, out)
    }

    /// Follows a commit. A slow member takes no step during one, so distant brokers would leave it no time to work.
    pub(super) fn pace_commits(&mut self, now: Instant) {
        if self.is_slow(self.writer.sealed_at) {
            let duration = now - self.writer.sealed_at;
            self.writer.deferred_until = now + (WORK_PER_COMMIT * duration).min(COMMIT_DEFERRAL_MAX);
        }
    }

    pub(super) fn has_globals(&self) -> bool {
        self.replicas.get(&GLOBALS).is_none_or(Replica::is_loaded)
    }

    fn may_work(&self, now: Instant) -> bool {
        if self.ending.is_some() || self.is_full() || !self.has_globals() || self.steps_left_in_transaction() == 0 {
            return false;
        }
        if !self.is_slow(now) {
            return true;
        }
        let is_commit_due = self.writer.steps > 0 && self.writer.due_at(&self.settings).is_some_and(|at| at <= now);
        self.writer.is_settled() && !self.writer.has_begun() && !is_commit_due && self.group.is_stable()
    }

    /// Lets the tasks take steps, each in turn.
    fn run_slice(&mut self, now: Now, budget: &mut Budget, globals: Option<&Replica>) -> Result<()> {
        let Some(layout) = &self.layout else { return Ok(()) };
        let globals = globals.map(|replica| &replica.state);
        let shared = Shared { graph: &self.topology.0, layout, settings: &self.settings, globals };

        let mut turns: Vec<_> = self.replicas.iter_mut().filter(|(_, replica)| !replica.is_revoked).collect();
        let served = turns.partition_point(|(id, _)| self.pacing.turn.has_passed(**id));
        turns.rotate_left(served);

        for (id, replica) in turns {
            let Role::Running(task) = &mut replica.role else { continue };
            task.note_lags(&self.client);
            self.settings.driver.enter_task(&self.settings.application, id);

            if budget.spend_on(task, shared, &mut replica.state, &mut self.output, now)? {
                let is_downstream = task.inputs.iter().any(|input| shared.graph.is_repartition(input.topic));
                let is_quick = !self.settings.is_slice_over(budget.start);
                self.pacing.turn.note_slice(*id, is_downstream && is_quick);
                self.pacing.paused_until = now.mono + self.settings.slice.1;
                self.work_at = Some(now.mono);
                return Ok(());
            }
            self.pacing.awaits_calls |= task.records_in_calls() > 0;
            self.work_at = self.work_at.into_iter().chain(task.poll_timeout(shared)).min();
        }
        Ok(())
    }

    fn flush_tasks(&mut self, now: Now, globals: Option<&Replica>) -> Result<()> {
        let layout = self.layout.as_ref().expect("it has tasks");
        let globals = globals.map(|replica| &replica.state);
        let shared = Shared { graph: &self.topology.0, layout, settings: &self.settings, globals };

        for (id, replica) in self.replicas.iter_mut().filter(|(_, replica)| !replica.state.caches.is_empty()) {
            let Role::Running(task) = &mut replica.role else { unreachable!("a task ends with a commit or an abort") };
            self.settings.driver.enter_task(&self.settings.application, id);
            task.flush(shared, &mut replica.state, &mut self.output, now)?;
        }
        Ok(())
    }

    /// Accounts for the work since `start`. Returns false if it was rolled back, to be tried again.
    fn finish_slice(&mut self, now: Now, start: Duration, outcome: Result<()>, out: &mut Outbox) -> Result<bool> {
        self.note_duration(now.mono, self.settings.driver.elapsed().saturating_sub(start));
        self.stats.note_output(now.mono, &mut self.output, out);

        match outcome {
            Err(error) if error.kind() == ErrorKind::Unavailable => {
                self.stats.note_retry(now.mono, "step", &error, out);
                self.roll_back(now);
                self.pause_until(now.mono + RETRY_PAUSE);
                Ok(false)
            }
            outcome => outcome.map(|()| true),
        }
    }

    fn note_duration(&mut self, start: Instant, duration: Duration) {
        let timeout = self.settings.transaction_timeout.min(self.settings.session_timeout);
        if duration > timeout / SLICES_PER_TIMEOUT_MIN && !self.settings.has(Bug::UnboundedSlice) {
            self.pacing.slow_until = self.pacing.slow_until.max(start + duration + duration * SLOW_PERIOD_FACTOR);
        }
    }
}

impl Turn {
    fn has_passed(&self, task: TaskId) -> bool {
        if self.slices_left > 0 { Some(task) < self.task } else { Some(task) <= self.task }
    }

    fn note_slice(&mut self, task: TaskId, may_continue: bool) {
        let is_new_turn = self.task.replace(task) != Some(task) || self.slices_left == 0;
        let slices = if is_new_turn { DOWNSTREAM_SLICES_MAX } else { self.slices_left };
        self.slices_left = if may_continue { slices - 1 } else { 0 };
    }
}

impl Budget {
    /// Lets a task take steps until it waits. Returns true if the slice has ended before that.
    fn spend_on(
        &mut self,
        task: &mut Task,
        shared: Shared<'_>,
        state: &mut State,
        output: &mut Output,
        now: Now,
    ) -> Result<bool> {
        let bytes_max = shared.settings.memory_bytes / 8;
        while self.steps > 0 && output.bytes < bytes_max {
            if !task.step(shared, state, output, now)? {
                return Ok(false);
            }
            self.steps -= 1;

            let is_state_full = self.steps.is_multiple_of(MEMORY_CHECK_STEPS) && state.bytes()[0] > bytes_max;
            if is_state_full || shared.settings.is_slice_over(self.start) {
                break;
            }
        }
        Ok(true)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_downstream_task_gets_more_slices_and_starves_no_other() {
        let tasks = [0, 1, 2].map(|part| TaskId { part, partition: 0 });
        let mut turn = Turn::default();

        let mut order = String::new();
        for _ in 0..20 {
            let next = tasks[tasks.partition_point(|task| turn.has_passed(*task)) % tasks.len()];
            turn.note_slice(next, next.part == 1);
            order += &next.part.to_string();
        }
        assert_eq!(order, "0111111112".repeat(2));
    }
}
