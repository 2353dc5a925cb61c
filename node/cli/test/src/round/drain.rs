//! Waits until the application has finished its input, and judges it.
//!
//! * Slow is not stuck: every wait counts from the last progress.
//! * Output is lost only if its input is committed, no transaction is open, and the application has been shut down.
//! * Offsets that stay uncommitted are no violation if the results are right.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use super::{Round, Script, TICK};
use crate::args::Promise;
use crate::history::{Actor, Event};
use crate::instances::Instance;
use crate::judge::{Demands, Finding, Kind};
use crate::schedule::Fault;
use crate::traffic::Hazard;
use crate::{Result, Undecided};

const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// Between two verdicts on a round that does not pass yet.
const JUDGING_INTERVAL: Duration = Duration::from_secs(2);

/// How long results may follow their commit, or a commit its results.
const GRACE: Duration = Duration::from_secs(8);
/// How long a reference waits for a commit. Kafka Streams holds output back until one, for 30 s by default.
const REFERENCE_GRACE: Duration = Duration::from_secs(35);

/// So many exits without progress are a crash loop.
const EXITS_MAX: u32 = 10;
/// A round ends after so many times the timeout, even with progress.
const TIMEOUTS_MAX: u32 = 5;

/// How far the application has got.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Standing {
    /// The sum of the offsets that it has fetched and committed.
    consumed: i128,
    written: usize,
    /// Whether its groups have committed all records of the topics that they read.
    is_committed: bool,
    /// Whether the test has read everything, and no transaction is open.
    is_stable: bool,
}

impl Round<'_> {
    pub(super) async fn drain(&mut self) -> Result<Option<Finding>> {
        let args = self.plan.args;
        let patience = args.timeout.max(3 * self.plan.usual_duration) + args.settle;
        if let Script::Control(duration) = self.plan.script {
            self.pause("waiting for late output", duration).await?;
        }

        let began = Instant::now();
        let mut progress_at = began;
        let mut consumed_at = began;
        let mut judge_at = began;
        let mut last = Standing::default();
        while began.elapsed() < TIMEOUTS_MAX * patience {
            self.pause("waiting for the application to finish", POLL_INTERVAL).await?;
            let standing = self.standing().await?;
            if (standing.consumed, standing.written) != (last.consumed, last.written) {
                progress_at = Instant::now();
            }
            if standing.consumed != last.consumed {
                self.forget_exits();
                consumed_at = Instant::now();
            }
            last = standing;

            let quiet = progress_at.elapsed();
            let is_overdue = quiet > args.settle + self.grace();
            let seems_done =
                standing.is_committed || self.has_fetched_input() && (is_overdue || self.needs_only_output());
            if seems_done && standing.is_stable && quiet > args.settle && Instant::now() >= judge_at {
                let verdict = self.judge().await;
                if is_final(&verdict) {
                    self.maybe_warn_of_uncommitted(standing);
                    return verdict;
                } else if standing.is_committed && is_overdue {
                    return self.judge_after_shutdown(verdict).await;
                } else if standing.is_committed && quiet > args.settle + GRACE {
                    self.delay = self.delay.max(Some(quiet + JUDGING_INTERVAL));
                }
                judge_at = Instant::now() + JUDGING_INTERVAL;
            }

            // A crash loop may write at each start. After a fault it may also end, as when a lease expires.
            let is_crashing = self.crashing(EXITS_MAX).is_some();
            if quiet > patience || is_crashing && (self.plan.reference.is_none() || consumed_at.elapsed() > patience) {
                return self.judge_stall(quiet, standing).await;
            }
        }
        Err(Undecided(self.why_not_finished()))
    }

    fn why_not_finished(&self) -> String {
        let (inputs, others): (Vec<_>, Vec<_>) =
            self.followed_topics().into_iter().partition(|topic| self.plan.args.is_input(topic));
        let reason = if inputs.is_empty() {
            format!(
                "does not stop writing to {}. Name only its results with --output, or use --check-only",
                others.join(", ")
            )
        } else {
            format!("keeps writing its own input to {}, so it never finishes. Turn that off", inputs.join(", "))
        };
        format!("The application {reason}.{}", self.instances[0].log.excerpt())
    }

    fn grace(&self) -> Duration {
        let usual = if self.plan.reference.is_some() { GRACE } else { REFERENCE_GRACE };
        let longest = self.plan.args.timeout / 2;
        if self.plan.is_patient { longest } else { usual.min(longest) }
    }

    fn forget_exits(&mut self) {
        for instance in &mut self.instances {
            instance.exits = 0;
        }
    }

    fn maybe_warn_of_uncommitted(&self, standing: Standing) {
        if standing.is_committed || self.plan.reference.is_some() {
            return;
        }

        let mut traffic = self.shared.traffic.borrow_mut();
        traffic.note_hazard(Hazard::UncommittedEnd);
        if !traffic.habits.commits && traffic.habits.written_topics.is_empty() {
            traffic.note_hazard(Hazard::NeverKilled);
        }
    }

    /// Retries while leaders and coordinators move.
    pub(super) async fn standing(&mut self) -> Result<Standing> {
        let began = Instant::now();
        loop {
            match self.read_standing().await {
                Err(_) if began.elapsed() < self.plan.args.timeout => self.check_volume().and(self.cluster.check())?,
                standing => return standing,
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    async fn read_standing(&mut self) -> Result<Standing> {
        let groups = self.shared.traffic.borrow().groups.by_name.clone();
        let metadata = self.admin.metadata().await?;

        // Offsets come first: the output of what they cover is then in the topics.
        let mut positions = Vec::new();
        for (name, group) in &groups {
            positions.push((group, self.admin.positions(name, group.is_share, &metadata).await?));
        }
        let followed = self.followed_topics();
        let is_at_end = self.topics.read(&mut self.admin, &metadata, &followed).await?;

        let traffic = self.shared.traffic.borrow();
        let logs = &self.topics.partitions;
        let written_ends =
            logs.iter().filter_map(|(partition, log)| Some((partition, log.records.keys().next_back()? + 1)));
        let input_ends = self.feeder.ends.iter().map(|(partition, end)| (partition, *end));
        let mut is_committed = self.feeder.ends.keys().all(|(topic, _)| traffic.groups.reads(topic));
        for (partition, end) in input_ends.chain(written_ends) {
            let mut readers = positions.iter().filter(|(group, _)| group.topics.contains(&partition.0));
            is_committed &= readers.all(|(_, committed)| committed.get(partition) >= Some(&end));
        }

        let committed = positions.iter().flat_map(|(_, committed)| committed.values());
        let fetched = self.feeder.ends.keys().filter_map(|partition| traffic.fetched.get(partition));
        Ok(Standing {
            consumed: committed.chain(fetched).copied().map(i128::from).sum(),
            written: logs.values().map(|log| log.records.len() + log.open.values().map(Vec::len).sum::<usize>()).sum(),
            is_committed,
            is_stable: is_at_end && logs.values().all(|log| log.open.is_empty()),
        })
    }

    /// The topics that the application writes, as results or for itself to read.
    fn followed_topics(&self) -> BTreeSet<String> {
        let traffic = self.shared.traffic.borrow();
        let has_letters = |topic| self.plan.args.dead_letters.contains(topic);
        let written = traffic.habits.written_topics.iter();
        written
            .filter(|topic| self.is_compared(topic) || traffic.groups.reads(topic) || has_letters(*topic))
            .cloned()
            .collect()
    }

    pub(super) fn demands(&self) -> Demands {
        let args = self.plan.args;
        let is_undisturbed = self.shared.traffic.borrow().groups.changes == self.changes_at_start;
        // Batches that are in flight overtake one that fails for good, and its input has to be processed again.
        let fails_batch = matches!(self.plan.script, Script::Faults(steps) if steps.iter().any(|step| step.fault == Fault::FailProduce));

        let is_exact = args.expects(Promise::ExactlyOnce);
        Demands {
            once: is_exact || args.expects(Promise::Idempotent) && is_undisturbed && !fails_batch,
            order: args.expects(Promise::Ordered) && (is_exact || !fails_batch),
        }
    }

    /// Whether complete output passes whatever follows it, so that the commits need not be awaited.
    fn needs_only_output(&self) -> bool {
        let has_streams = self.plan.reference.is_some_and(|it| !it.output.topics.is_empty() && it.tables.is_empty());
        has_streams && self.plan.args.check.is_none() && !self.demands().once
    }

    async fn judge(&self) -> Result<Option<Finding>> {
        let compared = match self.plan.reference {
            Some(reference) => reference.judge(&self.output(&reference.tables), self.demands()),
            None => Ok(None),
        };
        let Some(script) = self.plan.args.check.as_ref().filter(|_| !matches!(compared, Ok(Some(_)))) else {
            return compared;
        };

        let (status, log, _) = self.scripts.run("--check", script, self.plan.args).await?;
        if status.success() {
            return compared;
        }
        let summary = format!("The command of --check failed ({status}).{}", log.excerpt());
        Ok(Some(Finding { kind: Kind::CheckFailed, summary, witness: None }))
    }

    /// Lets the application write what it has buffered.
    async fn shut_down(&mut self) -> Result<()> {
        self.shared.note(Actor::Test, Event::Note("stops the application with SIGTERM".to_owned()));
        for process in self.instances.iter().flat_map(|instance| &instance.process) {
            process.terminate();
        }
        let began = Instant::now();
        for instance in &self.instances {
            self.await_exit(instance.number, began).await?;
        }

        let began = Instant::now();
        while !self.standing().await?.is_stable && began.elapsed() < GRACE {
            tokio::time::sleep(TICK).await;
        }
        Ok(())
    }

    /// A check may need the application running, so `before` describes its failure better.
    async fn judge_after_shutdown(&mut self, before: Result<Option<Finding>>) -> Result<Option<Finding>> {
        self.shut_down().await?;

        let has_failed_check =
            |verdict: &Result<_>| matches!(verdict, Ok(Some(Finding { kind: Kind::CheckFailed, .. })));
        let after = self.judge().await;
        match (has_failed_check(&before), has_failed_check(&after)) {
            (_, false) => after,
            (true, true) => before,
            (false, true) => before.and(Err(Undecided("Output came only at the shutdown. Raise --settle.".to_owned()))),
        }
    }

    /// A topic that the application has written for itself, which it does not do without faults.
    fn retry_topic(&self) -> Option<String> {
        let stages = &self.plan.reference?.stages;
        let traffic = self.shared.traffic.borrow();
        traffic
            .habits
            .written_topics
            .iter()
            .find(|topic| traffic.groups.reads(topic) && !stages.contains(topic))
            .cloned()
    }

    async fn judge_stall(&mut self, quiet: Duration, standing: Standing) -> Result<Option<Finding>> {
        if !self.admin.is_healthy().await {
            return Err(Undecided("The brokers have not recovered, so the application could not finish.".to_owned()));
        }

        if let Some(topic) = self.retry_topic().filter(|_| self.crashing(EXITS_MAX).is_none()) {
            return Err(Undecided(format!(
                "Retries in {topic} may still be waiting. Set --timeout above their delay."
            )));
        }

        let state = if !standing.is_stable {
            "a transaction is open"
        } else if !self.has_fetched_input() {
            "some input is not fetched"
        } else {
            "some records are not committed"
        };
        let summary = match self.crashing(EXITS_MAX) {
            Some(Instance { number, exits, log, .. }) => {
                format!("Instance {number} has ended {exits} times without any progress.{}", log.excerpt())
            }
            None => format!("There was no progress for {} s (--timeout), and {state}.", quiet.as_secs()),
        };

        let Some(finding) = self.judge().await? else {
            return Ok(Some(Finding { kind: Kind::Stuck, summary, witness: None }));
        };
        let summary = format!("{summary}\n{}", finding.summary);

        // After a fault, the end of the input may no longer fill a batch.
        if self.has_fetched_input() && self.crashing(EXITS_MAX).is_none() {
            self.shut_down().await?;
            if !matches!(self.judge().await, Ok(Some(Finding { kind, .. })) if kind == finding.kind) {
                let doubt =
                    "But more results came at the shutdown. If they wait for a full batch, flush on a timer too.";
                return Err(Undecided(format!("{summary}\n{doubt}")));
            }
        }
        Ok(Some(Finding { kind: Kind::Stuck, summary, witness: finding.witness }))
    }
}

/// Whether a verdict needs no more waiting: it is a pass, or more output could not undo it.
fn is_final(verdict: &Result<Option<Finding>>) -> bool {
    matches!(verdict, Ok(None | Some(Finding { kind: Kind::Duplicated | Kind::Reordered, .. })))
}
