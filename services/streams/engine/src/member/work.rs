//! Runs a member's tasks, as far as its memory, its transaction and the progress of other tasks allow.
//!
//! The module `slice` defines *step*, *slice* and *slow*.

use std::time::Duration;

use highwater_base::time::{Instant, Now};

use super::prefetch::limit_prefetch;
use super::slice::Budget;
use super::{Member, Outbox, RETRY_PAUSE, shared_of};
use crate::context::Shared;
use crate::{Culprit, Error, ErrorKind, Neighbours, Result};

/// A slow member works this many times as long as its last commit took, up to [`COMMIT_DEFERRAL_MAX`].
const WORK_PER_COMMIT: u32 = 4;
const COMMIT_DEFERRAL_MAX: Duration = Duration::from_secs(2);
/// The most records that fail while a member repeats the work before the first. Each costs a transaction.
const FAILURES_MAX: usize = 8;

impl Member {
    /// Whether a step has blocked the thread lately.
    pub fn is_slow(&self, now: Instant) -> bool {
        self.scheduler.is_slow(now)
    }

    /// Whether it has a transaction that would time out if the thread were blocked now.
    pub fn has_open_transaction(&self) -> bool {
        self.writer.has_begun()
    }

    /// Lets no task take a step before a time, so that other members of the thread get their turn.
    pub fn pause_until(&mut self, until: Instant) {
        self.scheduler.pause_until(until);
    }

    /// Sets the applications that write its linked inputs and read its linked outputs.
    pub fn set_neighbours(&mut self, neighbours: &Neighbours) {
        if self.settings.neighbours == *neighbours {
            return;
        }
        self.settings.neighbours = neighbours.clone();
        self.update_links();
    }

    /// Runs a slice, if one is due.
    pub(super) fn maybe_work(&mut self, now: Now, out: &mut Outbox) -> Result<()> {
        if !self.scheduler.take_due(now.mono) || !self.may_work(now.mono) {
            return Ok(());
        }

        let steps = self.settings.slice.0.min(self.steps_left_in_transaction());
        let mut budget = Budget { start: self.settings.driver.elapsed(), steps };
        self.output.rejections.wall_ms = now.wall.0;

        let outcome = self.replicas.with_globals(|replicas, globals| {
            let Some(layout) = &self.layout else { return Ok(()) };
            let shared = Shared { graph: &self.topology.0, layout, settings: &self.settings, globals };
            self.scheduler.run_slice(now, &mut budget, shared, replicas, &self.client, &mut self.output)
        });

        self.writer.steps += steps - budget.steps;
        self.finish_slice(now, budget.start, outcome, out)?;

        if let Some(error) = self.output.reached_failure.take() {
            self.stop(now, Ok(()));
            self.shutdown.end_with(error);
        }
        Ok(())
    }

    /// Flushes the caches of all tasks for a commit. Returns false if it had to roll back instead.
    pub(super) fn flush_caches(&mut self, now: Now, out: &mut Outbox) -> Result<bool> {
        if self.replicas.values().all(|replica| replica.state.caches.is_empty()) {
            return Ok(true);
        }
        if !self.replicas.has_globals() {
            self.roll_back(now);
            return Ok(false);
        }

        let start = self.settings.driver.elapsed();
        let shared = shared_of(&self.topology, self.layout.as_ref(), &self.settings);
        let outcome = self.replicas.with_globals(|replicas, globals| {
            replicas.flush_caches(now, Shared { globals, ..shared }, &mut self.output)
        });
        self.finish_slice(now, start, outcome, out)
    }

    /// Follows a commit. A slow member takes no step during one, so distant brokers would leave it no time to work.
    pub(super) fn pace_commits(&mut self, now: Instant) {
        if self.is_slow(self.writer.sealed_at) {
            let duration = now - self.writer.sealed_at;
            self.writer.deferred_until = now + (WORK_PER_COMMIT * duration).min(COMMIT_DEFERRAL_MAX);
        }
    }

    pub(super) fn review_progress(&mut self, now: Now) -> Result<()> {
        if self.settings.append_time_topics != *self.topics.append_time_topics() {
            self.settings.append_time_topics = self.topics.append_time_topics().clone();
            self.update_links();
        }

        let Some(layout) = &self.layout else { return Ok(()) };
        let shared = Shared { graph: &self.topology.0, layout, settings: &self.settings, globals: None };
        if self.inquiries.maybe_finish_probe(now.mono, shared, &mut self.replicas) {
            self.scheduler.wake(now.mono);
        }
        if now.mono < self.inquiries.review_at() {
            if self.replicas.running().any(|(task, _)| task.awaits_confirmation()) {
                self.review_at = self.review_at.min(self.inquiries.review_at());
            }
            return Ok(());
        }

        self.inquiries.review(now, shared, &mut self.replicas, &self.client, &mut self.requests)?;
        limit_prefetch(&mut self.replicas, &self.settings, &mut self.requests);
        Ok(())
    }

    fn update_links(&mut self) {
        let Some(layout) = &self.layout else { return };
        let shared = Shared { graph: &self.topology.0, layout, settings: &self.settings, globals: None };
        for (task, _) in self.replicas.running() {
            task.adopt_neighbours(shared);
        }
    }

    fn may_work(&self, now: Instant) -> bool {
        if self.shutdown.has_begun()
            || self.is_full()
            || !self.replicas.has_globals()
            || self.steps_left_in_transaction() == 0
        {
            return false;
        }
        if !self.is_slow(now) {
            return true;
        }
        let is_commit_due = self.writer.steps > 0 && self.writer.due_at(&self.settings).is_some_and(|at| at <= now);
        self.writer.is_settled() && !self.writer.has_begun() && !is_commit_due && self.group.is_stable()
    }

    /// Accounts for the work since `start`. Returns false if it was rolled back, to be tried again.
    fn finish_slice(&mut self, now: Now, start: Duration, outcome: Result<()>, out: &mut Outbox) -> Result<bool> {
        let duration = self.settings.driver.elapsed().saturating_sub(start);
        self.scheduler.note_duration(now.mono, duration, &self.settings);
        self.stats.note_output(now.mono, &mut self.output, out);

        match outcome {
            Err(error) if error.kind() == ErrorKind::Unavailable => {
                self.stats.note_retry(now.mono, "step", &error, out);
                self.roll_back(now);
                self.pause_until(now.mono + RETRY_PAUSE);
                Ok(false)
            }
            Err(error) if self.may_commit_before(&error) => {
                self.output.failures.push(error);
                self.roll_back(now);
                Ok(false)
            }
            outcome => outcome.map(|()| true),
        }
    }

    /// Whether the work before a failed record is repeated and committed. The record has left its changes in it.
    fn may_commit_before(&self, error: &Error) -> bool {
        let failures = &self.output.failures;
        self.settings.commits_before_failure
            && matches!(error.culprit(), Some(Culprit::Record(_)))
            && failures.len() < FAILURES_MAX
            && failures.iter().all(|earlier| earlier.culprit() != error.culprit())
    }
}
