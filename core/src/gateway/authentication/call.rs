//! SaslHandshake, SaslAuthenticate and ActAs.

use std::time::Duration;

use highwater_security::Principal;
use highwater_security::sasl::{Exchange, Identity, Mechanism, Step};
use highwater_wire::{
    ActAsRequest, ErrorCode, SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest,
    SaslHandshakeResponse,
};

use super::accounts::ListenerAccounts;
use super::{AuthenticationFailure, Method, Session, Stage};
use crate::event::{AccessEvent, Event};
use crate::gateway::call::{Context, Outcome};
use crate::ids::{ConnectionId, Ticket};
use crate::limits::LOGIN_WAIT_MAX;
use crate::outbox::{CloseReason, Flow};
use crate::time::Instant;

/// The first version of SaslHandshake that is followed by SaslAuthenticate rather than raw SASL messages.
const FRAMED_VERSION: i16 = 1;

/// Handles SaslHandshake.
pub(in crate::gateway) fn handshake(context: &mut Context<'_>, request: &SaslHandshakeRequest) -> Outcome {
    let enabled = &context.config.access.logins[context.listener_name()].mechanisms;
    let answer = |code: ErrorCode| SaslHandshakeResponse {
        error_code: code.code(),
        mechanisms: enabled.iter().map(Mechanism::to_string).collect(),
    };

    let now = context.now.mono;
    let is_bare = context.version < FRAMED_VERSION;
    let Some((id, session)) = session(context) else { return answer(ErrorCode::IllegalSaslState).into() };
    let is_same_mechanism = |wanted: &Mechanism| session.admitted.as_ref().is_none_or(|(_, before)| before == wanted);
    let Some(mechanism) =
        Mechanism::named(&request.mechanism).filter(|it| enabled.contains(it) && is_same_mechanism(it))
    else {
        let failure = AuthenticationFailure::Mechanism(AccessEvent::shortened(&request.mechanism));
        return Outcome::Last(
            Box::new(answer(ErrorCode::UnsupportedSaslMechanism).into()),
            CloseReason::Login(failure),
        );
    };

    let is_reauthentication = matches!(session.stage, Stage::In { .. });
    session.stage = Stage::Exchanging(Method { mechanism, is_bare }, Exchange::new(mechanism));
    if is_reauthentication {
        context.authenticator.deadlines.set(id, now + LOGIN_WAIT_MAX);
    }
    answer(ErrorCode::None).into()
}

/// Handles ActAs, which only a node can have sent.
pub(in crate::gateway) fn act_as(request: &ActAsRequest) -> Outcome {
    let Ok(peer) = request.host.parse() else {
        return Outcome::Close(CloseReason::Malformed("the host in ActAs is not an IP address".to_owned()));
    };
    // The user's credential may be a delegation token, which must not create more of them.
    Outcome::ActAs(
        Identity { has_token: true, ..Identity::of(Principal::named(&request.user, request.is_administrator)) },
        peer,
    )
}

/// A SaslAuthenticate request in progress.
pub(in crate::gateway) struct AuthenticationCall {
    method: Method,
    phase: Phase,
}

enum Phase {
    Checking(Ticket),
    /// The client learns of the failure only at this time, which slows down its retries.
    Delaying(Instant, AuthenticationFailure),
    /// A challenge that reports a failure is delayed until this time, like the failure itself.
    DelayingChallenge(Instant, Vec<u8>),
    Ended(Outcome),
}

impl AuthenticationCall {
    /// Takes the client's message.
    ///
    /// # Errors
    /// The response, if no authentication is in progress.
    pub fn begin(context: &mut Context<'_>, request: &SaslAuthenticateRequest) -> Result<Self, Outcome> {
        let under_way = session(context).map(|(_, session)| &mut session.stage);
        let under_way = under_way.filter(|stage| matches!(stage, Stage::Exchanging(..)));
        let Some(Stage::Exchanging(method, exchange)) = under_way.map(|stage| std::mem::replace(stage, Stage::Judging))
        else {
            return Err(refused(
                ErrorCode::IllegalSaslState,
                "SaslAuthenticate must be preceded by SaslHandshake on this connection",
            )
            .into());
        };

        let accounts = ListenerAccounts {
            config: context.config,
            image: context.image,
            listener: context.caller.listener,
            signing_keys: context.authenticator.signing_keys.get(context.listener_name()).cloned(),
            now: context.now.wall,
        };
        let step = exchange.step(&request.auth_bytes, &accounts, &mut context.authenticator.nonces, context.now.wall.0);
        Ok(Self { method, phase: method.take(context, step) })
    }

    /// Handles the result of an expensive credential check.
    pub fn handle_checked(&mut self, context: &mut Context<'_>, step: Step) {
        self.phase = self.method.take(context, step);
    }

    /// When the delayed failure is sent to the client.
    pub fn deadline(&self) -> Option<Instant> {
        match self.phase {
            Phase::Delaying(until, _) | Phase::DelayingChallenge(until, _) => Some(until),
            Phase::Checking(_) | Phase::Ended(_) => None,
        }
    }

    /// Sends the failure, without its cause.
    pub fn handle_deadline(&mut self) {
        let failure = match &mut self.phase {
            Phase::Delaying(_, failure) => failure,
            Phase::DelayingChallenge(_, reply) => {
                self.phase = Phase::Ended(self.method.respond(std::mem::take(reply), None));
                return;
            }
            Phase::Checking(_) | Phase::Ended(_) => unreachable!("only a failure waits for time to pass"),
        };
        let reason = CloseReason::Login(failure.clone());
        let message = format!("Authentication failed: the credentials for {} are not valid", self.method.mechanism);
        self.phase = Phase::Ended(match self.method.is_bare {
            true => Outcome::Close(reason),
            false => Outcome::Last(Box::new(refused(ErrorCode::SaslAuthenticationFailed, &message).into()), reason),
        });
    }

    /// Whether the client can be answered.
    pub fn is_complete(&self) -> bool {
        matches!(self.phase, Phase::Ended(_))
    }

    /// The outcome of a complete request.
    pub fn end(self) -> Outcome {
        let Phase::Ended(outcome) = self.phase else { unreachable!("only complete requests end") };
        outcome
    }

    /// The client has disconnected. Drops its queued credential check, or reports its delayed failure.
    pub fn cancel(&self, context: &mut Context<'_>) {
        match &self.phase {
            Phase::Checking(ticket) => drop(context.authenticator.checks.remove(ticket)),
            // The delay alone tells the client that its guess was wrong, so leaving early must not hide the guess.
            Phase::Delaying(_, failure) => {
                context.usage.note_failed_login(context.caller.client_id.as_deref().unwrap_or_default(), failure);
                let event = AccessEvent::AuthenticationFailed {
                    listener: context.listener_name().to_owned(),
                    peer: context.caller.peer,
                    principal: context.caller.principal().clone(),
                    reason: failure.clone(),
                };
                context.out.events.push(Event::Access(event));
            }
            // The session has the failure of a delayed challenge, and has reported it.
            Phase::DelayingChallenge(..) | Phase::Ended(_) => {}
        }
    }
}

impl Method {
    fn take(self, context: &mut Context<'_>, step: Step) -> Phase {
        let delayed_until = context.now.mono + context.config.access.failure_delay;
        let admitted = match step {
            Step::Slow(check) => {
                let ticket = context.tickets.issue(context.call);
                context.authenticator.checks.insert(ticket, check);
                context.authenticator.maybe_check(context.out);
                return Phase::Checking(ticket);
            }
            Step::Challenge(exchange, reply) => {
                let has_failed = exchange.failure().is_some();
                session(context).expect(HAS_SESSION).1.stage = Stage::Exchanging(self, exchange);
                if has_failed {
                    return Phase::DelayingChallenge(delayed_until, reply);
                }
                Ok((reply, None))
            }
            Step::Done(identity, reply) => self.admit(context, identity).map(|lifetime| (reply, lifetime)),
            Step::Failed(failure) => Err(AuthenticationFailure::Unproven(self.mechanism, failure)),
        };

        match admitted {
            Ok((reply, lifetime)) => Phase::Ended(self.respond(reply, lifetime)),
            Err(failure) => Phase::Delaying(delayed_until, failure),
        }
    }

    fn respond(self, reply: Vec<u8>, lifetime: Option<Duration>) -> Outcome {
        if self.is_bare {
            return Outcome::Bare(reply);
        }
        let session_lifetime_ms = lifetime.map_or(0, |time| i64::try_from(time.as_millis()).unwrap_or(i64::MAX));
        SaslAuthenticateResponse { auth_bytes: reply.into(), session_lifetime_ms, ..Default::default() }.into()
    }

    /// Marks a connection as authenticated, and returns its session lifetime.
    fn admit(self, context: &mut Context<'_>, identity: Identity) -> Result<Option<Duration>, AuthenticationFailure> {
        let now = context.now;
        let left =
            identity.expires_ms.map(|at| Duration::from_millis(at.saturating_sub(now.wall.0).max(1).unsigned_abs()));
        let session_max = context.config.access.logins[context.listener_name()].session_max.get(&self.mechanism);
        let lifetime = left.into_iter().chain(session_max.copied()).min();
        let (id, session) = session(context).expect(HAS_SESSION);
        let principal = identity.principal.clone();
        if let Some((before, _)) = session.admitted.as_ref().filter(|(before, _)| before.principal != principal) {
            return Err(AuthenticationFailure::OtherPrincipal(before.principal.clone(), principal));
        }
        let stage = Stage::In { until: lifetime.map(|lifetime| now.mono + lifetime) };
        *session = Session { stage, admitted: Some((identity, self.mechanism)), requests: 0, client_id: None };
        context.authenticator.deadlines.clear(id);
        context.out.flow.push((id, Flow::Authenticated));
        let event = AccessEvent::Authenticated { principal, peer: context.caller.peer, mechanism: self.mechanism };
        context.out.events.push(Event::Access(event));
        Ok(lifetime)
    }
}

const HAS_SESSION: &str = "a call ends with its connection";

/// The caller's session; none on a listener without SASL.
fn session<'a>(context: &'a mut Context<'_>) -> Option<(ConnectionId, &'a mut Session)> {
    let id = context.caller.connection?;
    Some((id, context.authenticator.sessions.get_mut(&id)?))
}

fn refused(code: ErrorCode, message: &str) -> SaslAuthenticateResponse {
    SaslAuthenticateResponse { error_code: code.code(), error_message: Some(message.to_owned()), ..Default::default() }
}
