//! Requests that wait for a throttle time which their connection has inherited.
//!
//! A client that reconnects would escape the muting of its old connection. So a new connection first waits for what its
//! account owes when it sends its first request. A fetch is answered at once without records, as in Kafka. Any other
//! request is deferred, because no error for it is retried by all clients.
//!
//! Invariants, asserted by [`Deferred::check`]:
//! * The deferred requests have at most [`DEFERRED_REQUEST_BYTES_MAX`], unless there is only one. They do not count as
//!   requests in progress, so that they cannot hold up other clients.

use std::collections::BTreeMap;
use std::time::Duration;

use highwater_wire::{AnyRequest, FetchResponse};

use super::Gateway;
use super::admission::Decoded;
use super::authorization::Denials;
use super::call::{Caller, Completion};
use crate::ids::ConnectionId;
use crate::limits::{DEFERRED_REQUEST_BYTES_MAX, DEFERRED_REQUEST_WAIT_MAX};
use crate::outbox::{CloseReason, Outbox};
use crate::planted::{self, Bug};
use crate::time::Now;

/// What a deferred request takes beside its own bytes, roughly.
const OVERHEAD_BYTES: usize = 1024;

/// The deferred requests of one shard's connections, each connection's in order.
#[derive(Default)]
pub(super) struct Deferred {
    requests: BTreeMap<ConnectionId, Vec<(Caller, Decoded)>>,
    bytes: usize,
}

impl Deferred {
    /// Removes the requests of a connection.
    pub(super) fn take(&mut self, id: ConnectionId) -> Vec<(Caller, Decoded)> {
        let requests = self.requests.remove(&id).unwrap_or_default();
        self.bytes -= requests.iter().map(|(caller, _)| size_of_request(caller)).sum::<usize>();
        requests
    }

    /// Asserts the invariants in the module's documentation.
    pub(super) fn check(&self) {
        let sizes = || self.requests.values().flatten().map(|(caller, _)| size_of_request(caller));
        assert_eq!(sizes().sum::<usize>(), self.bytes, "the deferred bytes are those of the deferred requests");
        assert!(self.bytes <= DEFERRED_REQUEST_BYTES_MAX || sizes().count() == 1, "deferred requests are bounded");
    }
}

impl Gateway {
    /// Serves a request, unless its connection has to wait first.
    pub(super) fn serve_or_defer(
        &mut self,
        now: Now,
        id: ConnectionId,
        caller: Caller,
        request: Decoded,
        out: &mut Outbox,
    ) {
        let wait = self.throttle.inherited_wait(now.mono, self.image.access(), id, &caller);
        let is_behind = self.deferred.requests.contains_key(&id);
        if wait.is_zero() && !is_behind || planted::is(Bug::QuotaEndsWithConnection) {
            return self.serve(now, id, caller, request, out);
        }

        if is_full_fetch(&request) && !is_behind {
            let sender = self.take_slot(id, &caller, out);
            return self.finish(
                now,
                sender,
                &caller,
                Completion::of(FetchResponse::default()),
                Denials::default(),
                out,
            );
        }

        let bytes = self.deferred.bytes + size_of_request(&caller);
        if bytes > DEFERRED_REQUEST_BYTES_MAX && self.deferred.bytes > 0 {
            self.deferred.take(id);
            return self.close(id, CloseReason::Throttled, out);
        }

        self.deferred.bytes = bytes;
        self.throttle_client(now.mono, id, &caller, wait.min(DEFERRED_REQUEST_WAIT_MAX), out);
        self.deferred.requests.entry(id).or_default().push((caller, request));
    }

    /// Serves the deferred requests of a connection that is no longer muted.
    pub(super) fn serve_deferred(&mut self, now: Now, id: ConnectionId, out: &mut Outbox) {
        for (caller, request) in self.deferred.take(id) {
            let Some(connection) = self.connections.get(&id).filter(|connection| connection.is_open()) else { return };
            // The throttle time is not part of the request's latency.
            let caller = Caller { began: now.mono, read: Duration::ZERO, is_behind: connection.is_waiting(), ..caller };
            self.serve(now, id, caller, request, out);
        }
    }
}

/// Whether an empty response means "throttled" to the client. Within a fetch session it would mean "unchanged".
fn is_full_fetch(request: &Decoded) -> bool {
    matches!(request, Decoded::Request(request) if matches!(&**request, AnyRequest::Fetch(it) if it.session_epoch <= 0))
}

fn size_of_request(caller: &Caller) -> usize {
    caller.memory_bytes + OVERHEAD_BYTES
}
