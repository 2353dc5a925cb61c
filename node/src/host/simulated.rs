//! The host as `madsim` simulates it.
//!
//! Its network accepts every write in full and preserves write boundaries, so [`Socket`] randomises the sizes of reads
//! and writes, and injects backpressure.
//!
//! Deliberately absent: descriptor limits.

use std::cell::RefCell;
use std::fmt;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::BytesMut;
use highwater_core::disk::FileSlice;
use highwater_core::remote::store::{Operation, StoreError, StoreResult};
use madsim::rand::random;
use tokio::io::{AsyncRead as _, AsyncWrite as _, ReadBuf};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::{Sleep, sleep};

use super::SendError;
use crate::disk::Descriptors;

/// A bound listener that is not accepting yet.
pub type Reserved = TcpListener;

/// Maximum bytes per read or write.
const PIECE_BYTES_MAX: usize = 256 * 1024;

/// How many of a thousand writes find a socket full, and for how long at most.
const FULL_PER_MILLE: u32 = 50;
const FULL_MAX: Duration = Duration::from_millis(5);

/// The object store, which this host lacks.
#[derive(Clone, Debug, Default)]
pub struct Store(());

impl Store {
    /// Rejects a request.
    pub fn submit(&self, _operation: Operation, _timeout: Duration, complete: impl FnOnce(StoreResult)) {
        complete(Err(StoreError::Rejected("remote.storage.url is not supported under madsim".to_owned())));
    }
}

/// Begins to accept on an address.
pub fn listen(reserved: Reserved) -> io::Result<TcpListener> {
    Ok(reserved)
}

/// Runs the future that `begin` makes beside all others: there is one thread.
pub fn start_thread<F: Future<Output = ()> + 'static>(_: &str, begin: impl FnOnce() -> F) -> io::Result<()> {
    tokio::task::spawn_local(begin());
    Ok(())
}

pub use self::start_thread as start_worker;

/// The shutdown signal: madsim's Ctrl-C.
#[derive(Debug)]
pub struct Signals;

impl Signals {
    /// The signal stops terminating the process once a task waits for it.
    pub fn listen() -> io::Result<Self> {
        Ok(Self)
    }

    /// Waits for the next one.
    pub async fn next(&mut self) {
        tokio::signal::ctrl_c().await.expect("madsim's Ctrl-C handler never fails");
    }
}

/// The sockets of all clients, represented by the number of times that they were all shut down.
#[derive(Clone, Debug, Default)]
pub struct OpenSockets(Arc<AtomicU64>);

/// A connection on its way from the task that has accepted it to the one that serves it.
#[derive(Debug)]
pub struct Handed {
    stream: TcpStream,
    sockets: OpenSockets,
    hung_up_before: u64,
}

impl OpenSockets {
    /// No sockets yet.
    pub fn new(_: Descriptors) -> Self {
        Self::default()
    }

    /// Takes a connection that was accepted.
    pub fn take(&self, stream: TcpStream, _is_from_node: bool) -> io::Result<Handed> {
        Ok(Handed { stream, sockets: self.clone(), hung_up_before: self.0.load(Ordering::Relaxed) })
    }

    /// Shuts down every connection. Each task notices at its next poll.
    pub fn hang_up(&self) {
        self.0.fetch_add(1, Ordering::Relaxed);
    }
}

/// A client's connection.
pub struct Socket {
    handed: RefCell<Handed>,
    /// When the socket accepts writes again.
    full: RefCell<Option<Pin<Box<Sleep>>>>,
}

impl fmt::Debug for Socket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.handed.fmt(f)
    }
}

impl Socket {
    /// Takes over a connection.
    pub fn new(handed: Handed) -> io::Result<Self> {
        Ok(Self { handed: RefCell::new(handed), full: RefCell::new(None) })
    }

    /// Does nothing, since all simulated threads have one event loop.
    pub fn register_here(self) -> io::Result<Self> {
        Ok(self)
    }

    /// Reads some of what is there into `buffer`; 0 means that the peer sends nothing more.
    pub fn poll_read(&mut self, cx: &mut Context<'_>, buffer: &mut [u8]) -> Poll<io::Result<usize>> {
        let handed = self.handed.get_mut();
        if handed.is_hung_up() {
            return Poll::Ready(Ok(0));
        }
        let len = buffer.len().min(piece());
        let mut buffer = ReadBuf::new(&mut buffer[..len]);
        ready!(Pin::new(&mut handed.stream).poll_read(cx, &mut buffer))?;
        Poll::Ready(Ok(buffer.filled().len()))
    }

    /// Reads some of what is there, at most `len_max` bytes, behind what `body` holds, without growing it.
    pub fn poll_read_into(
        &mut self,
        cx: &mut Context<'_>,
        body: &mut BytesMut,
        len_max: usize,
    ) -> Poll<io::Result<usize>> {
        let mut buffer = vec![0; len_max.min(body.capacity() - body.len()).min(PIECE_BYTES_MAX)];
        let read = ready!(self.poll_read(cx, &mut buffer))?;
        body.extend_from_slice(&buffer[..read]);
        Poll::Ready(Ok(read))
    }

    /// Writes some of `slices`.
    pub fn poll_write(&self, cx: &mut Context<'_>, slices: &[IoSlice<'_>], _: bool) -> Poll<io::Result<usize>> {
        ready!(self.poll_writable(cx));
        let handed = &mut *self.handed.borrow_mut();
        if handed.is_hung_up() {
            return Poll::Ready(Err(io::ErrorKind::BrokenPipe.into()));
        }
        let len = piece();
        let mut written = 0;
        for slice in slices {
            let part = &slice[..slice.len().min(len - written)];
            written += ready!(Pin::new(&mut handed.stream).poll_write(cx, part))?;
        }
        ready!(Pin::new(&mut handed.stream).poll_flush(cx))?;
        Poll::Ready(Ok(written))
    }

    /// Sends some bytes of a file.
    pub fn poll_send_file(
        &self,
        cx: &mut Context<'_>,
        slice: &FileSlice,
        more: bool,
    ) -> Poll<Result<usize, SendError>> {
        let mut bytes = vec![0; piece().min(usize::try_from(slice.len).unwrap_or(usize::MAX))];
        slice.bytes.read_exact_at(slice.pos, &mut bytes).map_err(SendError::File)?;
        self.poll_write(cx, &[IoSlice::new(&bytes)], more).map_err(SendError::Socket)
    }

    /// Waits while the socket is full, as it is now and then.
    fn poll_writable(&self, cx: &mut Context<'_>) -> Poll<()> {
        let full = &mut *self.full.borrow_mut();
        if full.is_none() && random::<u32>() % 1000 < FULL_PER_MILLE {
            *full = Some(Box::pin(sleep(FULL_MAX.mul_f64(random()))));
        }
        if let Some(until) = full {
            ready!(until.as_mut().poll(cx));
            *full = None;
        }
        Poll::Ready(())
    }
}

impl Handed {
    fn is_hung_up(&self) -> bool {
        self.sockets.0.load(Ordering::Relaxed) != self.hung_up_before
    }
}

/// A random transfer size, small as often as large.
fn piece() -> usize {
    PIECE_BYTES_MAX >> (random::<u32>() % 18)
}
