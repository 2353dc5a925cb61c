//! When a member fetches, and how many of the fetched records it keeps.
//!
//! The client has one fetch in flight for each broker. An input whose buffer is full is *paused*, and left out of it.
//! After a response with records, the next fetch waits until the member has decided that.

use std::time::Duration;

use highwater_base::ids::Offset;
use highwater_base::time::Instant;
use highwater_client_machine::{Event, Operation, Position};

use super::Requests;
use super::replica::Replica;
use super::replicas::Replicas;
use super::slice::Scheduler;
use crate::Settings;

/// How long a broker may hold a fetch that lacks a paused input. That input waits as long once it has room.
const PAUSED_WAIT_MAX: Duration = Duration::from_millis(5);
/// After this time without a result, a paused input is not expected to have room soon.
const ACTIVE_PERIOD: Duration = Duration::from_millis(500);

/// Flow control for the client's fetches.
#[derive(Default)]
pub(super) struct Fetching {
    /// When a replica last got the result of a fetch.
    received_at: Instant,
    /// Whether the client has delivered no records since it was last allowed to fetch.
    is_allowed: bool,
    is_suspended: bool,
    wait_limit: Option<Duration>,
}

impl Fetching {
    pub fn note_event(&mut self, event: &Event) {
        self.is_allowed &= !matches!(event, Event::Fetched { .. });
    }

    pub fn note_received(&mut self, now: Instant) {
        self.received_at = now;
    }

    /// Fetches only while there is room for what arrives, and not far ahead of the tasks.
    pub fn review(
        &mut self,
        now: Instant,
        is_full: bool,
        scheduler: &Scheduler,
        replicas: &mut Replicas,
        settings: &Settings,
        requests: &mut Requests,
    ) {
        let is_busy = scheduler.is_busy();
        let is_work_due = scheduler.has_work(now);
        let buffered: usize = replicas.values().map(Replica::buffered_bytes).sum();
        let ready: usize = replicas.running().map(|(task, _)| task.ready_bytes()).sum();

        // Without work it always fetches, since the tasks may be waiting for an input.
        let is_far_ahead = is_busy && ready > settings.memory_bytes / 16;
        let is_over_budget = (is_busy || is_work_due) && buffered > settings.memory_bytes / 4;

        let is_suspended = is_full || is_far_ahead || is_over_budget;
        if std::mem::replace(&mut self.is_suspended, is_suspended) != is_suspended {
            requests.operations.push(Operation::SuspendFetching(is_suspended));
        }

        let wait_limit = self.expects_resume(now, replicas).then_some(PAUSED_WAIT_MAX);
        if std::mem::replace(&mut self.wait_limit, wait_limit) != wait_limit {
            requests.operations.push(Operation::LimitFetchWait(wait_limit));
        }
        if !std::mem::replace(&mut self.is_allowed, true) {
            requests.operations.push(Operation::AllowFetch);
        }
    }

    /// Whether a paused input may have room soon. A fetch without it may find no records, and the broker would hold
    /// that for `fetch.max.wait.ms` while the tasks run out of work.
    fn expects_resume(&self, now: Instant, replicas: &Replicas) -> bool {
        now < self.received_at + ACTIVE_PERIOD && replicas.values().any(Replica::has_paused_input)
    }
}

/// Gives up the records of waiting tasks beyond their share of the memory, to fetch them again later.
///
/// A broker returns whole batches, so each input of each waiting task could otherwise keep a megabyte or more.
pub(super) fn limit_prefetch(replicas: &mut Replicas, settings: &Settings, requests: &mut Requests) {
    let waiting: Vec<_> = replicas.running().filter(|(task, _)| task.is_blocked()).collect();
    // A single task needs its records next, however large they are.
    if waiting.len() < 2 {
        return;
    }
    let inputs = waiting.into_iter().flat_map(|(task, _)| &mut task.inputs);
    let mut inputs: Vec<_> = inputs.filter(|input| input.buffered() > 0).collect();
    inputs.sort_by_key(|input| input.pinned_bytes());

    let budget = settings.memory_bytes / 4;
    let share = budget / inputs.len().max(1);
    let mut total: usize = inputs.iter().map(|input| input.pinned_bytes()).sum();
    while total > budget
        && let Some(largest) = inputs.pop()
    {
        total -= largest.pinned_bytes();
        if let Some(offset) = largest.truncate(share) {
            let from = Position::Offset(Offset(offset));
            requests.operations.push(Operation::Assign { partition: largest.partition.clone(), from });
        }
        total += largest.pinned_bytes();
    }
}
