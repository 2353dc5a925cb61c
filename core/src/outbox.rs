//! The boundary of the core: the inputs that a driver passes in, and the effects that it performs.
//!
//! Every driver runs the same loop: take a batch of inputs, `handle` each, pass [`Input::Timeout`] while `poll_timeout`
//! is due, then deliver the outbox once. A shard with unsynced bytes is due at once, or shortly if more are expected,
//! so one sync covers a whole batch (group commit).

use std::any::Any;
use std::fmt::Debug;
use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use highwater_client_machine::Effect;
pub use highwater_client_machine::PeerInput;
use highwater_security::sasl::SigningKeys;
pub use highwater_storage::Halt;
pub use highwater_storage::disk::{Overwrite, SyncRequest};
use highwater_wire::ApiKey;
use highwater_wire::describe_activity::ActivitySample;

use crate::disk::FileSlice;
use crate::event::{AuthenticationFailure, Event};
use crate::ids::{ConnectionId, JobId, ShardId, SyncToken, Ticket};
pub use crate::job::{Job, JobOutput};
use crate::measure::{Answered, Measures};
use crate::message::ShardMessage;
use crate::metadata::validation::{RecordValidator, ValidationRequest, Verdict};
use crate::remote::store::{StoreId, StoreRequest, StoreResult};
use crate::time::{Instant, Now, Reason};

/// A machine that a driver can run: the controller's shard and the shards that own partitions.
pub trait Machine {
    /// Handles one input and adds its effects to `out`. Never fails: an unrecoverable fault halts the broker through
    /// [`Outbox::halt`].
    fn handle(&mut self, now: Now, input: Input, out: &mut Outbox);

    /// Reports when the last input finished. Only metrics depend on it, so a driver with simulated time may omit the
    /// call.
    fn note_handled(&mut self, _now: Instant) {}

    /// Bytes of the requests that the machine holds in memory until it admits them. It pauses their connections, but
    /// only the driver can keep further connections from adding a request each.
    fn queued_request_bytes(&self) -> usize {
        0
    }

    /// When [`Input::Timeout`] is due next, and for what; `None` if only another input can bring work.
    fn poll_timeout(&self) -> Option<(Instant, Reason)>;
}

/// Everything that can happen to a shard.
#[derive(Debug)]
pub enum Input {
    /// Something happened on a client's connection that this shard owns.
    Connection(ConnectionId, ConnectionInput),
    /// Something happened on a connection that this shard has asked for ([`Outbox::peers`]).
    Peer(ConnectionId, PeerInput),
    /// Another shard of this broker sent something.
    Shard(ShardId, ShardMessage),
    /// A sync that this shard asked for has ended.
    Synced {
        /// The request's token.
        token: SyncToken,
        /// An error means that the page cache is unknown: the broker halts.
        result: io::Result<()>,
    },
    /// The [WAL write](Overwrite) at this position is durable. After an error the broker halts.
    WalWritten(u64, io::Result<()>),
    /// A job that this shard asked for has ended.
    JobDone {
        /// The job's id.
        job: JobId,
        /// What it found.
        output: Box<JobOutput>,
    },
    /// The driver has read the keys that sign a listener's bearer tokens. Sent to data shards only.
    SigningKeys {
        /// The listener's name.
        listener: String,
        /// They replace those before.
        keys: Arc<dyn SigningKeys>,
    },
    /// The validator for schemas from now on. Sent to data shards only.
    Validator(Arc<dyn RecordValidator>),
    /// What DescribeActivity returns from now on, the oldest sample first. Sent to data shards only.
    Activity(Vec<Arc<ActivitySample>>),
    /// The response to one of [`Outbox::validations`].
    Validated(Ticket, Vec<Verdict>),
    /// The audit records of the changes that have [begun](crate::event::AccessEvent::ChangeBegan) up to this call are
    /// durable, or the driver has given up waiting for that.
    AuditSynced(u64),
    /// The result of one of [`Outbox::store`].
    Stored(StoreId, Box<StoreResult>),
    /// The time of `poll_timeout` has come.
    Timeout,
    /// The driver wants [`Outbox::measures`]. Nothing else comes of it.
    Measure,
    /// The driver wants [`Outbox::measures`] with only the clients' usage since the last time. Sent to data shards only.
    TakeUsage,
    /// How long a single disk call has blocked a thread of this process; zero once the disk responds again. Sent to the
    /// controller's shard only, several times per broker session timeout.
    DiskWait(Duration),
    /// A controlled shutdown begins: other brokers take over this one's leaderships. Sent to the controller's shard
    /// only, and confirmed by [`Event::Left`].
    Leave,
    /// Shut down: reject new work, finish accepted work, checkpoint, sync, then halt with [`Halt::Stopped`].
    Stop,
}

/// What happens on one connection. Bytes become frames in the driver, by a
/// [`FrameReader`](highwater_base::frame::FrameReader).
#[derive(Debug)]
pub enum ConnectionInput {
    /// The connection was accepted.
    Opened {
        /// Which of the configured listeners accepted it, from 0.
        listener: usize,
        /// The other end.
        peer: IpAddr,
        /// The subject of the certificate that the other end has proved to be its own, as RFC 2253 writes it. A
        /// connection with TLS is opened when its handshake has ended.
        certificate: Option<String>,
    },
    /// A service of this process has connected. It is a node of the cluster, and authenticates only if nodes use SASL.
    OpenedInProcess,
    /// One whole request frame, without its length prefix, and when its first byte was read, if the driver knows.
    Frame(Bytes, Option<Instant>),
    /// The driver follows a [`Flow::PreferShard`]. No frame follows until [`Outbox::released`] has the response.
    Release,
    /// Another shard has released the connection. This takes the place of `Opened`.
    Adopt(Box<dyn ReleasedConnection>),
    /// The connection was closed by either end. Nothing follows.
    Closed,
}

/// The state of a connection on its way between two shards. A driver only carries it: its contents are private to the
/// gateway.
pub trait ReleasedConnection: Any + Debug + Send {}

/// The effects of a batch of inputs: one queue for each destination, owned by the driver and used again.
#[derive(Debug, Default)]
pub struct Outbox {
    /// Whole response frames, length prefix included, in the order in which each connection must send them.
    pub replies: Vec<(ConnectionId, Reply)>,
    /// Syncs to carry out, in order, off the shard's thread. A [tail sync](crate::disk::TailSlot) may overtake others.
    pub syncs: Vec<SyncRequest>,
    /// WAL writes to carry out off the shard's thread, without waiting for its syncs. They may complete in any order.
    pub overwrites: Vec<Overwrite>,
    /// Work that may read much or cold, to carry out off the shard's thread.
    pub jobs: Vec<(JobId, Job)>,
    /// Messages to other shards of this broker; the order between two shards is kept.
    pub shards: Vec<(ShardId, ShardMessage)>,
    /// What to do with this shard's connections to other brokers, in order. Their names are the shard's own.
    pub peers: Vec<Effect>,
    /// Batches whose schemas must be looked up. A request that gets no response times out.
    pub validations: Vec<ValidationRequest>,
    /// Requests to the object store, from data shards. They may complete in any order.
    pub store: Vec<StoreRequest>,
    /// Changes of how connections are read.
    pub flow: Vec<(ConnectionId, Flow)>,
    /// One response for each [`ConnectionInput::Release`]: the connection's state, or `None` if it has to stay.
    pub released: Vec<(ConnectionId, Option<Box<dyn ReleasedConnection>>)>,
    /// The broker must stop; the first reason counts.
    pub halt: Option<Halt>,
    /// Events for logs and metrics.
    pub events: Vec<Event>,
    /// One response for each [`Input::Measure`] and [`Input::TakeUsage`].
    pub measures: Vec<Measures>,
}

impl Outbox {
    /// Asks for a halt, keeping the first reason.
    pub fn halt(&mut self, reason: Halt) {
        self.halt.get_or_insert(reason);
    }

    /// Whether nothing is left to deliver.
    pub fn is_empty(&self) -> bool {
        self.replies.is_empty()
            && self.syncs.is_empty()
            && self.overwrites.is_empty()
            && self.jobs.is_empty()
            && self.shards.is_empty()
            && self.peers.is_empty()
            && self.validations.is_empty()
            && self.store.is_empty()
            && self.flow.is_empty()
            && self.released.is_empty()
            && self.halt.is_none()
            && self.events.is_empty()
            && self.measures.is_empty()
    }
}

/// One response frame.
#[derive(Debug, Default)]
pub struct Reply {
    /// Its parts, to be sent one after the other.
    pub parts: Vec<Part>,
    /// What it answers, and since when.
    pub answered: Option<Answered>,
    /// Whether its records go to a follower.
    pub is_for_replica: bool,
    /// The first error code in it; 0 if it has none.
    pub error_code: i16,
}

impl From<Vec<Part>> for Reply {
    fn from(parts: Vec<Part>) -> Self {
        Self { parts, ..Self::default() }
    }
}

/// A piece of a response frame.
#[derive(Debug)]
pub enum Part {
    /// Bytes that the core made.
    Bytes(Bytes),
    /// Bytes that lie in a file: `node` sends them without reading, `sim` reads them from its disk.
    File(FileSlice),
}

impl Part {
    /// The part's length in bytes.
    pub fn len(&self) -> u64 {
        match self {
            Self::Bytes(bytes) => bytes.len() as u64,
            Self::File(slice) => slice.len,
        }
    }

    /// Whether the part has no bytes.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
}

/// How a connection is read from now on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Flow {
    /// Stop reading: too much is in progress.
    Pause,
    /// Read again.
    Resume,
    /// The client has authenticated, so its requests may exceed
    /// [`LOGIN_REQUEST_BYTES_MAX`](crate::limits::LOGIN_REQUEST_BYTES_MAX).
    Authenticated,
    /// The peer is a broker, so the limits of clients no longer apply.
    FromNode,
    /// The client holds locks that end with the connection, so it may be idle for so much longer than others.
    AllowIdle(Duration),
    /// The connection would wake fewer threads on this other shard. A driver may ignore that.
    PreferShard(ShardId),
    /// Send what is queued, then close.
    Close(CloseReason),
}

/// Why the core closes a connection.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CloseReason {
    /// The frame is not a request.
    #[error("malformed request: {0}")]
    Malformed(String),
    /// The request repeats entries whose responses may be large, or has very long filters.
    #[error("the {0} request has too many repeated entries or filters")]
    Repetitive(ApiKey),
    /// An API or version that is not served; the protocol has no response for that.
    #[error("API key {key} version {version} is not supported")]
    Unsupported {
        /// The request's API key.
        key: i16,
        /// Its version.
        version: i16,
    },
    /// A produce request with `acks=0` failed, and closing is the only response it can get.
    #[error("a produce request with acks=0 failed: {0}")]
    UnansweredError(String),
    /// A client has sent the controller listener a request that only brokers' listeners serve.
    #[error("the controller listener does not serve {0}; use a client listener")]
    ControllerPort(ApiKey),
    /// Authentication failed.
    #[error("not authenticated: {0}")]
    Login(AuthenticationFailure),
    /// Too many connections come from its address.
    #[error("the client's address exceeded its connection_creation_rate")]
    TooManyConnections,
    /// Its request would have to wait for a quota, and too many do so already.
    #[error("the client exceeded its quota, and too many throttled requests are waiting")]
    Throttled,
    /// Its request has waited longest among the large ones, and these exceed their budget.
    #[error("a large {0} request was still waiting, and newer requests need its memory")]
    Evicted(ApiKey),
    /// Other brokers have taken over, and this one cannot name them.
    #[error("the disk does not respond, and other brokers have taken over")]
    DiskHung,
    /// Other brokers may have taken over, and the client should ask one of them.
    #[error("this broker has no contact with the controller, and other brokers may have taken over")]
    Isolated,
    /// The broker stops.
    #[error("the broker is shutting down")]
    Stopping,
}
