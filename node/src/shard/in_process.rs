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
    replies: UnboundedReceiver<Reply>,
}

/// The shard's ends.
#[derive(Default)]
pub(super) struct InProcessConnections(HashMap<ConnectionId, UnboundedSender<Reply>>);

impl InProcessLink {
    /// Connects to one of the data shards, as a node of the cluster.
    pub fn open(shards: &[InboxSender]) -> Self {
        static NEXT_ID: AtomicU64 = AtomicU64::new(FIRST_ID);
        let (id, (sender, replies)) =
            (ConnectionId(NEXT_ID.fetch_add(1, Ordering::Relaxed)), mpsc::unbounded_channel());
        let shard = shards[(id.0 % shards.len() as u64) as usize].clone();
        shard.send(Message::OpenedInProcess(id, sender));
        Self { id, shard, replies }
    }

    /// Sends a whole request frame, length prefix included.
    pub fn send(&self, frame: &Bytes) {
        self.tell(ConnectionInput::Frame(frame.slice(PREFIX_BYTES..), None));
    }

    /// The next response frame, without its length prefix. Reading its records may block.
    ///
    /// # Errors
    /// The shard has closed the connection, or a log cannot be read.
    pub fn poll_receive(&mut self, context: &mut Context<'_>) -> Poll<io::Result<Bytes>> {
        let reply = ready!(self.replies.poll_recv(context))
            .ok_or_else(|| io::Error::other("the broker is starting or stopping"))?;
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
    pub(super) fn open(&mut self, id: ConnectionId, replies: UnboundedSender<Reply>) -> Input {
        self.0.retain(|_, replies| !replies.is_closed());
        self.0.insert(id, replies);
        Input::Connection(id, ConnectionInput::OpenedInProcess)
    }

    /// Sends a response, unless the connection has ended meanwhile.
    pub(super) fn reply(&self, id: ConnectionId, reply: Reply) {
        let _ = self.0.get(&id).map(|replies| replies.send(reply));
    }

    pub(super) fn flow(&mut self, id: ConnectionId, flow: &Flow) {
        if matches!(flow, Flow::Close(_)) {
            self.0.remove(&id);
        }
    }
}
