//! What a shard's loop and the task of one of its connections share.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::task::Waker;
use std::time::Duration;

use highwater_client::tls::RevocationCheck;
use highwater_core::outbox::{CloseReason, Flow, ReleasedConnection, Reply};
use tokio::time::Instant;

use super::backlog::Backlog;
use super::budget::Reservation;
use super::handover::{Departure, Handover, Placement};
use super::pipeline::Pipeline;
use super::unsent::{ResponseBudget, UnsentResponses};
use super::writer::Writer;

/// One connection, as its shard's loop sees it.
#[derive(Debug)]
pub struct Link {
    pub(super) writer: RefCell<Writer>,
    pub(super) pipeline: RefCell<Pipeline>,
    pub(super) unsent: RefCell<UnsentResponses>,
    pub(super) paused: Cell<bool>,
    /// Whether the client has authenticated, or need not.
    pub(super) is_authenticated: Cell<bool>,
    /// Whether it came through the inter-node listener, or has identified itself as a broker.
    pub(super) is_from_node: Cell<bool>,
    pub(super) closing: RefCell<Option<Closing>>,
    /// When a byte last came or went.
    pub(super) active_at: Cell<Instant>,
    /// How much longer than other connections it may be idle.
    idle_allowance: Cell<Duration>,
    /// The memory for the frame in progress, if that needs a reservation.
    pub(super) reservation: RefCell<Option<Reservation>>,
    task: RefCell<Option<Waker>>,
    /// Present if the peer has presented a certificate.
    revocation: RefCell<Option<RevocationCheck>>,
    placement: Placement,
    pub(super) handover: RefCell<Option<Handover>>,
}

/// Why the broker closes a connection.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Closing {
    /// The core requested it; queued responses are sent first.
    #[error("{0}")]
    Core(CloseReason),
    /// Nothing has moved for `connections.max.idle.ms`.
    #[error("idle for longer than connections.max.idle.ms")]
    Idle,
    /// Other connections are waiting for the memory that its unfinished request holds.
    #[error("a large request is arriving too slowly while other requests wait for memory")]
    Slow,
    /// Other connections need the memory that its responses hold.
    #[error("the client does not read its responses, and others need their memory")]
    Unread,
    /// A response that the peer has not read keeps the disk space of a deleted segment.
    #[error("an unread response holds a deleted segment")]
    HoldsDeletedFile,
    /// The peer's node key was removed from the roster, or the truststore has revoked its certificate.
    #[error("the peer's certificate or node key was revoked")]
    Revoked,
}

impl Link {
    /// A connection on which nothing has happened yet.
    pub fn new(
        is_authenticated: bool,
        revocation: Option<RevocationCheck>,
        backlog: Rc<Backlog>,
        responses: ResponseBudget,
        placement: Placement,
    ) -> Self {
        Self {
            writer: RefCell::new(Writer::new(backlog)),
            pipeline: RefCell::default(),
            unsent: RefCell::new(UnsentResponses::new(responses)),
            paused: Cell::new(false),
            is_authenticated: Cell::new(is_authenticated),
            is_from_node: Cell::new(false),
            closing: RefCell::new(None),
            active_at: Cell::new(Instant::now()),
            idle_allowance: Cell::default(),
            reservation: RefCell::new(None),
            task: RefCell::new(None),
            revocation: RefCell::new(revocation),
            placement,
            handover: RefCell::new(None),
        }
    }

    /// Queues a response.
    pub fn reply(&self, reply: Reply) {
        self.pipeline.borrow_mut().handle_response(reply.answered.map(|answered| answered.api));
        // No client's responses may cost a follower its connection.
        if !self.is_from_node.get() {
            self.unsent.borrow_mut().push(&reply, self.task.borrow().as_ref().unwrap_or(Waker::noop()));
        }
        self.writer.borrow_mut().push(reply);
        self.wake();
    }

    /// Changes how the connection is read.
    pub fn flow(&self, flow: Flow) {
        match flow {
            Flow::Pause => self.paused.set(true),
            Flow::Resume => self.paused.set(false),
            Flow::Authenticated => self.is_authenticated.set(true),
            Flow::FromNode => self.is_from_node.set(true),
            Flow::AllowIdle(allowance) => return self.idle_allowance.set(allowance),
            Flow::PreferShard(shard) => {
                if self.handover.borrow().is_none() {
                    self.handover.replace(self.placement.try_other(shard).map(Handover::Proposed));
                }
            }
            Flow::Close(reason) => {
                self.closing.borrow_mut().get_or_insert(Closing::Core(reason));
            }
        }
        self.wake();
    }

    /// Handles the gateway's response to a requested handover. Without a state, the connection stays.
    pub fn handle_released(&self, state: Option<Box<dyn ReleasedConnection>>) {
        let Some(Handover::Requested(placement)) = self.handover.take() else {
            unreachable!("a gateway releases a connection only on request")
        };
        self.handover.replace(state.map(|state| Handover::Released(Departure { placement, state })));
        self.wake();
    }

    /// Removes the revocation check of a connection that leaves for another shard.
    pub fn take_revocation(&self) -> Option<RevocationCheck> {
        self.revocation.take()
    }

    /// Closes the connection if nothing has moved on it since `limit`.
    pub fn close_if_idle_since(&self, limit: Instant) {
        if self.active_at.get() + self.idle_allowance.get() < limit {
            self.close_now(Closing::Idle);
        }
    }

    /// Closes the connection if it has held memory since `limit` that others wait for.
    pub fn close_if_slow_since(&self, limit: Instant) {
        if self.reservation.borrow().as_ref().is_some_and(|reservation| reservation.blocks_others_since(limit)) {
            self.close_now(Closing::Slow);
        }
    }

    /// Closes the connection if its responses hold a file that was deleted at least `age` ago.
    pub fn close_if_holding_file_removed_for(&self, age: Duration) {
        if self.writer.borrow().holds_file_removed_for(age) {
            self.close_now(Closing::HoldsDeletedFile);
        }
    }

    /// Closes the connection if the peer was revoked.
    pub fn close_if_revoked(&self) {
        if self.revocation.borrow().as_ref().is_some_and(RevocationCheck::is_revoked) {
            self.close_now(Closing::Revoked);
        }
    }

    fn close_now(&self, why: Closing) {
        *self.closing.borrow_mut() = Some(why);
        self.wake();
    }

    pub(super) fn register(&self, waker: &Waker) {
        let mut task = self.task.borrow_mut();
        match &mut *task {
            Some(known) => known.clone_from(waker),
            None => *task = Some(waker.clone()),
        }
    }

    fn wake(&self) {
        if let Some(task) = &*self.task.borrow() {
            task.wake_by_ref();
        }
    }
}
