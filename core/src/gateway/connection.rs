//! One client connection. Responses are sent in request order, whatever order they complete in. Only the
//! responses to another broker's multiplexed requests are sent as soon as they are ready.
//!
//! Invariants, asserted by [`Connection::check`]:
//! * The first slot of the queue is never ready: it would have been sent.
//! * A connection that exceeds its limits on requests in progress, or that the gateway holds or has muted, is paused.

use std::collections::VecDeque;
use std::net::IpAddr;

use highwater_security::sasl::Identity;

use super::audit::History;
use super::authorization::ForwardedFor;
use super::handover::Locality;
use crate::ids::ConnectionId;
use crate::limits;
use crate::outbox::{CloseReason, Flow, Outbox, Reply};
use crate::time::Instant;

/// A place in the order of a connection's responses.
#[derive(Clone, Copy, Debug)]
pub(super) enum Slot {
    /// After the responses with lower numbers.
    Ordered(u64),
    /// As soon as the response is ready.
    Multiplexed { request_bytes: usize },
}

/// A connection and its unanswered requests.
#[derive(Debug)]
pub(super) struct Connection {
    pub(super) id: ConnectionId,
    /// The listener that accepted it, which determines the addresses advertised to the client.
    pub(super) listener: usize,
    /// The client's address.
    pub(super) peer: IpAddr,
    /// The addresses of the caller for whom the client connects.
    pub(super) forwarded_for: ForwardedFor,
    /// `None` for a connection within the process.
    pub(super) accepted_at: Option<Instant>,
    /// The client's identity; `None` if SASL determines it.
    pub(super) identity: Option<Identity>,
    /// Whether a node acts for that identity, after ActAs.
    pub(super) has_agent: bool,
    /// Whether it came through the listener between nodes, and has sent no IdentifyBroker.
    pub(super) is_unidentified: bool,
    pub(super) history: History,
    pub(super) locality: Locality,
    /// Until when its batches may follow one that the gateway has rejected.
    pub(super) follows_rejection_until: Instant,
    /// The slot number of the front of `queue`.
    first: u64,
    queue: VecDeque<Pending>,
    /// The number of unanswered multiplexed requests.
    multiplexed_requests: usize,
    multiplexed_bytes: usize,
    bytes_in_progress: usize,
    paused: bool,
    /// Not to be read until its queued produce requests are admitted.
    held: bool,
    /// Not to be read until all its requests are answered.
    draining: bool,
    /// Not to be read until its client has paused for a quota.
    muted: bool,
    closing: Option<CloseReason>,
}

#[derive(Debug)]
struct Pending {
    request_bytes: usize,
    state: State,
}

#[derive(Debug)]
enum State {
    Waiting,
    Answered(Reply),
    /// Done, and the protocol wants no response (`acks=0`).
    Silent,
}

impl Connection {
    pub(super) fn new(id: ConnectionId, listener: usize, peer: IpAddr) -> Self {
        Self {
            id,
            listener,
            peer,
            forwarded_for: ForwardedFor::default(),
            identity: None,
            has_agent: false,
            is_unidentified: false,
            accepted_at: None,
            history: History::default(),
            locality: Locality::default(),
            follows_rejection_until: Instant::default(),
            first: 0,
            queue: VecDeque::new(),
            multiplexed_requests: 0,
            multiplexed_bytes: 0,
            bytes_in_progress: 0,
            paused: false,
            held: false,
            draining: false,
            muted: false,
            closing: None,
        }
    }

    /// Whether requests are still taken.
    pub(super) fn is_open(&self) -> bool {
        self.closing.is_none()
    }

    /// Whether a request is unanswered.
    pub(super) fn is_waiting(&self) -> bool {
        !self.queue.is_empty() || self.multiplexed_requests > 0
    }

    /// Whether it only waits for its client's next request.
    pub(super) fn is_idle(&self) -> bool {
        self.is_open() && !self.paused && !self.is_waiting()
    }

    /// Records a request of `bytes` bytes; pauses the connection when it has too much in progress.
    pub(super) fn begin(&mut self, bytes: usize, out: &mut Outbox) -> Slot {
        let slot = Slot::Ordered(self.first + self.queue.len() as u64);
        self.queue.push_back(Pending { request_bytes: bytes, state: State::Waiting });
        self.bytes_in_progress += bytes;
        self.adjust_flow(out);
        slot
    }

    /// As [`Self::begin`], for a request whose response may overtake others.
    pub(super) fn begin_multiplexed(&mut self, bytes: usize, out: &mut Outbox) -> Slot {
        self.multiplexed_requests += 1;
        self.multiplexed_bytes += bytes;
        self.bytes_in_progress += bytes;
        self.adjust_flow(out);
        Slot::Multiplexed { request_bytes: bytes }
    }

    /// Bytes of the unanswered requests.
    pub(super) fn bytes_in_progress(&self) -> usize {
        self.bytes_in_progress
    }

    /// Pauses or resumes reading, for backpressure.
    pub(super) fn hold(&mut self, held: bool, out: &mut Outbox) {
        self.held = held;
        self.adjust_flow(out);
    }

    /// Pauses reading until all requests in progress have their responses.
    pub(super) fn pause_until_idle(&mut self, out: &mut Outbox) {
        self.draining = true;
        self.adjust_flow(out);
    }

    /// Pauses or resumes reading, for a quota.
    pub(super) fn mute(&mut self, muted: bool, out: &mut Outbox) {
        self.muted = muted;
        self.adjust_flow(out);
    }

    /// Completes a request; `None` if the protocol has no response.
    pub(super) fn finish(&mut self, slot: Slot, reply: Option<Reply>, out: &mut Outbox) {
        match slot {
            Slot::Ordered(number) => {
                let index = number.checked_sub(self.first).expect("a request is answered once");
                let pending = self.queue.get_mut(index as usize).expect("slots are given out in order");
                assert!(matches!(pending.state, State::Waiting), "a request is answered once");
                pending.state = reply.map_or(State::Silent, State::Answered);
            }
            Slot::Multiplexed { request_bytes } => {
                self.multiplexed_requests -= 1;
                self.multiplexed_bytes -= request_bytes;
                self.bytes_in_progress -= request_bytes;
                out.replies.extend(reply.map(|reply| (self.id, reply)));
            }
        }

        self.send_ready(out);
    }

    /// Takes no more requests; closes once all that came before are answered.
    pub(super) fn close(&mut self, reason: CloseReason, out: &mut Outbox) {
        if self.closing.is_none() {
            self.closing = Some(reason);
            self.maybe_close(out);
        }
    }

    fn send_ready(&mut self, out: &mut Outbox) {
        while let Some(pending) = self.queue.pop_front_if(|pending| !matches!(pending.state, State::Waiting)) {
            self.first += 1;
            self.bytes_in_progress -= pending.request_bytes;
            if let State::Answered(reply) = pending.state {
                out.replies.push((self.id, reply));
            }
        }

        self.adjust_flow(out);
        if self.closing.is_some() {
            self.maybe_close(out);
        }
    }

    /// Pauses or resumes reading. A paused connection resumes only at half of its limits, so that it does not flap.
    fn adjust_flow(&mut self, out: &mut Outbox) {
        self.draining &= self.is_waiting();
        let must_pause = self.held || self.draining || self.muted || self.is_over(if self.paused { 2 } else { 1 });
        if must_pause != self.paused {
            self.paused = must_pause;
            out.flow.push((self.id, if must_pause { Flow::Pause } else { Flow::Resume }));
        }
    }

    fn maybe_close(&self, out: &mut Outbox) {
        if let Some(reason) = self.closing.as_ref().filter(|_| !self.is_waiting()) {
            out.flow.push((self.id, Flow::Close(reason.clone())));
        }
    }

    /// Whether the requests in progress exceed one of the connection's limits, divided by `part`.
    fn is_over(&self, part: usize) -> bool {
        self.queue.len() > limits::CONNECTION_REQUESTS_MAX / part
            || self.multiplexed_requests > limits::MULTIPLEXED_REQUESTS_MAX / part
            || self.bytes_in_progress > limits::CONNECTION_REQUEST_BYTES_MAX / part
    }

    /// Asserts the invariants in the module's documentation.
    pub(super) fn check(&self) {
        let first = self.queue.front();
        assert!(first.is_none_or(|pending| matches!(pending.state, State::Waiting)), "ready answers are sent");
        assert!(self.paused || !(self.held || self.muted || self.is_over(1)), "a connection over its limit is paused");
        let bytes: usize = self.queue.iter().map(|pending| pending.request_bytes).sum();
        assert_eq!(
            bytes + self.multiplexed_bytes,
            self.bytes_in_progress,
            "bytes in progress are those of the requests"
        );
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use bytes::Bytes;

    use super::*;
    use crate::outbox::Part;

    fn reply(text: &'static str) -> Option<Reply> {
        Some(vec![Part::Bytes(Bytes::from_static(text.as_bytes()))].into())
    }

    fn sent(out: &mut Outbox) -> String {
        let parts = out.replies.drain(..).flat_map(|(_, reply)| reply.parts);
        let text = parts.map(|part| match part {
            Part::Bytes(bytes) => String::from_utf8(bytes.to_vec()).unwrap(),
            Part::File(_) => unreachable!("these replies hold no slices"),
        });
        text.collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn answers_leave_in_the_order_of_their_requests() {
        let mut out = Outbox::default();
        let mut connection = Connection::new(ConnectionId(1), 0, Ipv4Addr::LOCALHOST.into());
        let slots: Vec<Slot> = (0..4).map(|_| connection.begin(10, &mut out)).collect();
        connection.finish(slots[2], reply("c"), &mut out);
        connection.finish(slots[1], None, &mut out);
        assert_eq!(sent(&mut out), "");
        connection.finish(slots[0], reply("a"), &mut out);
        assert_eq!(sent(&mut out), "a c");
        connection.finish(slots[3], reply("d"), &mut out);
        assert_eq!(sent(&mut out), "d");
        connection.check();
    }

    #[test]
    fn a_connection_with_too_much_in_progress_is_paused_until_half_is_answered() {
        let mut out = Outbox::default();
        let mut connection = Connection::new(ConnectionId(1), 0, Ipv4Addr::LOCALHOST.into());
        let slots: Vec<Slot> = (0..=limits::CONNECTION_REQUESTS_MAX).map(|_| connection.begin(1, &mut out)).collect();
        assert_eq!(out.flow, [(ConnectionId(1), Flow::Pause)]);
        out.flow.clear();
        for &slot in &slots[..limits::CONNECTION_REQUESTS_MAX / 2] {
            connection.finish(slot, None, &mut out);
        }
        assert_eq!(out.flow, []);
        connection.finish(slots[limits::CONNECTION_REQUESTS_MAX / 2], None, &mut out);
        assert_eq!(out.flow, [(ConnectionId(1), Flow::Resume)]);
        connection.check();
    }

    #[test]
    fn multiplexed_requests_wait_for_no_other_and_have_a_limit_of_their_own() {
        let mut out = Outbox::default();
        let mut connection = Connection::new(ConnectionId(1), 0, Ipv4Addr::LOCALHOST.into());
        connection.begin(1, &mut out);
        (1..limits::MULTIPLEXED_REQUESTS_MAX).for_each(|_| _ = connection.begin_multiplexed(1, &mut out));
        let last = connection.begin_multiplexed(1, &mut out);
        connection.finish(last, reply("a"), &mut out);
        assert_eq!((sent(&mut out).as_str(), &out.flow[..]), ("a", &[][..]));
        (0..2).for_each(|_| _ = connection.begin_multiplexed(1, &mut out));
        assert_eq!(out.flow, [(ConnectionId(1), Flow::Pause)]);
        connection.check();
    }

    #[test]
    fn a_held_connection_is_paused_until_it_is_let_go() {
        let mut out = Outbox::default();
        let mut connection = Connection::new(ConnectionId(1), 0, Ipv4Addr::LOCALHOST.into());
        connection.hold(true, &mut out);
        let slot = connection.begin(1, &mut out);
        connection.finish(slot, None, &mut out);
        assert_eq!(out.flow, [(ConnectionId(1), Flow::Pause)]);
        connection.hold(false, &mut out);
        assert_eq!(out.flow[1..], [(ConnectionId(1), Flow::Resume)]);
        connection.check();
    }

    #[test]
    fn a_closing_connection_answers_what_came_before() {
        let mut out = Outbox::default();
        let mut connection = Connection::new(ConnectionId(1), 0, Ipv4Addr::LOCALHOST.into());
        let slot = connection.begin(1, &mut out);
        connection.close(CloseReason::Stopping, &mut out);
        assert!(!connection.is_open() && out.flow.is_empty());
        connection.finish(slot, reply("a"), &mut out);
        assert_eq!(sent(&mut out), "a");
        assert_eq!(out.flow, [(ConnectionId(1), Flow::Close(CloseReason::Stopping))]);
    }
}
