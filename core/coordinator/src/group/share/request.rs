//! The requests and responses of share groups.

use std::collections::{BTreeMap, BTreeSet};

use highwater_base::ids::{PartitionId, TopicId};
use highwater_wire::share_group_describe::DescribedGroup;
use highwater_wire::{
    ErrorCode, ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse, UpdateShareStateRequest,
    UpdateShareStateResponse,
};

use super::{SharePosition, StartRequests, admin, membership, state};
use crate::group::draft::Draft;
use crate::group::{Client, KnownGroups};

/// A request that concerns share groups.
#[derive(Clone, Debug)]
pub enum ShareCall {
    /// Joins or leaves the group, or renews a member's session.
    Heartbeat(ShareGroupHeartbeatRequest),
    /// Loads or changes the state of records, for a partition's leader.
    UpdateState(UpdateShareStateRequest),
    /// Describes the group and its members.
    Describe(String),
    /// Returns the group's position in each partition of its topics.
    Positions(String),
    /// Returns how far all share groups of the coordinator have got.
    Progress,
    /// Sets the start offsets of an empty group, which is created if it does not exist.
    Reset(String, BTreeMap<PartitionId, i64>),
    /// Deletes an empty group's state for these topics.
    DeleteTopics(String, BTreeSet<TopicId>),
}

/// The response to the [`ShareCall`] of the same name.
#[derive(Clone, Debug, PartialEq)]
pub enum ShareReply {
    /// The member's epoch and assignment.
    Heartbeat(ShareGroupHeartbeatResponse),
    /// The heartbeat must be repeated after these requests, which give the group its start offsets.
    Unstarted(ShareGroupHeartbeatRequest, StartRequests),
    /// The result for each partition.
    UpdateState(UpdateShareStateResponse),
    /// The group.
    Describe(DescribedGroup),
    /// The positions; none if the group does not exist.
    Positions(BTreeMap<PartitionId, SharePosition>),
    /// For each group and partition, the offset below which no record waits for a delivery or an acknowledgement.
    Progress(Vec<(PartitionId, i64)>),
    /// The offsets are set. The requests are for the partitions of their topics that are left without one.
    Reset(StartRequests),
    /// The topics for which the group had state.
    DeleteTopics(BTreeSet<TopicId>),
}

impl ShareCall {
    /// The group's id, if the call concerns only one.
    pub fn group(&self) -> Option<&str> {
        match self {
            Self::Heartbeat(request) => Some(&request.group_id),
            Self::UpdateState(request) => Some(&request.group_id),
            Self::Describe(id) | Self::Positions(id) | Self::Reset(id, _) | Self::DeleteTopics(id, _) => Some(id),
            Self::Progress => None,
        }
    }
}

/// The response to a read-only call; `None` for other calls.
pub(in crate::group) fn read(known: &KnownGroups, call: &ShareCall) -> Option<Result<ShareReply, ErrorCode>> {
    match call {
        ShareCall::Describe(id) => Some(membership::describe(known, id).map(ShareReply::Describe)),
        ShareCall::Positions(id) => Some(Ok(ShareReply::Positions(admin::positions(known, id)))),
        ShareCall::Progress => Some(Ok(ShareReply::Progress(admin::progress(known)))),
        ShareCall::Heartbeat(_) | ShareCall::UpdateState(_) | ShareCall::Reset(..) | ShareCall::DeleteTopics(..) => {
            None
        }
    }
}

/// Decides any other call. One that fails changes nothing.
pub(in crate::group) fn decide(
    draft: &mut Draft<'_>,
    entropy: u128,
    client: &Client,
    call: &ShareCall,
) -> Result<ShareReply, ErrorCode> {
    let decided = match call {
        ShareCall::Heartbeat(request) => membership::decide_heartbeat(draft, client, request),
        ShareCall::UpdateState(request) => state::decide_update(draft, entropy, request).map(ShareReply::UpdateState),
        ShareCall::Reset(id, offsets) => admin::decide_reset(draft, entropy, id, offsets).map(ShareReply::Reset),
        ShareCall::DeleteTopics(id, topics) => admin::decide_delete(draft, id, topics).map(ShareReply::DeleteTopics),
        ShareCall::Describe(_) | ShareCall::Positions(_) | ShareCall::Progress => {
            unreachable!("reads need no decision")
        }
    };
    decided.inspect_err(|_| draft.discard())
}
