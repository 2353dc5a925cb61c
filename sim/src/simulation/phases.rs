//! The phases of a run, from fault injection to the final audit.

use std::time::Duration;

use super::brokers::RESTART_AFTER;
use super::checks::availability::{healthy_group, patience};
use super::checks::encryption::judge_encryption;
use super::checks::growth::unneeded_files;
use super::checks::leaks::judge_leaks;
use super::checks::leftovers::judge_remains;
use super::checks::membership::judge_votes;
use super::{Event, Simulation};
use crate::client::{Auditor, ClientEvent, ledger_auditor, share_auditor};
use crate::faults::Death;
use crate::tenant::TenantEvent;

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

/// The factor on that limit in ageing runs.
const AGEING_TIMES: u32 = 60;

/// The heartbeats within which every member must have reached its target assignment.
const HEARTBEATS_TO_RECONCILE: u32 = 3;

/// The interval of the availability check.
const LOOKED_AT_EVERY: Duration = Duration::from_millis(100);

impl Simulation {
    /// Records the healthy brokers, and checks availability.
    pub(super) fn look_at_health(&mut self) {
        let now = self.queue.now();
        if self.phase != Phase::Chaos {
            return;
        }
        self.queue.schedule(now + LOOKED_AT_EVERY, Event::Look);

        let healthy = healthy_group(now, &self.brokers, &self.network);
        judge_votes(now, &healthy, &self.options, &mut self.brokers, &mut self.oracle);
        self.oracle.health(now, healthy, patience(&self.brokers));
    }

    pub(super) fn heal(&mut self) {
        let now = self.queue.now();
        self.trace.event(now, "heal", 0);
        self.trace.log(now, "simulation", || "all faults are healed".to_owned());
        self.heal_everything();
        self.enter(Phase::Settle);
        self.notify_tenant(|| TenantEvent::Healed);
        for client in 0..self.clients.len() {
            self.notify_client(client, ClientEvent::Healed);
        }
    }

    fn catch_up(&mut self) {
        self.enter(Phase::CatchUp);
        for client in 0..self.clients.len() {
            self.pass_on(client, ClientEvent::Quiet);
        }
        self.maybe_advance();
    }

    /// Goes on to the next phase once this one has what it waits for.
    pub(super) fn maybe_advance(&mut self) {
        let waits_for_clients = matches!(self.phase, Phase::Settle | Phase::CatchUp | Phase::Audit | Phase::LastAudit);
        if !waits_for_clients || !self.clients.are_done() {
            return;
        }
        let is_waiting = match self.phase {
            Phase::Settle => self.tenant_waits_for().is_some() || self.oracle.is_lacking(self.brokers.len()).is_some(),
            Phase::LastAudit => self.is_starting().is_some() || self.oracle.differing_replicas().is_some(),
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
        match self.phase {
            Phase::Settle => self.catch_up(),
            Phase::CatchUp if self.options.tiers.is_some() => self.drain(Phase::Drain),
            Phase::CatchUp => self.audit(Phase::Audit),
            Phase::Audit => {
                judge_leaks(self.queue.now(), &mut self.brokers, &mut self.network, &mut self.oracle);
                self.oracle.allow_instability();
                let death = self.options.last_death;
                (0..self.brokers.len()).for_each(|broker| self.last_death(broker, death));
                self.audit(Phase::LastAudit);
            }
            Phase::LastAudit if self.options.rests => self.enter(Phase::Rest),
            Phase::LastAudit if self.options.tiers.is_some() => self.drain(Phase::LastDrain),
            Phase::LastAudit => self.stop_everybody(),
            Phase::Chaos | Phase::Drain | Phase::LastDrain | Phase::Rest | Phase::Stopping | Phase::Over => {}
        }
    }

    fn drain(&mut self, phase: Phase) {
        self.enter(phase);
        self.check_drain();
    }

    pub(super) fn stop_everybody(&mut self) {
        self.enter(Phase::Stopping);
        (0..self.brokers.len()).for_each(|broker| self.last_death(broker, Death::Stop));
    }

    /// A broker that does not serve yet.
    fn is_starting(&self) -> Option<String> {
        let starting = self.brokers.iter().position(|broker| !broker.is_ready())?;
        Some(format!("broker {} is starting", starting + 1))
    }

    fn last_death(&mut self, broker: usize, death: Death) {
        self.brokers[broker].down = RESTART_AFTER;
        self.die(broker, death);
    }

    pub(super) fn audit(&mut self, phase: Phase) {
        self.enter(phase);
        let client = self.clients.len();
        self.clients.push(Box::new(Auditor::new(client, self.seed, self.brokers.len())));
        self.clients.extend(
            self.options.transactions.as_ref().map(|options| ledger_auditor(self.seed, self.brokers.len(), options)),
        );
        if phase == Phase::LastAudit {
            self.clients.extend(share_auditor(self.seed, &self.options));
            self.maybe_audit_restore();
        }
        for added in client..self.clients.len() {
            self.clients.set_alarm(added, self.queue.now(), &mut self.queue);
        }
    }

    /// The time limit of a phase. A member that crashed just before the heal stays in its group for a session, which a
    /// new coordinator restarts.
    fn at_most(&self, phase: Phase) -> Duration {
        let times = &self.brokers[0].config.groups.consumer.times;
        let phase_max = if self.options.is_ageing { PHASE_MAX * AGEING_TIMES } else { PHASE_MAX };
        match phase {
            Phase::CatchUp => phase_max + times.session_timeout + times.heartbeat_interval * HEARTBEATS_TO_RECONCILE,
            Phase::Rest => REST_LASTS,
            _ => phase_max,
        }
    }

    fn enter(&mut self, phase: Phase) {
        let now = self.queue.now();
        self.trace.log(now, "simulation", || format!("enters phase {phase:?}"));
        self.trace.record(|recorder| recorder.phase(now, phase.describe()));
        self.phase = phase;
        self.queue.schedule(now + self.at_most(phase), Event::Deadline { phase });
    }

    /// A broker's process has ended by request: at the very end, that is the end.
    pub(super) fn maybe_over(&mut self) {
        if self.phase == Phase::Stopping && self.brokers.iter().all(|broker| broker.process.is_none()) {
            self.phase = Phase::Over;
            judge_remains(&self.brokers, &mut self.oracle);
            judge_encryption(&self.options, &self.brokers, &self.damage_rng, &mut self.oracle);
        }
    }

    pub(super) fn deadline(&mut self, phase: Phase) {
        if self.phase != phase {
            return;
        }
        if matches!(phase, Phase::Drain | Phase::LastDrain)
            && let Some(violation) = self.pending_in_tiers()
        {
            self.violate(violation);
        }
        if phase == Phase::Rest {
            let unneeded = unneeded_files(&self.brokers);
            let rested_at = self.segment_deleted_at + REST_LASTS;
            // Retention goes on without load, and the rest begins anew with each segment that it deletes.
            if unneeded.is_some() && rested_at > self.queue.now() {
                return self.queue.schedule(rested_at, Event::Deadline { phase });
            }
            self.oracle.require(unneeded.is_none(), "NothingLeftOver", || unneeded.unwrap_or_default());
            return self.stop_everybody();
        }
        let mut waiting = self.clients.describe_unfinished();
        if phase == Phase::CatchUp {
            waiting.extend((0..self.options.groups.len()).map(|group| self.oracle.describe_group(group)));
            waiting.extend(
                self.oracle.unread_by_library().map(|place| format!("the library's group has not read {place}")),
            );
        }
        waiting.extend(self.tenant_waits_for());
        waiting.extend(self.oracle.is_lacking(self.brokers.len()));
        waiting.extend(self.oracle.differing_replicas().map(|difference| difference.to_string()));
        waiting.extend(self.is_starting());
        let at_most = self.at_most(phase);
        self.oracle.require(false, "Liveness", || {
            format!("phase {phase:?} timed out after {at_most:?}, waiting for: {}", waiting.join("; "))
        });
    }
}
