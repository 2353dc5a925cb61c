//! Keeps one run of a job within the permissions of its connector's owner.
//!
//! Invariant: a run ends at most [`VERDICT_LIFETIME`] and [`STOP_TIMEOUT`] after the last request that has confirmed
//! all the permissions that it holds. It ends as any run does, so the next one resumes from what is committed.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use highwater_base::time::Instant;
use highwater_connect_api::{AclOperation, Error, Need, Result, WarningKind};
use tokio::sync::{Notify, mpsc};

use super::{Directive, Supervisor, note_started};
use crate::node::Node;
use crate::owner::{Gate, Question};
use crate::recipe::Order;
use crate::waiting::{sleep, timeout};
use crate::{Denial, Ownership, Scope, State};

const RENEWAL_INTERVAL: Duration = Duration::from_secs(2);
const VERDICT_LIFETIME: Duration = Duration::from_secs(7);
/// How long a task may take to end its transaction and leave its group.
const STOP_TIMEOUT: Duration = Duration::from_secs(2);
/// The most permissions that one run holds. Beyond it the job starts over, and asks for those that it still uses.
const HELD_MAX: usize = 50_000;

/// Answers a run's questions, and renews the verdicts.
struct Guard<'a> {
    node: &'a Node,
    ownership: &'a Ownership,
    scope: Scope,
    questions: mpsc::Receiver<Question>,
    held: BTreeSet<Need>,
    /// When the last successful renewal began.
    confirmed_at: Instant,
}

/// Why a run cannot go on.
enum Lapse {
    Denied(Denial),
    /// The brokers have given no verdict.
    Unverified(Error),
    /// Its scope has changed, or it holds too much. The next run starts at once.
    Outdated,
}

impl Supervisor {
    /// Like [`run`](Self::run), but if a permission is missing it pauses the job, and returns once that is granted.
    pub(super) async fn run_for(&self, ownership: &Ownership, directive: Directive, order: Order) -> Result<()> {
        let Some(lapse) = self.run_until_lapse(ownership, directive, order.clone()).await? else { return Ok(()) };
        tokio::select! {
            biased;
            () = self.interruption(directive) => {}
            () = self.pause(ownership, &order, lapse) => {}
        }
        Ok(())
    }

    async fn run_until_lapse(
        &self,
        ownership: &Ownership,
        directive: Directive,
        order: Order,
    ) -> Result<Option<Lapse>> {
        let node = &*self.node;
        let confirmed_at = node.host.now().mono;
        let scope = tokio::select! {
            biased;
            () = self.interruption(directive) => return Ok(None),
            scope = node.job_checker.scope(ownership) => match scope {
                Ok(scope) => scope,
                Err(error) => return Ok(Some(Lapse::Unverified(error))),
            },
        };

        let (gate, questions) = Gate::new(scope.is_confined());
        let order = Order { gate: Some(Arc::new(gate)), ..order.within(&scope, ownership) };
        let guard = Guard { node, ownership, scope, questions, held: BTreeSet::new(), confirmed_at };

        let halt = Notify::new();
        let mut run = Box::pin(self.run(directive, order, halt.notified()));
        let lapse = tokio::select! {
            biased;
            lapse = guard.watch() => lapse,
            outcome = &mut run => return outcome.map(|()| None),
        };

        halt.notify_one();
        timeout(&*node.host, STOP_TIMEOUT, run).await;
        Ok(Some(lapse))
    }

    /// Reports a lapse, and waits until it is over.
    async fn pause(&self, ownership: &Ownership, order: &Order, lapse: Lapse) {
        let host = &*self.node.host;
        let (subject, reason, missing) = match lapse {
            Lapse::Outdated => return,
            Lapse::Denied(denial) => {
                let denial = Denial { need: order.secrets(host).conceal(denial.need), ..denial };
                host.audit_pause(&self.job.connector, &denial);
                let reason = if denial.user == ownership.owner {
                    format!("{denial}. It resumes once that is granted.")
                } else {
                    ownership.explain(&denial)
                };
                (denial.need.label.clone(), reason, vec![denial.need])
            }
            Lapse::Unverified(error) => {
                let reason = format!("the permissions of {} cannot be checked: {error}", ownership.owner);
                (ownership.owner.to_string(), reason, Vec::new())
            }
        };
        order.warnings.raise(WarningKind::MissingPermission, &subject, format_args!("paused, because {reason}"));
        note_started(&self.node, &self.job, State::Paused);

        let checker = &self.node.job_checker;
        loop {
            sleep(host, RENEWAL_INTERVAL).await;
            if checker.denial(ownership, &missing).await == Ok(None) && checker.scope(ownership).await.is_ok() {
                return;
            }
        }
    }
}

impl Guard<'_> {
    async fn watch(mut self) -> Lapse {
        loop {
            let expiry = self.node.host.sleep_until(self.confirmed_at + VERDICT_LIFETIME);
            let outcome = tokio::select! {
                biased;
                () = expiry => Err(Error::unavailable("the brokers do not respond")),
                outcome = self.step() => outcome,
            };
            match outcome {
                Ok(None) => {}
                Ok(Some(lapse)) => return lapse,
                Err(error) => return Lapse::Unverified(error),
            }
        }
    }

    async fn step(&mut self) -> Result<Option<Lapse>> {
        tokio::select! {
            biased;
            () = self.node.host.sleep_until(self.confirmed_at + RENEWAL_INTERVAL) => self.renew().await,
            Some(question) = self.questions.recv() => self.answer(question).await,
        }
    }

    async fn renew(&mut self) -> Result<Option<Lapse>> {
        let checker = &self.node.job_checker;
        let began = self.node.host.now().mono;

        let held: Vec<_> = self.held.iter().cloned().collect();
        if let Some(denial) = checker.denial(self.ownership, &held).await? {
            return Ok(Some(Lapse::Denied(denial)));
        }
        if held.len() > HELD_MAX || checker.scope(self.ownership).await? != self.scope {
            return Ok(Some(Lapse::Outdated));
        }

        self.confirmed_at = began;
        Ok(None)
    }

    async fn answer(&mut self, question: Question) -> Result<Option<Lapse>> {
        let checker = &self.node.job_checker;
        match question {
            Question::Filter(needs, reply) => _ = reply.send(checker.joint_verdicts(self.ownership, &needs).await?),
            Question::Require(mut needs, reply) => {
                needs.retain(|need| !self.held.contains(need));
                if let Some(denial) = checker.denial(self.ownership, &needs).await? {
                    return Ok(Some(Lapse::Denied(denial)));
                }
                self.held.extend(needs.into_iter().filter(is_lasting));
                _ = reply.send(());
            }
        }
        Ok(None)
    }
}

/// Whether a job keeps using a permission, as opposed to using it for one request.
fn is_lasting(need: &Need) -> bool {
    matches!(need.operation, AclOperation::Read | AclOperation::Write | AclOperation::Describe)
}
