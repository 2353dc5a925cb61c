//! What a [`Client`](super::Client) reports to its application.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;
use highwater_base::Address;
use highwater_base::ids::{CommandId, Offset};
use highwater_base::latency::ProduceLatency;
use highwater_wire::records::Record;

use super::answer::Answer;
use super::boundary::{ConsumeError, ProduceError, Produced, TopicPartition};
use super::calls::CallError;
use super::member::MemberError;
#[cfg(doc)]
use super::operation::Operation;
use super::operation::ProducerHandle;
use super::share::ShareEvent;
use super::transaction::TransactionError;

/// The result of an operation, or a change in a consumed partition, the group or a connection.
#[derive(Clone, Debug, PartialEq)]
pub enum Event {
    /// The result of an [`Operation::Call`].
    Answered {
        /// The operation's id.
        id: CommandId,
        /// The response, or the reason why there is none.
        outcome: Result<Answer, CallError>,
    },
    /// A connection attempt failed or a connection was lost. Informational: the client retries by itself.
    Unreachable {
        /// The broker's address.
        address: Address,
        /// The error message.
        reason: String,
        /// Whether a retry will fail too: authentication failed, or the client id is too long.
        is_fatal: bool,
    },
    /// After an [`Operation::ReportOffsets`]: consecutive records of a `Produce` are acknowledged. These events come in
    /// any order before [`Event::Produced`], and are missing for records whose offsets the broker did not report.
    Appended {
        /// The operation's id.
        id: CommandId,
        /// The records' partition.
        partition: TopicPartition,
        /// Their offsets.
        offsets: Range<Offset>,
    },
    /// Every record of an [`Operation::Produce`] is acknowledged or has failed.
    Produced {
        /// The operation's id.
        id: CommandId,
        /// The offset after the last record in each partition where the broker reported it; or the first error, with
        /// `maybe_written` if any of the records may be in the log.
        outcome: Result<BTreeMap<TopicPartition, Offset>, ProduceError>,
    },
    /// The result of an [`Operation::ProduceRecord`].
    RecordProduced {
        /// The operation's id.
        id: CommandId,
        /// The record's position, or the error.
        outcome: Result<Produced, ProduceError>,
    },
    /// The broker's latency breakdown of a produce request, if [`wants_parts`](super::ProducerConfig::wants_parts) is
    /// set.
    Timed(ProduceLatency),
    /// The result of an [`Operation::Transact`].
    Transacted {
        /// The producer.
        producer: ProducerHandle,
        /// The result.
        outcome: Result<(), TransactionError>,
    },
    /// Records of an assigned partition, in offset order, each at most once for each `Assign`.
    Fetched {
        /// The partition.
        partition: TopicPartition,
        /// At least one record.
        records: Vec<Record>,
        /// The partition's high watermark when they were read.
        high_watermark: Offset,
    },
    /// The consumer has reached the end of an assigned partition. Reported each time that it does.
    ReachedEnd {
        /// The partition.
        partition: TopicPartition,
        /// Its end offset.
        offset: Offset,
    },
    /// Consuming a partition failed permanently. The partition is no longer assigned.
    ConsumeFailed {
        /// The partition.
        partition: TopicPartition,
        /// The cause.
        error: ConsumeError,
    },
    /// After a `Join`: the member must [`Rejoin`](Operation::Rejoin). Heartbeats go on until it does.
    RebalanceNeeded,
    /// After a `Join`: this member leads the generation, and must [`Sync`](Operation::Sync).
    Elected {
        /// The generation.
        generation: i32,
        /// Each member's id and metadata.
        members: Vec<(String, Bytes)>,
    },
    /// After a `Join`: a rebalance has finished.
    Synced {
        /// The generation.
        generation: i32,
        /// Whether this member leads it.
        is_leader: bool,
        /// What the leader has assigned to this member.
        assignment: Bytes,
    },
    /// All that the member owned may have other owners. A subscriber's partitions are unassigned.
    ///
    /// The coordinator has expelled it, or has confirmed no request that was sent within the last session timeout. A
    /// JoinGroup or SyncGroup may wait for the rebalance timeout. The client joins again as a new member.
    ///
    /// A subscriber also reports it if its group changes to an eager assignor, which moves its partitions at once.
    Lost {
        /// For the log.
        reason: String,
    },
    /// After a `Subscribe`: a rebalance has finished. Nothing is fetched before [`Operation::Assign`].
    Assigned {
        /// The newly owned partitions, possibly none, with the group's committed offsets.
        partitions: Vec<(TopicPartition, Option<Offset>)>,
    },
    /// After a `Subscribe`: partitions are unassigned, and stay owned until [`Operation::Release`].
    Revoking {
        /// No later event has their records.
        partitions: Vec<TopicPartition>,
    },
    /// The result of an [`Operation::CommitOffsets`].
    OffsetsCommitted {
        /// The operation's id.
        id: CommandId,
        /// The result.
        outcome: Result<(), MemberError>,
    },
    /// The result of an [`Operation::FetchOffsets`].
    OffsetsFetched {
        /// The operation's id.
        id: CommandId,
        /// The offsets of the partitions that have one.
        outcome: Result<BTreeMap<TopicPartition, Offset>, MemberError>,
    },
    /// The client is no longer in its group: after [`Operation::Leave`], or because of a permanent error.
    Left(Result<(), MemberError>),
    /// The result of an [`Operation::Share`].
    Share(ShareEvent),
}

impl Event {
    /// The partition of a `Fetched`, `ReachedEnd` or `ConsumeFailed`; `None` for any other event.
    pub fn consumed_partition(&self) -> Option<&TopicPartition> {
        let (Self::Fetched { partition, .. }
        | Self::ReachedEnd { partition, .. }
        | Self::ConsumeFailed { partition, .. }) = self
        else {
            return None;
        };
        Some(partition)
    }
}
