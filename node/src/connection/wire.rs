//! Adapts a socket to the stream that rustls reads and writes.
//!
//! rustls reads 4 KiB at a time, so this reads ahead. The buffer is allocated only while it holds data.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::{Buf as _, BytesMut};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use crate::host::Socket;

/// Bytes that are read at once.
const READ_BYTES: usize = 128 * 1024;

const HAS_SOCKET: &str = "a connection that cannot be registered is dropped";

/// The side of a connection below TLS.
#[derive(Debug)]
pub struct Wire {
    /// `None` only if [`Self::register_here`] has failed.
    socket: Option<Socket>,
    ahead: BytesMut,
    /// Whether more is about to be written, so that a last small packet may wait for it.
    pub(super) has_more: bool,
}

impl Wire {
    /// A socket from which nothing was read yet.
    pub fn new(socket: Socket) -> Self {
        Self { socket: Some(socket), ahead: BytesMut::new(), has_more: false }
    }

    /// The socket, and what was read ahead of it.
    pub fn into_parts(self) -> (Socket, BytesMut) {
        (self.socket.expect(HAS_SOCKET), self.ahead)
    }

    /// Moves the socket to this thread's event loop. It does so in place, because a TLS stream cannot be reassembled.
    pub fn register_here(&mut self) -> io::Result<()> {
        self.socket = self.socket.take().map(Socket::register_here).transpose()?;
        Ok(())
    }

    /// The bytes that come next, without taking them; none at the end of the stream.
    pub fn poll_ahead(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<&[u8]>> {
        if self.ahead.is_empty() {
            let mut buffer = BytesMut::with_capacity(READ_BYTES);
            ready!(self.socket.as_mut().expect(HAS_SOCKET).poll_read_into(cx, &mut buffer, READ_BYTES))?;
            self.ahead = buffer;
        }
        Poll::Ready(Ok(&self.ahead))
    }
}

impl AsyncRead for Wire {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, out: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let ahead = ready!(self.poll_ahead(cx))?;
        let len = ahead.len().min(out.remaining());
        out.put_slice(&ahead[..len]);
        self.ahead.advance(len);
        if self.ahead.is_empty() {
            self.ahead = BytesMut::new();
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Wire {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.socket.as_ref().expect(HAS_SOCKET).poll_write(cx, slices, self.has_more)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    /// The socket closes when it is dropped.
    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}
