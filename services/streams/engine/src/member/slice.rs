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
use highwater_client_machine::Client;

use super::replica::Role;
use super::replicas::Replicas;
use crate::context::{Output, Shared};
use crate::layout::TaskId;
use crate::state::State;
use crate::task::Task;
use crate::{Bug, Result, Settings};

/// A slice is slow if this many would exceed a timeout. Each round trip of a commit may wait for one.
const SLICES_PER_TIMEOUT_MIN: u32 = 40;
/// For how many times the duration of a slow slice a member stays slow.
const SLOW_PERIOD_FACTOR: u32 = 10;
/// The number of steps between two looks at the memory of the state.
const MEMORY_CHECK_STEPS: usize = 16;
/// The slices in a row of a task that reads a repartition. It may have several tasks' records to keep up with.
const DOWNSTREAM_SLICES_MAX: u32 = 8;

/// Decides when the next slice runs, and which task goes first.
#[derive(Default)]
pub(super) struct Scheduler {
    /// When the tasks take their next steps, unless something arrives before.
    work_at: Option<Instant>,
    /// No task takes a step before.
    paused_until: Instant,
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
pub(super) struct Budget {
    /// By the driver's clock.
    pub start: Duration,
    pub steps: usize,
}

impl Scheduler {
    /// When the next slice runs.
    pub fn poll_timeout(&self) -> Option<Instant> {
        self.work_at.map(|at| at.max(self.paused_until))
    }

    pub fn is_due(&self, now: Instant) -> bool {
        self.poll_timeout().is_some_and(|at| at <= now)
    }

    /// Whether a slice would be due without a pause.
    pub fn has_work(&self, now: Instant) -> bool {
        self.work_at.is_some_and(|at| at <= now)
    }

    /// Whether the tasks have work by the end of the last pause.
    pub fn is_busy(&self) -> bool {
        self.has_work(self.paused_until)
    }

    pub fn is_slow(&self, now: Instant) -> bool {
        now < self.slow_until
    }

    /// Asks for a slice, since a task may be able to continue.
    pub fn wake(&mut self, at: Instant) {
        self.work_at = Some(at);
    }

    pub fn pause_until(&mut self, until: Instant) {
        self.paused_until = self.paused_until.max(until);
    }

    /// Returns whether a slice is due, and if so clears the request for it.
    pub fn take_due(&mut self, now: Instant) -> bool {
        if std::mem::take(&mut self.awaits_calls) {
            self.wake(now);
        }

        let is_due = self.is_due(now);
        if is_due {
            self.work_at = None;
        }
        is_due
    }

    /// Lets the tasks take steps, each in turn.
    pub fn run_slice(
        &mut self,
        now: Now,
        budget: &mut Budget,
        shared: Shared<'_>,
        replicas: &mut Replicas,
        client: &Client,
        output: &mut Output,
    ) -> Result<()> {
        let mut turns: Vec<_> = replicas.iter_mut().filter(|(_, replica)| !replica.is_revoked).collect();
        let served = turns.partition_point(|(id, _)| self.turn.has_passed(**id));
        turns.rotate_left(served);

        for (id, replica) in turns {
            let Role::Running(task) = &mut replica.role else { continue };
            task.note_lags(client);
            shared.settings.driver.enter_task(&shared.settings.application, id);

            if budget.spend_on(task, shared, &mut replica.state, output, now)? {
                let is_downstream = task.inputs.iter().any(|input| shared.graph.is_repartition(input.topic));
                let is_quick = !shared.settings.is_slice_over(budget.start);
                self.turn.note_slice(*id, is_downstream && is_quick);
                self.paused_until = now.mono + shared.settings.slice.1;
                self.wake(now.mono);
                return Ok(());
            }
            self.awaits_calls |= task.records_in_calls() > 0;
            self.work_at = self.work_at.into_iter().chain(task.poll_timeout(shared)).min();
        }
        Ok(())
    }

    /// Marks the member as slow if a slice has taken too long.
    pub fn note_duration(&mut self, start: Instant, duration: Duration, settings: &Settings) {
        let timeout = settings.transaction_timeout.min(settings.session_timeout);
        if duration > timeout / SLICES_PER_TIMEOUT_MIN && !settings.has(Bug::UnboundedSlice) {
            self.slow_until = self.slow_until.max(start + duration + duration * SLOW_PERIOD_FACTOR);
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
