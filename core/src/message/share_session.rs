//! What the gateways ask each other about a share session, which lives in the one that has opened it.

use std::collections::BTreeSet;
use std::sync::Arc;

use highwater_security::Principal;
use highwater_wire::ErrorCode;

use super::{ShareMember, ShareSessionId};
use crate::ids::PartitionId;

/// What a request does to its session.
#[derive(Clone, Debug)]
pub struct SessionStep {
    pub(crate) member: ShareMember,
    pub(crate) principal: Principal,
    pub(crate) epoch: i32,
    pub(crate) is_fetch: bool,
    pub(crate) added: Vec<PartitionId>,
    pub(crate) forgotten: Vec<PartitionId>,
}

/// A session after a step.
#[derive(Clone, Debug)]
pub struct SessionView {
    pub(crate) id: ShareSessionId,
    pub(crate) partitions: Arc<BTreeSet<PartitionId>>,
    /// Increases with each fetch, and chooses the partition that is tried first.
    pub(crate) turn: usize,
}

/// A gateway's response to a [`SessionStep`].
#[derive(Debug)]
pub enum SessionReply {
    /// To a step that opens a session: the number of other sessions, and of those of the same user.
    Counted(usize, usize),
    /// The gateway has the session.
    Found(Result<SessionView, ErrorCode>),
    /// The gateway does not have it.
    Unknown,
}
