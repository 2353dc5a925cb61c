//! The memory of clients' large requests that wait: long polls, joins, and those that another shard works on.
//!
//! Nothing waits for this budget, since its holders may wait for minutes, or for each other as in a rebalance. When it
//! is exceeded, the connection of the oldest is closed. So a client cannot keep another's request from being served.
//!
//! Invariants:
//! * After each frame, the counted calls have at most the capacity together, unless there is only one.
//! * A counted call is in progress, and its client is connected.
//!
//! Deliberately absent: produce requests, which `backpressure` limits, and the requests of nodes.

use std::collections::BTreeMap;

use super::call::CallId;
use super::work::Work;
use super::{Call, Gateway, Sender};
use crate::event::Event;
use crate::outbox::{CloseReason, Outbox};
use crate::time::Now;

/// The memory of a waiting request's rows, as a multiple of their [expanded size](highwater_wire::decoder). The gateway
/// has each row, and so has the shard that it has asked.
pub(super) const ROW_COPIES: usize = 2;

/// What a request may hold outside the budgets, like a connection's buffers.
const UNCOUNTED_BYTES_MAX: usize = 64 * 1024;

/// The counted calls of one shard.
pub(super) struct WaitingCalls {
    capacity: usize,
    bytes: usize,
    /// The bytes of each call, oldest first.
    by_call: BTreeMap<CallId, usize>,
}

impl WaitingCalls {
    pub(super) fn new(capacity: usize) -> Self {
        Self { capacity, bytes: 0, by_call: BTreeMap::new() }
    }

    /// The memory of the counted calls.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Counts a call that has begun, if the budget applies to it.
    pub(super) fn maybe_insert(&mut self, id: CallId, call: &Call) {
        if call.caller.is_node() || matches!(call.work, Work::Produce(_)) {
            return;
        }

        // A fetch that names no partition still has a row for each one of its session.
        let fetched_bytes = if let Work::Fetch(fetch) = &call.work { fetch.expanded_bytes() } else { 0 };
        let bytes = call.caller.memory_bytes.max(memory_bytes(call.caller.request_bytes, fetched_bytes));
        if bytes > UNCOUNTED_BYTES_MAX {
            self.bytes += bytes;
            self.by_call.insert(id, bytes);
        }
    }

    /// Frees the share of a call that is complete or abandoned.
    pub(super) fn remove(&mut self, id: CallId) {
        self.bytes -= self.by_call.remove(&id).unwrap_or(0);
    }

    /// Asserts that the account matches the calls in progress.
    pub(super) fn check(&self, calls: &BTreeMap<CallId, Box<Call>>) {
        assert_eq!(self.by_call.values().sum::<usize>(), self.bytes, "the waiting bytes are those of the calls");
        for id in self.by_call.keys() {
            let is_connected = calls.get(id).is_some_and(|call| matches!(call.sender, Sender::Connection(..)));
            assert!(is_connected, "a call is counted only while its client waits");
        }
    }

    fn next_to_evict(&self) -> Option<CallId> {
        let is_exceeded = self.bytes > self.capacity && self.by_call.len() > 1;
        if is_exceeded { self.by_call.keys().next().copied() } else { None }
    }
}

impl Gateway {
    /// Closes the connections of the oldest waiting calls, until the others fit the budget.
    pub(super) fn evict_waiting(&mut self, now: Now, out: &mut Outbox) {
        while let Some(id) = self.waiting.next_to_evict() {
            let call = &self.calls[&id];
            let Sender::Connection(connection, _) = call.sender else {
                unreachable!("only clients' calls are counted")
            };
            let reason = CloseReason::Evicted(call.caller.api);

            out.events.push(Event::ConnectionClosed { connection, reason: reason.clone() });
            self.disconnect(now, &[connection].into(), &reason, out);
        }
    }
}

/// The memory that a request holds while it waits. An ordinary one counts as its frame.
pub(super) fn memory_bytes(frame_len: usize, expanded_bytes: usize) -> usize {
    frame_len + (ROW_COPIES * expanded_bytes).saturating_sub(UNCOUNTED_BYTES_MAX)
}
