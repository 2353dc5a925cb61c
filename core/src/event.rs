//! What a broker reports about itself: typed, without prose. `node` renders events as log lines and metrics, `sim` draws
//! them on its timeline.

use std::net::IpAddr;
use std::sync::Arc;

use highwater_security::Principal;
use highwater_security::acl::{Operation, ResourceType};
use highwater_security::sasl::Mechanism;
use highwater_wire::ApiKey;

use crate::controller::quorum::QuorumEvent;
use crate::controller::{ControllerEvent, HostEvent};
use crate::gateway::AuthenticationFailure;
use crate::group::GroupEvent;
use crate::ids::{BrokerId, ConnectionId, LeaderEpoch, Offset, PartitionId, ProducerId};
use crate::log::Compacted;
use crate::metadata::Roster;
use crate::outbox::CloseReason;
use crate::txn::TxnEvent;

/// Something worth knowing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// The shard has recovered its partitions and serves.
    Ready,
    /// Nothing keeps the broker any more: the answer to [`Input::Leave`](crate::Input::Leave).
    Left,
    /// An empty data directory has become a cluster of its own.
    ClusterFounded {
        /// The new cluster's id.
        cluster_id: String,
    },
    /// The keys of the cluster's nodes are these now. The driver, which has the connections, lets in no others.
    Roster(Arc<Roster>),
    /// No file of this node holds a wrapped key any more that the metadata have retired up to an offset. Said again at every start.
    KeysErased {
        /// In the metadata log.
        offset: Offset,
    },
    /// A node has sent messages for another cluster, or for a node that this one is not. Nothing came of them.
    StrangerRefused {
        /// What it calls itself.
        node: BrokerId,
        /// The cluster that it believes to be in.
        cluster_id: String,
    },
    /// The disk has not answered for as long as a silent broker is waited for.
    DiskHangs {
        /// Whether there are other brokers, which take over what they can.
        has_others: bool,
    },
    /// The disk answers again.
    DiskAnswers,
    /// Another broker of the cluster cannot be reached, or was lost. The broker goes on trying.
    PeerUnreachable {
        /// Where.
        address: String,
        /// What was said.
        reason: String,
    },
    /// The log of a replica is gone, although it held something when it was synced last. The replica does not count as complete
    /// until it has copied another one. If there is none, the partition has no leader until somebody gives its records up.
    ReplicaLost {
        /// Whose log.
        partition: PartitionId,
        /// The topic's name.
        topic: String,
        /// Whether the partition has other replicas.
        has_others: bool,
    },
    /// Nobody can tell whether the data directory has what it had: it gets a new id, and none of its replicas counts as
    /// complete before it is compared with others.
    DirectoryDoubted,
    /// The metadata log is gone: the node joins its cluster as a new member of the quorum.
    MembershipLost,
    /// A partition's log was opened.
    LogRecovered {
        /// Whose log.
        partition: PartitionId,
        /// The topic's name.
        topic: String,
        /// Bytes that were read and checked past the last checkpoint.
        bytes_read: u64,
        /// Bytes of a torn tail that were cut off.
        bytes_truncated: u64,
        /// The log's end afterwards.
        log_end_offset: Offset,
    },
    /// This broker leads a partition from now on.
    BecameLeader {
        /// Which.
        partition: PartitionId,
        /// The topic's name.
        topic: String,
        /// In which epoch.
        leader_epoch: LeaderEpoch,
    },
    /// This broker follows a partition from now on, in a new leader epoch.
    BecameFollower {
        /// Which.
        partition: PartitionId,
        /// The topic's name.
        topic: String,
        /// Whom, if anybody leads.
        leader: Option<BrokerId>,
        /// In which epoch.
        leader_epoch: LeaderEpoch,
    },
    /// This broker has no replica of a partition any more: it is elsewhere now, or its topic was deleted.
    ReplicaLeft {
        /// Which.
        partition: PartitionId,
        /// The topic's name.
        topic: String,
    },
    /// The in-sync replica set of a partition that this broker leads has changed.
    IsrChanged {
        /// Whose.
        partition: PartitionId,
        /// The topic's name.
        topic: String,
        /// Its members now.
        isr: Vec<BrokerId>,
    },
    /// A coordinator aborts a transaction that was open for too long.
    TransactionTimedOut {
        /// Its transactional id.
        id: String,
        /// Its producer.
        producer: ProducerId,
        /// How long it was allowed to take.
        timeout_ms: i32,
    },
    /// A transaction has held a partition's last stable offset back for longer than any may be open.
    TransactionHangs {
        /// The partition.
        partition: PartitionId,
        /// Its topic's name.
        topic: String,
        /// The transaction's producer.
        producer: ProducerId,
        /// Where it begins.
        first_offset: Offset,
    },
    /// A follower's log was cut to where it agrees with its leader's.
    ReplicaTruncated {
        /// Whose.
        partition: PartitionId,
        /// The topic's name.
        topic: String,
        /// Where it ended before.
        from: Offset,
        /// Where it ends now.
        to: Offset,
    },
    /// A follower has nothing that its leader's log goes on from: it begins again where that starts.
    ReplicaStartedOver {
        /// Whose.
        partition: PartitionId,
        /// The topic's name.
        topic: String,
        /// Where its log starts, and ends, now.
        at: Offset,
    },
    /// What a leader has sent cannot be used.
    ReplicationFailed {
        /// Whose.
        partition: PartitionId,
        /// The topic's name.
        topic: String,
        /// What is wrong.
        reason: String,
    },
    /// A segment was closed and a new one opened.
    SegmentRolled {
        /// Whose.
        partition: PartitionId,
        /// The new segment's first offset.
        base_offset: Offset,
    },
    /// A segment was removed because of its age or the log's size, or because its records were deleted.
    SegmentDeleted {
        /// Whose.
        partition: PartitionId,
        /// The removed segment's first offset.
        base_offset: Offset,
        /// How many bytes that freed.
        bytes: u64,
    },
    /// A log was compacted as far as its closed segments, its configuration and the bounds of memory let it.
    LogCompacted {
        /// Whose.
        partition: PartitionId,
        /// The topic's name.
        topic: String,
        /// What was rewritten.
        compacted: Compacted,
    },
    /// A log is not compacted any more: a batch in it is damaged.
    CompactionFailed {
        /// Whose.
        partition: PartitionId,
        /// The topic's name.
        topic: String,
        /// What is wrong.
        reason: String,
    },
    /// Produces are refused because the file system is full, or too many files are open.
    DiskFull {
        /// Which partition noticed first.
        partition: PartitionId,
        /// What there is too little of.
        reason: String,
    },
    /// There is room again.
    DiskHasRoom,
    /// A client's request took longer than `request.slow.ms`.
    SlowRequest {
        /// What it asked.
        api: highwater_wire::ApiKey,
        /// What the client calls itself.
        client_id: String,
        /// How long it took.
        took: std::time::Duration,
        /// Where the time went, if it wrote records.
        parts: Option<crate::measure::Parts>,
    },
    /// A shard's ring is filled: from now on one write makes small appends to all of its logs durable.
    WritesAhead,
    /// Segments had lost records with the page cache, and have got them back from what was written ahead.
    Restored {
        /// How much that was.
        bytes: u64,
    },
    /// A directory's partition has left this broker while that was down, or its topic was deleted: it is removed.
    OldDirectoryRemoved {
        /// Its path in the data directory.
        path: String,
    },
    /// A directory belongs to no partition that the metadata knows; it is left alone.
    StrayDirectory {
        /// Its path in the data directory.
        path: String,
    },
    /// The coordinator of the groups in one partition has read its log and serves.
    CoordinatorLoaded {
        /// The partition of `__consumer_offsets`.
        partition: PartitionId,
        /// Up to where it has read.
        log_end_offset: Offset,
        /// Records that it does not know, of share groups for example: it has skipped them.
        skipped: u64,
    },
    /// Somebody was let in, kept out, or refused something.
    Access(AccessEvent),
    /// Something has happened to a group.
    Group(GroupEvent),
    /// The active controller has decided something, or refused somebody.
    Controller(ControllerEvent),
    /// Something has happened in the quorum that keeps the metadata.
    Quorum(QuorumEvent),
    /// The core closed a connection.
    ConnectionClosed {
        /// Which.
        connection: ConnectionId,
        /// Why.
        reason: CloseReason,
    },
}

impl From<HostEvent> for Event {
    fn from(event: HostEvent) -> Self {
        match event {
            HostEvent::Controller(event) => Self::Controller(event),
            HostEvent::Quorum(event) => Self::Quorum(event),
            HostEvent::KeysErased { offset } => Self::KeysErased { offset },
        }
    }
}

impl From<TxnEvent> for Event {
    fn from(event: TxnEvent) -> Self {
        match event {
            TxnEvent::TimedOut { id, producer, timeout_ms } => Self::TransactionTimedOut { id, producer, timeout_ms },
        }
    }
}

/// Who gets in, and who may not do what. None of these holds a secret.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AccessEvent {
    /// A connection has logged in.
    LoggedIn {
        /// As whom.
        principal: Principal,
        /// From where.
        peer: IpAddr,
        /// How.
        mechanism: Mechanism,
    },
    /// A connection is closed because it is not known who is there.
    KeptOut {
        /// The listener's name.
        listener: String,
        /// From where it has come.
        peer: IpAddr,
        /// What the client is not told.
        reason: AuthenticationFailure,
    },
    /// A request, or a part of it, is refused for want of a right.
    Refused {
        /// Who has asked.
        principal: Principal,
        /// From where.
        peer: IpAddr,
        /// By which API.
        api: ApiKey,
        /// What is not allowed.
        operation: Operation,
        /// To what kind of thing.
        resource_type: ResourceType,
        /// To which.
        resource: String,
    },
}

impl AccessEvent {
    /// As much of a client's text as an event takes.
    pub(crate) fn shortened(text: &str) -> String {
        const BYTES_MAX: usize = 256;
        text[..text.floor_char_boundary(BYTES_MAX)].to_owned()
    }
}
