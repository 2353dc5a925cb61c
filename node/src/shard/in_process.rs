//! Connections from services in this process to a shard. They need no listener, so they work on any broker.

use std::collections::HashMap;
use std::io;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use highwater_core::Input;
use highwater_core::ids::ConnectionId;
use highwater_core::outbox::{ConnectionInput, Flow, Part, Reply};
use tokio::sync::mpsc::{self, UnboundedReceiver, UnboundedSender};

use super::inbox::{InboxSender, Message};

/// The acceptor counts its ids up from 0, and never gets here.
const FIRST_ID: u64 = 1 << 62;

/// The bytes of a frame's length prefix.
const PREFIX_BYTES: usize = 4;

/// The service's end of a connection. Dropping it closes the connection.
///
/// Its queues are unbounded, since a client has only a few requests in flight.
#[derive(Debug)]
pub struct InProcessLink {
    id: ConnectionId,
    shard: InboxSender,
    replies: UnboundedReceiver<Delivery>,
    /// While the shard has paused the connection, as for a quota: the frames that wait.
    unsent: Option<Vec<Bytes>>,
}

/// What a shard sends to a service.
#[derive(Debug)]
pub enum Delivery {
    /// A response.
    Reply(Reply),
    /// Whether the service must stop sending.
    Paused(bool),
}

/// The shard's ends.
#[derive(Default)]
pub(super) struct InProcessConnections(HashMap<ConnectionId, UnboundedSender<Delivery>>);

impl InProcessLink {
    /// Connects to one of the data shards, as a node of the cluster.
    pub fn open(shards: &[InboxSender]) -> Self {
        static NEXT_ID: AtomicU64 = AtomicU64::new(FIRST_ID);
        let (id, (sender, replies)) =
            (ConnectionId(NEXT_ID.fetch_add(1, Ordering::Relaxed)), mpsc::unbounded_channel());
        let shard = shards[(id.0 % shards.len() as u64) as usize].clone();
        shard.send(Message::OpenedInProcess(id, sender));
        Self { id, shard, replies, unsent: None }
    }

    /// Sends a whole request frame, length prefix included.
    pub fn send(&mut self, frame: Bytes) {
        match &mut self.unsent {
            Some(unsent) => unsent.push(frame),
            None => self.tell(ConnectionInput::Frame(frame.slice(PREFIX_BYTES..), None)),
        }
    }

    /// The next response frame, without its length prefix. Reading its records may block.
    ///
    /// # Errors
    /// The shard has closed the connection, or a log cannot be read.
    pub fn poll_receive(&mut self, context: &mut Context<'_>) -> Poll<io::Result<Bytes>> {
        let reply = loop {
            match ready!(self.replies.poll_recv(context)) {
                Some(Delivery::Reply(reply)) => break reply,
                Some(Delivery::Paused(true)) => _ = self.unsent.get_or_insert_default(),
                Some(Delivery::Paused(false)) => self.unsent.take().into_iter().flatten().for_each(|it| self.send(it)),
                None => return Poll::Ready(Err(io::Error::other("the broker has closed the connection"))),
            }
        };
        let mut frame = Vec::new();
        for part in reply.parts {
            match part {
                Part::Bytes(bytes) => frame.extend_from_slice(&bytes),
                Part::File(slice) => frame.extend_from_slice(&slice.read()?),
            }
        }
        Poll::Ready(Ok(Bytes::from(frame).slice(PREFIX_BYTES..)))
    }

    fn tell(&self, input: ConnectionInput) {
        self.shard.send(Message::Input(Input::Connection(self.id, input)));
    }
}

impl Drop for InProcessLink {
    fn drop(&mut self) {
        self.tell(ConnectionInput::Closed);
    }
}

impl InProcessConnections {
    /// Whether a connection is of this kind.
    pub(super) fn has_kind_of(id: ConnectionId) -> bool {
        id.0 >= FIRST_ID
    }

    /// Returns the machine's input for a new connection.
    pub(super) fn open(&mut self, id: ConnectionId, replies: UnboundedSender<Delivery>) -> Input {
        self.0.retain(|_, replies| !replies.is_closed());
        self.0.insert(id, replies);
        Input::Connection(id, ConnectionInput::OpenedInProcess)
    }

    /// Does nothing if the connection has ended meanwhile.
    pub(super) fn deliver(&self, id: ConnectionId, delivery: Delivery) {
        let _ = self.0.get(&id).map(|replies| replies.send(delivery));
    }

    pub(super) fn flow(&mut self, id: ConnectionId, flow: &Flow) {
        match flow {
            Flow::Pause | Flow::Resume => self.deliver(id, Delivery::Paused(*flow == Flow::Pause)),
            Flow::Authenticated | Flow::FromNode | Flow::AllowIdle(_) | Flow::PreferShard(_) => {}
            Flow::Close(_) => _ = self.0.remove(&id),
        }
    }
}
