//! The group coordinator's requests and responses.
//!
//! The messages are Kafka's. The gateway splits requests that span groups or shards, fills in both topic ids and names,
//! and removes what the response's version cannot carry.

use std::net::IpAddr;
use std::sync::Arc;

use highwater_base::ids::Producer;
use highwater_metadata::Image;
use highwater_metadata::replicated::{Origin, Refusal};
use highwater_security::Principal;
use highwater_wire::delete_groups::DeletableGroupResult;
use highwater_wire::describe_groups::DescribedGroup;
use highwater_wire::heartbeat::{HeartbeatRequest, HeartbeatResponse};
use highwater_wire::join_group::{JoinGroupRequest, JoinGroupResponse};
use highwater_wire::leave_group::{LeaveGroupRequest, LeaveGroupResponse, MemberIdentity, MemberResponse};
use highwater_wire::list_groups::{ListGroupsRequest, ListedGroup};
use highwater_wire::offset_commit::{OffsetCommitRequest, OffsetCommitResponse};
use highwater_wire::offset_delete::{OffsetDeleteRequest, OffsetDeleteResponse};
use highwater_wire::offset_fetch::{OffsetFetchRequestGroup, OffsetFetchResponseGroup};
use highwater_wire::sync_group::{SyncGroupRequest, SyncGroupResponse};
use highwater_wire::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse, ErrorCode, consumer_group_describe,
};

use super::{ShareCall, ShareReply, consumer, offsets};
use crate::txn::InTransaction;

/// An input of the coordinator.
#[derive(Clone, Debug)]
pub enum GroupRequest {
    /// A client's request.
    Call {
        /// Where the response goes, possibly much later.
        origin: Origin,
        /// Random bits for the decision, which has no source of randomness of its own.
        entropy: u128,
        /// The client.
        client: Client,
        /// The request.
        call: Box<GroupCall>,
    },
    /// The deadline from [`poll_timeout`](highwater_metadata::replicated::StateMachine::poll_timeout) has passed.
    Timeout,
    /// The cluster's metadata has changed.
    Image(Arc<Image>),
    /// The whole log has been applied. Sessions restart, since their deadlines are not in the log.
    Loaded,
}

/// A client, as groups show it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Client {
    /// Its client id.
    pub id: String,
    /// Its address.
    pub peer: IpAddr,
    /// Its authenticated principal.
    pub principal: Principal,
}

impl Client {
    /// Its address, as Kafka writes it.
    pub fn host(&self) -> String {
        format!("/{}", self.peer)
    }
}

/// A request as it comes from a client.
#[derive(Debug)]
pub struct GroupClientRequest {
    /// The client.
    pub client: Client,
    /// Whether an earlier request of the client is still pending. If so, this one must see its effects.
    pub is_behind: bool,
    /// The request.
    pub call: Box<GroupCall>,
}

/// A request of a client.
#[derive(Clone, Debug)]
pub enum GroupCall {
    /// Joins a classic group.
    JoinGroup {
        /// The request's version: from 4 on a new member first gets an id, from 9 on a leader may be told to leave the
        /// assignment alone.
        version: i16,
        /// The request.
        request: JoinGroupRequest,
    },
    /// Distributes or fetches a classic group's assignment.
    SyncGroup(SyncGroupRequest),
    /// Renews the session of a member of a classic group.
    Heartbeat(HeartbeatRequest),
    /// Removes members. Versions without `members` come as a list of one.
    LeaveGroup(LeaveGroupRequest),
    /// Stores offsets of topics whose names and ids are both filled in.
    OffsetCommit {
        /// By which API.
        kind: CommitKind,
        /// The request.
        request: OffsetCommitRequest,
    },
    /// Fetches offsets. Topics have their names and, if they exist, their ids.
    OffsetFetch {
        /// The group, and its topics.
        group: OffsetFetchRequestGroup,
        /// The request's `require_stable`: the client would rather wait than read offsets that may be superseded.
        requires_stable: bool,
    },
    /// Deletes offsets.
    OffsetDelete(OffsetDeleteRequest),
    /// Describes groups as the classic protocol sees them.
    DescribeGroups {
        /// The request's version: from 6 on, a group that does not exist is an error.
        version: i16,
        /// The groups' ids.
        groups: Vec<String>,
    },
    /// Lists the groups of this coordinator.
    ListGroups(ListGroupsRequest),
    /// Removes groups that have no members.
    DeleteGroups(Vec<String>),
    /// Joins or leaves a consumer group, or renews a member's session.
    ConsumerGroupHeartbeat {
        /// The request's version: from 1 on, members generate their own ids.
        version: i16,
        /// The request.
        request: ConsumerGroupHeartbeatRequest,
    },
    /// Describes consumer groups.
    ConsumerGroupDescribe(Vec<String>),
    /// Concerns a share group.
    Share(ShareCall),
}

/// How offsets are committed.
#[derive(Clone, Debug)]
pub enum CommitKind {
    /// By OffsetCommit in this version: from 9 on, a group that does not exist has an error of its own.
    Plain(i16),
    /// By TxnOffsetCommit.
    Transactional(Producer, InTransaction),
}

impl GroupRequest {
    /// The transaction in which it writes, if in any.
    pub fn transaction(&self) -> Option<(Producer, &InTransaction)> {
        let Self::Call { call, .. } = self else { return None };
        let GroupCall::OffsetCommit { kind: CommitKind::Transactional(producer, transaction), .. } = &**call else {
            return None;
        };
        Some((*producer, transaction))
    }
}

/// The response, of the same variant as the request.
#[derive(Clone, Debug, PartialEq)]
pub enum GroupResponse {
    /// The response to the request of the same name.
    JoinGroup(JoinGroupResponse),
    /// The response to the request of the same name.
    SyncGroup(SyncGroupResponse),
    /// The response to the request of the same name.
    Heartbeat(HeartbeatResponse),
    /// The response to the request of the same name.
    LeaveGroup(LeaveGroupResponse),
    /// The response to the request of the same name.
    OffsetCommit(OffsetCommitResponse),
    /// The response to the request of the same name.
    OffsetFetch(OffsetFetchResponseGroup),
    /// The response to the request of the same name.
    OffsetDelete(OffsetDeleteResponse),
    /// The response to the request of the same name.
    DescribeGroups(Vec<DescribedGroup>),
    /// The response to the request of the same name.
    ListGroups(Result<Vec<ListedGroup>, ErrorCode>),
    /// The response to the request of the same name.
    DeleteGroups(Vec<DeletableGroupResult>),
    /// The response to the request of the same name.
    ConsumerGroupHeartbeat(ConsumerGroupHeartbeatResponse),
    /// The response to the request of the same name.
    ConsumerGroupDescribe(Vec<consumer_group_describe::DescribedGroup>),
    /// The response to the request of the same name.
    Share(Result<ShareReply, ErrorCode>),
}

impl GroupCall {
    /// The response that fails the whole call with `error`, for example if the coordinator is unavailable or cannot
    /// write.
    pub fn error_response(&self, error: ErrorCode) -> GroupResponse {
        let error_code = error.code();
        match self {
            Self::JoinGroup { .. } if error == ErrorCode::GroupAuthorizationFailed => {
                GroupResponse::JoinGroup(join_error("", error))
            }
            Self::JoinGroup { request, .. } => GroupResponse::JoinGroup(join_error(&request.member_id, error)),
            Self::SyncGroup(_) => GroupResponse::SyncGroup(sync_error(error)),
            Self::Heartbeat(_) => GroupResponse::Heartbeat(HeartbeatResponse { error_code, ..Default::default() }),
            Self::LeaveGroup(_) => GroupResponse::LeaveGroup(LeaveGroupResponse { error_code, ..Default::default() }),
            Self::OffsetCommit { request, .. } => GroupResponse::OffsetCommit(offsets::commit_error(request, error)),
            Self::OffsetFetch { group, .. } => GroupResponse::OffsetFetch(offsets::fetch_error(group, error)),
            Self::OffsetDelete(_) => {
                GroupResponse::OffsetDelete(OffsetDeleteResponse { error_code, ..Default::default() })
            }
            Self::DescribeGroups { groups: ids, .. } => {
                let describe = |id: &String| DescribedGroup { error_code, group_id: id.clone(), ..Default::default() };
                GroupResponse::DescribeGroups(ids.iter().map(describe).collect())
            }
            Self::Share(_) => GroupResponse::Share(Err(error)),
            Self::ListGroups(_) => GroupResponse::ListGroups(Err(error)),
            Self::DeleteGroups(ids) => {
                let delete =
                    |id: &String| DeletableGroupResult { group_id: id.clone(), error_code, error_message: None };
                GroupResponse::DeleteGroups(ids.iter().map(delete).collect())
            }
            Self::ConsumerGroupHeartbeat { .. } => {
                GroupResponse::ConsumerGroupHeartbeat(consumer::heartbeat_error(error))
            }
            Self::ConsumerGroupDescribe(ids) => {
                let describe = |id: &String| consumer::describe_error(id, error);
                GroupResponse::ConsumerGroupDescribe(ids.iter().map(describe).collect())
            }
        }
    }
}

/// Maps a failed write to an error code that group clients handle.
pub(super) fn write_error_code(call: &GroupCall, refusal: Refusal) -> ErrorCode {
    match refusal {
        Refusal::Busy | Refusal::TooFewReplicas => ErrorCode::CoordinatorNotAvailable,
        Refusal::TooLarge if matches!(call, GroupCall::OffsetCommit { .. }) => ErrorCode::InvalidCommitOffsetSize,
        Refusal::TooLarge if matches!(call, GroupCall::Share(ShareCall::UpdateState(_))) => ErrorCode::MessageTooLarge,
        Refusal::TooLarge => ErrorCode::UnknownServerError,
        Refusal::DiskFull | Refusal::Stopping | Refusal::Deposed => ErrorCode::NotCoordinator,
    }
}

/// A join that failed.
pub(super) fn join_error(member_id: &str, error: ErrorCode) -> JoinGroupResponse {
    JoinGroupResponse { error_code: error.code(), member_id: member_id.to_owned(), ..Default::default() }
}

/// A sync that failed.
pub(super) fn sync_error(error: ErrorCode) -> SyncGroupResponse {
    SyncGroupResponse { error_code: error.code(), ..Default::default() }
}

/// The result for one member of a LeaveGroup request.
pub(super) fn member_response(identity: &MemberIdentity, outcome: Result<(), ErrorCode>) -> MemberResponse {
    MemberResponse {
        member_id: identity.member_id.clone(),
        group_instance_id: identity.group_instance_id.clone(),
        error_code: outcome.err().unwrap_or(ErrorCode::None).code(),
    }
}
