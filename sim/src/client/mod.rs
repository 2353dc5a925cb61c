//! Simulated clients, which speak Kafka's wire protocol.
//!
//! Except for [`LibraryMember`] and the transactional clients, they use no client library. They send what a library
//! never would (a retry on a second connection while the first request is in flight, any version of any API, invalid
//! batches) and report the results to the oracle.

mod absent;
mod access;
mod admin;
mod auditor;
mod consumer;
mod fetch;
mod flood;
mod garbage;
mod leaders;
mod library;
mod link;
mod links;
mod member;
mod probe;
mod process;
mod producer;
mod shares;
mod tiers;
mod transactions;
mod witness;
mod zombie;

use std::fmt::Debug;
use std::time::Duration;

use bytes::Bytes;
use highwater_core::ids::ConnectionId;

pub use absent::Absent;
pub use access::secured;
pub use admin::Admin;
pub use auditor::Auditor;
pub use consumer::Consumer;
pub use flood::ConnectionFlood;
pub use garbage::Garbage;
pub use library::LibraryMember;
pub use member::Member;
pub use producer::Producer;
pub use shares::{share_auditor, sharing};
pub use tiers::{RestoreAuditor, tiering};
pub use transactions::{ledger_auditor, transactional};
pub use witness::Witness;
pub use zombie::Zombie;

use crate::clock::SimTime;
use crate::notes::Notes;
use crate::oracle::Oracle;
use crate::trace::Trace;

/// A simulated client.
pub trait Client: Debug {
    /// Handles an event.
    fn handle(&mut self, event: ClientEvent, context: &mut Context<'_>);

    /// Whether it has nothing pending after the heal.
    fn is_done(&self) -> bool;

    /// A short description of what it waits for.
    fn describe(&self) -> String;
}

/// An input of a client.
#[derive(Debug)]
pub enum ClientEvent {
    /// Its timer has fired.
    Woken,
    /// A connection is open.
    Connected(ConnectionId),
    /// A whole frame, without its length prefix.
    Frame(ConnectionId, Bytes),
    /// A connection is gone, or could not be opened.
    Closed(ConnectionId),
    /// All faults are healed: finish pending work and start nothing new.
    Healed,
    /// Producers have stopped: groups read to the end.
    Quiet,
}

/// An effect that a client requests.
#[derive(Debug)]
pub enum Action {
    /// Connect to a broker.
    Dial(ConnectionId, usize, Entrance),
    /// Send bytes.
    Send(ConnectionId, Bytes),
    /// Close a connection.
    Close(ConnectionId),
    /// Stop reading, but let bytes in flight arrive: the connection closes after a while.
    Abandon(ConnectionId, Duration),
    /// Be woken.
    Wake(SimTime),
}

/// The listener that a client connects to.
#[derive(Clone, Copy, Debug)]
pub enum Entrance {
    /// The one that every run has.
    Plaintext,
    /// The SASL listener of a secured run.
    Sasl,
    /// Its TLS listener, with a certificate of this subject.
    Tls(&'static str),
}

/// A client's view of the simulation.
pub struct Context<'a> {
    /// The current time.
    pub now: SimTime,
    /// The oracle, to which clients report every result.
    pub oracle: &'a mut Oracle,
    /// The history of client operations.
    pub notes: &'a mut Notes,
    /// The trace and its event log.
    pub trace: &'a mut Trace,
    /// The counter for connection ids.
    pub connections_made: &'a mut u64,
    /// The client's effects.
    pub actions: &'a mut Vec<Action>,
}

impl Context<'_> {
    /// Sets the client's timer.
    pub fn wake_after(&mut self, after: Duration) {
        self.actions.push(Action::Wake(self.now + after));
    }

    fn dial(&mut self, broker: usize) -> ConnectionId {
        self.dial_through(broker, Entrance::Plaintext)
    }

    fn dial_through(&mut self, broker: usize, entrance: Entrance) -> ConnectionId {
        *self.connections_made += 1;
        let id = ConnectionId(*self.connections_made);
        self.actions.push(Action::Dial(id, broker, entrance));
        id
    }
}
