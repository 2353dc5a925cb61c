//! One client connection: reads frames for the shard's machine, and writes responses.
//!
//! A connection is one task on its shard's thread. It makes no decisions about requests. It only stops reading when the
//! core pauses it, when the client does not read its responses, when the shard's frame queue is full, or when its
//! frame has to wait for memory, or when too much waits for an earlier response.
//!
//! Invariants:
//! * A connection between frames holds no buffer: all connections of a shard share one. With TLS, rustls keeps 4 KiB.
//! * One turn of the task reads at most `BYTES_PER_TURN`.
//! * A frame that holds a reservation is read to its end even during a pause, since others may wait for its memory.
//! * The machine receives `Opened` or `Adopt` first, and `Closed` last unless the connection moves to another shard.

mod backlog;
mod budget;
mod handover;
mod handshake;
mod link;
mod pipeline;
mod read_ahead;
mod stream;
mod times;
mod unsent;
mod wire;
mod writer;

use std::cell::RefCell;
use std::future::poll_fn;
use std::io;
use std::rc::Rc;
use std::task::{Context, Poll, ready};

use bytes::{Bytes, BytesMut};
use highwater_core::gateway::{FrameError, FrameReader};
use highwater_core::ids::ConnectionId;
use highwater_core::outbox::ConnectionInput;
use highwater_wire::ApiKey;
use tokio::time::Instant;

pub use self::backlog::Backlog;
pub use self::budget::FrameBudgets;
use self::budget::Reservation;
use self::handover::Handover;
pub use self::handover::{ConnectionCounts, Departure};
pub use self::handshake::{Established, HandshakeError, HandshakeOutcome, accept_tls};
pub use self::link::{Closing, Link};
pub use self::stream::Stream;
pub use self::times::SocketTimes;
pub use self::unsent::{ResponseBudget, memory_of};
use crate::host::SendError;
use crate::limits::ConnectionPermit;
use crate::shard::FrameQueue;

/// Bytes that one connection may read before others have their turn.
const BYTES_PER_TURN: usize = 1024 * 1024;
/// Unsent response bytes beyond which a connection is not read (backpressure).
const UNSENT_BYTES_MAX: u64 = 4 * 1024 * 1024;
/// Bodies that lack at least this much are read into their own buffer.
const DIRECT_BYTES_MIN: usize = 32 * 1024;
/// With TLS, all of a frame after so many bytes is.
const TLS_HEAD_BYTES: usize = 2 * 1024;
/// The buffer that all connections of a shard read into.
const SCRATCH_BYTES: usize = 64 * 1024;
/// After a large frame, one part in so many of the next is copied from that buffer. The rest is read in place.
const COPIED_ONE_IN: usize = 12;
/// The length prefix and the API key of a frame, which determine its budget.
const HEAD_BYTES: usize = 6;

/// The read buffer of a shard.
pub type Scratch = Rc<RefCell<Box<[u8]>>>;

/// A read buffer for one shard.
pub fn scratch() -> Scratch {
    Rc::new(RefCell::new(vec![0; SCRATCH_BYTES].into_boxed_slice()))
}

/// How a connection ended.
#[derive(Debug, thiserror::Error)]
pub enum Ended {
    /// The client closed it.
    #[error("closed by the client")]
    ByClient,
    /// This side closed it.
    #[error(transparent)]
    Here(#[from] Closing),
    /// It sent a frame that cannot be read.
    #[error(transparent)]
    BadFrame(#[from] FrameError),
    /// The network failed.
    #[error(transparent)]
    Io(#[from] io::Error),
    /// A response could not be sent.
    #[error(transparent)]
    Send(#[from] SendError),
}

/// The task's side of a connection.
#[derive(Debug)]
pub struct Connection {
    /// Its id.
    pub id: ConnectionId,
    /// Its bytes.
    pub stream: Stream,
    /// The frame in progress.
    pub reader: FrameReader,
    /// What it shares with the shard's loop.
    pub link: Rc<Link>,
    /// Where its frames go.
    pub frames: Rc<FrameQueue>,
    /// What it reads into.
    pub scratch: Scratch,
    /// Its slot under the connection limits, if they apply.
    pub permit: Option<ConnectionPermit>,
    /// The memory budgets for frames.
    pub budgets: FrameBudgets,
    /// Whether its latest frame is a produce request.
    pub is_producing: bool,
    /// The length of its latest whole frame.
    pub last_frame_len: usize,
    /// When the first byte of the frame in progress was read.
    pub frame_since: Option<highwater_core::time::Instant>,
    /// The clock and the send latency histograms.
    pub times: Rc<SocketTimes>,
}

impl Connection {
    /// Serves the connection until it ends or leaves for another shard. `first` holds the bytes that were already read.
    pub async fn run(&mut self, first: BytesMut) -> Result<Departure, Ended> {
        let taken = self.take(&first);
        drop(first);
        let outcome = match taken {
            Ok(()) => poll_fn(|cx| self.poll(cx)).await,
            Err(error) => Err(error.into()),
        };
        if outcome.is_err() {
            self.end_pipeline();
            self.frames.push(self.id, ConnectionInput::Closed);
        }
        outcome
    }

    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Result<Departure, Ended>> {
        self.link.register(cx.waker());
        if self.link.is_from_node.get() {
            self.permit = None;
        }
        let outcome = ready!(self.poll_serve(cx));
        if matches!(outcome, Err(Ended::Send(SendError::Socket(_)))) && self.link.closing.borrow().is_none() {
            // The client has left, but its last writes may still be in the socket.
            self.end_pipeline();
            let _ = self.poll_read_turn(cx);
        }
        if outcome.is_err() {
            self.stream.send_close_notify(cx);
        }
        Poll::Ready(outcome)
    }

    fn poll_serve(&mut self, cx: &mut Context<'_>) -> Poll<Result<Departure, Ended>> {
        let sent = self.poll_send(cx)?;
        if self.link.unsent.borrow().is_evicted() {
            return Poll::Ready(Err(Closing::Unread.into()));
        }
        if let Some(closing) = &*self.link.closing.borrow() {
            let may_flush = matches!(closing, Closing::Core(_));
            if may_flush && sent.is_pending() {
                return Poll::Pending;
            }
            return Poll::Ready(Err(closing.clone().into()));
        }
        self.pass_on_due();
        if let Some(departure) = ready!(self.poll_handover(sent.is_ready())) {
            return Poll::Ready(Ok(departure));
        }
        self.poll_read_turn(cx).map(Err)
    }

    /// Reads for one turn of the task. It is ready when the connection has ended.
    fn poll_read_turn(&mut self, cx: &mut Context<'_>) -> Poll<Ended> {
        let mut read = 0;
        while self.may_read(cx) {
            match ready!(self.poll_read(cx)) {
                Ok(len) => read += len,
                Err(ended) => return Poll::Ready(ended),
            }
            self.link.active_at.set(Instant::now());
            if read >= BYTES_PER_TURN {
                cx.waker().wake_by_ref();
                break;
            }
        }
        Poll::Pending
    }

    /// Advances a handover. It is pending while the connection must not be read.
    fn poll_handover(&self, has_sent_all: bool) -> Poll<Option<Departure>> {
        let is_between_frames = self.frame_since.is_none() && self.link.pipeline.borrow().is_empty();
        let waiting = match self.link.handover.take() {
            Some(Handover::Proposed(placement)) if has_sent_all && is_between_frames => {
                self.frames.push(self.id, ConnectionInput::Release);
                Handover::Requested(placement)
            }
            // A busy connection is not held up for a handover. The gateway will propose it again.
            Some(Handover::Proposed(_)) | None => return Poll::Ready(None),
            Some(Handover::Released(departure)) if has_sent_all => return Poll::Ready(Some(departure)),
            Some(waiting @ (Handover::Requested(_) | Handover::Released(_))) => waiting,
        };
        self.link.handover.replace(Some(waiting));
        Poll::Pending
    }

    fn poll_send(&mut self, cx: &mut Context<'_>) -> Result<Poll<()>, SendError> {
        let mut moved = false;
        let mut writer = self.link.writer.borrow_mut();
        let sent = writer.poll_send_all(cx, &mut self.stream, &mut moved);
        if moved {
            std::iter::from_fn(|| writer.take_sent()).for_each(|answered| self.times.note_sent(answered));
            self.link.unsent.borrow_mut().release_sent(writer.queued());
            self.link.active_at.set(Instant::now());
        }
        match sent {
            Poll::Ready(Ok(())) => Ok(Poll::Ready(())),
            Poll::Ready(Err(error)) => Err(error),
            Poll::Pending => Ok(Poll::Pending),
        }
    }

    fn may_read(&mut self, cx: &Context<'_>) -> bool {
        self.has_memory_for_frame(cx) && self.frames.has_capacity_or_wakes(self.is_producing, cx.waker())
    }

    fn is_paused(&self) -> bool {
        let has_capacity = self.link.pipeline.borrow().has_capacity_for(self.reader.frame_len());
        self.link.paused.get() || self.is_backlogged() || !has_capacity
    }

    fn is_backlogged(&self) -> bool {
        self.link.writer.borrow().queued() >= UNSENT_BYTES_MAX
    }

    /// Whether the frame in progress has its reservation or needs none. A paused connection gets no new memory.
    fn has_memory_for_frame(&mut self, cx: &Context<'_>) -> bool {
        let mut reservation = self.link.reservation.borrow_mut();
        if self.is_paused() {
            reservation.take_if(|reservation| !reservation.poll_granted());
            return reservation.is_some();
        }

        if reservation.is_none()
            && let Some(is_produce) = is_produce(self.reader.received())
        {
            self.is_producing = is_produce && self.link.is_authenticated.get();
            let len = self.reader.frame_len();
            let budget = self.budgets.for_frame(len, self.is_producing, self.link.is_from_node.get());
            *reservation = budget.map(|budget| budget.reserve(len, cx.waker()));
        }
        reservation.as_mut().is_none_or(Reservation::poll_granted)
    }

    /// The most that the next read may take. While memory is scarce, it ends with the head of the next frame.
    fn read_bytes_max(&self) -> usize {
        let missing = self.reader.missing();
        let is_held_up = self.is_paused() || !self.link.pipeline.borrow().is_empty();
        if missing > 0 && is_produce(self.reader.received()).is_none() {
            HEAD_BYTES
        } else if is_held_up || self.budgets.produce.is_scarce() && !self.link.is_from_node.get() {
            (missing + HEAD_BYTES).min(SCRATCH_BYTES)
        } else if missing == 0 && self.last_frame_len >= SCRATCH_BYTES {
            (self.last_frame_len / COPIED_ONE_IN).min(SCRATCH_BYTES)
        } else {
            SCRATCH_BYTES
        }
    }

    fn poll_read(&mut self, cx: &mut Context<'_>) -> Poll<Result<usize, Ended>> {
        self.reader.expect_login(!self.link.is_authenticated.get());
        let missing = self.reader.missing();
        let bytes_max = self.read_bytes_max();
        // With TLS a short read costs no system call, so nothing is gained by copying through the shared buffer.
        let is_tls = matches!(self.stream, Stream::Tls(_));
        let direct_min = if is_tls { TLS_HEAD_BYTES } else { DIRECT_BYTES_MIN };
        if missing.min(bytes_max) >= direct_min {
            let read = ready!(self.stream.poll_read_into(cx, self.reader.body_mut(), missing))?;
            if let Some(frame) = self.reader.take_whole() {
                self.pass_on(frame);
            }
            return Poll::Ready(if read == 0 { Err(Ended::ByClient) } else { Ok(read) });
        }

        let tls_head = TLS_HEAD_BYTES.max(self.last_frame_len / COPIED_ONE_IN);
        let bytes_max = if is_tls { bytes_max.min(tls_head) } else { bytes_max };
        let scratch = Rc::clone(&self.scratch);
        let mut scratch = scratch.borrow_mut();
        let read = ready!(self.stream.poll_read(cx, &mut scratch[..bytes_max]))?;
        self.take(&scratch[..read])?;
        Poll::Ready(if read == 0 { Err(Ended::ByClient) } else { Ok(read) })
    }

    fn take(&mut self, mut bytes: &[u8]) -> Result<(), FrameError> {
        let now = self.times.now();
        while !bytes.is_empty() {
            self.frame_since.get_or_insert(now);
            if let Some(frame) = self.reader.next(&mut bytes)? {
                self.pass_on(frame);
            }
        }
        Ok(())
    }

    fn pass_on(&mut self, frame: Bytes) {
        self.last_frame_len = frame.len();
        self.is_producing = is_produce(&frame) == Some(true);
        self.link.pipeline.borrow_mut().push((frame, self.frame_since.take()));
        self.pass_on_due();
        self.link.reservation.take();
    }

    /// Gives the machine the writes that wait for a response which will not be sent.
    fn end_pipeline(&self) {
        self.link.pipeline.borrow_mut().end();
        self.pass_on_due();
    }

    /// Gives the machine the frames that need not wait for a response.
    fn pass_on_due(&self) {
        let mut pipeline = self.link.pipeline.borrow_mut();
        let is_from_node = self.link.is_from_node.get();
        while let Some((frame, since)) =
            if is_from_node { pipeline.pop() } else { pipeline.pop_for_client(self.is_backlogged()) }
        {
            if is_produce(&frame) == Some(true) {
                self.budgets.produce.add_queued(frame.len());
            }
            self.frames.push(self.id, ConnectionInput::Frame(frame, since));
        }
    }
}

/// Whether a frame that begins with these bytes is a produce request; `None` if they do not include its API key.
pub fn is_produce(frame: &[u8]) -> Option<bool> {
    frame.first_chunk().map(|key| i16::from_be_bytes(*key) == ApiKey::Produce as i16)
}
