//! Arms each fault, writes input until an instance triggers it, and does what the proxy cannot.

use std::time::{Duration, Instant};

use super::{Round, TICK};
use crate::cluster::{BROKERS, FIRST_BROKER};
use crate::history::{Actor, Entry, Event, Fate, Write};
use crate::injector::Injector;
use crate::instances::Instance;
use crate::judge::Reference;
use crate::schedule::{Fault, Step};
use crate::traffic::Hazard;
use crate::{Offsets, Result, Undecided};

/// The portions that are written for one trigger, and the time between them. Not every record has output.
const TRIGGER_PORTIONS: usize = 3;
const TRIGGER_INTERVAL: Duration = Duration::from_millis(700);

/// Longer than the default of `auto.commit.interval.ms`.
const COMMIT_WAIT: Duration = Duration::from_millis(6500);
/// How long a rebalance or a restart is awaited, beyond the usual duration of a round.
const RECOVERY_WAIT: Duration = Duration::from_secs(10);
/// How long a broker is down, and how far a zombie's successor gets ahead.
const OUTAGE: Duration = Duration::from_secs(1);

impl Round<'_> {
    /// Returns whether any fault has taken effect.
    pub(super) async fn inject_all(&mut self, steps: &[Step]) -> Result<bool> {
        let mut has_fired = false;
        for step in steps {
            if has_fired {
                self.await_stable(self.recovery_wait()).await?;
            }
            if step.fault == Fault::CrashBroker {
                self.cluster.await_voters().await?;
            }
            for _ in 0..step.after {
                self.feed_portion().await?;
                self.await_processing().await?;
            }

            self.shared.injector.replace(self.injector_for(*step));
            if let Some(victim) = self.await_trigger().await? {
                has_fired |= self.complete(*step, victim).await?;
                self.shared.injector.take();
                self.await_return(victim).await?;
            } else {
                self.shared.injector.take();
            }
        }
        Ok(has_fired)
    }

    fn injector_for(&self, step: Step) -> Injector {
        let Reference { targets, stages, .. } = self.plan.reference.expect("faults follow the reference");
        let stage = stages.get(usize::from(step.variant) % (stages.len() + 1)).filter(|_| step.fault.hits_stage());

        let traffic = self.shared.traffic.borrow();
        let fresh_from = if let Some(stage) = stage {
            let partitions = traffic.requested.values().flat_map(Offsets::keys).filter(|(topic, _)| topic == stage);
            partitions
                .map(|partition| (partition.clone(), traffic.fetched.get(partition).copied().unwrap_or(0)))
                .collect()
        } else if step.fault == Fault::HoldOutputKill && !stages.is_empty() {
            // The first commit may be that of another stage, so none ends the wait.
            Offsets::new()
        } else {
            self.feeder.ends.clone()
        };
        Injector::armed(step, fresh_from, targets)
    }

    async fn await_trigger(&mut self) -> Result<Option<usize>> {
        let victim = |round: &Self| round.shared.injector.borrow().victim();
        for portion in 1..=TRIGGER_PORTIONS {
            self.feed_portion().await?;
            let timeout = if portion < TRIGGER_PORTIONS { TRIGGER_INTERVAL } else { self.recovery_wait() };
            if self.wait_until("waiting for the fault's trigger", timeout, |round| victim(round).is_some()).await? {
                break;
            }
        }

        while self.shared.injector.borrow().owes_signal() {
            tokio::time::sleep(TICK).await;
        }
        Ok(victim(self))
    }

    /// Returns whether the fault has taken effect.
    async fn complete(&mut self, step: Step, victim: usize) -> Result<bool> {
        match step.fault {
            Fault::HoldOutputKill | Fault::KillAfterCommit | Fault::KillBeforeCommit => self.await_kill(victim).await?,
            Fault::Zombie => return self.replace_zombie(victim).await,
            Fault::Rebalance => self.end_session(victim).await,
            Fault::Terminate => self.await_exit(victim, Instant::now()).await?,
            Fault::CrashBroker => {
                self.crash_broker(FIRST_BROKER + 1 + usize::from(step.variant) % (BROKERS - 1)).await?
            }
            Fault::MoveLeaders => {
                self.note_fault(Actor::Test, "gives every partition a new leader");
                return self.admin.move_leaders().await;
            }
            Fault::LoseResponse | Fault::LoseCommitResponse | Fault::RejectProduce | Fault::FailProduce => {
                // More output can then overtake a retry.
                self.feed_portion().await?;
                self.await_processing().await?;
            }
        }
        Ok(true)
    }

    /// Another instance could finish the input alone, and hide one that fails to recover.
    async fn await_return(&mut self, victim: usize) -> Result<()> {
        let has_returned = |round: &Self| {
            let traffic = round.shared.traffic.borrow();
            if traffic.habits.joins {
                traffic.groups.has_member(victim)
            } else {
                traffic.requested.contains_key(&victim)
            }
        };

        self.tick("waiting for the instance").await?;
        let exits_before = self.instances[victim - 1].exits;
        if self.wait_until("waiting for the instance", self.recovery_wait(), has_returned).await? {
            return Ok(());
        }

        // One that stays up may be a standby.
        if self.instances[victim - 1].exits <= exits_before + 1 {
            self.shared.traffic.borrow_mut().note_hazard(Hazard::NeverRejoins);
            return Ok(());
        }

        // A single instance is judged as stuck. Here the starts may succeed again, as when a lease expires.
        let is_alone = self.instances.len() == 1;
        if is_alone || self.wait_until("waiting for the instance", self.plan.args.timeout, has_returned).await? {
            return Ok(());
        }
        let Instance { exits, log, .. } = &self.instances[victim - 1];
        Err(Undecided(format!(
            "Instance {victim} has ended {exits} times, and has not come back within --timeout after its fault. The \
             others would hide that, so use --instances 1.{}",
            log.excerpt()
        )))
    }

    /// Lets the proxy kill an instance at its commit. One that commits nothing is killed all the same.
    async fn await_kill(&mut self, victim: usize) -> Result<()> {
        let Some(process) = self.instances[victim - 1].process.clone() else { return Ok(()) };
        self.wait_until("waiting for a commit", COMMIT_WAIT, |_| process.is_killed()).await?;
        self.shared.kill(victim, &process);
        process.finish();
        Ok(())
    }

    /// Returns whether another instance has taken over. Otherwise the victim was only paused.
    async fn replace_zombie(&mut self, victim: usize) -> Result<bool> {
        let (paused_at, partition) = {
            let entries = &self.shared.traffic.borrow().history.entries;
            let last_fetch = entries.iter().rfind(|entry| fetcher(entry) == Some(victim));
            (entries.len(), last_fetch.and_then(|entry| entry.event.partition()).cloned())
        };
        self.end_session(victim).await;
        self.feed_portion().await?;

        let is_takeover = |entry: &Entry| {
            fetcher(entry).is_some_and(|other| other != victim) && entry.event.partition() == partition.as_ref()
        };
        let is_replaced =
            |round: &Self| round.shared.traffic.borrow().history.entries[paused_at..].iter().any(is_takeover);
        // The others learn of the rebalance only with their next heartbeat.
        let timeout = self.recovery_wait().max(self.plan.args.timeout);
        let is_replaced_or_blocked = |round: &Self| is_replaced(round) || round.has_pending_offsets(victim);
        self.wait_until("waiting for a successor", timeout, is_replaced_or_blocked).await?;

        // A successor cannot read its position until that transaction has timed out, which takes a minute by default.
        if !is_replaced(self) && self.has_pending_offsets(victim) {
            self.note_fault(Actor::Instance(victim), "has its transaction aborted, as after a timeout");
            self.fence(victim).await;
            self.wait_until("waiting for a successor", timeout, is_replaced).await?;
        }

        let has_successor = is_replaced(self);
        if !has_successor {
            self.shared.traffic.borrow_mut().note_hazard(Hazard::NoSuccessor);
        }
        self.pause("waiting for a successor", OUTAGE).await?;

        if let Some(process) = &self.instances[victim - 1].process {
            process.resume();
            self.note_fault(Actor::Instance(victim), "continues");
        }
        self.pause("waiting for the zombie", OUTAGE).await?;
        Ok(has_successor)
    }

    /// Whether an instance has added offsets to a transaction that it has not ended.
    fn has_pending_offsets(&self, instance: usize) -> bool {
        let entries = &self.shared.traffic.borrow().history.entries;
        for entry in entries.iter().rev().filter(|entry| entry.actor == Actor::Instance(instance)) {
            match entry.event {
                Event::Write(Write::CommitInTransaction(..), Fate::Done) => return true,
                Event::Write(Write::EndTransaction { .. }, _) | Event::Lifecycle(_) => return false,
                Event::Write(..) | Event::Fetch(..) | Event::Fault(_) | Event::Note(_) => {}
            }
        }
        false
    }

    async fn end_session(&mut self, victim: usize) {
        self.note_fault(Actor::Instance(victim), "is removed from its group, as after a session timeout");
        self.evict(victim).await;
    }

    async fn crash_broker(&mut self, broker: usize) -> Result<()> {
        self.cluster.kill(broker);
        self.note_fault(Actor::Broker(broker), "is killed");
        self.pause("a broker is down", OUTAGE).await?;

        self.cluster.spawn(broker)?;
        self.shared.note(Actor::Broker(broker), Event::Lifecycle("starts".to_owned()));
        self.feed_portion().await?;
        self.cluster.wait_until(async || self.admin.is_healthy().await).await
    }

    fn recovery_wait(&self) -> Duration {
        RECOVERY_WAIT + self.plan.usual_duration
    }
}

fn fetcher(entry: &Entry) -> Option<usize> {
    match (entry.actor, &entry.event) {
        (Actor::Instance(number), Event::Fetch(..)) => Some(number),
        _ => None,
    }
}
