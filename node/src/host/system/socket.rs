//! Sockets: the only place that reads, writes and sends files by descriptor.

use std::io::{self, IoSlice};
use std::net::{TcpListener as StdListener, TcpStream as StdStream};
use std::os::fd::{AsFd as _, BorrowedFd};
use std::pin::{Pin, pin};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::{BufMut as _, Bytes, BytesMut};
use highwater_core::disk::FileSlice;
use highwater_os::send_file;
use rustix::io::Errno;
use rustix::net::sockopt;
use tokio::io::{AsyncRead as _, AsyncReadExt as _, Interest, ReadBuf};
use tokio::net::{TcpListener, TcpStream};

use super::open_sockets::Listed;
use crate::disk::{OpenFile, Source};
use crate::host::SendError;

/// A bound listener that is not accepting yet.
pub type Reserved = StdListener;

/// A connection on its way from the thread that has accepted it to the one that serves it.
pub type Handed = Listed<StdStream>;

/// Idle time before the first TCP keepalive probe.
const KEEPALIVE_IDLE: Duration = Duration::from_secs(60);
/// Interval between keepalive probes.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(10);
/// Unacknowledged probes that end the connection.
const KEEPALIVE_PROBES: u32 = 6;

/// Begins to accept on an address.
///
/// # Errors
/// A system call fails.
pub fn listen(reserved: Reserved) -> io::Result<TcpListener> {
    TcpListener::from_std(reserved)
}

/// A client's connection.
#[derive(Debug)]
pub struct Socket(Listed<TcpStream>);

impl Socket {
    /// Takes over a non-blocking socket, and enables `TCP_NODELAY` and keepalive where the kernel has them.
    ///
    /// # Errors
    /// The socket cannot be registered with the runtime.
    pub fn new(socket: Handed) -> io::Result<Self> {
        let _ = sockopt::set_tcp_nodelay(&*socket, true);
        let _ = sockopt::set_socket_keepalive(&*socket, true);
        let _ = sockopt::set_tcp_keepidle(&*socket, KEEPALIVE_IDLE);
        let _ = sockopt::set_tcp_keepintvl(&*socket, KEEPALIVE_INTERVAL);
        let _ = sockopt::set_tcp_keepcnt(&*socket, KEEPALIVE_PROBES);
        socket.try_map(TcpStream::from_std).map(Self)
    }

    /// Moves the socket from another thread's event loop to this thread's.
    ///
    /// # Errors
    /// It cannot be registered with the runtime.
    pub fn register_here(self) -> io::Result<Self> {
        self.0.try_map(|socket| TcpStream::from_std(socket.into_std()?)).map(Self)
    }

    /// Reads what is there into `buffer`; 0 means that the peer sends nothing more.
    pub fn poll_read(&mut self, cx: &mut Context<'_>, buffer: &mut [u8]) -> Poll<io::Result<usize>> {
        let mut buffer = ReadBuf::new(buffer);
        ready!(Pin::new(&mut *self.0).poll_read(cx, &mut buffer))?;
        Poll::Ready(Ok(buffer.filled().len()))
    }

    /// Reads what is there, at most `len_max` bytes, behind what `body` holds, without growing it.
    pub fn poll_read_into(
        &mut self,
        cx: &mut Context<'_>,
        body: &mut BytesMut,
        len_max: usize,
    ) -> Poll<io::Result<usize>> {
        let capacity = len_max.min(body.capacity() - body.len());
        // Unlike `try_read_buf`, this takes a short read as a sign that the socket is empty, and saves a system call.
        let mut free = body.limit(capacity);
        pin!(self.0.read_buf(&mut free)).poll(cx)
    }

    /// Writes some of `slices`; with `more`, the kernel may wait for what follows before it sends a last small packet.
    pub fn poll_write(&self, cx: &mut Context<'_>, slices: &[IoSlice<'_>], more: bool) -> Poll<io::Result<usize>> {
        self.poll_send(cx, |socket| highwater_os::send(socket, slices, more))
    }

    /// Sends some bytes of a file. `more` is as for [`Self::poll_write`], but `sendfile` has no such flag.
    pub fn poll_send_file(
        &self,
        cx: &mut Context<'_>,
        slice: &FileSlice,
        more: bool,
    ) -> Poll<Result<usize, SendError>> {
        let Some(file) = slice.bytes.as_any().downcast_ref::<OpenFile>() else {
            let bytes = in_memory(slice).map_err(SendError::File)?;
            return self.poll_write(cx, &[IoSlice::new(&bytes)], more).map_err(SendError::Socket);
        };

        let len = usize::try_from(slice.len).expect("one call's bytes fit");
        let sent = file.with_source(slice.pos, len, |source| match source {
            Source::File(file, len) => self.poll_send(cx, |socket| send_file(socket, file, slice.pos, len)),
            Source::Memory(pieces) => self.poll_write(cx, pieces, more),
        });
        let sent = ready!(sent.map_err(SendError::File)?);
        Poll::Ready(match sent {
            Ok(0) => Err(SendError::File(io::ErrorKind::UnexpectedEof.into())),
            Ok(sent) => Ok(sent),
            // `sendfile` reports what went wrong with the file as `EIO` alone.
            Err(error) if error.raw_os_error() == Some(Errno::IO.raw_os_error()) => Err(SendError::File(error)),
            Err(error) => Err(SendError::Socket(error)),
        })
    }

    fn poll_send(
        &self,
        cx: &mut Context<'_>,
        mut send: impl FnMut(BorrowedFd<'_>) -> io::Result<usize>,
    ) -> Poll<io::Result<usize>> {
        loop {
            ready!(self.0.poll_write_ready(cx))?;
            match self.0.try_io(Interest::WRITABLE, || send(self.0.as_fd())) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                other => return Poll::Ready(other),
            }
        }
    }
}

/// The bytes of a slice that has no file, such as a cached block of tiered storage. [`Bytes`] are not copied.
fn in_memory(slice: &FileSlice) -> io::Result<Bytes> {
    match slice.bytes.as_any().downcast_ref::<Bytes>() {
        Some(block) => Ok(block.slice(slice.pos as usize..(slice.pos + slice.len) as usize)),
        None => slice.read(),
    }
}
