//! Reads into buffers that a thread's connections share, so that an idle connection holds none.
//!
//! A broker has several connections to each other broker, and opens them as partitions and coordinators move. With
//! buffers of their own they would take more memory than the rest of a small broker.

use std::cell::RefCell;
use std::io::{self, IoSlice};
use std::ops::Range;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// The size of a buffer. rustls alone would read 4 KiB per system call.
pub const BUFFER_BYTES: usize = 128 * 1024;

/// A read through TLS needs two buffers, and others may meanwhile hold bytes for connections that are busy.
const SPARE_BUFFERS_MAX: usize = 4;

thread_local! {
    static SPARE_BUFFERS: RefCell<Vec<Vec<u8>>> = const { RefCell::new(Vec::new()) };
}

/// The bytes of one read. Dropping it returns its buffer to the thread.
pub struct Chunk {
    buffer: Vec<u8>,
    unread: Range<usize>,
}

/// A stream that reads a whole chunk at a time, however little is asked for.
pub struct ReadAhead<S> {
    stream: S,
    /// Present only while it has unread bytes.
    ahead: Option<Chunk>,
}

impl Chunk {
    /// Reads at most `len_max` bytes, which must fit into a buffer. The chunk is empty at the end of the stream.
    pub fn poll_read(
        stream: &mut (impl AsyncRead + Unpin),
        cx: &mut Context<'_>,
        len_max: usize,
    ) -> Poll<io::Result<Self>> {
        let spare = SPARE_BUFFERS.with_borrow_mut(Vec::pop);
        let mut chunk = Self { buffer: spare.unwrap_or_else(|| vec![0; BUFFER_BYTES]), unread: 0..0 };

        let mut space = ReadBuf::new(&mut chunk.buffer[..len_max]);
        ready!(Pin::new(stream).poll_read(cx, &mut space))?;
        chunk.unread.end = space.filled().len();
        Poll::Ready(Ok(chunk))
    }

    pub fn unread(&self) -> &[u8] {
        &self.buffer[self.unread.clone()]
    }
}

impl Drop for Chunk {
    fn drop(&mut self) {
        // It fails only while the thread ends.
        let _ = SPARE_BUFFERS.try_with(|spare| {
            let mut spare = spare.borrow_mut();
            if spare.len() < SPARE_BUFFERS_MAX {
                spare.push(std::mem::take(&mut self.buffer));
            }
        });
    }
}

impl<S> ReadAhead<S> {
    pub fn new(stream: S) -> Self {
        Self { stream, ahead: None }
    }

    pub fn get_ref(&self) -> &S {
        &self.stream
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for ReadAhead<S> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, out: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let mut chunk = match self.ahead.take() {
            Some(chunk) => chunk,
            None => ready!(Chunk::poll_read(&mut self.stream, cx, BUFFER_BYTES))?,
        };

        let len = chunk.unread.len().min(out.remaining());
        out.put_slice(&chunk.unread()[..len]);
        chunk.unread.start += len;
        self.ahead = Some(chunk).filter(|chunk| !chunk.unread.is_empty());
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for ReadAhead<S> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(cx, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use std::task::Waker;

    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream, duplex};

    use super::*;

    const CONNECTIONS: u8 = 3 * SPARE_BUFFERS_MAX as u8;

    fn spare_count() -> usize {
        SPARE_BUFFERS.with_borrow(Vec::len)
    }

    /// Each has received 100 bytes that equal its index.
    async fn connections() -> Vec<(DuplexStream, ReadAhead<DuplexStream>)> {
        let mut connections = Vec::new();
        for index in 0..CONNECTIONS {
            let (mut peer, stream) = duplex(1024);
            peer.write_all(&[index; 100]).await.unwrap();
            connections.push((peer, ReadAhead::new(stream)));
        }
        connections
    }

    #[tokio::test]
    async fn idle_connections_share_one_buffer() {
        let mut connections = connections().await;
        for (_, stream) in &mut connections {
            stream.read_exact(&mut [0; 100]).await.unwrap();
            let mut context = Context::from_waker(Waker::noop());
            assert!(Pin::new(&mut *stream).poll_read(&mut context, &mut ReadBuf::new(&mut [0])).is_pending());

            assert!(stream.ahead.is_none());
            assert_eq!(spare_count(), 1);
        }
    }

    #[tokio::test]
    async fn connections_that_are_read_in_turns_get_only_their_own_bytes() {
        let mut connections = connections().await;
        for len in [1, 59, 40] {
            for (index, (_, stream)) in connections.iter_mut().enumerate() {
                let mut read = vec![0; len];
                stream.read_exact(&mut read).await.unwrap();
                assert_eq!(read, vec![index as u8; len]);
            }
        }
        assert_eq!(spare_count(), SPARE_BUFFERS_MAX);

        for (peer, mut stream) in connections {
            drop(peer);
            assert_eq!(stream.read(&mut [0]).await.unwrap(), 0);
        }
    }
}
