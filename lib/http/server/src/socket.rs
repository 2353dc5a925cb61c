//! A client's socket, which hyper reads and writes while requests watch for its end.

use std::future::poll_fn;
use std::io::{self, IoSlice};
use std::pin::{Pin, pin};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use bytes::Bytes;
use highwater_http::{Delivery, Receipt};
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt as _, Interest, ReadBuf};
use tokio::net::TcpStream;
use tokio::time::sleep;

use crate::deliveries::Deliveries;

/// How long a request runs before the end of its client's input cancels it. Only a write could tell a client that has
/// gone from one that has just shut down its sending side, as `nc` does, and still expects the response.
const HALF_CLOSE_GRACE: Duration = Duration::from_millis(500);
/// How often the socket is checked after that. Pipelined input keeps it readable, so its end cannot be awaited.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// How often a lingering socket is checked while it stays readable. The kernel reports no acknowledgement by itself.
const LINGER_INTERVAL: Duration = Duration::from_millis(10);

/// A client's TCP socket. Dropping its last clone closes the connection.
#[derive(Clone)]
pub(crate) struct Socket(Arc<Mutex<Shared>>);

/// Notices that a client has closed a [`Socket`], and whether it got its responses.
pub(crate) struct Hangup(Weak<Mutex<Shared>>);

/// It is used from one thread, but a [`Receipt`] must be `Send`.
struct Shared {
    stream: TcpStream,
    deliveries: Deliveries,
}

impl Socket {
    pub(crate) fn new(stream: TcpStream) -> (Self, Hangup) {
        let shared = Arc::new(Mutex::new(Shared { stream, deliveries: Deliveries::default() }));
        let hangup = Hangup(Arc::downgrade(&shared));
        (Self(shared), hangup)
    }

    /// Closes the socket once the client has shown what has become of the responses with a receipt.
    pub(crate) async fn linger(mut self) {
        if !self.lock().awaits_client() || self.shutdown().await.is_err() {
            return;
        }

        // Both an orderly close and a reset make the socket readable.
        while poll_fn(|context| self.lock().stream.poll_read_ready(context)).await.is_ok() {
            self.lock().discard_input();
            if !self.lock().awaits_client() {
                return;
            }
            sleep(LINGER_INTERVAL).await;
        }
    }

    fn lock(&self) -> MutexGuard<'_, Shared> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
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
        let Some(socket) = self.0.upgrade().map(Socket) else { return true };
        let shared = socket.lock();
        let readiness = pin!(shared.stream.ready(Interest::READABLE)).poll(&mut Context::from_waker(Waker::noop()));
        matches!(readiness, Poll::Ready(Ok(ready)) if ready.is_read_closed())
    }

    /// Reports to `receipt` what becomes of the response with this body.
    pub(crate) fn track(&self, receipt: &Receipt, body: &mut Bytes, expects_reset: bool) {
        let Some(socket) = self.0.upgrade().map(Socket) else { return receipt.attach(|| Delivery::Lost) };
        let response = socket.lock().deliveries.track(body, expects_reset);

        let shared = Weak::clone(&self.0);
        receipt.attach(move || {
            let probe = || {
                let socket = Socket(shared.upgrade()?);
                let Shared { stream, deliveries } = &mut *socket.lock();
                Some(deliveries.probe(&response, stream))
            };
            response.outcome().or_else(probe).unwrap_or(Delivery::Lost)
        });
    }
}

impl Shared {
    fn awaits_client(&mut self) -> bool {
        self.deliveries.awaits_client(&self.stream)
    }

    fn discard_input(&mut self) {
        match self.stream.try_read(&mut [0; 4096]) {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
            outcome => self.note_read(outcome.is_ok()),
        }
    }

    fn note_read(&mut self, is_ok: bool) {
        self.deliveries.is_reset |= !is_ok;
        self.deliveries.note_input(&self.stream);
    }

    fn note_write(&mut self, progress: &Poll<io::Result<usize>>) {
        self.deliveries.is_blocked = !matches!(progress, Poll::Ready(Ok(_)));
        self.deliveries.is_reset |= matches!(progress, Poll::Ready(Err(_)));
    }
}

impl Drop for Shared {
    fn drop(&mut self) {
        self.deliveries.close(&self.stream);
    }
}

impl AsyncRead for Socket {
    fn poll_read(self: Pin<&mut Self>, context: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let mut shared = self.lock();
        let progress = Pin::new(&mut shared.stream).poll_read(context, buffer);
        if let Poll::Ready(outcome) = &progress {
            shared.note_read(outcome.is_ok());
        }
        progress
    }
}

impl AsyncWrite for Socket {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let mut shared = self.lock();
        let progress = Pin::new(&mut shared.stream).poll_write(context, bytes);
        shared.note_write(&progress);
        progress
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let mut shared = self.lock();
        let progress = Pin::new(&mut shared.stream).poll_write_vectored(context, slices);
        shared.note_write(&progress);
        progress
    }

    fn is_write_vectored(&self) -> bool {
        self.lock().stream.is_write_vectored()
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.lock().stream).poll_flush(context)
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.lock().stream).poll_shutdown(context)
    }
}
