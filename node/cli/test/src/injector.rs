//! Decides which request or response a fault hits. It has no I/O: the proxies and the round carry its actions out.
//!
//! A fault hits the first instance that triggers it. Only *fresh* input, which was written after the fault was armed,
//! makes a fetch or a commit a trigger. So a commit that passes while output is held covers records without output.

use std::collections::BTreeSet;

use highwater_wire::ErrorCode;
use highwater_wire::records::BatchHeader;

use crate::history::Write;
use crate::schedule::{Fault, Step};
use crate::{Offsets, Partition};

#[derive(Default)]
pub struct Injector {
    step: Option<Step>,
    /// Where the fresh records of each input partition begin.
    fresh_from: Offsets,
    /// The topic whose batches are hit, or `None` for any.
    target: Option<String>,
    victim: Option<usize>,
    /// Whether the victim of a fault that follows a fetch has yet to get its signal.
    owes_signal: bool,
    /// The instances whose open transactions have the offsets of fresh records.
    committing: BTreeSet<usize>,
}

/// What a proxy does with a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    Forward,
    Reject(ErrorCode),
    LoseResponse,
    /// Neither it nor a later request of the connection reaches the broker.
    Hold,
    KillBefore,
    KillAfter,
}

impl Injector {
    pub fn armed(step: Step, fresh_from: Offsets, targets: &[String]) -> Self {
        let target = targets.iter().cycle().nth(step.variant.into()).cloned();
        Self { step: Some(step), fresh_from, target, ..Self::default() }
    }

    /// The instance that has triggered the fault.
    pub fn victim(&self) -> Option<usize> {
        self.victim
    }

    pub fn handle_writes(&mut self, instance: usize, writes: &[Write]) -> Action {
        let Some(Step { fault, .. }) = self.step else { return Action::Forward };
        let produces = writes.iter().any(|write| self.is_for_target(write));
        let ends_transaction = matches!(writes, [Write::EndTransaction { commits: true }]);
        let commits = self.commits_fresh_input(instance, writes);

        let action = match (fault, self.victim.map(|victim| victim == instance)) {
            (Fault::HoldOutputKill, None | Some(true)) if produces => Action::Hold,
            (Fault::HoldOutputKill, Some(true)) | (Fault::KillAfterCommit, None) if commits => Action::KillAfter,
            (Fault::KillBeforeCommit, None) if commits => Action::KillBefore,
            (Fault::LoseResponse, None) if produces => Action::LoseResponse,
            (Fault::LoseCommitResponse, None) if commits || ends_transaction => Action::LoseResponse,
            // After an authorization error, librdkafka would refuse the topic for minutes.
            (Fault::FailProduce, None) if produces => Action::Reject(ErrorCode::UnknownServerError),
            (Fault::RejectProduce, None) if produces && !writes.iter().any(begins_sequence) => {
                Action::Reject(ErrorCode::NotEnoughReplicas)
            }
            _ => return Action::Forward,
        };
        self.victim = Some(instance);
        action
    }

    /// Returns the step that a fetch has triggered.
    pub fn handle_fetch(&mut self, instance: usize, ends: &Offsets) -> Option<Step> {
        let step = self.step.filter(|step| step.fault.follows_fetch() && self.victim.is_none())?;
        if !ends.iter().any(|(partition, end)| self.is_fresh(partition, *end)) {
            return None;
        }
        self.victim = Some(instance);
        self.owes_signal = matches!(step.fault, Fault::Zombie | Fault::Terminate);
        Some(step)
    }

    pub fn owes_signal(&self) -> bool {
        self.owes_signal
    }

    /// The fault whose signal an instance is to get now, once.
    pub fn take_signal(&mut self, instance: usize) -> Option<Fault> {
        let is_due = self.victim == Some(instance) && std::mem::take(&mut self.owes_signal);
        self.step.filter(|_| is_due).map(|step| step.fault)
    }

    /// The end of a transaction is such a commit only if it has the offsets.
    fn commits_fresh_input(&mut self, instance: usize, writes: &[Write]) -> bool {
        let mut finished = writes.iter().filter_map(Write::finished);
        let is_fresh = finished.any(|(partition, offsets)| self.is_fresh(partition, offsets.end));
        match writes.first() {
            Some(Write::CommitInTransaction(..)) => {
                self.committing.extend(is_fresh.then_some(instance));
                false
            }
            Some(Write::EndTransaction { commits }) => self.committing.remove(&instance) && *commits,
            Some(Write::Commit(..) | Write::Acknowledge(..) | Write::Produce(..)) | None => is_fresh,
        }
    }

    fn is_for_target(&self, write: &Write) -> bool {
        matches!(write, Write::Produce((topic, _), _) if self.target.as_ref().is_none_or(|target| target == topic))
    }

    fn is_fresh(&self, partition: &Partition, end: i64) -> bool {
        self.fresh_from.get(partition).is_some_and(|from| end > *from)
    }
}

impl Fault {
    pub fn hits_output(self) -> bool {
        matches!(self, Self::HoldOutputKill | Self::LoseResponse | Self::FailProduce | Self::RejectProduce)
    }

    /// Whether it is repeated for the commits or fetches of each stage of an application.
    pub fn hits_stage(self) -> bool {
        matches!(self, Self::KillBeforeCommit | Self::KillAfterCommit | Self::LoseCommitResponse | Self::Zombie)
    }

    fn follows_fetch(self) -> bool {
        matches!(self, Self::Zombie | Self::Rebalance | Self::Terminate | Self::MoveLeaders | Self::CrashBroker)
    }
}

/// Whether a batch is an idempotent producer's first. A broker that has not seen it accepts the second, and no
/// application can prevent that.
fn begins_sequence(write: &Write) -> bool {
    let Write::Produce(_, batch) = write else { return false };
    BatchHeader::parse(batch)
        .is_ok_and(|header| header.has_producer_id() && header.base_sequence == 0 && !header.is_transactional())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn orders() -> Partition {
        ("orders".to_owned(), 0)
    }

    fn check(fault: Fault, script: Vec<(usize, Write, Action)>) {
        let targets = ["audit", "invoices"].map(str::to_owned);
        let mut injector = Injector::armed(Step { fault, after: 1, variant: 3 }, [(orders(), 10)].into(), &targets);
        for (number, (instance, write, expected)) in script.into_iter().enumerate() {
            assert_eq!(injector.handle_writes(instance, &[write]), expected, "request {number}");
        }
    }

    #[test]
    fn only_the_holder_is_killed_and_only_for_a_commit_of_fresh_input() {
        let output = || Write::Produce(("invoices".to_owned(), 0), Default::default());
        let script = vec![
            (1, Write::Produce(("audit".to_owned(), 0), Default::default()), Action::Forward),
            (1, output(), Action::Hold),
            (2, output(), Action::Forward),
            (2, Write::Commit(orders(), 11), Action::Forward),
            (1, Write::Commit(orders(), 10), Action::Forward),
            (1, output(), Action::Hold),
            (1, Write::Acknowledge(orders(), 10..11), Action::KillAfter),
        ];
        check(Fault::HoldOutputKill, script);
    }

    #[test]
    fn the_end_of_a_transaction_is_a_commit_only_with_offsets() {
        let end = |commits| Write::EndTransaction { commits };
        let script = vec![
            (1, Write::CommitInTransaction(orders(), 11), Action::Forward),
            (1, end(false), Action::Forward),
            (1, end(true), Action::Forward),
            (1, Write::CommitInTransaction(orders(), 11), Action::Forward),
            (1, end(true), Action::KillBefore),
            (2, Write::Commit(orders(), 12), Action::Forward),
        ];
        check(Fault::KillBeforeCommit, script);
    }
}
