//! Supervises the jobs that this worker owns: starts each when the configuration topic says so, stops it, and restarts
//! it with backoff when it fails.
//!
//! A job is a connector or one of its tasks. Each has a `Supervisor`, which derives a `Directive` from the stored
//! state, and interrupts the job when that changes. An `Order` is the configuration for one run. A task runs only once
//! it is planned for the current configuration, and the tasks that it replaces are fenced.

mod guard;
mod planner;
mod runner;
mod warnings;

use std::collections::BTreeSet;
use std::fmt;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use highwater_connect_api::{Error, ErrorKind, Lag, Result, Warnings};
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

use self::warnings::Publisher;
use crate::node::{Node, Shared};
use crate::recipe::Order;
use crate::store::Stored;
use crate::task::Report;
use crate::waiting::{Backoff, sleep, timeout};
use crate::{Level, Progress, State, Status, Target};

const RESTART_BACKOFF: Backoff = Backoff::new(Duration::from_millis(500), Duration::from_secs(30));
/// The longest cause of a failure in a status.
const TRACE_BYTES_MAX: usize = 8192;

/// A connector, whose job is to plan its tasks, or one of these tasks.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Job {
    pub connector: String,
    pub task: Option<u32>,
}

/// A job of this worker.
pub(crate) struct Owned {
    /// Without its progress, which is in `report`.
    status: Status,
    /// Written by the task's thread. It lasts across restarts.
    report: watch::Sender<Report>,
    /// Raised by the job's plug-ins. They last across restarts, and are copied to `status` without secrets.
    warnings: Warnings,
    pub revocation: Option<Revocation>,
}

/// How a job is taken away.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Revocation {
    /// Nobody else gets it before it has stopped, so it may finish its work.
    Orderly,
    /// It may have another owner already.
    Lost,
}

/// What a job has to do now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Directive {
    Exit,
    Idle(State),
    /// Holds the offset of the connector's configuration, or of the commit of its tasks. A new offset restarts the job.
    Run(i64, Target),
}

struct Supervisor {
    node: Rc<Node>,
    job: Job,
    /// The offset in the configuration topic up to which requests for a restart have been handled.
    restart_seen: Option<i64>,
    /// The offset of the connector's configuration that it has seen last.
    version_seen: Option<i64>,
}

impl Job {
    pub fn connector(name: &str) -> Self {
        Self { connector: name.to_owned(), task: None }
    }

    pub fn task(name: &str, task: u32) -> Self {
        Self { connector: name.to_owned(), task: Some(task) }
    }

    /// Parses `NAME-NUMBER`.
    pub fn split_task(id: &str) -> Option<(&str, u32)> {
        id.rsplit_once('-').and_then(|(name, task)| Some((name, task.parse().ok()?)))
    }
}

impl fmt::Display for Job {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.task {
            Some(task) => write!(f, "task {}-{task}", self.connector),
            None => write!(f, "connector {}", self.connector),
        }
    }
}

impl Owned {
    pub fn status(&self) -> Status {
        let mut progress = Progress { ignored: self.warnings.skipped(), ..self.report.borrow().progress };
        // Only a running task follows its input. Its last lag is a lower bound, and 0 would claim that nothing waits.
        let had_caught_up = progress.lag_records.or(progress.lag_bytes).unwrap_or(0) == 0;
        if self.status.state != State::Running && had_caught_up {
            progress.set_lag(Lag::default());
        }
        Status { progress, ..self.status.clone() }
    }

    /// The topics that the task has used since the last call.
    pub fn take_topics(&self) -> BTreeSet<Arc<str>> {
        let mut topics = BTreeSet::new();
        self.report.send_modify(|report| topics = std::mem::take(&mut report.topics));
        topics
    }
}

/// Starts the jobs that are new to this worker, and revokes those that are not among `jobs`.
pub(crate) fn reassign(node: &Rc<Node>, jobs: &BTreeSet<Job>, generation: i32, revocation: Revocation) {
    let new: Vec<_> = jobs.iter().filter(|job| !node.read().owned.contains_key(job)).cloned().collect();
    node.change(|shared| {
        for (_, owned) in shared.owned.iter_mut().filter(|(job, _)| !jobs.contains(job)) {
            if owned.revocation != Some(Revocation::Lost) {
                owned.revocation = Some(revocation);
            }
        }
    });

    for job in new {
        let status = Status { worker_id: node.settings.worker_id.clone(), generation, ..Status::default() };
        let owned = Owned { status, report: watch::Sender::default(), warnings: Warnings::default(), revocation: None };
        node.change(|shared| shared.owned.insert(job.clone(), owned));

        let mut supervisor = Supervisor { node: Rc::clone(node), job, restart_seen: None, version_seen: None };
        supervisor.note_restart();
        node.host.spawn(Box::pin(supervisor.supervise()));
    }
}

/// Reports that a job has started successfully.
fn note_started(node: &Node, job: &Job, state: State) {
    let previous = change_status(node, job, |status| {
        status.trace = None;
        status.restart_at_ms = None;
        std::mem::replace(&mut status.state, state)
    });
    if previous != state {
        node.log(Level::Info, Some(&job.connector), format_args!("{job} is {}", format!("{state:?}").to_lowercase()));
    }
}

fn change_status<T>(node: &Node, job: &Job, change: impl FnOnce(&mut Status) -> T) -> T {
    node.change(|shared| change(&mut shared.owned.get_mut(job).expect("a job is owned until it exits").status))
}

impl Supervisor {
    async fn supervise(mut self) {
        let node = Rc::clone(&self.node);
        let mut backoff = RESTART_BACKOFF;
        loop {
            self.note_reconfiguration();
            let directive = self.directive(&node.read());
            match directive {
                Directive::Exit => break,
                Directive::Idle(state) => {
                    note_started(&node, &self.job, state);
                    node.until(|shared| self.directive(shared) != directive).await;
                }
                Directive::Run(..) => {
                    let order = self.order();
                    let progress = self.progress();
                    let outcome = self.attempt(directive, order.clone()).await;

                    // The backoff grows only while attempts fail without any progress.
                    if outcome.as_ref().err().is_none_or(|error| self.has_progressed(&progress, error)) {
                        backoff = RESTART_BACKOFF;
                    }
                    if let Err(error) = outcome {
                        let delay = backoff.next(&*node.host);
                        self.note_failure(&order, &error, delay);
                        timeout(&*node.host, delay, self.interruption(directive)).await;
                    }
                }
            }
            self.note_restart();
        }
        node.change(|shared| shared.owned.remove(&self.job));
    }

    /// Runs the job once, and publishes its warnings meanwhile.
    async fn attempt(&self, directive: Directive, order: Order) -> Result<()> {
        let mut publisher = Publisher::new(&self.node, &self.job, order.secrets(&*self.node.host));

        // A connector that is paused or stopped only fences its tasks, which no missing permission may prevent.
        let ownership = self.stored(&self.node.read()).and_then(|stored| stored.ownership.clone());
        let run = async {
            match ownership.filter(|_| matches!(directive, Directive::Run(_, Target::Started))) {
                Some(ownership) => self.run_for(&ownership, directive, order).await,
                None => self.run(directive, order, std::future::pending()).await,
            }
        };
        let outcome = tokio::select! {
            biased;
            outcome = run => outcome,
            never = publisher.keep_publishing() => match never {},
        };
        publisher.finish().await;
        outcome
    }

    /// Runs the job until it fails or has to stop, which it also has once `halt` completes.
    async fn run(&self, directive: Directive, order: Order, halt: impl Future<Output = ()>) -> Result<()> {
        let node = &self.node;
        if self.job.task.is_none() {
            return tokio::select! {
                biased;
                () = self.interruption(directive) => Ok(()),
                () = halt => Ok(()),
                error = planner::plan_forever(node, &self.job, order) => Err(error),
            };
        }

        let stop = watch::Sender::new(false);
        let report = node.read().owned[&self.job].report.clone();
        let is_current = |shared: &Shared| self.directive(shared) == directive;
        let mut task = Box::pin(runner::run(node, &self.job, order, report, stop.subscribe(), is_current));
        tokio::select! {
            biased;
            () = self.interruption(directive) => {}
            () = halt => {}
            outcome = &mut task => return outcome,
        }

        // The task gets time to finish its work, unless it may have another owner already.
        stop.send_replace(true);
        tokio::select! {
            biased;
            () = node.until(|shared| shared.owned[&self.job].revocation == Some(Revocation::Lost)) => {}
            _ = task => {}
            () = sleep(&*node.host, node.settings.shutdown_timeout) => {
                let name = Some(self.job.connector.as_str());
                node.log(Level::Warn, name, format_args!("{} did not stop in time, and is cancelled", self.job));
            }
        }
        Ok(())
    }

    fn directive(&self, shared: &Shared) -> Directive {
        if shared.owned[&self.job].revocation.is_some() {
            return Directive::Exit;
        }
        let Some(stored) = self.stored(shared) else { return Directive::Idle(State::Unassigned) };
        match (self.job.task, stored.target, stored.generation) {
            (None, target, _) => Directive::Run(stored.version, target),
            (Some(_), Target::Paused, _) => Directive::Idle(State::Paused),
            (Some(_), Target::Started, Some(generation)) if stored.has_current_tasks() && stored.is_fenced() => {
                Directive::Run(generation, Target::Started)
            }
            (Some(_), Target::Started | Target::Stopped, _) => Directive::Idle(State::Unassigned),
        }
    }

    async fn interruption(&self, directive: Directive) {
        self.node.until(|shared| self.directive(shared) != directive || self.is_restart_requested(shared)).await;
    }

    fn is_restart_requested(&self, shared: &Shared) -> bool {
        let request = self.stored(shared).and_then(|stored| stored.restart);
        let request = request.filter(|(_, offset)| Some(*offset) > self.restart_seen);
        request.is_some_and(|(request, _)| request.applies_to(self.job.task, shared.owned[&self.job].status.state))
    }

    fn note_restart(&mut self) {
        // The first call only sets the offset: requests from before this worker got the job do not apply.
        if self.restart_seen.is_some() && self.is_restart_requested(&self.node.read()) {
            change_status(&self.node, &self.job, |status| status.state = State::Restarting);
            warnings::dismiss(&self.node, &self.job);
        }
        self.restart_seen = Some(self.node.read().stores.configs.end() - 1);
    }

    fn note_reconfiguration(&mut self) {
        let version = self.stored(&self.node.read()).map(|stored| stored.version);
        if std::mem::replace(&mut self.version_seen, version) != version {
            warnings::dismiss(&self.node, &self.job);
        }
    }

    fn note_failure(&self, order: &Order, error: &Error, delay: Duration) {
        let host = &*self.node.host;
        let mut trace = order.redact(host, &error.to_string());
        trace.truncate(trace.floor_char_boundary(TRACE_BYTES_MAX));
        let name = Some(self.job.connector.as_str());
        self.node.log(
            Level::Error,
            name,
            format_args!("{} has failed, and restarts in {delay:.1?}: {trace}", self.job),
        );

        change_status(&self.node, &self.job, |status| {
            status.state = State::Failed;
            status.failures = status.failures.saturating_add(1);
            status.trace = Some(trace.clone());
            status.last_failure = Some(trace);
            status.restart_at_ms = Some(host.now().wall.0 + delay.as_millis() as i64);
        });
    }

    fn order(&self) -> Order {
        let shared = self.node.read();
        let stored = self.stored(&shared).expect("a job that runs exists");
        let order = self.node.order(&stored.config, self.job.task.map(|task| (task, &stored.tasks[task as usize])));
        Order { warnings: shared.owned[&self.job].warnings.clone(), ..order }
    }

    fn progress(&self) -> Progress {
        self.node.read().owned[&self.job].report.borrow().progress
    }

    /// A source may commit an offset at each start, and then fail at the same record.
    fn has_progressed(&self, before: &Progress, error: &Error) -> bool {
        let after = self.progress();
        let will_recur = matches!(error.kind, ErrorKind::Data | ErrorKind::Config) && after.records == before.records;
        after.last_progress_ms != before.last_progress_ms && !will_recur
    }

    fn stored<'a>(&self, shared: &'a Shared) -> Option<&'a Stored> {
        let configs = &shared.stores.configs;
        configs.connector(&self.job.connector).filter(|_| configs.has(&self.job))
    }
}
