//! Removing members of a consumer group: permanent and temporary leaves, and timeouts.

use std::sync::Arc;

use super::{Consumer, ConsumerMember, MemberState};
use crate::group::draft::Draft;
use crate::group::event::GroupEvent;
use crate::group::timers::GroupTimer;
use crate::group::{GroupId, MemberId};

/// Handles an expired deadline of a member of a consumer group.
pub(in crate::group) fn decide_timeout(draft: &mut Draft<'_>, id: &GroupId, timer: &GroupTimer) {
    let Some(group) = draft.coordinator.group(id).and_then(|group| group.consumer.clone()) else { return };
    let (member, reason) = match timer {
        GroupTimer::Session(member) => (member, "nothing was heard of it"),
        GroupTimer::Revocation(member) => (member, "it has not given its partitions up in time"),
        GroupTimer::ClassicJoin(member) => (member, "it has not joined again in time"),
        GroupTimer::ClassicSync(member) => (member, "it has not fetched its assignment in time"),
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
            [member] => format!("{member} is gone: {reason}"),
            members => format!("{} members are gone: {reason}", members.len()),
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
    }
}
