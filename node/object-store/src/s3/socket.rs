//! A TCP connection that fails when no byte has moved for a while.
//!
//! Requests that share a slow link all take long. A limit on their duration would abort each of them, again and again.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use highwater_http_client::Origin;
use highwater_remote::store::StoreError;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::time::{Instant, Sleep, sleep, timeout};

/// A connection whose reads and writes fail with [`io::ErrorKind::TimedOut`].
pub(super) struct Socket {
    stream: TcpStream,
    silence_max: Duration,
    deadline: Pin<Box<Sleep>>,
}

impl Socket {
    pub(super) async fn connect(server: &Origin, silence_max: Duration) -> Result<Self, StoreError> {
        let unavailable = |error| StoreError::Unavailable(format!("cannot connect to {server}: {error}"));
        let connected = timeout(silence_max, TcpStream::connect(server.to_string())).await;
        let stream = connected.map_err(io::Error::from).flatten().map_err(unavailable)?;
        stream.set_nodelay(true).map_err(unavailable)?;
        Ok(Self { stream, silence_max, deadline: Box::pin(sleep(silence_max)) })
    }

    fn watch<T>(&mut self, context: &mut Context<'_>, polled: Poll<io::Result<T>>) -> Poll<io::Result<T>> {
        if polled.is_pending() {
            return self.deadline.as_mut().poll(context).map(|()| Err(io::ErrorKind::TimedOut.into()));
        }
        self.deadline.as_mut().reset(Instant::now() + self.silence_max);
        polled
    }
}

impl AsyncRead for Socket {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let polled = Pin::new(&mut self.stream).poll_read(context, buffer);
        self.watch(context, polled)
    }
}

impl AsyncWrite for Socket {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(context, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let polled = Pin::new(&mut self.stream).poll_write_vectored(context, slices);
        self.watch(context, polled)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
