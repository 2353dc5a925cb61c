//! The entries of the event queue.

use bytes::Bytes;
use highwater_core::disk::TailSlot;
use highwater_core::ids::{ConnectionId, JobId, ShardId};
use highwater_core::message::ShardMessage;
use highwater_core::outbox::{Job, Reply};
use highwater_core::remote::store::{StoreId, StoreResult};

use super::Phase;
use super::duplicates::Echo;
use super::losses::SavedCopy;
use super::store::Transfer;
use crate::faults::Death;

/// An event of the simulation.
#[derive(Debug)]
pub(super) enum Event {
    /// A process starts, if none runs.
    Start { broker: usize },
    /// A process dies, if it is still the same.
    Die { broker: usize, incarnation: u64, death: Death },
    /// An event inside a process, unless the process has ended.
    Inside { broker: usize, incarnation: u64, shard: ShardId, what: Inside },
    /// An event on a connection.
    Connection { id: ConnectionId, what: OnConnection },
    /// A client wakes.
    Wake { client: usize },
    /// The tenant wakes.
    WakeTenant,
    /// A fault of the schedule begins.
    Fault { index: usize },
    /// A triggered fault is injected.
    TriggeredFault { index: usize, broker: usize },
    /// A fault ends.
    FaultEnds { index: usize, broker: usize },
    /// The disk watchdog of a process runs, unless the process has ended.
    DiskWatch { broker: usize, incarnation: u64 },
    /// An operator restores an old copy.
    PutBack { broker: usize, copy: SavedCopy },
    /// An operator repairs a broker that served corrupt batches.
    Repair { broker: usize },
    /// A request of a broker's earlier incarnation is sent again.
    Echo(Echo),
    /// A request is duplicated, but only while its sender runs, since it shows the sender to be alive.
    Repeat { broker: usize, incarnation: u64, echo: Echo },
    /// A request reaches the object store.
    Store(Box<Transfer>),
    /// The chore on the bucket goes on. In a second cluster: the first one is to run again.
    Chore,
    /// Tiered storage may have come to rest.
    DrainCheck,
    /// The availability check runs.
    Look,
    /// Everything is healed.
    Heal,
    /// The phase must be over by now.
    Deadline { phase: Phase },
}

/// An event inside a process.
#[derive(Debug)]
pub(super) enum Inside {
    /// The shard runs.
    Run,
    /// A message of another shard arrives.
    Message { from: ShardId, message: ShardMessage },
    /// The shard's blocking disk calls return.
    CallsReturn,
    /// The disk has written a portion of a sync or a WAL write.
    PortionWritten { bytes_left: u64, then: Box<Self> },
    /// The first sync of the lane ends.
    SyncEnds,
    /// A tail sync ends.
    TailSyncEnds(TailSlot),
    /// A WAL write completes.
    WalWriteEnds { position: u64 },
    /// A request to the object store completes.
    Stored(StoreId, Box<StoreResult>),
    /// A job ends.
    JobEnds { job: JobId, work: Box<Job> },
}

/// An event on a connection.
#[derive(Debug)]
pub(super) enum OnConnection {
    /// The connection attempt reaches the broker.
    Dialled,
    /// The client sees the connection open.
    Connected,
    /// Bytes arrive at the broker.
    Bytes(Bytes),
    /// Part of a response arrives at the client.
    Progress,
    /// A response arrives at the client.
    Reply(Reply),
    /// The client's close reaches the broker.
    ClosedByClient,
    /// The broker's close reaches the client.
    ClosedByBroker,
}
