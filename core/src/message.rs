//! The messages between the shards of one broker.
//!
//! A gateway sends requests to the partition owners and to the controller. Each carries a [`Ticket`] that the response
//! repeats. Requests to the gateway's own shard take the same path without leaving it.

mod quota;
mod session;
mod share;
mod share_session;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use highwater_controller::{ControllerRequest, ControllerResponse};
use highwater_wire::describe_producers::ProducerState;
use highwater_wire::fetch::{AbortedTransaction, FetchRequest};
use highwater_wire::{AnyResponse, ErrorCode, Isolation, JoinQuorumRequest, ProbeNodeRequest, RaftMessagesRequest};

pub(crate) use self::quota::Account;
pub use self::quota::QuotaUse;
pub use self::session::{IdleTarget, SessionUpdate};
pub use self::share::{
    Acquired, ShareAcknowledgements, ShareBudget, ShareFetch, ShareMember, ShareRequest, ShareResponse, ShareSessionId,
};
pub use self::share_session::{SessionReply, SessionStep, SessionView};
use crate::disk::space::{SpaceLevel, SpaceReport};
use crate::disk::{FileSlice, Unreadable};
use crate::group::{GroupClientRequest, GroupResponse};
use crate::ids::{BrokerId, LeaderEpoch, Offset, PartitionId, ShardId, Ticket};
use crate::leaps::Leaps;
use crate::log::{EarlierBatches, History, RecordError, TransactionEnd};
use crate::metadata::Image;
use crate::remote::point::step::{Report, StepRequest};
use crate::replicated::Asker;
use crate::time::{Instant, WallMs};
pub use crate::txn::InTransaction;
use crate::txn::{TransactionalId, TxnCall, TxnResponse};

/// A message between two shards. The driver only carries it.
#[derive(Debug)]
pub enum ShardMessage {
    /// The controller's shard has committed new metadata. Images come in the order of their offsets.
    Image(Arc<Image>),
    /// The sender has adopted the image at this offset, so responses that depend on it may be sent.
    ImageAdopted {
        /// [`Image::offset`].
        offset: Offset,
    },
    /// The sender has stopped, and all that it had is durable.
    Stopped,
    /// The quota usage of the sender's clients since its last report.
    QuotaUsed(QuotaUse),
    /// The sender suspects this broker: its connection to it, as a follower, broke. This only affects Metadata
    /// responses. The controller detects the failure on its own Raft connection.
    Suspected(BrokerId),
    /// Whether other brokers have taken over from this one, while its hung disk keeps it from applying that change.
    ImageStale(bool),
    /// Whether this broker has been without the controller for so long that others may have taken over.
    LeaseExpired(bool),
    /// The wall clock time that another node has reported in a Raft message.
    Clock(BrokerId, WallMs),
    /// The leaps of this broker's clock that retention ignores. Those of a start precede the first image.
    Leaps(Arc<Leaps>),
    /// The sender's partitions whose leader has no evidence that it still leads.
    Unconfirmed(Arc<BTreeSet<PartitionId>>),
    /// The partitions whose leaders on other brokers have no evidence that they still lead.
    UnconfirmedElsewhere(Arc<BTreeSet<PartitionId>>),
    /// A broker has connected to this one's controller listener instead of its inter-broker listener, or no longer.
    Fallback {
        /// That broker.
        broker: BrokerId,
        /// Whether it has used the controller listener.
        is_used: bool,
    },
    /// Whether the sender reads from tiered storage, and so takes a share of the cache.
    ReadsBucket(bool),
    /// The sender has measured less free disk space than the broker's level allows.
    SpaceDropped,
    /// The broker's new level of free disk space.
    SpaceLevel(SpaceLevel),
    /// Asks the controller to decide something.
    ControllerRequest {
        /// Returned with the response.
        asker: Asker,
        /// What to decide.
        request: Box<ControllerRequest>,
        /// Whether another broker has forwarded it, assuming that this one is the active controller.
        is_forwarded: bool,
    },
    /// The response to a request in an envelope that came to the wrong broker.
    NotController {
        /// The request's ticket.
        ticket: Ticket,
    },
    /// Asks this node's member of the metadata quorum, for another node.
    QuorumRequest {
        /// Returned with the response.
        ticket: Ticket,
        /// What the other node wants.
        request: Box<QuorumRequest>,
    },
    /// The response to a [`ShardMessage::QuorumRequest`].
    QuorumResponse {
        /// The request's ticket.
        ticket: Ticket,
        /// The response, of the same kind as the request.
        response: Box<AnyResponse>,
    },
    /// The response to a [`ControllerRequest`]: its decision is durable, and every shard has adopted it.
    ControllerResponse {
        /// Who asked.
        asker: Asker,
        /// What was decided.
        response: Box<ControllerResponse>,
        /// The offset of the committed metadata, if the shards cannot adopt it because the broker is not registered.
        unadopted: Option<Offset>,
    },
    /// Asks the owner of some partitions to do something with them.
    PartitionRequest {
        /// Returned with the response.
        ticket: Ticket,
        /// What to do.
        request: PartitionRequest,
    },
    /// Asks a group coordinator.
    GroupRequest {
        /// Returned with the response.
        ticket: Ticket,
        /// The partition of `__consumer_offsets` that the coordinator is for.
        partition: PartitionId,
        /// The client and its request.
        ask: GroupClientRequest,
    },
    /// The response to a [`ShardMessage::GroupRequest`]. It reflects only committed state.
    GroupResponse {
        /// The request's ticket.
        ticket: Ticket,
        /// The response.
        response: Box<GroupResponse>,
    },
    /// Asks another gateway about a share session.
    ShareSessionRequest {
        /// Returned with the response.
        ticket: Ticket,
        /// What a request does to the session.
        step: Box<SessionStep>,
    },
    /// The response to a [`ShardMessage::ShareSessionRequest`].
    ShareSessionResponse {
        /// The request's ticket.
        ticket: Ticket,
        /// The response.
        reply: SessionReply,
    },
    /// Asks a transaction coordinator.
    TxnRequest {
        /// Returned with the response.
        ticket: Ticket,
        /// The partition of `__transaction_state` that the coordinator is for.
        partition: PartitionId,
        /// The transactional id, and the request about it.
        ask: Box<(TransactionalId, TxnCall)>,
    },
    /// The response to a [`ShardMessage::TxnRequest`]. It reflects only committed state.
    TxnResponse {
        /// The request's ticket.
        ticket: Ticket,
        /// The response.
        response: TxnResponse,
    },
    /// Partitions that were [idle](SessionUpdate) in a fetch session of the receiver have changed.
    SessionWoken {
        /// The session's id.
        session: i32,
        /// The partitions.
        partitions: Vec<PartitionId>,
    },
    /// The response to a [`PartitionRequest`], or one of several to [`PartitionRequest::Probe`].
    PartitionResponse {
        /// The request's ticket.
        ticket: Ticket,
        /// One outcome for each partition of the request, in its order.
        response: PartitionResponse,
    },
}

/// What other nodes ask a member of the metadata quorum.
#[derive(Debug)]
pub enum QuorumRequest {
    /// Delivers Raft messages.
    RaftMessages(RaftMessagesRequest),
    /// Asks to join the quorum.
    Join(JoinQuorumRequest),
    /// Asks for this node's identity and cluster.
    Probe(ProbeNodeRequest),
}

/// When a produce request may be answered (the request's `acks`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Acks {
    /// 0: never; the batch is written without a reply.
    None,
    /// 1: when the leader has it, which by default means durably.
    Leader,
    /// −1: when every member of the in-sync replica set has it, which by default means durably.
    All,
}

/// A request about partitions that one shard owns.
#[derive(Debug)]
pub enum PartitionRequest {
    /// Append one batch to each partition.
    Produce {
        /// When to answer.
        acks: Acks,
        /// When to give up waiting for replication, which only [`Acks::All`] does.
        deadline: Instant,
        /// Each partition's batch, as the client sent it.
        batches: Vec<(PartitionId, Bytes)>,
        /// The transaction that the client names.
        transaction: Option<InTransaction>,
        /// What became of the batches that the client has sent before.
        earlier: EarlierBatches,
    },
    /// Like `Produce` with [`Acks::All`], but each batch only if its log ends at the given offset.
    ProduceAt {
        /// When to give up waiting for replication.
        deadline: Instant,
        /// Each partition's batch, and the offset that it must get.
        batches: Vec<(PartitionId, Bytes, Offset)>,
    },
    /// End a transaction in each; in this leader epoch only, where one is named.
    WriteMarkers(Vec<(PartitionId, Option<LeaderEpoch>, TransactionEnd)>),
    /// Say what each knows of its producers.
    DescribeProducers(Vec<PartitionId>),
    /// Say how much there is to read, now and again whenever that changes, until [`PartitionRequest::Read`] or
    /// [`PartitionRequest::Unwatch`].
    Probe {
        /// The reader's position in each partition.
        targets: Vec<FetchTarget>,
        /// Whether to answer again after a change.
        watch: bool,
        /// Set if the targets are all partitions of a fetch. The owner then reads as soon as there is enough, and
        /// [`PartitionResponse::Read`] is its final response.
        budget: Option<FetchBudget>,
    },
    /// Add targets to the watch of the probe with the same ticket, unless that has been answered with records.
    ExtendWatch(Vec<FetchTarget>),
    /// Change which partitions are idle in a fetch session. Not answered.
    UpdateSession(Box<SessionUpdate>),
    /// Forget the watch of the probe with the same ticket. Not answered.
    Unwatch,
    /// Raise the synced offsets of a follower's last fetch, whose positions these repeat. Not answered.
    SyncReport(Vec<FetchTarget>),
    /// Scrub a log at once, because a response could not be read from it. Not answered.
    Scrub {
        /// The partition.
        partition: PartitionId,
        /// Where the response began.
        from: Offset,
    },
    /// Read, and forget the watch of the probe with the same ticket.
    Read {
        /// The reader's position in each partition, with the gateway's grant as `bytes_max`.
        targets: Vec<FetchTarget>,
    },
    /// Look offsets up by timestamp.
    ListOffsets {
        /// Each partition's question.
        targets: Vec<ListOffsetsTarget>,
    },
    /// Look up the latest offset, after a leadership check. The response is that of `ListOffsets`.
    ConfirmLatest(ListOffsetsTarget),
    /// Look up where leader epochs end (KIP-101, KIP-320).
    EpochEnds {
        /// Each partition's question.
        targets: Vec<EpochEndTarget>,
    },
    /// Move the log start offset.
    DeleteRecords {
        /// When to give up waiting for followers.
        deadline: Instant,
        /// The first offset to keep; `None` deletes all below the high watermark.
        targets: Vec<(PartitionId, Option<Offset>)>,
    },
    /// Sizes of all logs that this shard owns.
    DescribeLogDirs,
    /// Serve a share group.
    Share(Box<ShareRequest>),
    /// Perform a step of a restore point.
    RestorePoint(Arc<StepRequest>),
}

/// Responses to [`PartitionRequest`]s: outcomes in the order of the request's partitions.
#[derive(Debug)]
pub enum PartitionResponse {
    /// To `Produce` and `WriteMarkers`.
    Produced(Vec<ProduceOutcome>),
    /// To `DescribeProducers`.
    Producers(Vec<Result<Vec<ProducerState>, ErrorCode>>),
    /// To `Probe`.
    Probed(Vec<ProbeOutcome>),
    /// To `Read`.
    Read(Vec<ReadOutcome>),
    /// To `ListOffsets`.
    OffsetsListed(Vec<Result<ListedOffset, ErrorCode>>),
    /// To `EpochEnds`: `None` where the epoch is not known.
    EpochEnds(Vec<Result<Option<(LeaderEpoch, Offset)>, ErrorCode>>),
    /// To `DeleteRecords`: the first offset that any replica has.
    RecordsDeleted(Vec<Result<Offset, ErrorCode>>),
    /// To `Share`.
    Share(ShareResponse),
    /// To `RestorePoint`.
    RestorePoint(Box<Report>),
    /// To `DescribeLogDirs`.
    LogDirs {
        /// Why dead letters wait, by group.
        blocked_letters: Vec<(String, String)>,
        /// The state of tiered storage.
        remote: Option<Box<highwater_wire::describe_log_dirs::RemoteStatus>>,
        /// Bytes of each log that the shard has open.
        sizes: Vec<(PartitionId, u64)>,
        /// The disk space, if it is known.
        space: Option<SpaceReport>,
    },
}

/// The outcome of one batch.
pub type ProduceOutcome = Result<Produced, ProduceRejection>;

/// An accepted batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Produced {
    /// The offset of its first record.
    pub base_offset: Offset,
    /// The number of records that it has added to the log: none if it is a retry.
    pub new_records: u64,
    /// The timestamp that the broker gave its records, where the topic says so.
    pub log_append_time: Option<WallMs>,
    /// The first offset that can be read.
    pub log_start_offset: Offset,
    /// When its partition's shard took it.
    pub taken_at: Instant,
    /// When the shard was done with the input that brought it; when it was taken, if it was answered before that.
    pub written_at: Instant,
    /// When the leader's replica had it; the time it was taken, if the response did not wait for that.
    pub counted_at: Instant,
    /// How long its producer must pause, because it writes faster than the partition commits.
    pub throttle_time: Duration,
}

/// A rejected batch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProduceRejection {
    /// Kafka's error code.
    pub code: ErrorCode,
    /// What exactly is wrong, for the client's log.
    pub message: Option<String>,
    /// The invalid records, if they can be identified (KIP-467).
    pub records: Vec<RecordError>,
    /// The first offset that can be read, where the batch got as far as the log.
    pub log_start_offset: Option<Offset>,
}

impl From<ErrorCode> for ProduceRejection {
    fn from(code: ErrorCode) -> Self {
        Self { code, message: None, records: Vec::new(), log_start_offset: None }
    }
}

/// A reader's position and limits in one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FetchTarget {
    /// The partition.
    pub partition: PartitionId,
    /// The next offset it wants.
    pub offset: Offset,
    /// How many bytes it may get.
    pub bytes_max: u64,
    /// Whether it gets one whole batch even if that is larger than `bytes_max`.
    pub at_least_one: bool,
    /// The reader's current leader epoch, if it sends one (KIP-320).
    pub current_leader_epoch: Option<LeaderEpoch>,
    /// The epoch of the last record that the reader has, if it says so (KIP-595).
    pub last_fetched_epoch: Option<LeaderEpoch>,
    /// Which replica reads; none if a consumer does.
    pub replica: Option<FetchingReplica>,
    /// Whether only the leader may answer: the reader does not know of followers (KIP-392).
    pub leader_only: bool,
    /// A replica that is closer to the reader than the leader is.
    pub nearby: Option<BrokerId>,
    /// What a consumer wants to see; a replica gets everything.
    pub isolation: Isolation,
}

/// How much a fetch wants.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FetchBudget {
    /// The bytes of records that end the wait.
    pub min_bytes: u64,
    /// The most bytes of records in the response. Only the first batch may exceed it.
    pub max_bytes: u64,
}

impl FetchBudget {
    /// Whether a fetch should stop waiting, given each partition's byte limit and probe outcome: there are enough
    /// bytes, or an outcome must be reported at once.
    pub fn is_met(&self, found: impl IntoIterator<Item = (u64, ProbeOutcome)>) -> bool {
        let mut total = 0_u64;
        for (bytes_max, outcome) in found {
            match outcome {
                ProbeOutcome::Bytes(bytes) | ProbeOutcome::Watermark(bytes) => {
                    total = total.saturating_add(bytes.min(bytes_max))
                }
                ProbeOutcome::News(_) | ProbeOutcome::Refused => return true,
            }
        }
        total >= self.min_bytes
    }
}

/// The state that a follower reports in its fetch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FetchingReplica {
    /// The broker.
    pub broker: BrokerId,
    /// Its incarnation (KIP-903).
    pub broker_epoch: i64,
    /// Where its log starts.
    pub log_start_offset: Offset,
    /// The high watermark that it knows (KIP-1166).
    pub high_watermark: Offset,
    /// What its wall clock shows, if it says so.
    pub wall: Option<WallMs>,
    /// The leader epoch in which it found its log to be damaged, if it is.
    pub damaged_in: Option<LeaderEpoch>,
    /// The offset up to which its log is durable, if it fetches ahead of that.
    pub synced_offset: Option<Offset>,
}

/// The session epoch of a sync report, which stands for no session. A follower's fetches always open or continue one.
pub const SYNC_REPORT_SESSION_EPOCH: i32 = -1;

/// Whether a request is a follower's sync report: a Fetch for no bytes, outside its session.
pub fn is_sync_report(request: &FetchRequest) -> bool {
    request.replica_state.replica_id >= 0
        && request.session_epoch == SYNC_REPORT_SESSION_EPOCH
        && request.max_bytes == 0
}

impl ShardMessage {
    /// What a driver sends, and to which of `shards` data shards, when it cannot read the file slices of a response.
    /// `None` if the error concerns more than one log, so that the broker must halt.
    pub fn of_read_failure(error: &std::io::Error, shards: u16) -> Option<(ShardId, Self)> {
        let &Unreadable { partition, offset, .. } = error.get_ref()?.downcast_ref::<Unreadable>()?;
        let request = PartitionRequest::Scrub { partition, from: offset };
        Some((ShardId::owner_of(partition, shards), Self::PartitionRequest { ticket: Ticket::default(), request }))
    }
}

/// What a probe found in one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProbeOutcome {
    /// About so many bytes can be read; 0 only if there are none.
    Bytes(u64),
    /// As `Bytes`, and the reader is a follower that should soon receive the new high watermark.
    Watermark(u64),
    /// As `Bytes`, and the follower must respond to a leadership check or can delete records, so the fetch does not
    /// wait.
    News(u64),
    /// The read will return an error or a divergence, so the fetch does not wait.
    Refused,
}

/// What a read of one partition gives.
#[derive(Debug)]
pub struct ReadOutcome {
    /// [`ErrorCode::None`] or why there are no records.
    pub code: ErrorCode,
    /// The high watermark; −1 where the partition is not led here.
    pub high_watermark: Offset,
    /// The end of what `read_committed` readers may see.
    pub last_stable_offset: Offset,
    /// The first offset that can be read.
    pub log_start_offset: Offset,
    /// The point where the reader's log diverges from the leader's (KIP-595).
    pub diverging_epoch: Option<(LeaderEpoch, Offset)>,
    /// The preferred read replica (KIP-392).
    pub preferred_replica: Option<BrokerId>,
    /// What a follower needs to know of the log besides the records.
    pub history: History,
    /// The aborted transactions among the records, which a `read_committed` reader must drop.
    pub aborted: Vec<AbortedTransaction>,
    /// Whole batches.
    pub records: Vec<FileSlice>,
}

/// A question to one partition of ListOffsets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ListOffsetsTarget {
    /// The partition.
    pub partition: PartitionId,
    /// Milliseconds since the Unix epoch, or one of Kafka's negative special values.
    pub timestamp: i64,
    /// The leader epoch that the client believes in.
    pub current_leader_epoch: Option<LeaderEpoch>,
    /// What the client wants to see.
    pub isolation: Isolation,
}

/// A response to [`ListOffsetsTarget`]; all −1 if there is no such record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ListedOffset {
    /// The record's timestamp, or −1.
    pub timestamp: i64,
    /// Its offset, or −1.
    pub offset: i64,
    /// The leader epoch of its batch.
    pub leader_epoch: Option<LeaderEpoch>,
}

impl ListedOffset {
    /// There is no such record.
    pub const NONE: Self = Self { timestamp: -1, offset: -1, leader_epoch: None };
}

/// A question to one partition of OffsetForLeaderEpoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EpochEndTarget {
    /// The partition.
    pub partition: PartitionId,
    /// The epoch whose end is asked for.
    pub leader_epoch: LeaderEpoch,
    /// The leader epoch that the client believes in.
    pub current_leader_epoch: Option<LeaderEpoch>,
}
