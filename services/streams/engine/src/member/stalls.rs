//! Notices the tasks that have work and make no progress.
//!
//! Only a commit or restored state is progress. Records that are processed and aborted over and over are none.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use highwater_base::time::Instant;
use highwater_client_machine::Client;

use super::replica::{Replica, Role};
use super::replicas::Replicas;
use super::writer::Sealed;
use super::{GLOBALS, Level, Outbox, Stats};
use crate::layout::TaskId;
use crate::task::Task;
use crate::topology::Graph;

/// How often the warning about a stall is repeated.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// A task that has had no progress for `task.stall.timeout.ms`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stall {
    /// The task, as `SUBTOPOLOGY_PARTITION`. `None` for the member as a whole.
    pub task: Option<String>,
    /// For how long.
    pub duration: Duration,
    /// What it waits for, or what fails.
    pub reason: String,
    /// Whether it waits for another task or producer, so that restarting this instance would not help.
    pub is_external: bool,
}

/// The tasks that have work, and under [`GLOBALS`] the member itself.
#[derive(Default)]
pub(super) struct Stalls(BTreeMap<TaskId, Watch>);

/// A read-only view of a member, from which the cause of a stall is derived.
pub(super) struct Symptoms<'a> {
    pub graph: &'a Graph,
    pub client: &'a Client,
    pub stats: &'a Stats,
    /// The tasks of the commit in progress.
    pub sealed: &'a [Sealed],
    pub has_topics: bool,
    pub has_globals: bool,
    pub is_group_stable: bool,
    /// Whether the memory budget is used up.
    pub is_full: bool,
}

struct Watch {
    since: Instant,
    /// Since when the cause has been in this instance.
    own_since: Instant,
    /// How far it had restored.
    position: Option<i64>,
    warned_at: Option<Instant>,
    stall: Option<Stall>,
}

/// Why a task has not committed all its work.
enum Cause {
    Own(String),
    External(String),
}

impl Stalls {
    pub fn list(&self) -> Vec<Stall> {
        self.0.values().filter_map(|watch| watch.stall.clone()).collect()
    }

    pub fn review(
        &mut self,
        now: Instant,
        timeout: Duration,
        replicas: &Replicas,
        symptoms: &Symptoms<'_>,
        out: &mut Outbox,
    ) {
        let is_lost = |id: &TaskId| *id != GLOBALS && !replicas.get(id).is_some_and(Replica::is_active);
        let lost: Vec<_> = self.0.keys().copied().filter(is_lost).collect();
        for id in lost {
            self.observe_lost(id, symptoms.is_group_stable, now, timeout, out);
        }

        for (id, replica) in replicas.iter().filter(|(_, replica)| replica.is_active()) {
            if matches!(replica.role, Role::Restoring) {
                self.note_position(*id, replica.position(), out);
            }
            self.observe(*id, symptoms.cause_of(replica), now, timeout, out);
        }

        if let Some(globals) = replicas.get(&GLOBALS).filter(|globals| !globals.is_loaded()) {
            self.note_position(GLOBALS, globals.position(), out);
        }
        self.observe(GLOBALS, symptoms.cause_of_member(), now, timeout, out);
    }

    pub fn note_progress(&mut self, task: TaskId, out: &mut Outbox) {
        if let Some(stall) = self.0.remove(&task).and_then(|watch| watch.stall) {
            out.lines.push((Level::Info, format!("{} is no longer stalled", stall.subject())));
        }
    }

    fn note_position(&mut self, task: TaskId, position: i64, out: &mut Outbox) {
        let earlier = self.0.get_mut(&task).and_then(|watch| watch.position.replace(position));
        if earlier.is_some_and(|earlier| earlier < position) {
            self.note_progress(task, out);
        }
    }

    /// A lost task may return with the same work, so its wait continues until the group has assigned it. Otherwise a
    /// lost session would divide a stall into parts that are each too short to be reported.
    fn observe_lost(&mut self, task: TaskId, is_group_stable: bool, now: Instant, timeout: Duration, out: &mut Outbox) {
        if !is_group_stable {
            return self.observe(task, Some(Cause::waiting_for_group()), now, timeout, out);
        }
        if let Some(stall) = self.0.remove(&task).and_then(|watch| watch.stall) {
            out.lines.push((Level::Info, format!("{} was stalled, and is no longer active here", stall.subject())));
        }
    }

    fn observe(&mut self, task: TaskId, cause: Option<Cause>, now: Instant, timeout: Duration, out: &mut Outbox) {
        let Some(cause) = cause else { return self.note_progress(task, out) };
        let new = Watch { since: now, own_since: now, position: None, warned_at: None, stall: None };
        let watch = self.0.entry(task).or_insert(new);
        if matches!(cause, Cause::External(_)) {
            watch.own_since = now;
        }
        if now < watch.since + timeout {
            return;
        }

        let (Cause::Own(reason) | Cause::External(reason)) = cause;
        let stall = watch.stall.insert(Stall {
            task: (task != GLOBALS).then(|| task.to_string()),
            duration: now.since(watch.since),
            reason,
            is_external: now < watch.own_since + timeout,
        });
        if watch.warned_at.is_none_or(|at| at + WARNING_INTERVAL <= now) {
            watch.warned_at = Some(now);
            out.lines.push((Level::Warn, stall.to_string()));
        }
    }
}

impl Cause {
    fn waiting_for_group() -> Self {
        Self::External("it waits for its group's coordinator, or for a rebalance to end".to_owned())
    }
}

impl Stall {
    fn subject(&self) -> String {
        self.task.as_ref().map_or("the thread".to_owned(), |task| format!("task {task}"))
    }
}

impl fmt::Display for Stall {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} has made no progress for {} s: {}", self.subject(), self.duration.as_secs(), self.reason)
    }
}

impl Symptoms<'_> {
    fn cause_of_member(&self) -> Option<Cause> {
        if !self.has_topics {
            Some(Cause::Own("it waits for the brokers, or for its topics".to_owned()))
        } else if !self.is_group_stable {
            Some(Cause::waiting_for_group())
        } else if !self.has_globals {
            Some(Cause::Own("it cannot read its global tables".to_owned()))
        } else {
            None
        }
    }

    fn cause_of(&self, replica: &Replica) -> Option<Cause> {
        match &replica.role {
            Role::Dormant | Role::Standby => None,
            Role::Pending => Some(self.own_cause("it waits for its committed offsets")),
            Role::Restoring => Some(self.own_cause("it waits for its changelogs")),
            Role::Running(task) => self.cause_of_running(task).filter(|_| self.has_globals),
        }
    }

    fn cause_of_running(&self, task: &Task) -> Option<Cause> {
        let is_sealed = self.sealed.iter().any(|sealed| sealed.task == task.id && sealed.has_advanced);
        if task.has_advanced || is_sealed {
            return Some(self.own_cause("its transaction does not commit"));
        }
        if let Some(reason) = task.awaited_call(self.graph) {
            return Some(Cause::Own(reason));
        }
        if let Some(reason) = task.awaited_task() {
            return Some(Cause::External(reason));
        }
        if let Some(input) = task.inputs.iter().find(|input| self.client.lag(&input.partition).is_none()) {
            return Some(self.own_cause(&format!("it cannot fetch {}", input.partition)));
        }

        if task.lag(self.client) == 0 {
            None
        } else if task.is_waiting && task.inputs.iter().all(|input| input.is_at_end || input.buffered() > 0) {
            Some(Cause::External("it waits for an input that is idle, or has an open transaction".to_owned()))
        } else if self.is_full {
            Some(self.own_cause("its memory is full of records for the brokers, or of changes for the local disk"))
        } else {
            Some(self.own_cause("its records are not processed"))
        }
    }

    /// After an error, the symptom only shows at which point of starting over the task happens to be.
    fn own_cause(&self, symptom: &str) -> Cause {
        Cause::Own(match &self.stats.last_retry {
            Some(error) => format!("its work is repeated after an error: {error}"),
            None => symptom.to_owned(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TASK: TaskId = TaskId { part: 0, partition: 3 };

    /// Returns whether the stall is external, if there is one.
    fn observe(stalls: &mut Stalls, second: u64, cause: fn(String) -> Cause, out: &mut Outbox) -> Option<bool> {
        let now = Instant(0) + Duration::from_secs(second);
        stalls.observe(TASK, Some(cause("why".to_owned())), now, Duration::from_secs(10), out);
        stalls.list().pop().map(|stall| stall.is_external)
    }

    #[test]
    fn a_stall_is_logged_when_it_begins_and_when_it_ends() {
        let mut stalls = Stalls::default();
        let mut out = Outbox::default();
        let seen = [0, 9, 10, 11].map(|second| observe(&mut stalls, second, Cause::Own, &mut out));
        assert_eq!(seen, [None, None, Some(false), Some(false)]);

        stalls.note_progress(TASK, &mut out);
        let lines: Vec<_> = out.lines.into_iter().map(|(_, line)| line).collect();
        assert_eq!(lines, ["task 0_3 has made no progress for 10 s: why", "task 0_3 is no longer stalled"]);
    }

    /// A frozen rack blocked a commit for 10 s, and the rebalance after the lost session took another 12 s.
    #[test]
    fn the_wait_of_a_lost_task_continues_until_the_group_is_stable() {
        let mut stalls = Stalls::default();
        let mut out = Outbox::default();
        observe(&mut stalls, 0, Cause::Own, &mut out);

        let seen = [(8, false), (10, false), (12, true)].map(|(second, is_group_stable)| {
            let now = Instant(0) + Duration::from_secs(second);
            stalls.observe_lost(TASK, is_group_stable, now, Duration::from_secs(10), &mut out);
            stalls.list().pop().map(|stall| stall.is_external)
        });
        assert_eq!(seen, [None, Some(true), None]);
        assert_eq!(out.lines.last().unwrap().1, "task 0_3 was stalled, and is no longer active here");
    }

    #[test]
    fn a_wait_for_another_task_does_not_count_against_this_instance() {
        let mut stalls = Stalls::default();
        let mut out = Outbox::default();
        observe(&mut stalls, 0, Cause::External, &mut out);
        assert_eq!(observe(&mut stalls, 60, Cause::External, &mut out), Some(true));
        assert_eq!(observe(&mut stalls, 61, Cause::Own, &mut out), Some(true));
        assert_eq!(observe(&mut stalls, 70, Cause::Own, &mut out), Some(false));
    }
}
