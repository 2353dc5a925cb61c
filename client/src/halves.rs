//! Splits a connection for concurrent reads and writes, and reports the size of its send queue.
//!
//! Under `madsim`, and on macOS, the send queue always appears empty.

use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;

pub fn split(stream: TcpStream) -> (impl AsyncRead + Unpin, impl AsyncWrite + Unpin) {
    #[cfg(madsim)]
    return tokio::io::split(stream);
    #[cfg(not(madsim))]
    stream.into_split()
}

/// The kernel's send queue of a socket. Valid only while the socket is open.
#[derive(Clone, Copy, Debug)]
pub struct SendQueue(#[cfg(not(madsim))] std::os::fd::RawFd);

#[cfg(not(madsim))]
impl SendQueue {
    pub fn of(stream: &TcpStream) -> Self {
        Self(std::os::fd::AsRawFd::as_raw_fd(stream))
    }

    /// Bytes that were written and that the peer has not acknowledged yet.
    pub fn unacknowledged_bytes(self) -> usize {
        let mut bytes: libc::c_int = 0;
        // SAFETY: the call writes one integer and changes nothing else, whatever the descriptor is.
        let result = unsafe { libc::ioctl(self.0, libc::TIOCOUTQ, &raw mut bytes) };
        if result == 0 { usize::try_from(bytes).unwrap_or(0) } else { 0 }
    }
}

#[cfg(madsim)]
impl SendQueue {
    pub fn of(_: &TcpStream) -> Self {
        Self()
    }

    pub fn unacknowledged_bytes(self) -> usize {
        0
    }
}
