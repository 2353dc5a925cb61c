//! The typed events that a broker reports. `node` renders them as log lines and metrics, and `sim` draws them on its
//! timeline.

mod audit;
mod authentication;
mod integrity;
mod restore_point;
mod share;
mod tiering;
mod wait;

use std::net::IpAddr;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use highwater_controller::quorum::QuorumEvent;
use highwater_controller::{ControllerEvent, HostEvent};
use highwater_security::Principal;
use highwater_security::acl::{Operation, ResourceType};
use highwater_security::sasl::Mechanism;

pub use self::audit::{Change, Requester};
pub use self::authentication::AuthenticationFailure;
pub use self::integrity::IntegrityEvent;
pub use self::restore_point::PointEvent;
pub use self::share::{ShareEvent, ShareWarning};
pub use self::tiering::{TieringEvent, TieringTask};
pub use self::wait::Wait;
use crate::disk::space::{SpaceLevel, SpaceReport};
use crate::group::GroupEvent;
use crate::ids::{BrokerId, ConnectionId, LeaderEpoch, Offset, PartitionId, ProducerId};
use crate::log::Compacted;
use crate::metadata::Roster;
use crate::outbox::CloseReason;
use crate::txn::TxnEvent;

/// An event that a shard reports.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// The shard has recovered its partitions and serves.
    Ready,
    /// The broker is ready to shut down: the response to [`Input::Leave`](crate::Input::Leave).
    Left,
    /// A container that relays the registry or the REST proxy has asked for their ports.
    RelayRequested,
    /// A node with an empty data directory has bootstrapped a new cluster.
    ClusterBootstrapped {
        /// The new cluster's id.
        cluster_id: String,
    },
    /// The node cannot take part in its cluster yet. Repeated for as long as that lasts.
    Waiting {
        /// What it waits for.
        wait: Wait,
        /// For how long it has waited.
        waited: Duration,
    },
    /// The roster of node keys has changed. The driver, which owns the connections, accepts no other keys.
    Roster(Arc<Roster>),
    /// No file of this node still holds a wrapped key that was retired up to an offset. Repeated at every startup.
    KeysErased {
        /// In the metadata log.
        offset: Offset,
    },
    /// A node sent messages addressed to another cluster or another node. They were ignored.
    ForeignNodeRejected {
        /// The id that the sender claims.
        node: BrokerId,
        /// The sender's cluster id.
        cluster_id: String,
    },
    /// A node runs a version before 0.1.6. It gets no requests.
    OlderNodeRejected {
        /// Its address, and what is wrong with it.
        reason: String,
    },
    /// The disk has been unresponsive for as long as a broker's session timeout.
    DiskHangs {
        /// Whether there are other brokers, which take over what they can.
        has_others: bool,
    },
    /// The disk responds again.
    DiskResponsive,
    /// This broker has been without the controller for so long that its metadata may be out of date.
    LeaseExpired,
    /// This broker reaches neither the controller nor all in-sync followers of a partition that it leads.
    Isolated,
    /// Every leader on this broker has evidence again that it leads.
    IsolationEnded,
    /// The clock of a single broker has leaped forward, which retention does not count as the age of records.
    ClockLeaped {
        /// How far.
        by: Duration,
    },
    /// A leader stops with records of `acks=1` or `acks=0` that a replica which may be elected next lacks.
    StopsUnreplicated {
        /// The partition.
        partition: PartitionId,
        /// The topic's name.
        topic: String,
        /// The offsets that may be lost.
        offsets: Range<Offset>,
    },
    /// A listener accepts only passwords, but there is no user.
    NoUsers {
        /// Its name.
        listener: String,
    },
    /// Another broker is unreachable, or the connection to it was lost. This broker keeps retrying.
    PeerUnreachable {
        /// Its address.
        address: String,
        /// The error message.
        reason: String,
    },
    /// A replica's log is missing, although it had records at its last sync. The replica counts as incomplete until it
    /// has caught up with another. If there is none, the partition has no leader until an operator accepts the loss.
    ReplicaLost {
        /// The partition.
        partition: PartitionId,
        /// The topic's name.
        topic: String,
        /// Whether the partition has other replicas.
        has_others: bool,
    },
    /// The data directory may have lost data. It gets a new id, and none of its replicas counts as complete until it
    /// has been compared with others.
    DirectoryUntrusted,
    /// The metadata log is gone: the node joins its cluster as a new member of the quorum.
    MembershipLost,
    /// A partition's log was opened.
    LogRecovered {
        /// The partition.
        partition: PartitionId,
        /// The topic's name.
        topic: String,
        /// Bytes that were read and checked past the last checkpoint.
        bytes_read: u64,
        /// Bytes of a torn tail that were truncated. Padding after a whole batch does not count.
        bytes_truncated: u64,
        /// The log's end afterwards.
        log_end_offset: Offset,
    },
    /// This broker leads a partition from now on.
    BecameLeader {
        /// The partition.
        partition: PartitionId,
        /// The topic's name.
        topic: String,
        /// The new leader epoch.
        leader_epoch: LeaderEpoch,
    },
    /// This broker follows a partition from now on, in a new leader epoch.
    BecameFollower {
        /// The partition.
        partition: PartitionId,
        /// The topic's name.
        topic: String,
        /// The leader, if there is one.
        leader: Option<BrokerId>,
        /// The new leader epoch.
        leader_epoch: LeaderEpoch,
    },
    /// This broker no longer has a replica of a partition, which was reassigned or deleted.
    ReplicaLeft {
        /// The partition.
        partition: PartitionId,
        /// The topic's name.
        topic: String,
    },
    /// The in-sync replica set of a partition that this broker leads has changed.
    IsrChanged {
        /// The partition.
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
    /// A follower's log was truncated to the point where it diverges from the leader's.
    ReplicaTruncated {
        /// The partition.
        partition: PartitionId,
        /// The topic's name.
        topic: String,
        /// Where it ended before.
        from: Offset,
        /// Where it ends now.
        to: Offset,
    },
    /// A follower's log cannot be continued from the leader's, so it restarts at the leader's log start offset.
    ReplicaStartedOver {
        /// The partition.
        partition: PartitionId,
        /// The topic's name.
        topic: String,
        /// Where its log starts, and ends, now.
        at: Offset,
    },
    /// The data that a leader sent is invalid.
    ReplicationFailed {
        /// The partition.
        partition: PartitionId,
        /// The topic's name.
        topic: String,
        /// What is wrong.
        reason: String,
    },
    /// Corruption was found in a replica, or its state has changed.
    Integrity {
        /// The partition.
        partition: PartitionId,
        /// The topic's name.
        topic: String,
        /// What happened.
        what: IntegrityEvent,
    },
    /// The background scrub has passed over all logs of a shard.
    Scrubbed {
        /// How many bytes it has verified.
        bytes: u64,
    },
    /// A segment was closed and a new one opened.
    SegmentRolled {
        /// The partition.
        partition: PartitionId,
        /// The new segment's first offset.
        base_offset: Offset,
    },
    /// A segment was removed because of its age or the log's size, or because its records were deleted.
    SegmentDeleted {
        /// The partition.
        partition: PartitionId,
        /// The removed segment's first offset.
        base_offset: Offset,
        /// How many bytes that freed.
        bytes: u64,
    },
    /// A log was compacted as far as its closed segments, its configuration and the bounds of memory let it.
    LogCompacted {
        /// The partition.
        partition: PartitionId,
        /// The topic's name.
        topic: String,
        /// What was rewritten.
        compacted: Compacted,
    },
    /// A compaction was abandoned, because its output did not fit on the disk.
    CompactionLacksSpace {
        /// Which log.
        partition: PartitionId,
        /// The topic's name.
        topic: String,
    },
    /// A log is not compacted any more: a batch in it is damaged.
    CompactionFailed {
        /// The partition.
        partition: PartitionId,
        /// The topic's name.
        topic: String,
        /// What is wrong.
        reason: String,
    },
    /// The broker's level of free disk space has changed.
    SpaceLevelChanged {
        /// The previous level.
        before: SpaceLevel,
        /// The new level, and its figures.
        report: SpaceReport,
    },
    /// A shard has removed its WAL for lack of disk space.
    WalRetired,
    /// A write has failed because too many files are open.
    OutOfDescriptors {
        /// Which partition noticed first.
        partition: PartitionId,
        /// The error, which names the limit.
        reason: String,
    },
    /// Produce requests are rejected because the disk is full.
    DiskFull {
        /// Which partition noticed first.
        partition: PartitionId,
        /// The exhausted resource.
        reason: String,
    },
    /// The disk has free space again.
    DiskSpaceAvailable,
    /// A client's request took longer than `request.slow.ms`.
    SlowRequest {
        /// The request's API.
        api: highwater_wire::ApiKey,
        /// The client id.
        client_id: String,
        /// How long it took.
        took: Duration,
        /// The latency breakdown, if the request wrote records.
        parts: Option<crate::measure::ProduceLatency>,
    },
    /// A shard's WAL is preallocated. From now on one write makes small appends to all of its logs durable.
    WalReady,
    /// Records that the segments lost with the page cache were restored from the WAL.
    Restored {
        /// How much that was.
        bytes: u64,
    },
    /// The page cache was lost while a WAL was in use. Damage to its last writes would look like a torn write.
    WalEndUnverified {
        /// Whether an incomplete write was discarded.
        is_torn: bool,
    },
    /// A WAL is damaged. Its intact part is replayed, and the data directory is not trusted.
    WalDamaged {
        /// What is wrong.
        reason: String,
    },
    /// A directory was removed, because its partition was reassigned or deleted while this broker was down.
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
    /// An authentication succeeded or failed, or an operation was denied.
    Access(AccessEvent),
    /// Something has happened to a group.
    Group(GroupEvent),
    /// A share group needs attention.
    Share(Box<ShareEvent>),
    /// An event of tiered storage.
    Tiering(TieringEvent),
    /// A restore point was stored, or is delayed.
    RestorePoint(PointEvent),
    /// The active controller has made a decision or rejected a request.
    Controller(ControllerEvent),
    /// Something has happened in the quorum that keeps the metadata.
    Quorum(QuorumEvent),
    /// The core closed a connection.
    ConnectionClosed {
        /// The connection.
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

/// Authentication and authorization events. None of them holds a secret.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AccessEvent {
    /// A connection has authenticated.
    Authenticated {
        /// The authenticated principal.
        principal: Principal,
        /// The client's address.
        peer: IpAddr,
        /// The SASL mechanism.
        mechanism: Mechanism,
    },
    /// A connection is closed because authentication failed.
    AuthenticationFailed {
        /// The listener's name.
        listener: String,
        /// The client's address.
        peer: IpAddr,
        /// The principal of the connection's SASL session, which is anonymous before the first authentication.
        principal: Principal,
        /// The cause, which the client does not receive.
        reason: AuthenticationFailure,
    },
    /// A service has submitted audit records.
    Reported {
        /// The service.
        principal: Principal,
        /// Its address.
        peer: IpAddr,
        /// The records as JSON, not validated yet.
        records: Vec<String>,
        /// The changes that it is about to make: an id and such a record for each.
        begun: Vec<(i64, String)>,
        /// The ids of those whose outcome it has reported.
        ended: Vec<i64>,
    },
    /// The cluster has ACLs or users, and this node does not enforce them.
    Unenforced,
    /// A request that may change something waits for [`Input::AuditSynced`](crate::Input::AuditSynced). Only a node
    /// with an audit topic reports this.
    ChangeBegan {
        /// Names the request within its shard.
        call: u64,
        /// The caller.
        requester: Requester,
        /// What to record if the node crashes before the request ends.
        changes: Vec<Change>,
    },
    /// Such a request has ended, and its outcome has been reported.
    ChangeEnded {
        /// Names the request within its shard.
        call: u64,
    },
    /// A request has changed something, or has tried to.
    Changed {
        /// The caller.
        requester: Requester,
        /// One for each resource and outcome.
        changes: Vec<Change>,
    },
    /// More parts of a request were denied than are reported one by one.
    RefusedMore {
        /// The caller.
        requester: Requester,
        /// How many more.
        count: u32,
    },
    /// A request, or a part of it, was denied.
    Refused {
        /// The caller.
        requester: Requester,
        /// The denied operation.
        operation: Operation,
        /// The type of the resource.
        resource_type: ResourceType,
        /// The name of the resource.
        resource: String,
    },
}

impl AccessEvent {
    /// Shortens a client's text to the length that an event may hold.
    pub(crate) fn shortened(text: &str) -> String {
        const BYTES_MAX: usize = 256;
        text[..text.floor_char_boundary(BYTES_MAX)].to_owned()
    }
}
