//! Hands a producer's connection over to the shard that owns the partitions it writes to.
//!
//! A request for another shard's partition wakes that shard's thread, and its response wakes this one again. For a
//! small request those two context switches cost more than the append.
//!
//! 1. The gateway proposes a shard with [`Flow::PreferShard`]. A driver may ignore that.
//! 2. The driver stops reading, and sends [`ConnectionInput::Release`] after the frames that it has read.
//! 3. The gateway puts the connection's state into [`Outbox::released`], or declines if a request is in progress.
//! 4. The driver passes the state to the other gateway as [`ConnectionInput::Adopt`].
//!
//! Invariants:
//! * A connection moves only while it has no request in progress, so neither requests nor responses are reordered.
//! * It keeps its principal and the expiry of its SASL session.
//!
//! Deliberately absent: consumers and clients with a quota, whose sessions and accounts belong to one gateway.
//!
//! [`ConnectionInput::Release`]: crate::outbox::ConnectionInput::Release
//! [`ConnectionInput::Adopt`]: crate::outbox::ConnectionInput::Adopt

use std::any::Any;
use std::fmt;
use std::sync::Arc;

use highwater_wire::ApiKey;

use super::Gateway;
use super::authentication::Session;
use super::call::Caller;
use super::connection::Connection;
use crate::ids::{ConnectionId, ShardId};
use crate::metadata::Image;
use crate::outbox::{CloseReason, Flow, Outbox, ReleasedConnection};

/// Consecutive requests for one shard after which a handover is proposed. Random keys rarely give so many, and a
/// sticky partitioner gives more.
const STREAK_MIN: u8 = 8;
/// A larger request gains more from being read and decrypted on another core than it loses to the context switches.
const REQUEST_BYTES_MAX: usize = 8 * 1024;

/// The state of a connection on its way from one gateway to another.
struct ConnectionState {
    connection: Connection,
    session: Option<Session>,
    /// The last image in which its user was known to exist.
    image: Arc<Image>,
}

impl ReleasedConnection for ConnectionState {}

impl fmt::Debug for ConnectionState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.connection.fmt(f)
    }
}

/// The shard that a connection's latest requests were for.
#[derive(Debug, Default)]
pub(super) struct Locality {
    owner: Option<ShardId>,
    streak: u8,
    has_fetched: bool,
}

impl Locality {
    /// Counts a completed request, and returns the shard that the connection should be on if a streak shows one.
    pub(super) fn note(&mut self, caller: &Caller, sole_owner: Option<ShardId>) -> Option<ShardId> {
        self.has_fetched |= matches!(caller.api, ApiKey::Fetch | ApiKey::ShareFetch | ApiKey::ShareAcknowledge);
        if caller.api != ApiKey::Produce {
            return None;
        }

        let owner = sole_owner.filter(|_| caller.request_bytes <= REQUEST_BYTES_MAX);
        if owner != self.owner || self.streak == STREAK_MIN {
            self.owner = owner;
            self.streak = 0;
        }
        self.streak += 1;
        owner.filter(|_| self.streak == STREAK_MIN)
    }
}

impl Gateway {
    /// Proposes a handover to `owner`, unless the connection is there already or cannot move now.
    pub(super) fn maybe_propose_handover(&self, id: ConnectionId, owner: ShardId, out: &mut Outbox) {
        if owner != self.shard && self.can_release(id) {
            out.flow.push((id, Flow::PreferShard(owner)));
        }
    }

    /// Removes a connection without closing it, if it can move now.
    pub(super) fn release_connection(&mut self, id: ConnectionId) -> Option<Box<dyn ReleasedConnection>> {
        if !self.can_release(id) {
            return None;
        }
        let connection = self.connections.remove(&id)?;
        let session = self.authenticator.release(id);
        Some(Box::new(ConnectionState { connection, session, image: Arc::clone(&self.image) }))
    }

    /// Continues to serve a connection that another gateway has released.
    pub(super) fn adopt_connection(&mut self, released: Box<dyn ReleasedConnection>, out: &mut Outbox) {
        let state = (released as Box<dyn Any>).downcast().expect("only gateways release connections");
        let ConnectionState { mut connection, session, image } = *state;
        if self.stopping {
            connection.close(CloseReason::Stopping, out);
        }
        if let Some(session) = session {
            self.authenticator.adopt(connection.id, session);
        }
        self.connections.insert(connection.id, connection);

        // Its user may have been deleted while neither gateway had the connection.
        if image.offset() < self.image.offset() {
            self.close_deleted_users(image.access(), out);
        }
    }

    fn can_release(&self, id: ConnectionId) -> bool {
        let Some(connection) = self.connections.get(&id) else { return false };
        let is_client = connection.accepted_at.is_some() && !self.config.is_internal(connection.listener);
        let has_state_here =
            connection.locality.has_fetched || self.throttle.has_account(id) || self.authenticator.is_in_progress(id);
        is_client && connection.is_idle() && !has_state_here
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::time::Instant;

    /// The shards that are proposed for requests of this size. A digit is a request's shard, and `*` several shards.
    fn proposals(requests: &str, request_bytes: usize) -> Vec<u16> {
        let mut locality = Locality::default();
        let mut proposed = Vec::new();
        for request in requests.chars() {
            let caller = Caller { request_bytes, ..Caller::own(Instant(0), ApiKey::Produce) };
            let sole_owner = request.to_digit(10).map(|shard| ShardId(shard as u16));
            proposed.extend(locality.note(&caller, sole_owner).map(|shard| shard.0));
        }
        proposed
    }

    #[test]
    fn each_streak_of_small_requests_proposes_its_shard() {
        assert_eq!(proposals("122222222111111111111111122", 100), [2, 1, 1]);
        assert!(proposals("121212121212121212", 100).is_empty());
        assert!(proposals("2222222*2222222********", 100).is_empty());
        assert!(proposals("22222222", REQUEST_BYTES_MAX + 1).is_empty());
    }
}
