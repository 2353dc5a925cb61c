//! Delays commit decisions while the logs are cut for a restore point.
//!
//! The hold only makes it likely that no transaction commits during the cut. The proof is that
//! [`HostedCoordinators::commits_begun`] has not changed. Aborts are not held, since a restore aborts what is open.

use std::collections::VecDeque;

use highwater_wire::records::ControlType;

use super::HostedCoordinators;
use crate::ids::{Offset, PartitionId, ProducerId};
use crate::limits::UNCOMMITTED_DECISIONS_MAX;
use crate::replicated::Origin;
use crate::txn::{TxnCall, TxnRequest};

/// A call, with the partition of its coordinator.
type HeldCall = (PartitionId, (Origin, TxnRequest));

/// The hold of one shard's coordinators.
#[derive(Default)]
pub(super) struct CommitHold {
    is_active: bool,
    pub(super) calls: VecDeque<HeldCall>,
    pub(super) commits_begun: u64,
}

impl CommitHold {
    /// Whether a request must wait.
    pub(super) fn applies_to(&self, request: &TxnRequest) -> bool {
        self.is_active
            && self.calls.len() < UNCOMMITTED_DECISIONS_MAX
            && matches!(request, TxnRequest::Call(_, _, TxnCall::End { control: ControlType::Commit, .. }))
    }
}

impl HostedCoordinators {
    /// Begins or ends the hold. Returns the calls that no longer wait.
    pub(crate) fn set_commit_hold(&mut self, is_active: bool) -> VecDeque<HeldCall> {
        self.hold.is_active = is_active;
        if is_active { VecDeque::new() } else { std::mem::take(&mut self.hold.calls) }
    }

    /// The number of transactions whose commit markers this shard has begun to send.
    pub(crate) fn commits_begun(&self) -> u64 {
        self.hold.commits_begun
    }

    /// Whether a partition's transaction coordinator has loaded its log.
    pub(crate) fn is_txn_loaded(&self, id: PartitionId) -> bool {
        self.live_txn(id).is_some()
    }

    /// The offset and the producer of that coordinator's oldest commit decision that lacks markers.
    pub(crate) fn oldest_unfinished_commit(&self, id: PartitionId) -> Option<(Offset, ProducerId)> {
        let machine = self.live_txn(id)?;
        machine.decisions_from(Offset(0)).find_map(|decision| {
            let (state, control) = machine.decided_at(decision)?;
            (control == ControlType::Commit).then_some((decision, state.producer.id))
        })
    }
}
