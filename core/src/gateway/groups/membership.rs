//! The APIs that join, sync, heartbeat and leave a group. Each involves one coordinator.

use highwater_security::acl::{Operation, Resource};
use highwater_wire::heartbeat::HeartbeatRequest;
use highwater_wire::join_group::JoinGroupRequest;
use highwater_wire::leave_group::{LeaveGroupRequest, LeaveGroupResponse, MemberIdentity};
use highwater_wire::sync_group::SyncGroupRequest;
use highwater_wire::{AnyResponse, ConsumerGroupHeartbeatRequest, ErrorCode};

use super::{Assemble, GroupsCall};
use crate::gateway::call::Context;
use crate::group::{GroupCall, GroupResponse};

/// The first version of LeaveGroup that names several members.
const SEVERAL_MEMBERS_VERSION: i16 = 3;

/// The first version of JoinGroup that may leave out the protocol's name.
const NO_PROTOCOL_VERSION: i16 = 7;

/// The first version of SyncGroup that must tell the protocol (KIP-559).
const SYNC_PROTOCOL_VERSION: i16 = 5;

impl GroupsCall {
    /// Joins a classic group.
    pub(in crate::gateway) fn join(context: &mut Context<'_>, request: JoinGroupRequest) -> Self {
        let group = request.group_id.clone();
        let call = GroupCall::JoinGroup { version: context.version, request };
        Self::ask_one(context, Assemble::Only, &group, call)
    }

    /// Hands out or fetches an assignment.
    pub(in crate::gateway) fn sync(context: &mut Context<'_>, request: SyncGroupRequest) -> Self {
        let tells_protocol = request.protocol_type.is_some() && request.protocol_name.is_some();
        let group = request.group_id.clone();
        let call = GroupCall::SyncGroup(request);
        if context.version < SYNC_PROTOCOL_VERSION || tells_protocol {
            return Self::ask_one(context, Assemble::Only, &group, call);
        }
        Self::refuse(context, ErrorCode::InconsistentGroupProtocol, call)
    }

    /// Renews the session of a classic group's member.
    pub(in crate::gateway) fn heartbeat(context: &mut Context<'_>, request: HeartbeatRequest) -> Self {
        let group = request.group_id.clone();
        Self::ask_one(context, Assemble::Only, &group, GroupCall::Heartbeat(request))
    }

    /// Joins, keeps and leaves a group of the consumer protocol.
    pub(in crate::gateway) fn consumer_heartbeat(
        context: &mut Context<'_>,
        request: ConsumerGroupHeartbeatRequest,
    ) -> Self {
        let group = request.group_id.clone();
        let mut topics = request.subscribed_topic_names.iter().flatten();
        let allowed = context
            .require(Operation::Read, Resource::group(&group))
            .and_then(|()| topics.try_for_each(|topic| context.require(Operation::Describe, Resource::topic(topic))));
        let call = GroupCall::ConsumerGroupHeartbeat { version: context.version, request };
        match allowed {
            Ok(()) => Self::ask_one(context, Assemble::Only, &group, call),
            Err(code) => Self::refuse(context, code, call),
        }
    }

    /// Removes members.
    pub(in crate::gateway) fn leave(context: &mut Context<'_>, mut request: LeaveGroupRequest) -> Self {
        if context.version < SEVERAL_MEMBERS_VERSION {
            let member_id = std::mem::take(&mut request.member_id);
            request.members = vec![MemberIdentity { member_id, ..Default::default() }];
        }
        let group = request.group_id.clone();
        Self::ask_one(context, Assemble::Leave, &group, GroupCall::LeaveGroup(request))
    }

    fn refuse(context: &mut Context<'_>, code: ErrorCode, ask: GroupCall) -> Self {
        let mut call = Self::new(Assemble::Only, 1);
        call.ask_at(context, Err(code), ask);
        call
    }

    fn ask_one(context: &mut Context<'_>, assemble: Assemble, group: &str, ask: GroupCall) -> Self {
        let mut call = Self::new(assemble, 1);
        call.ask(context, Operation::Read, group, ask);
        call
    }
}

/// The response of the only coordinator.
pub(super) fn only(answer: GroupResponse, version: i16) -> AnyResponse {
    match answer {
        GroupResponse::JoinGroup(mut response) => {
            if version < NO_PROTOCOL_VERSION {
                response.protocol_name.get_or_insert_default();
            }
            response.into()
        }
        GroupResponse::SyncGroup(response) => response.into(),
        GroupResponse::Heartbeat(response) => response.into(),
        GroupResponse::ConsumerGroupHeartbeat(response) => response.into(),
        answer => unreachable!("not an answer to what was asked: {answer:?}"),
    }
}

/// The response to LeaveGroup.
pub(super) fn leave(answer: GroupResponse, version: i16) -> AnyResponse {
    let GroupResponse::LeaveGroup(response) = answer else {
        unreachable!("not an answer to what was asked: {answer:?}")
    };
    if version >= SEVERAL_MEMBERS_VERSION {
        return response.into();
    }
    let of_member = response.members.first().map_or(ErrorCode::None.code(), |member| member.error_code);
    let error_code = if response.error_code == ErrorCode::None.code() { of_member } else { response.error_code };
    LeaveGroupResponse { error_code, ..Default::default() }.into()
}
