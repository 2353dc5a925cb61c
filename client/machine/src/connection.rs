//! One connection to a broker: version negotiation, and the matching of responses to requests.
//!
//! Invariants:
//! * ApiVersions is sent first, then the SASL exchange, then ActAs, and only then any other request.
//! * Responses arrive in request order, unless the connection is multiplexed. An unexpected correlation id closes it.
//! * At most [`CLIENT_REQUESTS_IN_FLIGHT_MAX`] requests are in flight, or [`MULTIPLEXED_REQUESTS_MAX`].
//! * The requests in flight are ordered by correlation id. The first one's deadline is the connection's.
//!
//! Sources: KIP-35 and KIP-511 (ApiVersions and its fallback).

use std::collections::{BTreeMap, VecDeque};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use highwater_base::features::{TRANSACTION_VERSION, TRANSACTIONS_BUMP_EPOCHS};
use highwater_base::ids::ConnectionId;
use highwater_base::limits::{CLIENT_REQUESTS_IN_FLIGHT_MAX, MULTIPLEXED_REQUESTS_MAX};
use highwater_base::time::Instant;
use highwater_security::sasl::{Login, Nonces};
use highwater_wire::api_versions::ApiVersionsRequest;
use highwater_wire::{ActAsRequest, AnyRequest, ApiKey, EncodeError, ErrorCode};

use super::answer::Answer;
use super::authentication::{Authentication, AuthenticationFailure, Next};
use super::boundary::{Effect, Outbox};
use super::error_of;

/// How long a response may be overdue before its connection counts as silent. A frozen broker keeps its connections
/// open, so nothing else would reveal it before the request timeout.
pub(crate) const SILENCE_MIN: Duration = Duration::from_secs(2);

/// What every connection of a client has in common.
#[derive(Clone, Debug)]
pub(crate) struct ConnectionConfig {
    pub client_id: Arc<str>,
    pub login: Option<Arc<Login>>,
    /// The user for whom a node connects.
    pub act_as: Option<Arc<ActAsRequest>>,
    /// The addresses of the caller for whom a service connects.
    pub forwarded_for: Arc<[IpAddr]>,
    /// The seed of SASL nonces.
    pub seed: u64,
    pub connect_timeout: Duration,
    pub request_timeout: Duration,
    /// Whether responses may arrive in any order.
    pub is_multiplexed: bool,
}

/// The reason why a connection must be closed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum ConnectionError {
    #[error("no connection within {0:?}")]
    ConnectTimedOut(Duration),
    #[error("no response to {0} within {1:?}")]
    RequestTimedOut(ApiKey, Duration),
    #[error("malformed response to {0}: {1}")]
    Malformed(ApiKey, String),
    #[error("unexpected response with correlation id {0}")]
    Unexpected(i32),
    #[error("the broker rejected ApiVersions: {0}")]
    Refused(ErrorCode),
    #[error("cannot authenticate: {0}")]
    Login(#[from] AuthenticationFailure),
    #[error("no request can be sent with this client.id: {0}")]
    ClientId(EncodeError),
}

/// The broker and this client have no common version of a request.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the broker supports {api} versions {served}, but this client supports {spoken}")]
pub struct Unsupported {
    /// The request.
    pub api: ApiKey,
    /// The versions that the broker supports.
    pub served: String,
    /// The versions that this client supports.
    pub spoken: String,
}

/// A connection. Each request carries a purpose `P`, which is returned with its response.
#[derive(Debug)]
pub struct Connection<P> {
    id: ConnectionId,
    config: ConnectionConfig,
    state: State,
    versions: BTreeMap<i16, (i16, i16)>,
    /// Whether its cluster gives each transaction an epoch of its own.
    pub bumps_epochs: bool,
    /// The time from which it reauthenticates before sending anything else.
    renew_at: Option<Instant>,
    next_correlation_id: i32,
    in_flight: VecDeque<InFlight<P>>,
    /// Since when it has been waiting for the broker without any progress, if it is waiting.
    waiting_since: Instant,
}

#[derive(Debug)]
enum State {
    Connecting { deadline: Instant },
    Negotiating,
    Authentication(Authentication),
    ActingAs,
    Ready,
}

#[derive(Debug)]
struct InFlight<P> {
    correlation_id: i32,
    api: ApiKey,
    version: i16,
    deadline: Instant,
    /// How long the broker may wait for records before it responds.
    long_poll: Duration,
    /// `None` for the connection's own requests.
    purpose: Option<P>,
}

impl<P> Connection<P> {
    pub(crate) fn new(id: ConnectionId, config: ConnectionConfig, now: Instant) -> Self {
        let deadline = now + config.connect_timeout;
        Self {
            id,
            config,
            state: State::Connecting { deadline },
            versions: BTreeMap::new(),
            bumps_epochs: false,
            renew_at: None,
            next_correlation_id: 0,
            in_flight: VecDeque::new(),
            waiting_since: now,
        }
    }

    pub fn id(&self) -> ConnectionId {
        self.id
    }

    pub fn is_ready(&self) -> bool {
        matches!(self.state, State::Ready)
    }

    pub fn has_room(&self) -> bool {
        let max = if self.config.is_multiplexed { MULTIPLEXED_REQUESTS_MAX } else { CLIENT_REQUESTS_IN_FLIGHT_MAX };
        self.is_ready() && self.in_flight.len() < max
    }

    pub fn load(&self) -> usize {
        self.in_flight.len()
    }

    /// When this connection fails unless something arrives.
    pub fn deadline(&self) -> Option<Instant> {
        match self.state {
            State::Connecting { deadline } => Some(deadline),
            State::Negotiating | State::Authentication(_) | State::ActingAs | State::Ready => {
                self.in_flight.front().map(|request| request.deadline)
            }
        }
    }

    /// From when this connection counts as silent unless something arrives; `None` if it is idle.
    pub(crate) fn silent_at(&self) -> Option<Instant> {
        let long_poll = match self.state {
            State::Connecting { .. } => Duration::ZERO,
            State::Negotiating | State::Authentication(_) | State::ActingAs | State::Ready => {
                self.in_flight.front()?.long_poll
            }
        };
        Some(self.waiting_since + long_poll + SILENCE_MIN)
    }

    /// Why the connection fails now, if its deadline has passed.
    pub(crate) fn overdue(&self, now: Instant) -> Option<ConnectionError> {
        if let State::Connecting { deadline } = self.state {
            return (deadline <= now).then_some(ConnectionError::ConnectTimedOut(self.config.connect_timeout));
        }
        let late = self.in_flight.front().filter(|request| request.deadline <= now)?;
        Some(ConnectionError::RequestTimedOut(late.api, self.config.request_timeout))
    }

    /// Starts the version negotiation.
    pub(crate) fn negotiate(&mut self, now: Instant, out: &mut Outbox) -> Result<(), ConnectionError> {
        if !matches!(self.state, State::Connecting { .. }) {
            return Ok(());
        }
        self.state = State::Negotiating;
        self.ask_versions(now, *spoken(ApiKey::ApiVersions).end(), out)
    }

    /// Restarts the request timeout, because a large frame may take longer than that to transfer.
    pub fn on_progress(&mut self, now: Instant) {
        self.waiting_since = now;
        let deadline = now + self.config.request_timeout;
        for request in &mut self.in_flight {
            request.deadline = request.deadline.max(deadline);
        }
    }

    /// Handles a response frame. Returns `None` for the responses to the connection's own requests.
    pub(crate) fn on_frame(
        &mut self,
        now: Instant,
        frame: Bytes,
        out: &mut Outbox,
    ) -> Result<Option<(P, Answer)>, ConnectionError> {
        let correlation_id = frame.first_chunk().map_or(-1, |bytes| i32::from_be_bytes(*bytes));
        let position = self.position_of(correlation_id).filter(|at| *at == 0 || self.config.is_multiplexed);
        let Some(request) = position.and_then(|at| self.in_flight.remove(at)) else {
            return Err(ConnectionError::Unexpected(correlation_id));
        };
        // On a multiplexed connection the other requests did not wait for this one, so they get no more time.
        if !self.config.is_multiplexed {
            self.on_progress(now);
        }
        let answer = Answer::new(request.api, request.version, frame);
        let Some(purpose) = request.purpose else {
            match std::mem::replace(&mut self.state, State::Negotiating) {
                State::Authentication(login) => self.on_login(now, login, &answer, out)?,
                State::ActingAs => self.on_acting_as(&answer)?,
                State::Connecting { .. } | State::Negotiating | State::Ready => self.on_versions(now, &answer, out)?,
            }
            return Ok(None);
        };
        Ok(Some((purpose, answer)))
    }

    /// Reauthenticates if the session is about to expire. Responses to requests in flight still arrive.
    pub fn maybe_reauthenticate(&mut self, now: Instant, out: &mut Outbox) {
        if self.has_room() && self.renew_at.take_if(|at| *at <= now).is_some() {
            self.log_in(now, out);
        }
    }

    /// The highest version of a request that both ends support.
    pub fn version_for(&self, api: ApiKey) -> Result<i16, Unsupported> {
        assert!(self.is_ready(), "versions are known once the connection is ready");
        let spoken = spoken(api);
        let served = self.versions.get(&(api as i16));
        let common = served.and_then(|(min, max)| {
            let version = (*max).min(*spoken.end());
            (version >= *min && version >= *spoken.start()).then_some(version)
        });
        common.ok_or_else(|| Unsupported {
            api,
            served: served.map_or("none".to_owned(), |(min, max)| format!("{min} to {max}")),
            spoken: format!("{} to {}", spoken.start(), spoken.end()),
        })
    }

    /// Sends a request in a version from [`version_for`](Self::version_for). Its purpose is returned with the response,
    /// or when the connection is lost. Nothing is sent if the request cannot be encoded in that version.
    pub fn send(
        &mut self,
        now: Instant,
        request: &AnyRequest,
        version: i16,
        purpose: P,
        out: &mut Outbox,
    ) -> Result<(), EncodeError> {
        assert!(self.has_room(), "a request needs a connection with room");
        self.transmit(request, version, out)?;
        self.expect_answer(now, request, version, Some(purpose));
        Ok(())
    }

    /// Lets the broker hold back the request that was sent last until `deadline`.
    pub(crate) fn wait_until(&mut self, deadline: Instant) {
        if let Some(request) = self.in_flight.back_mut() {
            request.deadline = request.deadline.max(deadline);
        }
    }

    /// Sends a request that has no response.
    pub fn send_unanswered(&mut self, request: &AnyRequest, version: i16, out: &mut Outbox) -> Result<(), EncodeError> {
        assert!(self.is_ready(), "a request needs a connection");
        self.transmit(request, version, out)
    }

    /// The purposes of the requests in flight, in the order of sending.
    pub fn into_lost(self) -> Vec<P> {
        self.in_flight.into_iter().filter_map(|request| request.purpose).collect()
    }

    fn position_of(&self, correlation_id: i32) -> Option<usize> {
        let first = self.in_flight.front().filter(|_| correlation_id >= 0)?.correlation_id;
        let age = |id: i32| id.wrapping_sub(first) & i32::MAX;
        self.in_flight.binary_search_by_key(&age(correlation_id), |request| age(request.correlation_id)).ok()
    }

    fn transmit(&mut self, request: &AnyRequest, version: i16, out: &mut Outbox) -> Result<(), EncodeError> {
        let encoded = request.encode_frame(version, self.next_correlation_id, Some(&self.config.client_id))?;
        out.effects.push(Effect::Send { connection: self.id, frame: encoded.into_bytes() });
        self.next_correlation_id = self.next_correlation_id.wrapping_add(1) & i32::MAX;
        Ok(())
    }

    fn expect_answer(&mut self, now: Instant, request: &AnyRequest, version: i16, purpose: Option<P>) {
        if self.in_flight.is_empty() {
            self.waiting_since = now;
        }
        self.in_flight.push_back(InFlight {
            correlation_id: self.next_correlation_id.wrapping_sub(1) & i32::MAX,
            api: request.key(),
            version,
            deadline: now + self.config.request_timeout,
            long_poll: long_poll(request),
            purpose,
        });
    }

    fn ask_versions(&mut self, now: Instant, version: i16, out: &mut Outbox) -> Result<(), ConnectionError> {
        let request = AnyRequest::from(ApiVersionsRequest {
            client_software_name: "highwater".to_owned(),
            client_software_version: env!("CARGO_PKG_VERSION").to_owned(),
            forwarded_for: self.config.forwarded_for.iter().map(IpAddr::to_string).collect(),
            ..Default::default()
        });
        // Every version can carry the body, and this is the first request with the header.
        self.transmit(&request, version, out).map_err(ConnectionError::ClientId)?;
        self.expect_answer(now, &request, version, None);
        Ok(())
    }

    fn on_versions(&mut self, now: Instant, answer: &Answer, out: &mut Outbox) -> Result<(), ConnectionError> {
        let malformed = |reason: String| ConnectionError::Malformed(ApiKey::ApiVersions, reason);
        // A broker that does not support our version responds in version 0.
        let refused = answer.error_code_in_front() == Some(ErrorCode::UnsupportedVersion as i16);
        let version = if refused { 0 } else { answer.version() };
        let response = answer.decode_as::<ApiVersionsRequest>(version).map_err(|error| malformed(error.to_string()))?;
        if refused && answer.version() > 0 {
            let served = response.api_keys.iter().find(|api| api.api_key == ApiKey::ApiVersions as i16);
            let highest = served.map_or(0, |api| api.max_version).clamp(0, answer.version() - 1);
            return self.ask_versions(now, highest, out);
        }
        if let Some(code) = error_of(response.error_code) {
            return Err(ConnectionError::Refused(code));
        }
        self.versions = response.api_keys.iter().map(|api| (api.api_key, (api.min_version, api.max_version))).collect();
        self.bumps_epochs = response.finalized_features.iter().any(|feature| {
            feature.name == TRANSACTION_VERSION && feature.max_version_level >= TRANSACTIONS_BUMP_EPOCHS
        });
        self.log_in(now, out);
        Ok(())
    }

    fn log_in(&mut self, now: Instant, out: &mut Outbox) {
        let next = self.config.login.as_deref().map_or(Next::In(None), Authentication::begin);
        self.go_on(now, next, out);
    }

    fn on_login(
        &mut self,
        now: Instant,
        stage: Authentication,
        answer: &Answer,
        out: &mut Outbox,
    ) -> Result<(), AuthenticationFailure> {
        let login = self.config.login.as_deref().expect("only a connection with a login logs in");
        let mut nonces =
            Nonces::new(format!("{}:{}:{}", self.config.seed, self.id.0, self.next_correlation_id).as_bytes());
        let next = stage.step(login, &mut nonces, answer)?;
        self.go_on(now, next, out);
        Ok(())
    }

    fn go_on(&mut self, now: Instant, next: Next, out: &mut Outbox) {
        /// The version of both SASL APIs: every broker that supports reauthentication has it.
        const VERSION: i16 = 1;
        match next {
            Next::Send(stage, request) => {
                self.transmit(&request, VERSION, out).expect("the messages of a login are bytes");
                self.expect_answer(now, &request, VERSION, None);
                self.state = State::Authentication(stage);
            }
            Next::In(lifetime) => {
                self.renew_at = lifetime.map(|lifetime| now + lifetime / 4 * 3);
                self.state = State::Ready;
                // Taken, because it outlasts a reauthentication.
                if let Some(user) = self.config.act_as.take() {
                    let request = ActAsRequest::clone(&user).into();
                    self.transmit(&request, 0, out).expect("a user's name is short");
                    self.expect_answer(now, &request, 0, None);
                    self.state = State::ActingAs;
                }
            }
        }
    }

    fn on_acting_as(&mut self, answer: &Answer) -> Result<(), AuthenticationFailure> {
        if let Some(code) = error_of(answer.decode::<ActAsRequest>()?.error_code) {
            return Err(AuthenticationFailure::Refused(code.to_string()));
        }
        self.state = State::Ready;
        Ok(())
    }
}

/// How long a broker may hold a request back until it has records.
fn long_poll(request: &AnyRequest) -> Duration {
    let millis = match request {
        AnyRequest::Fetch(fetch) => fetch.max_wait_ms,
        AnyRequest::ShareFetch(fetch) => fetch.max_wait_ms,
        _ => 0,
    };
    Duration::from_millis(u64::try_from(millis).unwrap_or(0))
}

/// The versions of an API that the client sends.
fn spoken(api: ApiKey) -> std::ops::RangeInclusive<i16> {
    match api {
        // Version 5 adds nothing that the client uses, and would cost a round trip with Apache Kafka.
        ApiKey::ApiVersions => 0..=4,
        _ => api.versions(),
    }
}
