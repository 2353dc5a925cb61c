//! The connections that have not authenticated yet.
//!
//! They have no user whose share they could count against. If there are too many, the address with the most loses its
//! oldest, so silent connections keep nobody out, not even behind the same proxy.

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, Shutdown, TcpStream};
use std::sync::{Arc, Mutex};

use crate::cluster::lock;

const STARTING_MAX: usize = 64;

/// In the order of their arrival.
type Connections = Arc<Mutex<BTreeMap<u64, (IpAddr, TcpStream)>>>;

#[derive(Default)]
pub(super) struct Starting {
    connections: Connections,
    last_number: u64,
}

/// A connection counts as starting until this is dropped.
pub(super) struct Slot {
    connections: Connections,
    number: u64,
}

impl Starting {
    pub fn admit(&mut self, socket: &TcpStream) -> io::Result<Slot> {
        let entry = (socket.peer_addr()?.ip(), socket.try_clone()?);
        let mut connections = lock(&self.connections);

        if connections.len() >= STARTING_MAX {
            let count = |peer: &IpAddr| connections.values().filter(|(other, _)| other == peer).count();
            let oldest = connections.iter().rev().max_by_key(|(_, (peer, _))| count(peer)).map(|(number, _)| *number);
            if let Some((_, evicted)) = oldest.and_then(|number| connections.remove(&number)) {
                _ = evicted.shutdown(Shutdown::Both);
            }
        }

        self.last_number += 1;
        connections.insert(self.last_number, entry);
        Ok(Slot { connections: Arc::clone(&self.connections), number: self.last_number })
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        lock(&self.connections).remove(&self.number);
    }
}
