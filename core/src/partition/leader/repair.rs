//! The leader's part in replacing a [damaged](crate::partition::damage) replica.
//!
//! A damaged leader names an intact ISR member as its successor. A damaged follower is replaced in three steps:
//!
//! 1. The leader verifies its own log, so that the follower does not give up the last intact copy of a batch.
//! 2. The controller removes the follower from the ISR and the ELR, and begins a new leader epoch.
//! 3. The leader responds to the follower's next fetch with OFFSET_OUT_OF_RANGE, so that it discards its log.
//!
//! Invariants:
//! * A follower discards its log only outside the ISR and the ELR, and only in a leader epoch in which no fetch from
//!   that log has counted or can still count. Otherwise its old position could bring the empty log into the ISR.
//! * A follower leaves the ISR only if the ISR stays at its minimum, or if there is no other replica to wait for.

use std::collections::{BTreeMap, BTreeSet};

use super::Leader;
use super::isr::{Proposal, Repair};
use crate::ids::{BrokerId, Offset};
use crate::message::{FetchTarget, FetchingReplica};
use crate::metadata::Image;
use crate::time::Instant;

/// What a leader knows about its followers' damage.
#[derive(Debug, Default)]
pub(in crate::partition) struct Repairs {
    /// The followers whose last fetch reported damage. Their repairs outlast a leader epoch.
    damaged: BTreeMap<BrokerId, Stage>,
    /// The followers that were served in this leader epoch although they reported damage.
    served: BTreeSet<BrokerId>,
    /// The offset from which each follower was last sent records, and how often.
    sent: BTreeMap<BrokerId, (Offset, u8)>,
}

/// How far the replacement of a damaged follower has got.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    Waiting,
    Verifying,
    Verified,
}

/// What a follower's fetch requires of the rest of the shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::partition) enum RepairStep {
    /// Scrub the whole log, and report the result to [`Repairs::finish_verification`].
    Verify,
    /// Send the leader's proposal.
    Propose,
}

impl Repairs {
    /// A scrub has passed over the leader's whole log.
    pub(in crate::partition) fn finish_verification(&mut self, is_intact: bool) {
        let verifying = self.damaged.values_mut().filter(|stage| **stage == Stage::Verifying);
        for stage in verifying {
            *stage = if is_intact { Stage::Verified } else { Stage::Waiting };
        }
    }

    /// Records that a follower is sent records from `offset`. Returns true if that is the second time: it may have
    /// rejected them as corrupt.
    pub(in crate::partition) fn note_sent(&mut self, follower: BrokerId, offset: Offset) -> bool {
        let (last, times) = self.sent.entry(follower).or_insert((offset, 0));
        *times = if *last == offset { times.saturating_add(1) } else { 1 };
        *last = offset;
        *times == 2
    }

    pub(super) fn begin_epoch(&mut self) {
        self.served.clear();
        self.sent.clear();
    }

    pub(super) fn is_damaged(&self, follower: BrokerId) -> bool {
        self.damaged.contains_key(&follower)
    }
}

impl Leader {
    /// Advances the repairs with a follower's fetch.
    pub(in crate::partition) fn handle_damage_report(
        &mut self,
        now: Instant,
        image: &Image,
        target: &FetchTarget,
    ) -> Option<RepairStep> {
        let follower = target.replica.as_ref()?;
        let is_damaged = self.replica.damage().is_some();
        if follower.damaged_in.is_none() && !is_damaged && self.repairs.damaged.is_empty() {
            return None;
        }
        if !self.is_from_follower(image, target, follower) {
            return None;
        }

        if follower.damaged_in.is_none() {
            self.repairs.damaged.remove(&follower.broker);
            return (is_damaged && self.maybe_hand_over(now, image, follower.broker)).then_some(RepairStep::Propose);
        }

        let may_begin = !self.replica.has_corrupt_batches() && self.can_spare(follower.broker);
        let stage = self.repairs.damaged.entry(follower.broker).or_insert(Stage::Waiting);
        let before = *stage;
        *stage = match before {
            _ if !may_begin => Stage::Waiting,
            Stage::Waiting | Stage::Verifying => Stage::Verifying,
            Stage::Verified => Stage::Verified,
        };

        if self.must_discard_damaged(image, target) {
            return None;
        }
        self.repairs.served.insert(follower.broker);
        match before {
            Stage::Waiting if may_begin => Some(RepairStep::Verify),
            Stage::Verified if may_begin => {
                self.maybe_evict(now, image, follower.broker).then_some(RepairStep::Propose)
            }
            Stage::Waiting | Stage::Verifying | Stage::Verified => None,
        }
    }

    /// Whether a damaged follower is to discard its log now.
    pub(in crate::partition) fn must_discard_damaged(&self, image: &Image, target: &FetchTarget) -> bool {
        let Some(follower @ FetchingReplica { broker, damaged_in: Some(found_in), .. }) = &target.replica else {
            return false;
        };
        let is_electable = self.state().isr.contains(broker)
            || self.pending.contains(*broker)
            || image.partition(target.partition).is_none_or(|partition| partition.elr.contains(broker));
        self.repairs.damaged.get(broker) == Some(&Stage::Verified)
            && self.is_from_follower(image, target, follower)
            && !is_electable
            && *found_in < self.state().leader_epoch
            && !self.repairs.served.contains(broker)
    }

    /// Whether a fetch is of this leader epoch, and from the registered incarnation of a replica.
    fn is_from_follower(&self, image: &Image, target: &FetchTarget, follower: &FetchingReplica) -> bool {
        target.current_leader_epoch == Some(self.state().leader_epoch)
            && self.state().replicas.contains(&follower.broker)
            && image.broker(follower.broker).is_some_and(|broker| broker.epoch == follower.broker_epoch)
    }

    fn can_spare(&self, follower: BrokerId) -> bool {
        let state = self.state();
        !state.isr.contains(&follower) || state.isr.len() > state.isr_min || state.isr.len() == state.replicas.len()
    }

    pub(super) fn maybe_hand_over(&mut self, now: Instant, image: &Image, successor: BrokerId) -> bool {
        let can_lead = self.state().isr.contains(&successor) && image.is_active(successor);
        can_lead && self.maybe_propose_repair(now, image, self.state().isr.clone(), Repair::HandOver(successor))
    }

    fn maybe_evict(&mut self, now: Instant, image: &Image, follower: BrokerId) -> bool {
        self.maybe_propose_repair(now, image, self.members(|member| member != follower), Repair::Evict(follower))
    }

    fn maybe_propose_repair(&mut self, now: Instant, image: &Image, isr: BTreeSet<BrokerId>, repair: Repair) -> bool {
        let may_propose = self.pending.may_propose(now);
        if may_propose {
            self.pending.propose(Proposal { repair: Some(repair), ..self.proposal_of(isr, image) });
        }
        may_propose
    }
}
