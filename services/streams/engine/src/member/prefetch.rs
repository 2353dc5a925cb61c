//! When a member fetches, and how many of the fetched records it keeps.
//!
//! The client has one fetch in flight for each broker. An input whose buffer is full is *paused*, and left out of it.
//! After a response with records, the next fetch waits until the member has decided that.

use std::time::Duration;

use highwater_base::ids::Offset;
use highwater_base::time::{Instant, Now};
use highwater_client_machine::{Command, Operation, Position};

use super::Member;
use super::progress::running;
use super::replica::Replica;

/// How long a broker may hold a fetch that lacks a paused input. That input waits as long once it has room.
const PAUSED_WAIT_MAX: Duration = Duration::from_millis(5);
/// After this time without a result, a paused input is not expected to have room soon.
const ACTIVE_PERIOD: Duration = Duration::from_millis(500);

#[derive(Default)]
pub(super) struct Fetching {
    /// When a replica last got the result of a fetch.
    pub received_at: Instant,
    /// Whether the client has delivered no records since it was last allowed to fetch.
    pub is_allowed: bool,
    is_suspended: bool,
    wait_limit: Option<Duration>,
}

impl Member {
    /// Fetches only while there is room for what arrives, and not far ahead of the tasks.
    pub(super) fn review_fetching(&mut self, now: Now) {
        let is_busy = self.work_at.is_some_and(|at| at <= self.pacing.paused_until);
        let is_work_due = self.work_at.is_some_and(|at| at <= now.mono);
        let buffered: usize = self.replicas.values().map(Replica::buffered_bytes).sum();
        let ready: usize = running(&mut self.replicas).map(|(task, _)| task.ready_bytes()).sum();

        // Without work it always fetches, since the tasks may be waiting for an input.
        let is_far_ahead = is_busy && ready > self.settings.memory_bytes / 16;
        let is_over_budget = (is_busy || is_work_due) && buffered > self.settings.memory_bytes / 4;

        let is_suspended = self.is_full() || is_far_ahead || is_over_budget;
        if std::mem::replace(&mut self.fetching.is_suspended, is_suspended) != is_suspended {
            self.requests.operations.push(Operation::SuspendFetching(is_suspended));
        }

        let wait_limit = self.expects_resume(now.mono).then_some(PAUSED_WAIT_MAX);
        if std::mem::replace(&mut self.fetching.wait_limit, wait_limit) != wait_limit {
            self.requests.operations.push(Operation::LimitFetchWait(wait_limit));
        }
        if !std::mem::replace(&mut self.fetching.is_allowed, true) {
            self.requests.operations.push(Operation::AllowFetch);
        }
    }

    /// Whether a paused input may have room soon. A fetch without it may find no records, and the broker would hold
    /// that for `fetch.max.wait.ms` while the tasks run out of work.
    fn expects_resume(&self, now: Instant) -> bool {
        now < self.fetching.received_at + ACTIVE_PERIOD && self.replicas.values().any(Replica::has_paused_input)
    }

    /// Gives up the records of waiting tasks beyond their share of the memory, to fetch them again later.
    ///
    /// A broker returns whole batches, so each input of each waiting task could otherwise keep a megabyte or more.
    pub(super) fn limit_prefetch(&mut self) {
        let waiting: Vec<_> = running(&mut self.replicas).filter(|(task, _)| task.is_blocked()).collect();
        // A single task needs its records next, however large they are.
        if waiting.len() < 2 {
            return;
        }
        let inputs = waiting.into_iter().flat_map(|(task, _)| &mut task.inputs);
        let mut inputs: Vec<_> = inputs.filter(|input| input.buffered() > 0).collect();
        inputs.sort_by_key(|input| input.pinned_bytes());

        let budget = self.settings.memory_bytes / 4;
        let share = budget / inputs.len().max(1);
        let mut total: usize = inputs.iter().map(|input| input.pinned_bytes()).sum();
        while total > budget
            && let Some(largest) = inputs.pop()
        {
            total -= largest.pinned_bytes();
            if let Some(offset) = largest.truncate(share) {
                let from = Position::Offset(Offset(offset));
                self.requests.command(Command::Assign { partition: largest.partition.clone(), from });
            }
            total += largest.pinned_bytes();
        }
    }
}
