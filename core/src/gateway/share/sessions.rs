//! Share sessions: the partitions that a member fetches from this broker, and the epoch of its next request.
//!
//! A session lives in the gateway of the connection that opened it, and ends with that connection. A client may use
//! other connections too, so a gateway that lacks a session asks the others. They also hear of each new session, drop
//! the member's previous one, and count theirs for the broker's limit.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use highwater_security::Principal;
use highwater_wire::ErrorCode;

use crate::ids::{ConnectionId, ShardId, Ticket};
use crate::message::{
    PartitionRequest, SessionReply, SessionStep, SessionView, ShardMessage, ShareMember, ShareRequest, ShareSessionId,
};
use crate::metadata::Image;
use crate::outbox::Outbox;

pub(super) const OPENING: i32 = 0;
pub(super) const CLOSING: i32 = -1;

/// A session keeps partitions that this broker does not know yet, but at most so many beyond the cluster's total.
const UNKNOWN_PARTITIONS_MAX: usize = 1000;

/// The sessions of one gateway.
pub(in crate::gateway) struct ShareSessions {
    pub(super) shard: ShardId,
    sessions: BTreeMap<ShareMember, Session>,
    opened: u64,
}

struct Session {
    view: SessionView,
    connection: Option<ConnectionId>,
    principal: Principal,
    next_epoch: i32,
}

impl ShareSessions {
    pub fn new(shard: ShardId) -> Self {
        Self { shard, sessions: BTreeMap::new(), opened: 0 }
    }

    pub fn len(&self) -> usize {
        self.sessions.len()
    }

    /// Applies a step to the member's session, if it is here.
    pub fn handle_step(&mut self, step: &SessionStep, image: &Image) -> SessionReply {
        if step.epoch == OPENING {
            self.sessions.remove(&step.member);
            let of_user = self.sessions.values().filter(|session| session.principal == step.principal).count();
            return SessionReply::Counted(self.sessions.len(), of_user);
        }

        let Some(session) = self.sessions.get_mut(&step.member) else { return SessionReply::Unknown };
        let view = session.advance(step, image);
        if step.epoch == CLOSING {
            self.sessions.remove(&step.member);
        }
        SessionReply::Found(view)
    }

    pub(super) fn open(
        &mut self,
        step: &SessionStep,
        connection: Option<ConnectionId>,
        image: &Image,
    ) -> Result<SessionView, ErrorCode> {
        self.opened += 1;
        let id = ShareSessionId(self.shard, self.opened);
        let view = SessionView { id, partitions: Arc::default(), turn: self.opened as usize };
        let mut session = Session { view, connection, principal: step.principal.clone(), next_epoch: OPENING };
        let view = session.advance(step, image)?;
        self.sessions.insert(step.member.clone(), session);
        Ok(view)
    }

    /// Drops a session that was just opened beyond the limit.
    pub(super) fn discard(&mut self, member: &ShareMember) {
        self.sessions.remove(member);
    }

    /// Ends the sessions of a connection that is gone, and releases their locks.
    pub fn close(&mut self, connection: ConnectionId, shards: u16, out: &mut Outbox) {
        for (member, session) in self.sessions.extract_if(.., |_, session| session.connection == Some(connection)) {
            release_locks(&member, Some(session.view.id), shards, out);
        }
    }
}

impl Session {
    fn advance(&mut self, step: &SessionStep, image: &Image) -> Result<SessionView, ErrorCode> {
        if step.epoch != self.next_epoch && step.epoch != CLOSING {
            return Err(ErrorCode::InvalidShareSessionEpoch);
        }

        let known = &self.view.partitions;
        if !step.forgotten.is_empty() || step.added.iter().any(|id| !known.contains(id)) {
            let mut partitions: BTreeSet<_> = known.iter().chain(&step.added).copied().collect();
            for id in &step.forgotten {
                partitions.remove(id);
            }
            if partitions.len() > known.len().max(image.partition_count() + UNKNOWN_PARTITIONS_MAX) {
                return Err(ErrorCode::InvalidRequest);
            }
            self.view.partitions = Arc::new(partitions);
        }

        self.next_epoch = self.next_epoch.checked_add(1).unwrap_or(1);
        self.view.turn += usize::from(step.is_fetch);
        Ok(self.view.clone())
    }
}

/// Releases a member's locks on all shards, since it may have some in partitions that have left its session.
pub(super) fn release_locks(member: &ShareMember, session: Option<ShareSessionId>, shards: u16, out: &mut Outbox) {
    for shard in (1..=shards).map(ShardId) {
        let request = PartitionRequest::from(ShareRequest::Release(member.clone(), session));
        out.shards.push((shard, ShardMessage::PartitionRequest { ticket: Ticket::default(), request }));
    }
}
