//! Removing members of a classic group: LeaveGroup and session timeouts.

use highwater_base::planted::{self, Bug};
use highwater_metadata::replicated::Origin;
use highwater_wire::ErrorCode;
use highwater_wire::leave_group::{LeaveGroupRequest, LeaveGroupResponse, MemberIdentity};

use super::{Classic, State};
use crate::group::SESSION_EXPIRED;
use crate::group::event::GroupEvent;
use crate::group::request::{GroupResponse, join_error, member_response, sync_error};
use crate::group::timers::GroupTimer;
use crate::group::{GroupId, MemberId};

impl Classic<'_, '_> {
    /// Decides a leave. Each member succeeds or fails independently.
    pub fn leave(&mut self, origin: Origin, request: &LeaveGroupRequest) {
        let mut last = None;
        let mut leave = |identity| {
            let left = self.leave_one(identity);
            let outcome = left.as_ref().map(drop).map_err(|&error| error);
            last = left.ok().or(last.take());
            member_response(identity, outcome)
        };
        let members = request.members.iter().map(&mut leave).collect();
        if let Some(member) = last {
            self.rebalance_after_removal(&format!("{member} has left"));
        }
        self.draft.reply(origin, GroupResponse::LeaveGroup(LeaveGroupResponse { members, ..Default::default() }));
    }

    fn leave_one(&mut self, identity: &MemberIdentity) -> Result<MemberId, ErrorCode> {
        let id = identity.member_id.as_str();
        let instance_id = identity.group_instance_id.as_deref();
        let id = match instance_id {
            // An administrator removes a static member by its instance id alone.
            _ if id.is_empty() => {
                let current = instance_id.and_then(|instance_id| self.group.static_members.get(instance_id));
                MemberId::clone(current.ok_or(ErrorCode::UnknownMemberId)?)
            }
            _ if self.group.pending_join.contains(id) => id.into(),
            instance_id => MemberId::clone(&self.group.validate_member(id, instance_id)?.id),
        };

        self.remove_member(&id);
        let reason = identity.reason.as_deref().filter(|reason| !reason.is_empty()).unwrap_or("left the group");
        self.draft.event(GroupEvent::MemberRemoved {
            group: GroupId::clone(&self.id),
            member: MemberId::clone(&id),
            reason: reason.into(),
        });
        Ok(id)
    }

    /// Handles the expiry of a member's session.
    pub fn session_timed_out(&mut self, id: &MemberId) {
        match self.group.member(id) {
            // The response to its waiting request restarts the session.
            Some(member) if member.has_waiting_request() => return,
            Some(_) if self.group.state == State::PreparingRebalance(None) && planted::is(Bug::JoinNeverCompletes) => {
                return;
            }
            Some(_) => {}
            None if self.group.pending_join.contains(id) => {}
            None => return,
        }
        self.remove_member(id);
        let group = GroupId::clone(&self.id);
        let member = MemberId::clone(id);
        self.draft.event(GroupEvent::MemberRemoved { group, member, reason: SESSION_EXPIRED.into() });
        self.rebalance_after_removal(&format!("{id} was removed: {SESSION_EXPIRED}"));
    }

    /// Removes a member and fails its waiting requests. It may rejoin with a new id.
    pub(super) fn remove_member(&mut self, id: &str) {
        self.draft.cancel_timer(&self.id, GroupTimer::Session(id.into()));
        let Some(member) = self.group.remove(id) else { return };
        if let Some(origin) = member.join {
            let response = join_error("", ErrorCode::UnknownMemberId);
            self.draft.reply(origin, GroupResponse::JoinGroup(response));
        }
        if let Some(origin) = member.sync {
            self.draft.reply(origin, GroupResponse::SyncGroup(sync_error(ErrorCode::UnknownMemberId)));
        }
    }

    /// Starts or continues a rebalance after a member was removed.
    pub(super) fn rebalance_after_removal(&mut self, reason: &str) {
        match self.group.state {
            State::Empty => {}
            State::PreparingRebalance(_) => self.maybe_complete_join(),
            State::CompletingRebalance | State::Stable => self.prepare_rebalance(reason),
        }
    }
}
