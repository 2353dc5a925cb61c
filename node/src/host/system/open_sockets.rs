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
    /// No sockets yet.
    pub fn new(descriptors: Descriptors) -> Self {
        Self { list: Arc::default(), descriptors }
    }

    /// Takes a connection that was accepted.
    ///
    /// # Errors
    /// [`QuotaExceeded`](io::ErrorKind::QuotaExceeded) if it has got a descriptor that is reserved for others; else it
    /// has ended.
    pub fn take(&self, stream: TcpStream, is_from_node: bool) -> io::Result<Handed> {
        if !is_from_node || self.in_reserve() >= self.descriptors.for_inbound_nodes() {
            self.descriptors.admit_connection(&stream)?;
        }
        stream.into_std().map(|socket| self.list(socket))
    }

    /// The number of sockets that have a reserved descriptor. All of them come from nodes.
    fn in_reserve(&self) -> u64 {
        let first_reserved = RawFd::try_from(self.descriptors.for_clients()).unwrap_or(RawFd::MAX);
        self.lock().range(first_reserved..).count() as u64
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

    /// Nodes had 32 descriptors beyond the clients' limit, which the shards of two followers exceed.
    #[tokio::test]
    async fn nodes_get_their_reserve_after_clients_have_taken_all_the_rest() {
        let descriptors = Descriptors::up_to(384).for_broker(4, true);
        let sockets = OpenSockets::new(descriptors);
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();

        let mut taken = Vec::new();
        for is_from_node in [false, true] {
            loop {
                drop(TcpStream::connect(listener.local_addr().unwrap()).unwrap());
                let Ok(socket) = sockets.take(listener.accept().await.unwrap().0, is_from_node) else { break };
                taken.push(socket);
            }
            assert_eq!(sockets.in_reserve(), if is_from_node { 48 } else { 0 });
        }
    }

    #[test]
    fn who_waits_for_an_answer_hears_that_there_will_be_none() {
        let sockets = OpenSockets::new(Descriptors::of_process());
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let mut client = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        let served = sockets.list(listener.accept().unwrap().0);
        sockets.hang_up();
        assert_eq!(client.read(&mut [0]).unwrap(), 0);
        drop(served);
        assert!(sockets.lock().is_empty());
    }
}
