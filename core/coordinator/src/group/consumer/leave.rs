//! Removing members of a consumer group: permanent and temporary leaves, and timeouts.

use std::sync::Arc;

use super::{Consumer, ConsumerMember, MemberState};
use crate::group::SESSION_EXPIRED;
use crate::group::draft::Draft;
use crate::group::event::GroupEvent;
use crate::group::timers::GroupTimer;
use crate::group::{GroupId, MemberId, absence};

/// Handles an expired deadline of a member of a consumer group.
pub(in crate::group) fn decide_timeout(draft: &mut Draft<'_>, id: &GroupId, timer: &GroupTimer) {
    let Some(group) = draft.coordinator.group(id).and_then(|group| group.consumer.clone()) else { return };
    let (member, reason) = match timer {
        GroupTimer::Session(member) => (member, SESSION_EXPIRED),
        GroupTimer::Revocation(member) => (member, "rebalance timeout expired before it revoked its partitions"),
        GroupTimer::ClassicJoin(member) => (member, "rebalance timeout expired before it rejoined"),
        GroupTimer::ClassicSync(member) => (member, "rebalance timeout expired before it fetched its assignment"),
        GroupTimer::Join | GroupTimer::Sync => return,
    };
    if group.member(member).is_ok() {
        Consumer::new(draft, GroupId::clone(id), group).fence(vec![MemberId::clone(member)], reason);
    }
}

impl Consumer<'_, '_> {
    /// A static member leaves temporarily. It keeps its partitions until its session expires.
    pub(super) fn leave_temporarily(&mut self, member: &Arc<ConsumerMember>) {
        let timer = GroupTimer::Revocation(MemberId::clone(&member.id));
        self.draft.cancel_timer(&self.id, timer);
        self.record_assignment(&ConsumerMember {
            epoch: super::member::AWAY,
            state: MemberState::Stable,
            revoking: Arc::default(),
            ..ConsumerMember::clone(member)
        });
    }

    /// Removes members. Other members receive their partitions during reconciliation.
    pub(super) fn fence(&mut self, members: Vec<MemberId>, reason: &str) {
        if members.is_empty() {
            return;
        }
        let why = match &members[..] {
            [member] => format!("{member} was removed: {reason}"),
            members => format!("{} members were removed: {reason}", members.len()),
        };
        for member in members {
            self.remove(&member);
            let group = GroupId::clone(&self.id);
            self.draft.event(GroupEvent::MemberRemoved { group, member, reason: reason.into() });
        }
        self.remove_unused_regexes();
        if self.can_downgrade() {
            return self.downgrade(true);
        }
        self.bump_epoch(&why);

        if self.group.member_count() == 0 {
            absence::maybe_begin(self.draft, &self.id);
            // Targets are computed during a heartbeat, and an empty group gets none.
            self.record_target_epoch(self.group.epoch);
        }
    }
}
