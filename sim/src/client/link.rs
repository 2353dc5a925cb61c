//! A client's connection to a broker. Responses arrive in the order of their requests.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use highwater_core::ids::ConnectionId;
use highwater_wire::{AnyRequest, AnyResponse, ApiKey, RequestMessage};

use super::{Action, Context, Entrance};
use crate::clock::SimTime;

/// One connection at a time, and its pending requests. `T` is the caller's context for a request.
#[derive(Debug)]
pub struct Link<T> {
    name: String,
    entrance: Entrance,
    connection: Option<ConnectionId>,
    /// The broker of the last connection attempt, and its time.
    dialled: Option<(usize, SimTime)>,
    /// Closed or failed connections since the last response.
    failures: u32,
    connected: bool,
    correlation_id: i32,
    pending: VecDeque<Pending<T>>,
}

#[derive(Debug)]
struct Pending<T> {
    correlation_id: i32,
    api: ApiKey,
    version: i16,
    asked_at: SimTime,
    about: T,
}

/// The backoff after a failed connection attempt.
pub const REDIAL_AFTER: Duration = Duration::from_millis(25);

/// The backoff after this many consecutive failures, which doubles up to a bound.
pub fn rest_after(failures: u32) -> Duration {
    const DOUBLINGS_MAX: u32 = 5;
    REDIAL_AFTER * (1 << failures.min(DOUBLINGS_MAX))
}

/// The connection timeout. A network partition may block a connection attempt for as long as it lasts.
const DIAL_PATIENCE: Duration = Duration::from_secs(2);

impl<T> Link<T> {
    /// Not connected.
    pub fn new(name: String) -> Self {
        Self::through(name, Entrance::Plaintext)
    }

    /// The same, for any listener.
    pub fn through(name: String, entrance: Entrance) -> Self {
        Self {
            name,
            entrance,
            connection: None,
            dialled: None,
            failures: 0,
            connected: false,
            correlation_id: 0,
            pending: VecDeque::new(),
        }
    }

    /// The client's name.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Dials a broker, unless that was done, or must wait a little.
    pub fn dial(&mut self, broker: usize, context: &mut Context<'_>) {
        if self.connection.is_some() {
            return;
        }
        let rest = rest_after(self.failures) / 2;
        match self.dialled {
            Some((_, before)) if self.failures > 0 && context.now < before + rest => {
                context.actions.push(Action::Wake(before + rest));
            }
            _ => {
                self.connection = Some(context.dial_through(broker, self.entrance));
                self.dialled = Some((broker, context.now));
            }
        }
    }

    /// The broker that was dialled last.
    pub fn broker(&self) -> Option<usize> {
        self.dialled.map(|(broker, _)| broker)
    }

    /// Whether this is its connection.
    pub fn is_on(&self, id: ConnectionId) -> bool {
        self.connection == Some(id)
    }

    /// Whether requests can be sent.
    pub fn is_connected(&self) -> bool {
        self.connected
    }

    /// The number of pending responses.
    pub fn in_flight(&self) -> usize {
        self.pending.len()
    }

    /// The send time and API of the oldest pending request.
    pub fn oldest(&self) -> Option<(SimTime, ApiKey)> {
        self.pending.front().map(|pending| (pending.asked_at, pending.api))
    }

    /// Whether a response has taken longer than `patience`, or connecting longer than [`DIAL_PATIENCE`].
    pub fn is_overdue(&self, patience: Duration, now: SimTime) -> bool {
        let dials = self.connection.is_some() && !self.connected;
        let dialled_at = self.dialled.filter(|_| dials).map(|(_, at)| at);
        dialled_at.is_some_and(|at| now.since(at) > DIAL_PATIENCE)
            || self.oldest().is_some_and(|(asked_at, _)| now.since(asked_at) > patience)
    }

    /// The connection is open, if it is this one.
    pub fn connected(&mut self, id: ConnectionId) -> bool {
        self.connected |= self.is_on(id);
        self.is_on(id)
    }

    /// Sends a request.
    pub fn ask<R: RequestMessage + Into<AnyRequest>>(
        &mut self,
        request: R,
        version: i16,
        about: T,
        context: &mut Context<'_>,
    ) {
        let bytes = self.encode(request.into(), version, context);
        let pending =
            Pending { correlation_id: self.correlation_id, api: R::KEY, version, asked_at: context.now, about };
        self.pending.push_back(pending);
        self.send(bytes, context);
    }

    /// Sends a request that has no response.
    pub fn say<R: RequestMessage + Into<AnyRequest>>(&mut self, request: R, version: i16, context: &mut Context<'_>) {
        let bytes = self.encode(request.into(), version, context);
        self.send(bytes, context);
    }

    /// Sends bytes as they are.
    pub fn send(&mut self, bytes: Bytes, context: &mut Context<'_>) {
        assert!(self.connected, "{} sends before it is connected", self.name);
        let id = self.connection.expect("a connected link has a connection");
        context.actions.push(Action::Send(id, bytes));
    }

    fn encode(&mut self, request: AnyRequest, version: i16, context: &mut Context<'_>) -> Bytes {
        self.correlation_id += 1;
        context.trace.log(context.now, &self.name, || format!("sends {} v{version}", request.key()));
        let frame = request.encode_frame(version, self.correlation_id, Some(&self.name));
        frame.expect("a client sends only what its version can encode").bytes
    }

    /// Decodes a response and returns it with its context. A response that breaks the protocol is a violation.
    pub fn answer(&mut self, id: ConnectionId, frame: &Bytes, context: &mut Context<'_>) -> Option<(T, AnyResponse)> {
        if !self.is_on(id) {
            return None;
        }
        let Some(pending) = self.pending.pop_front() else {
            context.oracle.require(false, "Answers", || format!("{} received a response without a request", self.name));
            return None;
        };
        let Pending { correlation_id, api, version, about, .. } = pending;
        self.failures = 0;
        match AnyResponse::decode_frame(frame, api, version) {
            Ok((answered, response)) if answered == correlation_id => {
                context.trace.log(context.now, &self.name, || format!("receives {api} v{version}"));
                Some((about, response))
            }
            Ok((answered, _)) => {
                let witness = || {
                    format!("{} {api} v{version}: sent correlation id {correlation_id}, received {answered}", self.name)
                };
                context.oracle.require(false, "Answers", witness);
                None
            }
            Err(error) => {
                context.oracle.require(false, "Answers", || format!("{} {api} v{version}: {error}", self.name));
                None
            }
        }
    }

    /// Handles the end of a connection, if it is this one; returns the unanswered requests.
    pub fn closed(&mut self, id: ConnectionId) -> Option<Vec<T>> {
        self.is_on(id).then(|| {
            self.failures += 1;
            self.forget()
        })
    }

    /// Closes the connection and returns the unanswered requests. With `abandon`, sent bytes may still arrive within
    /// that time.
    pub fn hang_up(&mut self, abandon: Option<Duration>, context: &mut Context<'_>) -> Vec<T> {
        if let Some(id) = self.connection {
            context.actions.push(match abandon {
                Some(after) => Action::Abandon(id, after),
                None => Action::Close(id),
            });
        }
        self.forget()
    }

    fn forget(&mut self) -> Vec<T> {
        self.connection = None;
        self.connected = false;
        self.pending.drain(..).map(|pending| pending.about).collect()
    }
}
