//! Backpressure on producers: above `queued.max.unsynced.bytes`, produce requests wait in a [fair queue](FairQueue).
//!
//! The limit is freed by fsyncs, follower fetches, transaction verifications and ISR changes, so it must delay none of
//! them. [`is_limited`] is the one place that decides which requests it applies to.
//!
//! Invariants:
//! * The admitted bytes exceed the limit by less than one request, until the shard stops.
//! * The requests of a connection begin in order, so any request waits behind a queued one of its own connection.
//! * A connection with queued requests is paused, and has exactly one entry in the fair queue.
//!
//! Deliberately absent: a bound on the queue. The driver knows its size, and leaves further requests in their sockets.

use std::collections::{BTreeMap, VecDeque};

use highwater_wire::AnyRequest;
use highwater_wire::produce::ACKS_ALL_AT_BASE_OFFSET;

use super::call::Caller;
use super::fair_queue::{FairQueue, QueuePosition};
use super::{Gateway, Sender};
use crate::ids::ConnectionId;
use crate::outbox::Outbox;
use crate::planted::{self, Bug};
use crate::time::Now;

/// The admitted and the queued produce requests of one shard.
pub(super) struct Backpressure {
    admitted_bytes_max: usize,
    admitted_bytes: usize,
    queued_bytes: usize,
    turns: FairQueue<ConnectionId>,
    queues: BTreeMap<ConnectionId, ConnectionQueue>,
}

struct ConnectionQueue {
    position: QueuePosition,
    /// The first one is subject to the limit.
    requests: VecDeque<Queued>,
    /// Whether the client has closed the connection.
    is_closed: bool,
}

/// A request that has its place among the responses, and has not begun.
pub(super) struct Queued {
    pub(super) sender: Sender,
    pub(super) caller: Caller,
    pub(super) request: Box<AnyRequest>,
}

impl Backpressure {
    pub(super) fn new(admitted_bytes_max: u64) -> Self {
        Self {
            admitted_bytes_max: usize::try_from(admitted_bytes_max).unwrap_or(usize::MAX),
            admitted_bytes: 0,
            queued_bytes: 0,
            turns: FairQueue::default(),
            queues: BTreeMap::new(),
        }
    }

    /// Bytes of the admitted and the queued requests.
    pub(super) fn bytes(&self) -> usize {
        self.admitted_bytes + self.queued_bytes
    }

    /// The number of connections with queued requests.
    pub(super) fn waiting_connections(&self) -> usize {
        self.turns.len()
    }

    /// Whether a queued request can be admitted.
    pub(super) fn is_due(&self) -> bool {
        !self.turns.is_empty() && !self.is_full()
    }

    /// Frees the share of a request that is complete or abandoned.
    pub(super) fn release(&mut self, caller: &Caller) {
        self.admitted_bytes -= caller.admitted_bytes;
    }

    /// Whether a connection that its client has closed must be kept until its queued requests have begun. A producer
    /// with `acks=0` may close as soon as it has sent them, and never sends them again.
    pub(super) fn postpone_close(&mut self, id: ConnectionId) -> bool {
        let Some(queue) = self.queues.get_mut(&id) else { return false };
        let has_acks_0 =
            |queued: &Queued| matches!(&*queued.request, AnyRequest::Produce(request) if request.acks == 0);
        queue.is_closed = queue.requests.iter().any(has_acks_0);
        queue.is_closed
    }

    /// Drops the queued requests of a connection.
    pub(super) fn close(&mut self, id: ConnectionId) {
        if let Some(queue) = self.queues.remove(&id) {
            self.turns.remove(queue.position);
            self.queued_bytes -= queue.bytes();
        }
    }

    /// Asserts that the accounts match the queues and the `admitted` bytes of the requests in progress.
    pub(super) fn check(&self, admitted: usize) {
        assert_eq!(admitted, self.admitted_bytes, "the admitted bytes are those of the requests in progress");
        let queued: usize = self.queues.values().map(ConnectionQueue::bytes).sum();
        assert_eq!(queued, self.queued_bytes, "the queued bytes are those of the queued requests");

        assert_eq!(self.turns.len(), self.queues.len(), "each waiting connection has one turn");
        for queue in self.queues.values() {
            assert!(queue.requests.front().is_some_and(is_limited), "only the limit makes a connection wait");
        }
    }

    fn is_full(&self) -> bool {
        self.admitted_bytes >= self.admitted_bytes_max
    }

    fn must_wait(&self, id: ConnectionId, request: &Queued) -> bool {
        // Even below the limit, a new produce request must not overtake those in the fair queue.
        self.queues.contains_key(&id) || is_limited(request) && (self.is_full() || !self.turns.is_empty())
    }

    fn push(&mut self, id: ConnectionId, request: Queued) {
        let bytes = request.caller.memory_bytes;
        self.queued_bytes += bytes;
        let queue = self.queues.entry(id).or_insert_with(|| ConnectionQueue {
            position: self.turns.push(bytes, id),
            requests: VecDeque::new(),
            is_closed: false,
        });
        queue.requests.push_back(request);
    }
}

impl ConnectionQueue {
    fn bytes(&self) -> usize {
        self.requests.iter().map(|queued| queued.caller.memory_bytes).sum()
    }
}

impl Gateway {
    /// Bytes of the requests that wait for admission.
    pub fn queued_request_bytes(&self) -> usize {
        self.backpressure.queued_bytes
    }

    /// Begins a request, or queues it and pauses its connection.
    pub(super) fn admit_or_queue(&mut self, now: Now, id: ConnectionId, request: Queued, out: &mut Outbox) {
        if self.backpressure.must_wait(id, &request) {
            self.backpressure.push(id, request);
            self.connections.get_mut(&id).expect(CONNECTION_EXISTS).hold(true, out);
        } else {
            self.admit(now, request, out);
        }
    }

    /// Begins as many queued requests as the limit allows; all of them when the shard stops.
    pub(super) fn admit_queued(&mut self, now: Now, out: &mut Outbox) {
        while (self.stopping || !self.backpressure.is_full())
            && let Some(id) = self.backpressure.turns.pop()
        {
            self.take_turn(now, id, out);
        }
    }

    /// Begins a connection's first queued request, and those that have waited only for that one.
    fn take_turn(&mut self, now: Now, id: ConnectionId, out: &mut Outbox) {
        let mut queue = self.backpressure.queues.remove(&id).expect("a turn belongs to a queue");
        let unlimited = queue.requests.iter().skip(1).take_while(|request| !is_limited(request)).count();
        for request in queue.requests.drain(..=unlimited) {
            self.backpressure.queued_bytes -= request.caller.memory_bytes;
            self.requests.admission_waits.note(now.mono - request.caller.began);
            self.admit(now, request, out);
        }

        if let Some(next) = queue.requests.front() {
            queue.position = self.backpressure.turns.push(next.caller.memory_bytes, id);
            self.backpressure.queues.insert(id, queue);
        } else if queue.is_closed {
            self.handle_closed(now, &[id].into(), out);
        } else {
            self.connections.get_mut(&id).expect(CONNECTION_EXISTS).hold(false, out);
        }
    }

    fn admit(&mut self, now: Now, mut queued: Queued, out: &mut Outbox) {
        if is_limited(&queued) {
            queued.caller.admitted_bytes = queued.caller.memory_bytes;
            self.backpressure.admitted_bytes += queued.caller.admitted_bytes;
        }
        self.begin(now, queued.sender, queued.caller, *queued.request, out);
    }
}

const CONNECTION_EXISTS: &str = "a queue ends with its connection";

/// Whether a request counts towards the limit, and waits for it.
///
/// The schema registry's conditional appends do not: admitted requests may be waiting for the registry's verdict.
fn is_limited(queued: &Queued) -> bool {
    let AnyRequest::Produce(request) = &*queued.request else { return planted::is(Bug::BackPressureHoldsAll) };
    !(request.acks == ACKS_ALL_AT_BASE_OFFSET && queued.caller.is_node())
}
