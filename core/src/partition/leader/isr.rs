//! The changes of the ISR that one leader asks the controller for.
//!
//! One proposal at a time. From the moment it is made until the metadata shows what became of it, the ISR may be the old
//! one or the new one, and the leader goes by both: the *maximal* ISR decides what readers may see.
//!
//! One attempt at a time, too: a refusal ends a proposal only if no other attempt of it can still be accepted.
//!
//! Source: KIP-497.

use std::collections::{BTreeMap, BTreeSet};

use highwater_wire::ErrorCode;

use crate::ids::{BrokerId, PartitionEpoch};
use crate::limits::ALTER_PARTITION_RETRY;
use crate::time::Instant;

/// An ISR that the controller may have adopted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in super::super) struct Proposal {
    /// Its members, with the broker epochs in which they caught up.
    pub(in super::super) isr: BTreeMap<BrokerId, i64>,
    /// The version that it is based on.
    pub(in super::super) partition_epoch: PartitionEpoch,
    /// Whether they have synced all that counted when it was only written.
    pub(in super::super) is_synced: bool,
}

/// What of a partition's ISR is not decided.
#[derive(Debug, Default)]
pub(super) struct Pending {
    proposal: Option<Proposal>,
    /// Whether it waits for an attempt: its first, or one after an answer that says nothing.
    is_due: bool,
    /// Whether an attempt to propose it may still reach the controller, whatever a later one is answered with; or whether an
    /// answer may still come that is about an earlier proposal.
    is_loose: bool,
    /// Nothing new is proposed before: the controller has just refused something.
    quiet_until: Instant,
}

/// What a leader does about an answer of the controller.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in super::super) enum Verdict {
    /// Wait: the metadata will tell.
    Settled,
    /// Ask again: nobody knows what became of it.
    Unknown,
}

impl Pending {
    pub(super) fn proposal(&self) -> Option<&Proposal> {
        self.proposal.as_ref()
    }

    /// Members that may be in the ISR already.
    pub(super) fn contains(&self, replica: BrokerId) -> bool {
        self.proposal.as_ref().is_some_and(|proposal| proposal.isr.contains_key(&replica))
    }

    /// Whether something can be proposed now.
    pub(super) fn is_free(&self, now: Instant) -> bool {
        self.proposal.is_none() && now >= self.quiet_until
    }

    pub(super) fn propose(&mut self, proposal: Proposal) {
        assert!(self.proposal.is_none(), "one proposal at a time");
        (self.proposal, self.is_due) = (Some(proposal), true);
    }

    /// The proposal, if it is to be sent now.
    pub(super) fn take_attempt(&mut self) -> Option<&Proposal> {
        self.proposal.as_ref().filter(|_| std::mem::take(&mut self.is_due))
    }

    /// The metadata says in which epochs brokers run now. A proposal with a member that has started again since will never
    /// be accepted, whenever an attempt reaches the controller.
    pub(super) fn drop_outdated(&mut self, epoch_of: impl Fn(BrokerId) -> Option<i64>) {
        let has_restarted = |(member, epoch): (&BrokerId, &i64)| epoch_of(*member).is_some_and(|now| now > *epoch);
        if self.proposal.take_if(|proposal| proposal.isr.iter().any(has_restarted)).is_some() {
            self.is_loose = true;
        }
    }

    /// The metadata has come to this version.
    pub(super) fn settle(&mut self, partition_epoch: PartitionEpoch) {
        if self.proposal.take_if(|proposal| partition_epoch > proposal.partition_epoch).is_some() {
            self.is_loose = false;
        }
    }

    /// Forgets everything: another leader epoch began.
    pub(super) fn clear(&mut self) {
        *self = Self::default();
    }

    /// Takes the controller's answer to the proposal based on `partition_epoch`.
    pub(super) fn handle_answer(
        &mut self,
        now: Instant,
        partition_epoch: PartitionEpoch,
        answer: ErrorCode,
    ) -> Verdict {
        let is_current = |proposal: &Proposal| proposal.partition_epoch == partition_epoch;
        if !self.proposal.as_ref().is_some_and(is_current) {
            return Verdict::Settled;
        }
        match answer {
            // Newer metadata is on its way: with this change, or with another that came before it.
            ErrorCode::None
            | ErrorCode::InvalidUpdateVersion
            | ErrorCode::FencedLeaderEpoch
            | ErrorCode::NewLeaderElected
            | ErrorCode::UnknownTopicId
            | ErrorCode::UnknownTopicOrPartition => Verdict::Settled,
            ErrorCode::IneligibleReplica | ErrorCode::OperationNotAttempted | ErrorCode::InvalidRequest
                if !self.is_loose =>
            {
                self.proposal = None;
                self.quiet_until = now + ALTER_PARTITION_RETRY;
                Verdict::Settled
            }
            _ => {
                (self.is_loose, self.is_due) = (true, true);
                Verdict::Unknown
            }
        }
    }

    pub(super) fn check(&self, replicas: &BTreeSet<BrokerId>) {
        let members = self.proposal.iter().flat_map(|proposal| proposal.isr.keys());
        assert!(members.into_iter().all(|member| replicas.contains(member)), "only replicas are proposed for the ISR");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BASE: PartitionEpoch = PartitionEpoch(1);

    fn proposal(epoch: i64) -> Proposal {
        Proposal {
            isr: BTreeMap::from([(BrokerId(1), 5), (BrokerId(2), epoch)]),
            partition_epoch: BASE,
            is_synced: false,
        }
    }

    /// A follower had caught up, and its leader's proposal was lost on its way. The follower started again before the next
    /// attempt, which was refused for that. It was made again without end, and the follower never came back into the ISR.
    #[test]
    fn a_proposal_with_a_member_that_has_started_again_is_dropped() {
        let (mut pending, now) = (Pending::default(), Instant::default());
        pending.propose(proposal(7));
        assert_eq!(pending.handle_answer(now, BASE, ErrorCode::RequestTimedOut), Verdict::Unknown);
        assert_eq!(pending.handle_answer(now, BASE, ErrorCode::IneligibleReplica), Verdict::Unknown);
        pending.drop_outdated(|broker| Some(if broker == BrokerId(2) { 7 } else { 5 }));
        assert!(!pending.is_free(now), "it may still be accepted");
        pending.drop_outdated(|broker| Some(if broker == BrokerId(2) { 9 } else { 5 }));
        assert!(pending.is_free(now));
        pending.propose(proposal(9));
        let late = pending.handle_answer(now, BASE, ErrorCode::IneligibleReplica);
        assert_eq!(late, Verdict::Unknown, "it may be the answer to the other proposal");
        assert!(pending.contains(BrokerId(2)));
    }
}
