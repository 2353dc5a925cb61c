//! The phases of a run, from fault injection to the final audit.

use std::time::Duration;

use super::budget::FaultBudget;
use super::checks::availability::{healthy_group, patience};
use super::checks::growth::unneeded_files;
use super::checks::leaks::judge_leaks;
use super::checks::membership::judge_votes;
use super::checks::retention::overdue_retention;
use super::clients::Clients;
use super::connections::Connections;
use super::drain::pending_in_tiers;
use super::supervisor::{RESTART_AFTER, Supervisor};
use super::tenancy::Tenancy;
use super::{Environment, Event};
use crate::client::{Auditor, ClientEvent, ledger_auditor, share_auditor};
use crate::clock::SimTime;
use crate::faults::Death;

/// The phase of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Phase {
    /// Faults are injected.
    Chaos,
    /// All faults are healed: every pending request must complete.
    Settle,
    /// Producers have stopped: every group must read to the end.
    CatchUp,
    /// Tiered storage must finish its uploads and deletions.
    Drain,
    /// Every record is read back.
    Audit,
    /// All brokers have restarted, and every record is read back again.
    LastAudit,
    /// The new leaders must delete all garbage, and then leave the store alone.
    LastDrain,
    /// The cluster is idle.
    Rest,
    /// All brokers must complete a controlled shutdown.
    Stopping,
    /// The run is over.
    Over,
}

impl Phase {
    fn describe(self) -> &'static str {
        match self {
            Self::Chaos => "faults are injected",
            Self::Settle => "all faults are healed: pending requests must complete",
            Self::CatchUp => "producers have stopped: groups read to the end",
            Self::Audit => "audit: every record is read back",
            Self::LastAudit => "second audit, after a restart of all brokers",
            Self::Drain => "uploads catch up",
            Self::LastDrain => "garbage is collected",
            Self::Rest => "idle",
            Self::Stopping => "all brokers stop",
            Self::Over => "finished",
        }
    }
}

/// How long a phase after the heal may take, besides what its groups have to wait for.
const PHASE_MAX: Duration = Duration::from_secs(60);

/// The idle time after which no unneeded file may remain: several checkpoints, each of which releases more.
const REST_LASTS: Duration = Duration::from_secs(5 * 60);

/// The factor on [`PHASE_MAX`] in ageing runs.
const AGEING_TIMES: u32 = 60;

/// The heartbeats within which every member must have reached its target assignment.
const HEARTBEATS_TO_RECONCILE: u32 = 3;

/// The interval of the availability check.
const LOOKED_AT_EVERY: Duration = Duration::from_millis(100);

/// The interval at which tiered storage is checked for pending work.
const DRAIN_CHECKED_EVERY: Duration = Duration::from_millis(100);

/// Decides when a phase is complete or overdue, and begins the next.
pub(super) struct Phases<'a> {
    pub env: &'a mut Environment,
    pub connections: &'a mut Connections,
    pub budget: &'a mut FaultBudget,
    pub clients: &'a mut Clients,
    pub tenancy: Option<&'a Tenancy>,
    pub segment_deleted_at: SimTime,
}

impl Phases<'_> {
    /// Records the healthy brokers, and checks availability.
    pub fn look_at_health(&mut self) {
        let now = self.env.queue.now();
        if self.env.phase != Phase::Chaos {
            return;
        }
        self.env.queue.schedule(now + LOOKED_AT_EVERY, Event::Look);

        let healthy = healthy_group(now, &self.env.brokers, &self.connections.network);
        judge_votes(now, &healthy, &self.env.options, &mut self.env.brokers, &mut self.env.oracle);
        self.env.oracle.health(now, healthy, patience(&self.env.brokers));
    }

    fn catch_up(&mut self) {
        self.enter(Phase::CatchUp);
        for client in 0..self.clients.len() {
            self.clients.pass_on(self.env, self.connections, client, ClientEvent::Quiet);
        }
        self.maybe_advance();
    }

    /// Goes on to the next phase once this one has what it waits for.
    pub fn maybe_advance(&mut self) {
        let waits_for_clients =
            matches!(self.env.phase, Phase::Settle | Phase::CatchUp | Phase::Audit | Phase::LastAudit);
        if !waits_for_clients || !self.clients.are_done() {
            return;
        }
        let is_waiting = match self.env.phase {
            Phase::Settle => {
                self.tenant_waits_for().is_some() || self.env.oracle.is_lacking(self.env.brokers.len()).is_some()
            }
            Phase::LastAudit => {
                self.is_starting().is_some()
                    || self.env.oracle.differing_replicas().is_some()
                    || overdue_retention(self.env).is_some()
            }
            Phase::Chaos
            | Phase::CatchUp
            | Phase::Audit
            | Phase::Drain
            | Phase::LastDrain
            | Phase::Rest
            | Phase::Stopping
            | Phase::Over => false,
        };
        if is_waiting {
            return;
        }
        match self.env.phase {
            Phase::Settle => self.catch_up(),
            Phase::CatchUp if self.env.options.tiers.is_some() => self.drain(Phase::Drain),
            Phase::CatchUp => self.audit(Phase::Audit),
            Phase::Audit => {
                let now = self.env.queue.now();
                judge_leaks(now, &mut self.env.brokers, &mut self.connections.network, &mut self.env.oracle);
                self.env.oracle.allow_instability();
                let death = self.env.options.last_death;
                for broker in 0..self.env.brokers.len() {
                    self.last_death(broker, death);
                }
                self.audit(Phase::LastAudit);
            }
            Phase::LastAudit if self.env.options.rests => self.enter(Phase::Rest),
            Phase::LastAudit if self.env.options.tiers.is_some() => self.drain(Phase::LastDrain),
            Phase::LastAudit => self.stop_everybody(),
            Phase::Chaos | Phase::Drain | Phase::LastDrain | Phase::Rest | Phase::Stopping | Phase::Over => {}
        }
    }

    fn drain(&mut self, phase: Phase) {
        self.enter(phase);
        self.check_drain();
    }

    /// Ends the phase if nothing is pending, and otherwise checks again later.
    pub fn check_drain(&mut self) {
        if pending_in_tiers(self.env).is_some() {
            self.env.queue.schedule(self.env.queue.now() + DRAIN_CHECKED_EVERY, Event::DrainCheck);
        } else if self.env.phase == Phase::Drain {
            self.audit(Phase::Audit);
        } else {
            self.stop_everybody();
        }
    }

    fn stop_everybody(&mut self) {
        self.enter(Phase::Stopping);
        for broker in 0..self.env.brokers.len() {
            self.last_death(broker, Death::Stop);
        }
    }

    /// A broker that does not serve yet.
    fn is_starting(&self) -> Option<String> {
        let starting = self.env.brokers.iter().position(|broker| !broker.is_ready())?;
        Some(format!("broker {} is starting", starting + 1))
    }

    fn tenant_waits_for(&self) -> Option<String> {
        self.tenancy?.waits_for()
    }

    fn last_death(&mut self, broker: usize, death: Death) {
        self.env.brokers[broker].down = RESTART_AFTER;
        self.supervisor().die(broker, death);
    }

    fn audit(&mut self, phase: Phase) {
        self.enter(phase);
        let client = self.clients.len();
        self.clients.push(Box::new(Auditor::new(client, self.env.seed, self.env.brokers.len())));
        if let Some(options) = &self.env.options.transactions {
            self.clients.push(ledger_auditor(self.env.seed, self.env.brokers.len(), options));
        }
        if phase == Phase::LastAudit {
            self.clients.extend(share_auditor(self.env.seed, &self.env.options));
            self.clients.maybe_audit_restore(self.env);
        }
        for added in client..self.clients.len() {
            self.clients.set_alarm(added, self.env.queue.now(), &mut self.env.queue);
        }
    }

    /// The time limit of a phase. A member that crashed just before the heal stays in its group for a session, which a
    /// new coordinator restarts.
    fn at_most(&self, phase: Phase) -> Duration {
        let times = &self.env.brokers[0].config.groups.consumer.times;
        let phase_max = if self.env.options.is_ageing { PHASE_MAX * AGEING_TIMES } else { PHASE_MAX };
        match phase {
            Phase::CatchUp => phase_max + times.session_timeout + times.heartbeat_interval * HEARTBEATS_TO_RECONCILE,
            Phase::Rest => REST_LASTS,
            _ => phase_max,
        }
    }

    pub fn enter(&mut self, phase: Phase) {
        let now = self.env.queue.now();
        self.env.trace.log(now, "simulation", || format!("enters phase {phase:?}"));
        self.env.trace.record(|recorder| recorder.phase(now, phase.describe()));
        self.env.phase = phase;
        self.env.queue.schedule(now + self.at_most(phase), Event::Deadline { phase });
    }

    pub fn deadline(&mut self, phase: Phase) {
        if self.env.phase != phase {
            return;
        }
        if matches!(phase, Phase::Drain | Phase::LastDrain)
            && let Some(violation) = pending_in_tiers(self.env)
        {
            self.env.oracle.violate(violation);
        }
        if phase == Phase::Rest {
            let unneeded = unneeded_files(&self.env.brokers);
            let rested_at = self.segment_deleted_at + REST_LASTS;
            // Retention goes on without load, and the rest begins anew with each segment that it deletes.
            if unneeded.is_some() && rested_at > self.env.queue.now() {
                return self.env.queue.schedule(rested_at, Event::Deadline { phase });
            }
            self.env.oracle.require(unneeded.is_none(), "NothingLeftOver", || unneeded.unwrap_or_default());
            return self.stop_everybody();
        }
        let mut waiting = self.clients.describe_unfinished();
        if phase == Phase::CatchUp {
            waiting.extend((0..self.env.options.groups.len()).map(|group| self.env.oracle.describe_group(group)));
            waiting.extend(
                self.env.oracle.unread_by_library().map(|place| format!("the library's group has not read {place}")),
            );
        }
        waiting.extend(self.tenant_waits_for());
        waiting.extend(self.env.oracle.is_lacking(self.env.brokers.len()));
        waiting.extend(self.env.oracle.differing_replicas().map(|difference| difference.to_string()));
        waiting.extend(self.is_starting());
        waiting.extend(overdue_retention(self.env));
        let at_most = self.at_most(phase);
        self.env.oracle.require(false, "Liveness", || {
            format!("phase {phase:?} timed out after {at_most:?}, waiting for: {}", waiting.join("; "))
        });
    }

    fn supervisor(&mut self) -> Supervisor<'_> {
        Supervisor { env: self.env, connections: self.connections, budget: self.budget }
    }
}
