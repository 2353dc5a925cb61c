//! Sends the responses of one connection, in order.
//!
//! Invariants:
//! * A slow client delays no other client: bytes that its socket does not accept are queued here.
//! * A shard's thread does not block on the disk: file bytes outside the page cache are read on another thread, and so
//!   are those that the client will fetch next.
//! * A consumer gets no byte of a file part before all of that is verified or trusted. Followers verify for themselves.

use std::collections::VecDeque;
use std::fmt;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::{Buf as _, Bytes};
use highwater_core::disk::FileSlice;
use highwater_core::measure::Answered;
use highwater_core::outbox::{Part, Reply};

use super::backlog::{Backlog, off_thread};
use super::stream::Stream;
use crate::disk::{OpenFile, Source, are_intact, is_cached, is_trusted, is_verifiable, read_if_cached, verify};
use crate::host::SendError;

/// Slices of one vectored write.
const SLICES_PER_WRITE: usize = 64;
/// File bytes that one call reads, so that others have their turn.
const READ_BYTES_PER_CALL: u64 = 256 * 1024;
/// File bytes that one call sends: what clients fetch from a partition by default.
const SENT_BYTES_PER_CALL: u64 = 1024 * 1024;
/// File parts up to this size are copied: a second system call would cost more than the copy.
const COPIED_BYTES_MAX: u64 = 16 * 1024;
/// The same with TLS, which has to read them anyway.
const TLS_COPIED_BYTES_MAX: u64 = 64 * 1024;

/// What a connection still has to send.
#[derive(Debug)]
pub struct Writer {
    parts: VecDeque<Part>,
    /// The sum of the parts' lengths.
    queued: u64,
    /// Bytes sent so far.
    sent: u64,
    /// The timed responses, each with the value of `sent` at which it is complete.
    timed: VecDeque<(u64, Answered)>,
    /// The value of `sent` at the end of the last file part whose read-ahead range was checked.
    looked_ahead_until: u64,
    /// The value of `sent` at the end of the last file part that is trusted, or whose verification has begun.
    verified_until: u64,
    reading: Option<Reading>,
    backlog: Rc<Backlog>,
    is_for_replica: bool,
}

/// A wait for the disk: for the first part's next bytes, or for its read-ahead or verification, which yield none.
struct Reading(Pin<Box<dyn Future<Output = io::Result<Option<Front>>>>>);

impl fmt::Debug for Reading {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Reading")
    }
}

/// The first bytes of a file part, and what is left of it.
type Front = (Bytes, FileSlice);

impl Writer {
    /// Nothing to send yet.
    pub fn new(backlog: Rc<Backlog>) -> Self {
        Self {
            parts: VecDeque::new(),
            queued: 0,
            sent: 0,
            timed: VecDeque::new(),
            looked_ahead_until: 0,
            verified_until: 0,
            reading: None,
            backlog,
            is_for_replica: false,
        }
    }

    /// Queues a whole response.
    pub fn push(&mut self, reply: Reply) {
        self.is_for_replica = reply.is_for_replica;
        for part in reply.parts {
            self.queued += part.len();
            if !part.is_empty() {
                self.parts.push_back(part);
            }
        }
        self.timed.extend(reply.answered.map(|answered| (self.sent + self.queued, answered)));
    }

    /// The next timed response that has been sent completely.
    pub fn take_sent(&mut self) -> Option<Answered> {
        self.timed.pop_front_if(|(end, _)| *end <= self.sent).map(|(_, answered)| answered)
    }

    /// Bytes that wait to be sent.
    pub fn queued(&self) -> u64 {
        self.queued
    }

    /// Whether an unsent part keeps the disk space of a file that was deleted at least `age` ago.
    pub fn holds_file_removed_for(&self, age: Duration) -> bool {
        self.parts.iter().any(|part| {
            let Part::File(slice) = part else { return false };
            let file = slice.bytes.as_any().downcast_ref::<OpenFile>();
            file.and_then(OpenFile::removed_for).is_some_and(|removed_for| removed_for >= age)
        })
    }

    /// Sends until nothing is left (`Ready(Ok)`) or the socket takes no more for now. Returns through `sent` whether
    /// any byte left.
    pub fn poll_send_all(
        &mut self,
        cx: &mut Context<'_>,
        stream: &mut Stream,
        sent: &mut bool,
    ) -> Poll<Result<(), SendError>> {
        let taken = self.poll_hand_over(cx, stream, sent).map_err(|error| match (error, self.parts.front()) {
            (SendError::File(error), Some(Part::File(slice))) => SendError::File(slice.blame(error)),
            (error, _) => error,
        })?;
        // Flush even while a part waits for the disk: the responses before it need not wait.
        ready!(stream.poll_flush(cx)).map_err(SendError::Socket)?;
        taken.map(Ok)
    }

    fn poll_hand_over(
        &mut self,
        cx: &mut Context<'_>,
        stream: &mut Stream,
        sent: &mut bool,
    ) -> Poll<Result<(), SendError>> {
        loop {
            ready!(self.poll_file_read(cx)).map_err(SendError::File)?;
            self.read_small_parts(if stream.socket_for_files().is_some() {
                COPIED_BYTES_MAX
            } else {
                TLS_COPIED_BYTES_MAX
            });
            let count = match self.parts.front() {
                None => return Poll::Ready(Ok(())),
                Some(Part::Bytes(_)) => ready!(self.poll_send_bytes(cx, stream)).map_err(SendError::Socket)?,
                Some(Part::File(slice)) => {
                    let slice = slice.clone();
                    let front = slice.stored(SENT_BYTES_PER_CALL);
                    self.reading = self.needed_read(&slice, &front).map_err(SendError::File)?;
                    if self.reading.is_some() {
                        continue;
                    }
                    let is_copied = front.len <= COPIED_BYTES_MAX || slice.encrypted.is_some();
                    let more = front.len < self.queued;
                    let sending = match stream.socket_for_files() {
                        _ if is_copied => None,
                        Some(socket) => Some(socket.poll_send_file(cx, &front, more)),
                        None => poll_send_from_memory(cx, stream, &front, more),
                    };
                    let Some(sending) = sending else {
                        self.replace_file(read_front(slice).map_err(SendError::File)?);
                        continue;
                    };
                    ready!(sending)? as u64
                }
            };
            *sent = true;
            self.advance(count);
        }
    }

    /// Reads the next file parts of up to `len_max` bytes as far as they are cached, so that a response with many
    /// partitions takes one system call to send, and fills its TLS records.
    fn read_small_parts(&mut self, len_max: u64) {
        let mut gathered = 0;
        for part in self.parts.iter_mut().take(SLICES_PER_WRITE) {
            let is_verified = self.is_for_replica || self.sent + gathered < self.verified_until;
            gathered += part.len();
            let Part::File(slice) = part else { continue };
            if slice.len > len_max || gathered > READ_BYTES_PER_CALL {
                return;
            }
            let Some(bytes) = read_if_cached(slice) else { return };
            // A corrupt part stays, and fails when it is the first.
            if !is_verified && is_verifiable(slice) && !is_trusted(slice) && !are_intact(&bytes) {
                return;
            }
            *part = Part::Bytes(bytes);
        }
    }

    /// The disk read that the first part must wait for, if its `front` or its read-ahead range is not cached, or if it
    /// needs verification. For a small part, the kernel's own read-ahead is enough.
    fn needed_read(&mut self, slice: &FileSlice, front: &FileSlice) -> io::Result<Option<Reading>> {
        if self.sent >= self.looked_ahead_until && slice.len > COPIED_BYTES_MAX {
            self.looked_ahead_until = self.sent + slice.len;
            if let Some(read_ahead) = self.backlog.read_ahead(slice, self.is_for_replica)? {
                return Ok(Some(Reading(Box::pin(async { read_ahead.await.map(|()| None) }))));
            }
        }

        let is_cached = is_cached(front)?;
        if self.sent >= self.verified_until && !self.is_for_replica && is_verifiable(slice) {
            self.verified_until = self.sent + slice.len;
            if !is_cached || !is_trusted(slice) {
                let slice = slice.clone();
                return Ok(Some(Reading(Box::pin(off_thread(move || verify(&slice).map(|()| None))))));
            }
        }

        if is_cached {
            return Ok(None);
        }
        let slice = slice.clone();
        Ok(Some(Reading(Box::pin(off_thread(move || read_front(slice).map(Some))))))
    }

    /// Puts the bytes that a read has brought in front of the file part that they come from.
    fn poll_file_read(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let Some(Reading(reading)) = &mut self.reading else { return Poll::Ready(Ok(())) };
        let front = ready!(reading.as_mut().poll(cx));
        self.reading = None;
        if let Some(front) = front? {
            self.replace_file(front);
        }
        Poll::Ready(Ok(()))
    }

    fn replace_file(&mut self, (bytes, rest): Front) {
        assert!(matches!(self.parts.pop_front(), Some(Part::File(_))), "only a file part is read");
        if rest.len > 0 {
            self.parts.push_front(Part::File(rest));
        }
        self.parts.push_front(Part::Bytes(bytes));
    }

    fn poll_send_bytes(&self, cx: &mut Context<'_>, stream: &mut Stream) -> Poll<io::Result<u64>> {
        let mut slices = [IoSlice::new(&[]); SLICES_PER_WRITE];
        let mut count = 0;
        for part in self.parts.iter().take(SLICES_PER_WRITE) {
            let Part::Bytes(bytes) = part else { break };
            slices[count] = IoSlice::new(bytes);
            count += 1;
        }
        let more = count < self.parts.len();
        stream.poll_write(cx, &slices[..count], more).map_ok(|sent| sent as u64)
    }

    /// Forgets `count` bytes that were sent.
    fn advance(&mut self, mut count: u64) {
        self.queued -= count;
        self.sent += count;
        while count > 0 {
            let part = self.parts.front_mut().expect("no more is sent than was queued");
            let step = count.min(part.len());
            count -= step;
            match part {
                Part::Bytes(bytes) => bytes.advance(usize::try_from(step).expect("a part lies in memory")),
                Part::File(slice) => {
                    slice.pos += step;
                    slice.len -= step;
                }
            }
            if part.is_empty() {
                self.parts.pop_front();
            }
        }
    }
}

/// Sends some of a slice without reading it first. `None` unless it begins in the memory of direct I/O.
fn poll_send_from_memory(
    cx: &mut Context<'_>,
    stream: &mut Stream,
    slice: &FileSlice,
    more: bool,
) -> Option<Poll<Result<usize, SendError>>> {
    let file = slice.bytes.as_any().downcast_ref::<OpenFile>()?;
    let sending = file.with_source(slice.pos, slice.len as usize, |source| match source {
        Source::Memory(pieces) if pieces.iter().any(|piece| !piece.is_empty()) => {
            Some(stream.poll_write(cx, pieces, more))
        }
        Source::Memory(_) | Source::File(..) => None,
    });
    Some(sending.ok()??.map_err(SendError::Socket))
}

fn read_front(mut slice: FileSlice) -> io::Result<Front> {
    Ok((slice.take_front(READ_BYTES_PER_CALL)?, slice))
}
