//! A registry of all client sockets, so that they can be shut down while their threads are blocked.
//!
//! With default settings, a client waits half a minute for a response. One whose connection closes tries another
//! broker.

use std::collections::BTreeSet;
use std::io;
use std::ops::{Deref, DerefMut};
use std::os::fd::{AsFd, AsRawFd as _, BorrowedFd, RawFd};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use rustix::net::Shutdown;
use tokio::net::TcpStream;

use super::Handed;
use crate::disk::Descriptors;

/// Connections of other nodes that may use descriptors which are kept for files.
const NODE_RESERVE: usize = 32;

/// The list of a broker's sockets. Touched when one opens or closes, never on the data path.
#[derive(Clone, Debug)]
pub struct OpenSockets {
    list: Arc<Mutex<BTreeSet<RawFd>>>,
    descriptors: Descriptors,
}

/// A socket that is on the list.
#[derive(Debug)]
pub struct Listed<S> {
    // Dropped first: the number of a closed descriptor may be another one's at once.
    entry: Entry,
    socket: S,
}

#[derive(Debug)]
struct Entry {
    list: OpenSockets,
    descriptor: RawFd,
}

impl OpenSockets {
    /// Takes a connection that was accepted.
    ///
    /// # Errors
    /// [`QuotaExceeded`](io::ErrorKind::QuotaExceeded) if it has got a descriptor that is kept for files; else it has
    /// ended.
    pub fn take(&self, stream: TcpStream, is_from_node: bool) -> io::Result<Handed> {
        if !is_from_node || self.on_file_descriptors() >= NODE_RESERVE {
            self.descriptors.admit_connection(&stream)?;
        }
        stream.into_std().map(|socket| self.list(socket))
    }

    /// The number of sockets that use a descriptor which is kept for files. Those are the highest.
    fn on_file_descriptors(&self) -> usize {
        self.lock().iter().rev().take_while(|socket| self.descriptors.admit_connection(*socket).is_err()).count()
    }

    /// Puts a socket on the list for as long as it is open.
    fn list<S: AsFd>(&self, socket: S) -> Listed<S> {
        let descriptor = socket.as_fd().as_raw_fd();
        self.lock().insert(descriptor);
        Listed { entry: Entry { list: self.clone(), descriptor }, socket }
    }

    /// Shuts down every connection. Each task notices at its next poll.
    pub fn hang_up(&self) {
        for &descriptor in &*self.lock() {
            // SAFETY: a descriptor leaves the list before it is closed, and the list is locked.
            let socket = unsafe { BorrowedFd::borrow_raw(descriptor) };
            // What fails is a connection that has ended already.
            let _ = rustix::net::shutdown(socket, Shutdown::Both);
        }
    }

    fn lock(&self) -> MutexGuard<'_, BTreeSet<RawFd>> {
        self.list.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Default for OpenSockets {
    fn default() -> Self {
        Self { list: Arc::default(), descriptors: Descriptors::of_process() }
    }
}

impl<S> Listed<S> {
    /// Makes another kind of socket of it, which is on the list too.
    ///
    /// # Errors
    /// What `convert` fails with. The socket is closed then.
    pub fn try_map<T: AsFd, E>(self, convert: impl FnOnce(S) -> Result<T, E>) -> Result<Listed<T>, E> {
        let Self { entry, socket } = self;
        let list = entry.list.clone();
        drop(entry);
        convert(socket).map(|socket| list.list(socket))
    }
}

impl<S> Deref for Listed<S> {
    type Target = S;

    fn deref(&self) -> &S {
        &self.socket
    }
}

impl<S> DerefMut for Listed<S> {
    fn deref_mut(&mut self) -> &mut S {
        &mut self.socket
    }
}

impl Drop for Entry {
    fn drop(&mut self) {
        self.list.lock().remove(&self.descriptor);
    }
}

#[cfg(test)]
mod tests {
    use std::io::Read as _;
    use std::net::{TcpListener, TcpStream};

    use super::*;

    #[test]
    fn who_waits_for_an_answer_hears_that_there_will_be_none() {
        let sockets = OpenSockets::default();
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let mut client = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        let served = sockets.list(listener.accept().unwrap().0);
        sockets.hang_up();
        assert_eq!(client.read(&mut [0]).unwrap(), 0);
        drop(served);
        assert!(sockets.lock().is_empty());
    }
}
