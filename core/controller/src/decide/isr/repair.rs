//! The changes that a leader requests with a proposal because a replica is damaged, or it hands over.

use highwater_base::ids::BrokerId;
use highwater_wire::ErrorCode;
use highwater_wire::alter_partition::PartitionData;

use super::members;
use crate::decide::transition::{Election, Transition};

/// Adds the requested change to a transition. It begins a new leader epoch.
pub(super) fn with_repair<'a>(
    transition: Transition<'a>,
    proposal: &PartitionData,
) -> Result<Transition<'a>, ErrorCode> {
    let is_member = |id: i32| members(proposal).any(|member| member.0 == id);
    match (proposal.successor, proposal.evicted) {
        (..0, ..0) => Ok(transition),
        (id, ..0) if is_member(id) => Ok(transition.electing(Election::Successor(BrokerId(id))).in_new_leader_epoch()),
        (..0, id) if !is_member(id) => Ok(transition.without(BrokerId(id)).in_new_leader_epoch()),
        _ => Err(ErrorCode::InvalidRequest),
    }
}
