//! Authentication of a connection: by its listener, by its certificate, or by SASL.
//!
//! ```text
//! Choosing ──SaslHandshake──▶ Exchanging ──SaslAuthenticate──▶ Judging ──▶ In ──SaslHandshake──▶ Exchanging …
//!                                  ▲──────────── a challenge ─────┘└──▶ after a delay, the connection is closed
//! ```
//!
//! Invariants:
//! * Until a connection is `In`, it may send only a few small ApiVersions and SASL requests, for a limited time.
//! * Reauthentication cannot change the principal. Only a node can, once, by ActAs.
//! * One expensive check runs at a time, off the shard's thread, so a flood of passwords delays only other
//!   authentications.
//!
//! Sources: KIP-43, KIP-152, KIP-306 (delayed failures), KIP-368 (reauthentication).

mod accounts;
mod call;

use std::collections::BTreeMap;
use std::sync::Arc;

use highwater_security::Principal;
use highwater_security::sasl::{Check, Exchange, Identity, Mechanism, Nonces, SigningKeys, USER_BYTES_MAX};
use highwater_wire::{ApiKey, RequestHeader};

pub use self::accounts::ListenerAccounts;
pub(super) use self::call::{AuthenticationCall, act_as, handshake};
use super::alarms::Alarms;
use crate::config::BrokerConfig;
use crate::event::{AccessEvent, AuthenticationFailure};
use crate::ids::{ConnectionId, JobId, Ticket};
use crate::limits::{LOGIN_REQUESTS_MAX, LOGIN_WAIT_MAX};
use crate::outbox::{Job, Outbox};
use crate::time::Instant;

/// The SASL state of one shard's connections.
pub(super) struct Authenticator {
    sessions: BTreeMap<ConnectionId, Session>,
    /// The deadlines of unfinished authentications.
    deadlines: Alarms,
    /// Slow checks that have not begun, the oldest first.
    checks: BTreeMap<Ticket, Check>,
    is_checking: bool,
    nonces: Nonces,
    /// What signs bearer tokens, by the name of the listener.
    signing_keys: BTreeMap<String, Arc<dyn SigningKeys>>,
}

/// The SASL state of one connection.
pub(super) struct Session {
    stage: Stage,
    /// The result of the last successful authentication.
    admitted: Option<(Identity, Mechanism)>,
    /// The number of requests since the connection was last in [`Stage::In`].
    requests: u8,
    /// The client id of the first of those requests.
    client_id: Option<String>,
}

enum Stage {
    Choosing,
    Exchanging(Method, Exchange),
    Judging,
    In { until: Option<Instant> },
}

/// The mechanism and framing that a connection has chosen.
#[derive(Clone, Copy)]
struct Method {
    mechanism: Mechanism,
    /// Whether the messages come without Kafka's headers.
    is_bare: bool,
}

/// The identity of a connection without SASL.
///
/// # Errors
/// Its certificate is not accepted.
pub fn identify(
    config: &BrokerConfig,
    listener: usize,
    certificate: Option<&str>,
) -> Result<Identity, AuthenticationFailure> {
    let rules = &config.access.logins[&config.listeners[listener].name].mapping_rules;
    let user_of = |subject: &str| {
        let name = rules.user_of(subject).filter(|name| (1..=USER_BYTES_MAX).contains(&name.len()));
        name.map(|name| Principal::user(&name))
            .ok_or_else(|| AuthenticationFailure::Unmapped(AccessEvent::shortened(subject)))
    };

    let principal = match (config.is_internal(listener), certificate, &config.access.policy) {
        (false, Some(subject), _) => user_of(subject)?,
        (false, None, _) => Principal::anonymous(),
        // One authority often signs the certificates of nodes and of clients.
        (true, Some(subject), Some(policy)) => match user_of(subject)? {
            user if policy.super_users.contains(&user) => Principal::Node,
            user => return Err(AuthenticationFailure::NoNode(user)),
        },
        (true, ..) => Principal::Node,
    };
    Ok(Identity::of(principal))
}

impl Authenticator {
    /// No connections yet. The seed is secret, and differs at every startup.
    pub(super) fn new(seed: &[u8]) -> Self {
        Self {
            sessions: BTreeMap::new(),
            deadlines: Alarms::default(),
            checks: BTreeMap::new(),
            is_checking: false,
            nonces: Nonces::new(seed),
            signing_keys: BTreeMap::new(),
        }
    }

    /// Takes a new connection.
    pub(super) fn open(&mut self, now: Instant, id: ConnectionId) {
        self.sessions.insert(id, Session { stage: Stage::Choosing, admitted: None, requests: 0, client_id: None });
        self.deadlines.set(id, now + LOGIN_WAIT_MAX);
    }

    /// Removes the session of a closed connection.
    pub(super) fn close(&mut self, id: ConnectionId) {
        self.deadlines.clear(id);
        self.sessions.remove(&id);
    }

    /// The failure that a challenge reports, until the client acknowledges it.
    pub(super) fn unacknowledged_failure(&self, id: ConnectionId) -> Option<AuthenticationFailure> {
        let Stage::Exchanging(method, exchange) = &self.sessions.get(&id)?.stage else { return None };
        Some(AuthenticationFailure::Unproven(method.mechanism, exchange.failure()?))
    }

    /// The client id with which a connection is authenticating; empty if it is not known.
    pub(super) fn client_id(&self, id: ConnectionId) -> &str {
        self.sessions.get(&id).and_then(|session| session.client_id.as_deref()).unwrap_or_default()
    }

    /// Whether a connection has yet to finish authenticating or reauthenticating.
    pub(super) fn is_in_progress(&self, id: ConnectionId) -> bool {
        self.sessions.get(&id).is_some_and(|session| !matches!(session.stage, Stage::In { .. }))
    }

    /// Removes the session of an authenticated connection that moves to another shard.
    pub(super) fn release(&mut self, id: ConnectionId) -> Option<Session> {
        assert!(self.deadlines.clear(id).is_none(), "only an unfinished authentication has a deadline");
        self.sessions.remove(&id)
    }

    /// Takes over a session from another shard.
    pub(super) fn adopt(&mut self, id: ConnectionId, session: Session) {
        self.sessions.insert(id, session);
    }

    /// Takes the keys by which a listener checks bearer tokens from now on.
    pub(super) fn set_signing_keys(&mut self, listener: String, keys: Arc<dyn SigningKeys>) {
        self.signing_keys.insert(listener, keys);
    }

    /// The identity that a connection has authenticated as, if it has.
    pub(super) fn identity(&self, id: ConnectionId) -> Identity {
        let admitted = self.sessions.get(&id).and_then(|session| session.admitted.as_ref());
        admitted.map_or_else(|| Identity::of(Principal::anonymous()), |(identity, _)| identity.clone())
    }

    /// The principal of a connection that has authenticated with a password or a delegation token.
    pub(super) fn password_user(&self, id: ConnectionId) -> Option<&Principal> {
        let (identity, mechanism) = self.sessions.get(&id)?.admitted.as_ref()?;
        (*mechanism != Mechanism::OAuthBearer).then_some(&identity.principal)
    }

    /// Whether a connection's next frame is a raw SASL message rather than a request.
    pub(super) fn expects_bare(&self, id: ConnectionId) -> bool {
        matches!(
            self.sessions.get(&id),
            Some(Session { stage: Stage::Exchanging(Method { is_bare: true, .. }, _), .. })
        )
    }

    /// Checks that a connection may use an API at its stage of authentication.
    pub(super) fn admit(
        &mut self,
        now: Instant,
        id: ConnectionId,
        header: &RequestHeader,
    ) -> Result<(), AuthenticationFailure> {
        let Some(session) = self.sessions.get_mut(&id) else { return Ok(()) };
        if !matches!(session.stage, Stage::In { .. }) && session.client_id.is_none() {
            session.client_id = header.client_id.as_deref().map(AccessEvent::shortened);
        }

        let api = header.api;
        match (&session.stage, api) {
            (Stage::In { .. }, ApiKey::SaslHandshake) => Ok(()),
            (Stage::In { until }, _) if until.is_some_and(|until| until <= now) => Err(AuthenticationFailure::Expired),
            (Stage::In { .. }, _) => Ok(()),
            (Stage::Choosing, ApiKey::ApiVersions | ApiKey::SaslHandshake)
            | (Stage::Exchanging(..), ApiKey::SaslAuthenticate) => {
                session.requests += 1;
                if session.requests > LOGIN_REQUESTS_MAX { Err(AuthenticationFailure::Unfinished) } else { Ok(()) }
            }
            (Stage::Choosing | Stage::Exchanging(..) | Stage::Judging, _) => Err(AuthenticationFailure::OutOfTurn(api)),
        }
    }

    /// The earliest authentication deadline.
    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        self.deadlines.first()
    }

    /// A connection whose authentication has timed out.
    pub(super) fn take_overdue(&mut self, now: Instant) -> Option<ConnectionId> {
        self.deadlines.take_due(now)
    }

    /// The check that was running has ended.
    pub(super) fn handle_checked(&mut self, out: &mut Outbox) {
        self.is_checking = false;
        self.maybe_check(out);
    }

    /// A job is named by the ticket of the call that waits for it.
    fn maybe_check(&mut self, out: &mut Outbox) {
        if !self.is_checking
            && let Some((ticket, check)) = self.checks.pop_first()
        {
            self.is_checking = true;
            out.jobs.push((JobId(ticket.0), Job::CheckCredentials(check)));
        }
    }
}
