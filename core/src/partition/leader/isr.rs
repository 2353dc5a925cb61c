//! The ISR change that one leader has proposed to the controller.
//!
//! There is one proposal at a time. Until the metadata shows its outcome, the ISR may be the old one or the new one,
//! and the leader honours both: the *maximal* ISR limits the high watermark.
//!
//! There is also one attempt at a time: a rejection ends a proposal only if no other attempt can still be accepted.
//!
//! Source: KIP-497.

use std::collections::{BTreeMap, BTreeSet};

use highwater_wire::ErrorCode;

use crate::ids::{BrokerId, PartitionEpoch};
use crate::limits::ALTER_PARTITION_RETRY;
use crate::planted::{self, Bug};
use crate::time::Instant;

/// An ISR that the controller may have adopted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in super::super) struct Proposal {
    /// Its members, with the broker epochs in which they caught up.
    pub(in super::super) isr: BTreeMap<BrokerId, i64>,
    /// The version that it is based on.
    pub(in super::super) partition_epoch: PartitionEpoch,
    /// Whether the members have fsynced everything that was committed from the page cache.
    pub(in super::super) is_synced: bool,
    /// What else is to change.
    pub(in super::super) repair: Option<Repair>,
}

/// A change whose safety only the leader can verify. Either kind begins a new leader epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in super::super) enum Repair {
    /// This ISR member is to lead: as planned, or because the leader is damaged or has a full disk.
    HandOver(BrokerId),
    /// This follower is damaged, and is to leave the ISR without joining the ELR.
    Evict(BrokerId),
}

/// A partition's unresolved ISR proposal.
#[derive(Debug, Default)]
pub(super) struct PendingProposal {
    proposal: Option<Proposal>,
    /// Whether an attempt is due: the first, or a retry after an inconclusive response.
    is_due: bool,
    /// Whether a rejection is inconclusive: an earlier attempt may still reach the controller, or the response may
    /// belong to an earlier proposal.
    is_ambiguous: bool,
    /// Nothing is proposed before this time, after a rejection.
    backoff_until: Instant,
}

/// The state of a proposal after the controller's response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in super::super) enum ProposalStatus {
    /// No retry is needed. The metadata will show the outcome.
    Resolved,
    /// The outcome is unknown, so the proposal must be sent again.
    Unknown,
}

impl PendingProposal {
    pub(super) fn proposal(&self) -> Option<&Proposal> {
        self.proposal.as_ref()
    }

    /// Whether a replica is in the proposed ISR, and so may be a member already.
    pub(super) fn contains(&self, replica: BrokerId) -> bool {
        self.proposal.as_ref().is_some_and(|proposal| proposal.isr.contains_key(&replica))
    }

    /// Whether something can be proposed now.
    pub(super) fn may_propose(&self, now: Instant) -> bool {
        self.proposal.is_none() && now >= self.backoff_until
    }

    pub(super) fn propose(&mut self, proposal: Proposal) {
        assert!(self.proposal.is_none(), "one proposal at a time");
        self.proposal = Some(proposal);
        self.is_due = true;
    }

    /// The proposal, if it is to be sent now.
    pub(super) fn take_attempt(&mut self) -> Option<&Proposal> {
        self.proposal.as_ref().filter(|_| std::mem::take(&mut self.is_due) || planted::is(Bug::ProposalSentTwice))
    }

    /// Drops a proposal with a member that has restarted since. The controller would reject every attempt of it.
    pub(super) fn drop_outdated(&mut self, epoch_of: impl Fn(BrokerId) -> Option<i64>) {
        let has_restarted = |(member, epoch): (&BrokerId, &i64)| epoch_of(*member).is_some_and(|now| now > *epoch);
        if self.proposal.take_if(|proposal| proposal.isr.iter().any(has_restarted)).is_some() {
            self.is_ambiguous = true;
        }
    }

    /// Drops the proposal once the metadata has a newer partition epoch.
    pub(super) fn drop_superseded(&mut self, partition_epoch: PartitionEpoch) {
        if self.proposal.take_if(|proposal| partition_epoch > proposal.partition_epoch).is_some() {
            self.is_ambiguous = false;
        }
    }

    /// Drops the proposal and the backoff, at the start of a leader epoch.
    pub(super) fn clear(&mut self) {
        *self = Self::default();
    }

    /// Handles the controller's response to the proposal that was based on `partition_epoch`.
    pub(super) fn handle_response(
        &mut self,
        now: Instant,
        partition_epoch: PartitionEpoch,
        response: ErrorCode,
    ) -> ProposalStatus {
        let is_current = |proposal: &Proposal| proposal.partition_epoch == partition_epoch;
        if !self.proposal.as_ref().is_some_and(is_current) {
            return ProposalStatus::Resolved;
        }

        match response {
            // Newer metadata is on its way: with this change, or with another that came before it.
            ErrorCode::None
            | ErrorCode::InvalidUpdateVersion
            | ErrorCode::FencedLeaderEpoch
            | ErrorCode::NewLeaderElected
            | ErrorCode::UnknownTopicId
            | ErrorCode::UnknownTopicOrPartition => ProposalStatus::Resolved,
            ErrorCode::IneligibleReplica | ErrorCode::OperationNotAttempted | ErrorCode::InvalidRequest
                if !self.is_ambiguous =>
            {
                self.proposal = None;
                self.backoff_until = now + ALTER_PARTITION_RETRY;
                ProposalStatus::Resolved
            }
            _ => {
                self.is_ambiguous = true;
                self.is_due = true;
                ProposalStatus::Unknown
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
            repair: None,
        }
    }

    /// Regression: a proposal was lost, and the follower restarted before the retry, which was therefore rejected. The
    /// leader retried forever, and the follower never rejoined the ISR.
    #[test]
    fn a_proposal_with_a_member_that_has_started_again_is_dropped() {
        let mut pending = PendingProposal::default();
        let now = Instant::default();
        pending.propose(proposal(7));
        assert_eq!(pending.handle_response(now, BASE, ErrorCode::RequestTimedOut), ProposalStatus::Unknown);
        assert_eq!(pending.handle_response(now, BASE, ErrorCode::IneligibleReplica), ProposalStatus::Unknown);
        pending.drop_outdated(|broker| Some(if broker == BrokerId(2) { 7 } else { 5 }));
        assert!(!pending.may_propose(now), "it may still be accepted");
        pending.drop_outdated(|broker| Some(if broker == BrokerId(2) { 9 } else { 5 }));
        assert!(pending.may_propose(now));
        pending.propose(proposal(9));
        let late = pending.handle_response(now, BASE, ErrorCode::IneligibleReplica);
        assert_eq!(late, ProposalStatus::Unknown, "it may be the answer to the other proposal");
        assert!(pending.contains(BrokerId(2)));
    }
}
