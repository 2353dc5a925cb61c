//! Connection admission: accepts, throttles and closes connections, and decodes their frames into requests.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use highwater_security::Principal;
use highwater_security::sasl::{Identity, SigningKeys, Step};
use highwater_wire::api::Asker;
use highwater_wire::frame::HeaderError;
use highwater_wire::{AnyRequest, ApiKey, DecodeError, Decoder, RequestHeader, SaslAuthenticateRequest, text};

use super::authorization::Denials;
use super::backpressure::Queued;
use super::call::{Caller, Completion, Outcome};
use super::connection::Connection;
use super::{Gateway, Sender, api_versions, authentication, repeated, waiting};
use crate::event::{AccessEvent, AuthenticationFailure, Event};
use crate::ids::{ConnectionId, JobId, Ticket};
use crate::message::QuotaUse;
use crate::metadata::Access;
use crate::metadata::features::is_upgrade_complete;
use crate::outbox::{CloseReason, Flow, Outbox};
use crate::peer::MULTIPLEXED_SUFFIX;
use crate::time::{Instant, Now};

/// A node's request may expand to this multiple of a client's. AlterPartition has an element for each replica.
const NODE_REQUEST_FACTOR: usize = 4;

impl Gateway {
    /// Takes the keys by which a listener checks bearer tokens from now on.
    pub fn set_signing_keys(&mut self, listener: String, keys: Arc<dyn SigningKeys>) {
        self.authenticator.set_signing_keys(listener, keys);
    }

    /// Handles the result of an expensive credential check.
    pub fn handle_credentials_checked(&mut self, now: Now, job: JobId, step: Step, out: &mut Outbox) {
        self.authenticator.handle_checked(out);
        let ticket = Ticket(job.0);
        let Some(call) = self.tickets.call(ticket) else { return };
        self.tickets.redeem(ticket);
        self.advance(now, call, out, |work, context| work.handle_credentials_checked(context, step));
    }

    /// Takes what the clients of another shard have used of their quotas.
    pub fn handle_quota_use(&mut self, now: Now, used: QuotaUse) {
        self.throttle.handle_use(now.mono, used);
    }

    pub(super) fn handle_opened(
        &mut self,
        now: Now,
        mut connection: Connection,
        certificate: Option<&str>,
        out: &mut Outbox,
    ) {
        let id = connection.id;

        // Before the first image only nodes are served: they are needed to get one.
        let is_early = !self.is_adopted && !self.config.is_internal(connection.listener);
        if self.stopping || is_early {
            connection.close(CloseReason::Stopping, out);
            self.connections.insert(id, connection);
            return;
        }

        let wait = self.admit_connection(now.mono, &mut connection, certificate);
        self.connections.insert(id, connection);
        match wait {
            Ok(wait) => self.mute(now.mono, id, wait, out),
            Err(reason) => self.close(id, reason, out),
        }
    }

    /// The connection counts as one of the inter-node listener. A single broker may have none.
    pub(super) fn handle_opened_in_process(&mut self, now: Now, id: ConnectionId, out: &mut Outbox) {
        let internal = self.config.internal_index();
        let mut connection = Connection::new(id, internal.unwrap_or(0), Ipv4Addr::LOCALHOST.into());
        if self.stopping || !self.is_adopted {
            connection.close(CloseReason::Stopping, out);
        } else if self.config.access.node_login.is_some() {
            self.authenticator.open(now.mono, id);
        } else {
            connection.identity = Some(Identity::of(Principal::Node));
        }
        self.connections.insert(id, connection);
    }

    /// Identifies the client or begins authentication. Returns the delay that the quota of its address imposes.
    fn admit_connection(
        &mut self,
        now: Instant,
        connection: &mut Connection,
        certificate: Option<&str>,
    ) -> Result<Duration, CloseReason> {
        let listener = connection.listener;
        if self.config.listeners[listener].protocol.has_sasl() {
            self.authenticator.open(now, connection.id);
        } else {
            connection.identity =
                Some(authentication::identify(&self.config, listener, certificate).map_err(CloseReason::Login)?);
        }

        if self.config.is_internal(listener) {
            connection.is_unidentified = true;
            return Ok(Duration::ZERO);
        }

        self.throttle
            .charge_connection(now, self.image.access(), connection.peer)
            .ok_or(CloseReason::TooManyConnections)
    }

    /// Decodes a frame, checks that its connection may send that API, and serves the request. `read` is the time that
    /// the driver took to read the frame.
    pub(super) fn handle_frame(&mut self, now: Now, id: ConnectionId, frame: &Bytes, read: Duration, out: &mut Outbox) {
        let Some(connection) = self.connections.get(&id).filter(|connection| connection.is_open()) else { return };
        let listener = connection.listener;
        let identity = connection.identity.clone().unwrap_or_else(|| self.authenticator.identity(id));

        // After version 0 of SaslHandshake, the SASL messages come without Kafka's header.
        let mut input = Decoder::new(frame);
        let decoded = if self.authenticator.expects_bare(id) {
            Ok(bare(frame))
        } else {
            self.decode(&mut input, &identity.principal)
        };
        let admitted = decoded.and_then(|(header, request)| {
            check_name(&identity.principal)?;
            self.authenticator.admit(now.mono, id, &header).map_err(CloseReason::Login)?;
            Ok((self.restrict(id, header.api, identity)?, header, request))
        });
        let (identity, RequestHeader { api, version, correlation_id, client_id }, request) = match admitted {
            Ok(decoded) => decoded,
            Err(reason) => return self.close(id, reason, out),
        };

        // With a stale image, disconnecting makes the client refresh its metadata from another broker.
        if matches!(&request, Decoded::Request(request) if self.must_redirect(listener, version, request)) {
            return self.disconnect(now, &[id].into(), &CloseReason::DiskHung, out);
        }

        if let Decoded::Request(request) = &request
            && let AnyRequest::ApiVersions(request) = &**request
            && let Some(connection) = self.connections.get_mut(&id)
        {
            connection.forwarded_for.declare(&request.forwarded_for);
        }

        // A follower's long poll over many partitions must not pause the other requests of its connection.
        let expanded_bytes = if identity.principal == Principal::Node { 0 } else { input.expanded_bytes() };
        let connection = &self.connections[&id];
        let caller = Caller {
            api,
            // An ApiVersions request of an unknown version gets its response in version 0, which every client reads.
            version: if matches!(request, Decoded::Request(_)) { version } else { 0 },
            correlation_id,
            request_bytes: frame.len(),
            memory_bytes: waiting::memory_bytes(frame.len(), expanded_bytes),
            admitted_bytes: 0,
            connection: Some(id),
            listener,
            client_id,
            peer: connection.peer,
            forwarded_for: connection.forwarded_for.clone(),
            identity,
            has_agent: connection.has_agent,
            is_behind: connection.is_waiting(),
            began: now.mono,
            read,
        };
        self.serve_or_defer(now, id, caller, request, out);
    }

    fn decode(&self, input: &mut Decoder<'_>, principal: &Principal) -> Result<(RequestHeader, Decoded), CloseReason> {
        let asker = if *principal == Principal::Node { Asker::Brokers } else { Asker::Clients };
        input.limit_expanded_bytes(match asker {
            Asker::Clients => self.config.request_expanded_bytes_max,
            Asker::Brokers => self.config.request_expanded_bytes_max * NODE_REQUEST_FACTOR,
        });

        // A node of the previous version could not read such strings in the coordinators' records.
        if !is_upgrade_complete(&self.image) && asker == Asker::Clients {
            input.require_utf8();
        }
        decode(input, asker)
    }

    /// Counts a request as in progress, and gives it its place among the responses.
    pub(super) fn take_slot(&mut self, id: ConnectionId, caller: &Caller, out: &mut Outbox) -> Sender {
        let connection = self.connections.get_mut(&id).expect(CONNECTION_EXISTS);
        let begin = if is_multiplexed(caller) { Connection::begin_multiplexed } else { Connection::begin };
        let sender = Sender::Connection(id, begin(connection, caller.memory_bytes, out));
        self.bytes_in_progress += caller.memory_bytes;

        // Requests other than Produce may wait for each other, as in a rebalance, so each connection keeps one. Large
        // ones have their own budget: their long polls must not end the pipelining of other clients.
        let other_bytes = (self.bytes_in_progress - self.backpressure.bytes()).saturating_sub(self.waiting.bytes());
        if other_bytes as u64 > self.config.queued_max_unsynced_bytes && !caller.is_node() {
            connection.pause_until_idle(out);
        }
        sender
    }

    pub(super) fn serve(&mut self, now: Now, id: ConnectionId, caller: Caller, request: Decoded, out: &mut Outbox) {
        let sender = self.take_slot(id, &caller, out);
        match request {
            Decoded::Request(request) => self.admit_or_queue(now, id, Queued { sender, caller, request }, out),
            Decoded::UnsupportedApiVersions => {
                let completion = Completion::of(api_versions::unsupported_version());
                self.finish(now, sender, &caller, completion, Denials::default(), out);
            }
        }
    }

    /// Charges a request to its caller's quotas. The response carries the longer of their throttle time and the
    /// request's own, for which the connection is muted.
    pub(super) fn charge(
        &mut self,
        now: Instant,
        id: ConnectionId,
        caller: &Caller,
        throttle_time: Duration,
        outcome: &mut Outcome,
        out: &mut Outbox,
    ) {
        let answer = if let Outcome::Answer(answer) = outcome { Some(answer) } else { None };
        let records_bytes = answer.as_ref().map_or(0, |answer| answer.records_bytes());
        let pause = self.throttle.charge_request(now, self.image.access(), caller, records_bytes).max(throttle_time);

        if let Some(answer) = answer {
            answer.response.set_throttle_time(caller.version, i32::try_from(pause.as_millis()).unwrap_or(i32::MAX));
        }
        self.throttle_client(now, id, caller, pause, out);
    }

    /// Mutes a connection, and counts the time towards the usage of its client.
    pub(super) fn throttle_client(
        &mut self,
        now: Instant,
        id: ConnectionId,
        caller: &Caller,
        pause: Duration,
        out: &mut Outbox,
    ) {
        if !pause.is_zero()
            && let Some(usage) = self.usage.row_of(caller)
        {
            usage.note_throttle(now, pause);
        }
        self.mute(now, id, pause, out);
    }

    /// Closes connections whose authentication has timed out, and unmutes those whose throttle time has passed.
    pub(super) fn handle_alarms(&mut self, now: Now, out: &mut Outbox) {
        while let Some(id) = self.authenticator.take_overdue(now.mono) {
            self.close(id, CloseReason::Login(AuthenticationFailure::Unfinished), out);
        }
        self.unmute(now, now.mono, out);
        self.throttle.maybe_share(now.mono, out);
    }

    fn mute(&mut self, now: Instant, id: ConnectionId, pause: Duration, out: &mut Outbox) {
        if !pause.is_zero() {
            self.throttle.muted.set(id, now + pause);
            self.connections.get_mut(&id).expect(CONNECTION_EXISTS).mute(true, out);
        }
    }

    /// Unmutes the connections whose throttle time ends by `until`, and serves their deferred requests.
    pub(super) fn unmute(&mut self, now: Now, until: Instant, out: &mut Outbox) {
        // Collected first, because serving a deferred request may mute its connection again.
        let due: Vec<_> = std::iter::from_fn(|| self.throttle.muted.take_due(until)).collect();
        for id in due {
            self.connections.get_mut(&id).expect(CONNECTION_EXISTS).mute(false, out);
            self.serve_deferred(now, id, out);
        }
    }

    /// Closes the connections of the users that `before` had, and the current image lacks.
    pub(super) fn close_deleted_users(&mut self, before: &Access, out: &mut Outbox) {
        let after = self.image.access();
        if after.shares_users_with(before) {
            return;
        }

        let mut deleted = Vec::new();
        for connection in self.connections.values().filter(|connection| connection.is_open()) {
            let represented = connection.identity.as_ref().filter(|_| connection.has_agent).map(|user| &user.principal);
            if let Some(principal) = represented.or_else(|| self.authenticator.password_user(connection.id))
                && principal.name().is_some_and(|name| before.has_user(name) && !after.has_user(name))
            {
                deleted.push((connection.id, principal.clone()));
            }
        }

        for (id, principal) in deleted {
            self.close(id, CloseReason::Login(AuthenticationFailure::Deleted(principal)), out);
        }
    }

    /// Closes a connection after its pending responses, and reports the reason.
    pub(super) fn close(&mut self, id: ConnectionId, reason: CloseReason, out: &mut Outbox) {
        if let CloseReason::Login(failure) = &reason {
            self.usage.note_failed_login(self.authenticator.client_id(id), failure);
        }
        out.events.push(match reason.clone() {
            CloseReason::Login(reason) => self.authentication_failed(&self.connections[&id], reason),
            reason => Event::ConnectionClosed { connection: id, reason },
        });
        self.connections.get_mut(&id).expect(CONNECTION_EXISTS).close(reason, out);
    }

    /// Closes connections without waiting for their pending responses.
    pub(super) fn disconnect(
        &mut self,
        now: Now,
        ids: &BTreeSet<ConnectionId>,
        reason: &CloseReason,
        out: &mut Outbox,
    ) {
        out.flow.extend(ids.iter().map(|id| (*id, Flow::Close(reason.clone()))));
        self.handle_closed(now, ids, out);
    }

    pub(super) fn authentication_failed(&self, connection: &Connection, reason: AuthenticationFailure) -> Event {
        Event::Access(AccessEvent::AuthenticationFailed {
            listener: self.config.listeners[connection.listener].name.clone(),
            peer: connection.peer,
            principal: self.authenticator.identity(connection.id).principal,
            reason,
        })
    }
}

const CONNECTION_EXISTS: &str = "calls and alarms end with their connection";

/// A frame that can be answered.
pub(super) enum Decoded {
    Request(Box<AnyRequest>),
    /// ApiVersions in an unknown version. It still gets a response, so that the client can fall back.
    UnsupportedApiVersions,
}

/// Whether the caller is a broker that accepts responses in any order.
fn is_multiplexed(caller: &Caller) -> bool {
    caller.is_node() && caller.client_id.as_ref().is_some_and(|id| id.ends_with(MULTIPLEXED_SUFFIX))
}

/// A name from a certificate or from SASL is not escaped, so one with an escape would match the ACLs of other bytes.
fn check_name(principal: &Principal) -> Result<(), CloseReason> {
    if principal.name().is_some_and(|name| text::has_escapes(name)) {
        return Err(CloseReason::Login(AuthenticationFailure::EscapedName(principal.clone())));
    }
    Ok(())
}

fn decode(input: &mut Decoder<'_>, asker: Asker) -> Result<(RequestHeader, Decoded), CloseReason> {
    let malformed = |error: DecodeError| CloseReason::Malformed(error.to_string());
    let header = RequestHeader::decode(input).map_err(|error| match error {
        HeaderError::UnknownApi { key, version } => CloseReason::Unsupported { key, version },
        HeaderError::Malformed(error) => malformed(error),
    })?;

    let api = header.api;
    let version = header.version;
    if !api_versions::served_to(asker, api).is_some_and(|versions| versions.contains(&version)) {
        return match api {
            ApiKey::ApiVersions => Ok((header, Decoded::UnsupportedApiVersions)),
            _ => Err(CloseReason::Unsupported { key: api as i16, version }),
        };
    }

    let request = AnyRequest::decode(api, version, input).map_err(malformed)?;
    if repeated::is_excessive(&request) {
        return Err(CloseReason::Repetitive(api));
    }
    Ok((header, Decoded::Request(request.into())))
}

/// The SaslAuthenticate request that is equivalent to a raw SASL message.
fn bare(frame: &Bytes) -> (RequestHeader, Decoded) {
    let header = RequestHeader { api: ApiKey::SaslAuthenticate, version: 0, correlation_id: 0, client_id: None };
    (header, Decoded::Request(Box::new(SaslAuthenticateRequest { auth_bytes: frame.clone() }.into())))
}
