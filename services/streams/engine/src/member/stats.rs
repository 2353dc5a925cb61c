//! What a member counts, and the warnings that it does not repeat.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::time::Duration;

use highwater_base::time::Instant;

use super::replica::Role;
use super::stalls::Symptoms;
use super::{GLOBALS, Level, Member, Outbox, Stall};
use crate::context::{Drops, Output};
use crate::topology::Graph;
use crate::{Deviations, DropReason};

/// How often a warning of one kind is logged.
const WARNING_INTERVAL: Duration = Duration::from_secs(10);

/// A member's counters, and its present state.
#[derive(Clone, Debug, Default)]
pub struct Stats {
    /// Input records, including those that were processed again after an abort.
    pub processed: u64,
    /// By operator and reason. A record counts when its transaction commits.
    pub dropped: BTreeMap<(String, DropReason), u64>,
    /// What its present tasks have dropped, also in earlier runs and on other members.
    pub deviations: Deviations,
    /// The error of the last record that was skipped.
    pub last_skipped: Option<String>,
    /// Transactions.
    pub commits: u64,
    /// Transactions that were aborted or abandoned.
    pub aborts: u64,
    /// Changelog records that were applied.
    pub restored: u64,
    /// Local copies that were deleted because they were damaged or outdated.
    pub rebuilds: u64,
    /// Flushes that have left a compaction for the next one to continue.
    pub partial_compactions: u64,
    /// Rebalances.
    pub rebalances: u64,
    /// The tasks that it runs, as `SUBTOPOLOGY_PARTITION`.
    pub running: Vec<String>,
    /// The tasks that it owns and does not run yet.
    pub restoring: usize,
    /// The tasks that it keeps a copy of.
    pub standbys: usize,
    /// The tasks of the whole application.
    pub tasks: usize,
    /// The offsets that its tasks have yet to process.
    pub lag: u64,
    /// Of those, the records that wait for a slower partition.
    pub held: u64,
    /// Of those, the records in asynchronous operators.
    pub in_calls: u64,
    /// The input partitions whose last fetch has failed, or that have had none.
    pub unfetched: usize,
    /// The tasks without progress.
    pub stalled: Vec<Stall>,
    /// The tasks that wait for another task, with the reasons.
    pub waiting: BTreeMap<String, String>,
    /// The memory of the changes that are not on the local disk yet.
    pub state_bytes: usize,
    /// Whether it has its assignment, runs all of it without a stall of its own, and has no rebalance to wait for.
    pub is_ready: bool,
    /// Whether it has also processed and committed all input.
    pub is_idle: bool,
    /// Whether its JSON keys have the bytes of version 0.1.0.
    pub has_legacy_keys: bool,
    /// Why work was last repeated, unless a commit has followed.
    pub(super) last_retry: Option<String>,
    warned_at: BTreeMap<&'static str, Instant>,
}

impl Member {
    /// Whether the application continues from version 0.1.0, with that version's keys.
    pub fn has_legacy_keys(&self) -> bool {
        self.settings.has_legacy_keys
    }

    /// Its counters, and its present state.
    pub fn stats(&self) -> Stats {
        let mut stats = Stats {
            state_bytes: self.replicas.state_bytes().iter().sum(),
            is_idle: self.writer.is_idle(),
            ..self.stats.clone()
        };
        stats.tasks = self.layout.as_ref().map_or(0, |layout| layout.tasks(&self.topology.0).count());

        for (id, replica) in self.replicas.iter().filter(|(id, _)| **id != GLOBALS) {
            if let Some(checkpoint) = replica.committed.checkpoint.as_ref().filter(|_| replica.is_active()) {
                stats.deviations.add(&checkpoint.deviations);
            }
            match &replica.role {
                Role::Running(task) => {
                    let lag = task.lag(&self.client);
                    stats.running.push(id.to_string());
                    stats.lag += lag;
                    stats.unfetched +=
                        task.inputs.iter().filter(|input| self.client.lag(&input.partition).is_none()).count();
                    stats.in_calls += task.records_in_calls();
                    stats.held += task.held_records();
                    stats.waiting.extend(task.awaited_task().map(|reason| (id.to_string(), reason)));
                    stats.is_idle &= lag == 0 && task.is_drained() && !task.is_dirty;
                }
                Role::Pending | Role::Restoring => stats.restoring += 1,
                Role::Standby => stats.standbys += 1,
                Role::Dormant => {}
            }
        }

        stats.has_legacy_keys = self.settings.has_legacy_keys;
        stats.stalled = self.stalls.list();
        let is_stalled = stats.stalled.iter().any(|stall| !stall.is_external);
        stats.is_ready = self.group.is_stable()
            && stats.restoring == 0
            && self.replicas.has_globals()
            && !self.shutdown.has_begun()
            && !is_stalled;
        stats.is_idle &= stats.is_ready;
        stats
    }

    pub(super) fn review_stalls(&mut self, now: Instant, out: &mut Outbox) {
        let symptoms = Symptoms {
            graph: &self.topology.0,
            client: &self.client,
            stats: &self.stats,
            sealed: self.writer.sealed(),
            has_topics: self.layout.is_some(),
            has_globals: self.replicas.has_globals(),
            is_group_stable: self.group.is_stable(),
            is_full: self.is_full(),
        };
        self.stalls.review(now, self.settings.stall_timeout, &self.replicas, &symptoms, out);
    }
}

impl Stats {
    pub(super) fn warn(&mut self, now: Instant, kind: &'static str, out: &mut Outbox, line: impl FnOnce() -> String) {
        if self.warned_at.get(kind).is_none_or(|at| *at + WARNING_INTERVAL <= now) {
            self.warned_at.insert(kind, now);
            out.lines.push((Level::Warn, line()));
        }
    }

    /// Notes why a transaction is given up.
    pub(super) fn note_retry(&mut self, now: Instant, kind: &'static str, error: &dyn Display, out: &mut Outbox) {
        self.last_retry = Some(error.to_string());
        self.warn(now, kind, out, || format!("{error}; the work since the last commit is repeated"));
    }

    pub(super) fn note_rebuild(&mut self, name: &str, reason: &str, out: &mut Outbox) {
        self.rebuilds += 1;
        out.lines.push((Level::Warn, format!("the local state in {name} is rebuilt from its changelog: {reason}")));
    }

    pub(super) fn note_output(&mut self, now: Instant, output: &mut Output, out: &mut Outbox) {
        self.processed += std::mem::take(&mut output.processed);
        if let Some(time) = output.ahead.take() {
            self.warn(now, "ahead", out, || {
                format!(
                    "the timestamp {time} is beyond stream.time.ahead.max.ms, and closes no window: check the clocks"
                )
            });
        }
        if let Some(error) = output.skipped.take() {
            self.warn(now, "skipped", out, || format!("skipped {error}"));
            self.last_skipped = Some(error);
        }
    }

    pub(super) fn note_commit(&mut self, now: Instant, graph: &Graph, dropped: &Drops, out: &mut Outbox) {
        self.commits += 1;
        self.last_retry = None;
        self.add_drops(graph, dropped);

        for &(node, reason) in dropped.keys() {
            let (what, advice) = match reason {
                DropReason::Late => ("late records", "see its dead letters, and check the grace period"),
                DropReason::NullKey => ("records without a key", "give them one, or filter them"),
                DropReason::NullValue => ("records without a value", "give them one, or filter them"),
                // These are logged with their errors.
                DropReason::Unreadable | DropReason::Failed | DropReason::Rejected | DropReason::TimedOut => continue,
            };
            let name = &graph.nodes[node].name;
            let total = self.dropped[&(name.clone(), reason)];
            self.warn(now, what, out, || format!("{name} has dropped {total} {what} so far: {advice}"));
        }
    }

    pub(crate) fn add_drops(&mut self, graph: &Graph, dropped: &Drops) {
        for ((node, reason), count) in dropped {
            *self.dropped.entry((graph.nodes[*node].name.clone(), *reason)).or_default() += count;
        }
    }
}
