//! Sends without copies or small packets, and tells what has arrived.

use std::fs::File;
use std::io::{self, IoSlice};
use std::os::fd::{AsRawFd as _, BorrowedFd, OwnedFd};

use rustix::net::{AddressFamily, SendAncillaryBuffer, SendFlags, SocketFlags, SocketType};

use crate::{is_unsupported, portable};

/// A TCP socket that does not block, and that children do not inherit.
pub fn tcp_socket(family: AddressFamily) -> io::Result<OwnedFd> {
    Ok(rustix::net::socket_with(family, SocketType::STREAM, SocketFlags::CLOEXEC | SocketFlags::NONBLOCK, None)?)
}

/// Sends some of `slices`. With `more`, the kernel may wait for what follows before it sends a last small packet.
pub fn send(socket: BorrowedFd<'_>, slices: &[IoSlice<'_>], more: bool) -> io::Result<usize> {
    let flags = SendFlags::NOSIGNAL | if more { SendFlags::MORE } else { SendFlags::empty() };
    Ok(rustix::net::sendmsg(socket, slices, &mut SendAncillaryBuffer::default(), flags)?)
}

/// Sends some of the `len` bytes at `position` of a file.
pub fn send_file(socket: BorrowedFd<'_>, file: &File, position: u64, len: usize) -> io::Result<usize> {
    match rustix::fs::sendfile(socket, file, Some(&mut { position }), len) {
        Err(errno) if is_unsupported(errno) => portable::send_file(socket, file, position, len),
        sent => Ok(sent?),
    }
}

/// The bytes written to a TCP socket that its peer has not acknowledged. A FIN counts as one, and a reset keeps them.
pub fn unacknowledged_bytes(socket: BorrowedFd<'_>) -> io::Result<usize> {
    let mut bytes: libc::c_int = 0;
    // SAFETY: This request, which is SIOCOUTQ on a socket, writes one `int`.
    if unsafe { libc::ioctl(socket.as_raw_fd(), libc::TIOCOUTQ, &raw mut bytes) } < 0 {
        return Err(io::Error::last_os_error());
    }
    Ok(bytes.unsigned_abs() as usize)
}
