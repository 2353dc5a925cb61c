//! Carries a streamed response from a statement's thread to its connection.
//!
//! The channel is bounded, so a client that does not read blocks the thread.

use std::task::{Context, Poll, ready};

use bytes::Bytes;
use highwater_http::{Response, Stream};
use tokio::sync::mpsc;

/// The most chunks that wait for the connection.
const CHUNKS_MAX: usize = 32;

/// A part of a response. The head comes first, and only once.
pub(super) enum Chunk {
    Head(Response),
    Body(Bytes),
}

/// The connection's end of the channel.
pub(super) struct Relay {
    chunks: mpsc::Receiver<Chunk>,
    has_begun: bool,
}

impl Relay {
    pub(super) fn channel() -> (mpsc::Sender<Chunk>, Self) {
        let (sender, chunks) = mpsc::channel(CHUNKS_MAX);
        (sender, Self { chunks, has_begun: false })
    }

    /// Writes chunks to `stream`. It is ready when the sender has been dropped, or the client has gone.
    pub(super) fn poll(&mut self, stream: &mut dyn Stream, context: &mut Context<'_>) -> Poll<()> {
        if !self.has_begun {
            let Some(Chunk::Head(response)) = ready!(self.chunks.poll_recv(context)) else { return Poll::Ready(()) };
            stream.begin(response);
            self.has_begun = true;
        }

        while ready!(stream.poll_writable(context)).is_ok()
            && let Some(Chunk::Body(chunk)) = ready!(self.chunks.poll_recv(context))
        {
            stream.write(chunk);
        }
        Poll::Ready(())
    }
}
