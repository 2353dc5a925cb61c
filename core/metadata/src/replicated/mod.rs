//! Replicated state machines: the controller, and the group and transaction coordinators.
//!
//! A machine *decides* which records a request produces, without mutating its state. The host appends those records as
//! one batch, the machine *applies* them, and the response is sent once the batch is committed. The log is the source
//! of truth: applying a record cannot fail, and a decision with several records is appended atomically.

mod group_record;
mod hosted;

use bytes::Bytes;
use highwater_base::ids::{Offset, Producer, ProducerId, ShardId, Ticket};
use highwater_base::time::Now;
use highwater_base::time::{Instant, Reason};
use highwater_wire::records::ControlType;
pub use hosted::{AppendFailure, Entry, Hosted, MachineLog, Replay, ReplayError};

/// A deterministic state machine whose changes are records in a log.
pub trait StateMachine {
    /// Its request type.
    type Request;
    /// Its response type.
    type Response;
    /// The record type of its log.
    type Record: LogRecord;
    /// A change of soft state, which is not logged and which a failover may lose.
    type Soft;
    /// A read-only view of its state, published once it is committed; cheap to clone.
    type View: Clone;

    /// The records and responses for `request`, based on everything that has been appended.
    fn decide(&self, now: Now, request: &Self::Request) -> Decision<Self>;

    /// The error responses to a request that could not be decided.
    fn refuse(&self, request: &Self::Request, refusal: Refusal) -> Vec<(Origin, Self::Response)>;

    /// Applies a record.
    fn apply(&mut self, offset: Offset, record: &Self::Record);

    /// The producer whose transaction contains the records of this request, if any.
    fn transaction_of(_: &Self::Request) -> Option<Producer> {
        None
    }

    /// Applies a transactional record, which takes effect if its transaction commits.
    fn apply_pending(&mut self, _: Offset, _: ProducerId, _: &Self::Record) {}

    /// Applies the commit or abort marker of a producer's transaction.
    fn apply_marker(&mut self, _: ProducerId, _: ControlType) {}

    /// Applies a change of soft state.
    fn absorb(&mut self, soft: Self::Soft);

    /// The next deadline and its reason, if there is one.
    fn poll_timeout(&self) -> Option<(Instant, Reason)> {
        None
    }

    /// The view to publish once everything applied so far is committed.
    fn view(&self) -> Self::View;
}

/// The outcome of a request: records, responses and changes of soft state.
#[derive(Debug)]
pub struct Decision<M: StateMachine + ?Sized> {
    /// Changes, appended as one batch.
    pub records: Vec<M::Record>,
    /// Responses, sent once these records and all earlier ones are committed.
    pub replies: Vec<(Origin, M::Response)>,
    /// Changes of soft state, which are not logged.
    pub soft: Vec<M::Soft>,
}

/// The sender of a request, to which the response is routed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Origin {
    /// The sending shard.
    pub shard: ShardId,
    /// The sending component of that shard.
    pub asker: Asker,
}

/// A component of a shard that sends requests, with its ticket for the request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Asker {
    /// The gateway, on behalf of a connection.
    Gateway(Ticket),
    /// The partitions.
    Partitions(Ticket),
    /// The node itself, which has one request in flight at a time. It is part of the controller's shard.
    Node,
}

impl Origin {
    /// A client, through a shard's gateway.
    pub fn client(shard: ShardId, ticket: Ticket) -> Self {
        Self { shard, asker: Asker::Gateway(ticket) }
    }
}

/// Why a request is rejected without a decision.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// Too many requests wait for their decisions to be committed.
    #[error("too many requests are in progress")]
    Busy,
    /// The decision would not fit into one batch.
    #[error("the request's changes do not fit into one batch")]
    TooLarge,
    /// The log's file system is full.
    #[error("the disk is full")]
    DiskFull,
    /// Too few replicas are in sync.
    #[error("too few replicas are in sync")]
    TooFewReplicas,
    /// This broker has lost the leadership, or leads in a new term.
    #[error("this broker is no longer the leader")]
    Deposed,
    /// The broker is shutting down.
    #[error("the broker is shutting down")]
    Stopping,
}

/// Encodes a record as a key and a value in the log, and decodes it.
pub trait LogRecord: Sized {
    /// The record's key and value.
    fn to_key_value(&self) -> (Option<Bytes>, Option<Bytes>);

    /// Decodes a record; `None` for a kind of record that is valid in the log but irrelevant to the machine.
    ///
    /// # Errors
    /// If it was not written by this version or an older one.
    fn from_key_value(key: Option<Bytes>, value: Option<Bytes>) -> Result<Option<Self>, RecordError>;
}

/// Why a record of the log cannot be read.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RecordError {
    /// It is corrupt despite a valid checksum, or was not written by Highwater.
    #[error("it is malformed: {0}")]
    Malformed(String),
    /// It is of a kind that this version does not know.
    #[error("it was written by a newer version of Highwater")]
    Newer,
}
