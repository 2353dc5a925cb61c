//! A client's socket, which hyper reads and writes while requests watch for its end.

use std::cell::RefCell;
use std::io::{self, IoSlice};
use std::pin::{Pin, pin};
use std::rc::{Rc, Weak};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, Interest, ReadBuf};
use tokio::net::TcpStream;
use tokio::time::sleep;

/// How long a request runs before the end of its client's input cancels it. Only a write could tell a client that has
/// gone from one that has just shut down its sending side, as `nc` does, and still expects the response.
const HALF_CLOSE_GRACE: Duration = Duration::from_millis(500);
/// How often the socket is checked after that. Pipelined input keeps it readable, so its end cannot be awaited.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// A client's TCP socket. Dropping it closes the connection.
pub(crate) struct Socket(Rc<RefCell<TcpStream>>);

/// Notices that a client has closed a [`Socket`].
pub(crate) struct Hangup(Weak<RefCell<TcpStream>>);

impl Socket {
    pub(crate) fn new(stream: TcpStream) -> (Self, Hangup) {
        let shared = Rc::new(RefCell::new(stream));
        let hangup = Hangup(Rc::downgrade(&shared));
        (Self(shared), hangup)
    }
}

impl Hangup {
    /// Completes when the client of a request that starts now counts as gone.
    pub(crate) async fn wait(&self) {
        sleep(HALF_CLOSE_GRACE).await;
        while !self.has_happened() {
            sleep(CHECK_INTERVAL).await;
        }
    }

    pub(crate) fn has_happened(&self) -> bool {
        let Some(shared) = self.0.upgrade() else { return true };
        let stream = shared.borrow();
        let readiness = pin!(stream.ready(Interest::READABLE)).poll(&mut Context::from_waker(Waker::noop()));
        matches!(readiness, Poll::Ready(Ok(ready)) if ready.is_read_closed())
    }
}

impl AsyncRead for Socket {
    fn poll_read(self: Pin<&mut Self>, context: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut *self.0.borrow_mut()).poll_read(context, buffer)
    }
}

impl AsyncWrite for Socket {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut *self.0.borrow_mut()).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut *self.0.borrow_mut()).poll_write_vectored(context, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.0.borrow().is_write_vectored()
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut *self.0.borrow_mut()).poll_flush(context)
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut *self.0.borrow_mut()).poll_shutdown(context)
    }
}
