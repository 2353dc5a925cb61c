//! Reconciles one member with its target assignment.
//!
//! The member revokes partitions, advances to the assignment epoch, and then receives free partitions. A partition that
//! another member owns or has yet to revoke is not free, regardless of their epochs.
//!
//! For example, A owns partitions 0 to 3 at epoch 5 when B joins. The group is at epoch 6 then, with the targets A: 0, 1 and B: 2, 3.
//!
//! | heartbeat | A | B |
//! |---|---|---|
//! | B's first | epoch 5: 0 1 2 3 | epoch 6, nothing: 2 and 3 are A's (`Unreleased`) |
//! | A's next | epoch 5: 0 1, told to revoke 2 3 (`Unrevoked`); its rebalance timeout starts | |
//! | A's next, which reports that it owns 0 1 | epoch 6: 0 1 (`Stable`) | |
//! | B's next | | epoch 6: 2 3 (`Stable`) |
//!
//! If A never reports that, it is removed when its rebalance timeout expires, which also frees 2 and 3.

use std::collections::BTreeSet;
use std::sync::Arc;

use highwater_base::ids::TopicId;
use highwater_base::planted::{self, Bug};
use highwater_metadata::Image;
use highwater_wire::GroupRecord;
use highwater_wire::consumer_group_heartbeat::TopicPartitions;
use highwater_wire::group_records::ConsumerGroupCurrentMemberAssignmentKey;

use super::member::Owned;
use super::{Consumer, ConsumerGroup, ConsumerMember, MemberState};
use crate::group::MemberId;
use crate::group::timers::GroupTimer;

/// The partitions that a member reports as owned; `None` if the heartbeat omits them.
pub(super) type Reported<'a> = Option<&'a [TopicPartitions]>;

impl Consumer<'_, '_> {
    /// Advances the member as far as possible towards its target.
    pub(super) fn reconcile(&mut self, id: &str, reported: Reported<'_>) {
        let member = Arc::clone(self.group.member(id).expect("only members are reconciled"));
        let next = next_step(&self.group, &member, self.draft.coordinator.image(), reported);
        if next == *member {
            return;
        }

        // Classic members get a deadline to rejoin instead.
        if next.classic.is_none() {
            match next.state {
                MemberState::Unrevoked => {
                    let timer = GroupTimer::Revocation(MemberId::clone(&next.id));
                    self.draft.set_timer(&self.id, timer, next.rebalance_timeout());
                }
                MemberState::Stable | MemberState::Unreleased => {
                    self.draft.cancel_timer(&self.id, GroupTimer::Revocation(MemberId::clone(&next.id)));
                }
            }
        }

        self.record_assignment(&next);
    }

    /// Records a member's current assignment.
    pub(super) fn record_assignment(&mut self, member: &ConsumerMember) {
        let key =
            ConsumerGroupCurrentMemberAssignmentKey { group_id: self.id.to_string(), member_id: member.id.to_string() };
        let value = Some(member.to_assignment());
        self.record(GroupRecord::ConsumerGroupCurrentMemberAssignment(key, value));
    }
}

/// The member after its next step.
fn next_step(group: &ConsumerGroup, member: &ConsumerMember, image: &Image, reported: Reported<'_>) -> ConsumerMember {
    let wanted = group.subscribed_ids(member, image);
    let revokes_more = member.assigned.keys().any(|topic| !wanted.contains(topic));
    if member.is_reconciled_to(group.assignment_epoch) && !revokes_more {
        return member.clone();
    }
    if member.state == MemberState::Unrevoked && still_owns(reported, &member.revoking) {
        return if revokes_more { revoke_unsubscribed(member, &wanted) } else { member.clone() };
    }
    compute_next(group, member, &wanted, reported)
}

/// Adds the partitions of unsubscribed topics to a revocation in progress.
fn revoke_unsubscribed(member: &ConsumerMember, wanted: &BTreeSet<TopicId>) -> ConsumerMember {
    let mut assigned = Owned::clone(&member.assigned);
    let mut revoking = Owned::clone(&member.revoking);
    for (topic, partitions) in assigned.extract_if(.., |topic, _| !wanted.contains(topic)) {
        revoking.entry(topic).or_default().extend(partitions);
    }
    let mut next = ConsumerMember { assigned: assigned.into(), revoking: revoking.into(), ..member.clone() };
    next.move_to(member.epoch);
    next
}

fn compute_next(
    group: &ConsumerGroup,
    member: &ConsumerMember,
    wanted: &BTreeSet<TopicId>,
    reported: Reported<'_>,
) -> ConsumerMember {
    let target = group.target(&member.id);
    let is_target = |topic: &TopicId, index: &i32| {
        wanted.contains(topic) && target.get(topic).is_some_and(|all| all.contains(index))
    };

    let mut assigned = Owned::new();
    let mut revoking = Owned::new();
    for (topic, partitions) in &*member.assigned {
        for (index, epoch) in partitions {
            let part = if is_target(topic, index) { &mut assigned } else { &mut revoking };
            part.entry(*topic).or_default().insert(*index, *epoch);
        }
    }

    // The member stays in its epoch until it has confirmed the revocation.
    if !revoking.is_empty() && still_owns(reported, &revoking) {
        let state = MemberState::Unrevoked;
        let mut next = ConsumerMember { state, assigned: assigned.into(), revoking: revoking.into(), ..member.clone() };
        next.move_to(member.epoch);
        return next;
    }

    // Partitions that another member still owns follow in a later heartbeat.
    let mut state = MemberState::Stable;
    for (topic, indexes) in target.iter().filter(|(topic, _)| wanted.contains(topic)) {
        for index in indexes {
            if assigned.get(topic).is_some_and(|indexes| indexes.contains_key(index)) {
                continue;
            }
            if is_free(group, member, (*topic, *index)) {
                assigned.entry(*topic).or_default().insert(*index, group.assignment_epoch);
            } else {
                state = MemberState::Unreleased;
            }
        }
    }

    let mut next = ConsumerMember { state, assigned: assigned.into(), revoking: Arc::default(), ..member.clone() };
    next.move_to(group.assignment_epoch);
    next
}

/// Whether no other member owns the partition.
fn is_free(group: &ConsumerGroup, member: &ConsumerMember, partition: (TopicId, i32)) -> bool {
    planted::is(Bug::TwoOwners) || group.owners.get(&partition).is_none_or(|owner| *owner == member.id)
}

/// Whether the member may still read some of these partitions. That is assumed if it reports nothing.
fn still_owns(reported: Reported<'_>, partitions: &Owned) -> bool {
    let Some(reported) = reported else { return !planted::is(Bug::SilenceMeansGivenUp) };
    reported.iter().any(|topic| {
        let Some(indexes) = partitions.get(&TopicId(topic.topic_id.0)) else { return false };
        topic.partitions.iter().any(|index| indexes.contains_key(index))
    })
}
