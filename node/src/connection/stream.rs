//! What a connection reads from and writes to: its socket, or TLS over it.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::BytesMut;
use tokio::io::{AsyncBufRead as _, AsyncWrite as _};

use super::wire::Wire;
use crate::host::Socket;

/// A connection with TLS.
pub type TlsStream = tokio_rustls::server::TlsStream<Wire>;

/// The byte stream of a connection. Its methods mirror those of [`Socket`].
#[derive(Debug)]
pub enum Stream {
    /// Without TLS.
    Plain(Socket),
    /// With TLS, after the handshake.
    Tls(Box<TlsStream>),
}

impl Stream {
    /// Moves the socket to this thread's event loop.
    pub fn register_here(self) -> io::Result<Self> {
        match self {
            Self::Plain(socket) => socket.register_here().map(Self::Plain),
            Self::Tls(mut tls) => {
                tls.get_mut().0.register_here()?;
                Ok(Self::Tls(tls))
            }
        }
    }

    /// Reads some of what is there into `buffer`; 0 means that the peer sends nothing more.
    pub fn poll_read(&mut self, cx: &mut Context<'_>, buffer: &mut [u8]) -> Poll<io::Result<usize>> {
        match self {
            Self::Plain(socket) => socket.poll_read(cx, buffer),
            Self::Tls(tls) => poll_take(tls, cx, buffer.len(), |bytes| buffer[..bytes.len()].copy_from_slice(bytes)),
        }
    }

    /// Reads some of what is there, at most `len_max` bytes, behind what `body` holds, without growing it.
    pub fn poll_read_into(
        &mut self,
        cx: &mut Context<'_>,
        body: &mut BytesMut,
        len_max: usize,
    ) -> Poll<io::Result<usize>> {
        match self {
            Self::Plain(socket) => socket.poll_read_into(cx, body, len_max),
            Self::Tls(tls) => {
                let capacity = len_max.min(body.capacity() - body.len());
                poll_take(tls, cx, capacity, |bytes| body.extend_from_slice(bytes))
            }
        }
    }

    /// Takes some of `slices`; with `more`, a last small packet may wait for what follows.
    pub fn poll_write(&mut self, cx: &mut Context<'_>, slices: &[IoSlice<'_>], more: bool) -> Poll<io::Result<usize>> {
        match self {
            Self::Plain(socket) => socket.poll_write(cx, slices, more),
            Self::Tls(tls) => {
                tls.get_mut().0.has_more = more;
                Pin::new(tls).poll_write_vectored(cx, slices)
            }
        }
    }

    /// Sends encrypted bytes that did not fit into the socket earlier.
    pub fn poll_flush(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self {
            Self::Plain(_) => Poll::Ready(Ok(())),
            Self::Tls(tls) => Pin::new(tls).poll_flush(cx),
        }
    }

    /// The socket, if `sendfile` can be used on it.
    pub fn socket_for_files(&self) -> Option<&Socket> {
        match self {
            Self::Plain(socket) => Some(socket),
            Self::Tls(_) => None,
        }
    }

    /// Sends a TLS close_notify if that does not block. OpenSSL reports a close without it as an error.
    pub fn send_close_notify(&mut self, cx: &mut Context<'_>) {
        match self {
            Self::Plain(_) => {}
            Self::Tls(tls) => drop(Pin::new(tls).poll_shutdown(cx)),
        }
    }
}

/// Hands at most `len_max` decrypted bytes to `take`, and returns how many.
fn poll_take(
    tls: &mut TlsStream,
    cx: &mut Context<'_>,
    len_max: usize,
    take: impl FnOnce(&[u8]),
) -> Poll<io::Result<usize>> {
    let bytes = match ready!(Pin::new(&mut *tls).poll_fill_buf(cx)) {
        // Many clients send no close_notify. Frames are length-prefixed, so truncation cannot go unnoticed.
        Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => &[],
        other => other?,
    };
    let len = bytes.len().min(len_max);
    take(&bytes[..len]);
    Pin::new(tls).consume(len);
    Poll::Ready(Ok(len))
}
