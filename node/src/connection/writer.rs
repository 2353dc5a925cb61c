//! The answers of one connection, on their way out in order.
//!
//! Invariants:
//! * A slow client delays nobody: what its socket does not take at once waits here.
//! * A shard's thread does not wait for a disk: file bytes outside the page cache are read on another thread.

use std::collections::VecDeque;
use std::future::Future as _;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::{Buf as _, Bytes};
use highwater_core::disk::FileSlice;
use highwater_core::measure::Answered;
use highwater_core::outbox::{Part, Reply};
use tokio::task::JoinHandle;

use super::stream::Stream;
use crate::disk::is_cached;
use crate::host::SendError;

/// Slices of one vectored write.
const SLICES_PER_WRITE: usize = 64;
/// File bytes that one call sends or reads, so that others have their turn.
const FILE_BYTES_PER_CALL: u64 = 256 * 1024;
/// File parts up to this size are copied: a second system call would cost more than the copy.
const COPIED_BYTES_MAX: u64 = 16 * 1024;

/// What a connection still has to send.
#[derive(Debug, Default)]
pub struct Writer {
    parts: VecDeque<Part>,
    /// The sum of the parts' lengths.
    queued: u64,
    /// Bytes that have left.
    sent: u64,
    /// The answers that are timed, each with what `sent` is when it has left.
    timed: VecDeque<(u64, Answered)>,
    /// The first part's next bytes, on their way from the disk.
    reading: Option<JoinHandle<io::Result<Front>>>,
}

/// The first bytes of a file part, and what is left of it.
type Front = (Bytes, FileSlice);

impl Writer {
    /// Queues a whole answer.
    pub fn push(&mut self, reply: Reply) {
        for part in reply.parts {
            self.queued += part.len();
            if !part.is_empty() {
                self.parts.push_back(part);
            }
        }
        self.timed.extend(reply.answered.map(|answered| (self.sent + self.queued, answered)));
    }

    /// An answer that has left.
    pub fn take_sent(&mut self) -> Option<Answered> {
        self.timed.pop_front_if(|(end, _)| *end <= self.sent).map(|(_, answered)| answered)
    }

    /// Bytes that wait to be sent.
    pub fn queued(&self) -> u64 {
        self.queued
    }

    /// Sends until nothing is left (`Ready(Ok)`) or the socket takes no more for now. Returns through `sent` whether
    /// any byte left.
    pub fn poll_send_all(
        &mut self,
        cx: &mut Context<'_>,
        stream: &mut Stream,
        sent: &mut bool,
    ) -> Poll<Result<(), SendError>> {
        let taken = self.poll_hand_over(cx, stream, sent)?;
        // Also while a part waits for the disk: the answers before it need not.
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
            let count = match self.parts.front() {
                None => return Poll::Ready(Ok(())),
                Some(Part::Bytes(_)) => ready!(self.poll_send_bytes(cx, stream)).map_err(SendError::Socket)?,
                Some(Part::File(slice)) => {
                    let front = slice.stored(FILE_BYTES_PER_CALL);
                    if !is_cached(&front).map_err(SendError::File)? {
                        let slice = slice.clone();
                        self.reading = Some(tokio::task::spawn_blocking(move || read_front(slice)));
                        continue;
                    }
                    let is_copied = front.len <= COPIED_BYTES_MAX || slice.sealed.is_some();
                    let Some(socket) = stream.socket_for_files().filter(|_| !is_copied) else {
                        self.replace_file(read_front(slice.clone()).map_err(SendError::File)?);
                        continue;
                    };
                    ready!(socket.poll_send_file(cx, &front))? as u64
                }
            };
            *sent = true;
            self.advance(count);
        }
    }

    /// Puts the bytes that a read has brought in front of the file part that they come from.
    fn poll_file_read(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let Some(reading) = &mut self.reading else { return Poll::Ready(Ok(())) };
        let outcome = ready!(Pin::new(reading).poll(cx));
        self.reading = None;
        let front = outcome.expect("reading a file does not panic, and the runtime outlives its connections")?;
        self.replace_file(front);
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

fn read_front(mut slice: FileSlice) -> io::Result<Front> {
    Ok((slice.take_front(FILE_BYTES_PER_CALL)?, slice))
}
