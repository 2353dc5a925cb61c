//! What a member counts, and the warnings that it does not repeat.

use std::collections::BTreeMap;
use std::time::Duration;

use highwater_base::time::Instant;

use super::replica::Role;
use super::{GLOBALS, Level, Member, Outbox};
use crate::DropReason;
use crate::context::Output;
use crate::topology::Graph;

/// How often a warning of one kind is logged.
const WARNING_INTERVAL: Duration = Duration::from_secs(10);

/// A member's counters, and its present state.
#[derive(Clone, Debug, Default)]
pub struct Stats {
    /// Input records, including those that were processed again after an abort.
    pub processed: u64,
    /// By operator and reason.
    pub dropped: BTreeMap<(String, DropReason), u64>,
    /// Transactions.
    pub commits: u64,
    /// Transactions that were aborted or abandoned.
    pub aborts: u64,
    /// Changelog records that were applied.
    pub restored: u64,
    /// Local copies that were deleted because they were damaged or outdated.
    pub rebuilds: u64,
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
    /// The tasks that wait for another task, with the reasons.
    pub waiting: BTreeMap<String, String>,
    /// The memory of the changes that are not on the local disk yet.
    pub state_bytes: usize,
    /// Whether it has its assignment, runs all of it, and has no rebalance to wait for.
    pub is_ready: bool,
    /// Whether it has also processed and committed all input.
    pub is_idle: bool,
    /// Whether it takes no task because the group has an instance of an older version of this library.
    pub waits_for_older_instances: bool,
    warned_at: BTreeMap<&'static str, Instant>,
}

impl Member {
    /// Its counters, and its present state.
    pub fn stats(&self) -> Stats {
        let mut stats = Stats {
            state_bytes: self.state_bytes().iter().sum(),
            is_idle: self.writer.is_idle(),
            ..self.stats.clone()
        };
        stats.tasks = self.layout.as_ref().map_or(0, |layout| layout.tasks(&self.topology.0).count());
        for (id, replica) in self.replicas.iter().filter(|(id, _)| **id != GLOBALS) {
            match &replica.role {
                Role::Running(task) => {
                    let lag: u64 = task
                        .inputs
                        .iter()
                        .filter(|input| !input.is_progress)
                        .map(|it| it.buffered() as u64 + self.client.lag(&it.partition).unwrap_or(0))
                        .sum();
                    stats.running.push(id.to_string());
                    stats.lag += lag + task.held_records();
                    stats.held += task.held_records();
                    stats.waiting.extend(task.awaited_task().map(|reason| (id.to_string(), reason)));
                    stats.is_idle &= lag == 0 && task.is_drained() && !task.is_dirty;
                }
                Role::Pending | Role::Restoring => stats.restoring += 1,
                Role::Standby => stats.standbys += 1,
                Role::Dormant => {}
            }
        }
        let has_globals = self.replicas.get(&GLOBALS).is_none_or(super::Replica::is_loaded);
        stats.is_ready = self.group.is_stable() && stats.restoring == 0 && has_globals && self.ending.is_none();
        stats.is_idle &= stats.is_ready;
        stats
    }
}

impl Stats {
    pub(super) fn warn(&mut self, now: Instant, kind: &'static str, out: &mut Outbox, line: impl FnOnce() -> String) {
        if self.warned_at.get(kind).is_none_or(|at| *at + WARNING_INTERVAL <= now) {
            self.warned_at.insert(kind, now);
            out.lines.push((Level::Warn, line()));
        }
    }

    pub(super) fn note_output(&mut self, now: Instant, graph: &Graph, output: &mut Output, out: &mut Outbox) {
        self.processed += std::mem::take(&mut output.processed);
        for ((node, reason), count) in std::mem::take(&mut output.dropped) {
            let name = &graph.nodes[node].name;
            let total = self.dropped.entry((name.clone(), reason)).or_default();
            *total += count;
            let total = *total;
            if reason == DropReason::Late {
                self.warn(now, "late", out, || {
                    format!(
                        "{name} has dropped {total} late records so far: check their timestamps and the grace period"
                    )
                });
            }
        }
        if let Some(error) = output.skipped.take() {
            self.warn(now, "skipped", out, || format!("skipped {error}"));
        }
    }
}
