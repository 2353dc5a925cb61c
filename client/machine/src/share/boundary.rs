//! The operations and events of a share consumer.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use highwater_base::ids::{BrokerId, CommandId, PartitionId, TopicId};
use highwater_base::time::Instant;
use highwater_wire::ErrorCode;
use highwater_wire::records::Record;

use crate::TopicPartition;
use crate::purpose::Ticket;

/// A share group, and the settings of a member. The limits of a fetch are in [`ConsumerConfig`](crate::ConsumerConfig).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ShareConfig {
    /// `group.id`.
    pub group: String,
    /// Whether a poll may exceed its limit up to the end of a batch (`share.acquire.mode=batch_optimized`).
    pub acquires_whole_batches: bool,
    /// The time without an operation after which the member leaves until its next one (`max.poll.interval.ms`).
    pub poll_interval_max: Duration,
}

impl ShareConfig {
    /// An exact record limit, and five minutes between polls.
    pub fn new(group: impl Into<String>) -> Self {
        Self { group: group.into(), acquires_whole_batches: false, poll_interval_max: Duration::from_secs(300) }
    }
}

/// What the application requests of a share consumer.
#[derive(Debug)]
#[non_exhaustive]
pub enum ShareOperation {
    /// Join a group, or change the topics. The member id derives from the client's seed, which must be random.
    Subscribe {
        /// Ignored if the client is a member already.
        config: ShareConfig,
        /// The topics' names.
        topics: Vec<String>,
    },
    /// Acquire records; ends in [`ShareEvent::Polled`]. It replaces a poll that has not ended.
    Poll {
        /// The limit for all brokers together.
        records_max: usize,
    },
    /// Start no more fetches. The records of those in flight are kept for the next poll.
    CancelPoll,
    /// Send an acknowledgement as soon as possible; ends in [`ShareEvent::Acknowledged`]. It replaces a renewal that
    /// was not sent yet.
    Acknowledge(RecordLock, Acknowledgement),
    /// Ends in [`ShareEvent::Committed`] when every acknowledgement has its outcome.
    Commit(CommandId),
    /// Send the acknowledgements, release all other records and leave the group; ends in [`ShareEvent::Closed`].
    Close,
}

/// The result of a [`ShareOperation`].
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub enum ShareEvent {
    /// At least one record, or an error. The consumer can be polled again after either.
    Polled(Result<Vec<AcquiredRecord>, ShareError>),
    /// The outcome of acknowledgements. One that failed may still take effect.
    Acknowledged(AcknowledgedRange, Result<(), ShareError>),
    /// All outcomes were reported.
    Committed(CommandId),
    /// The consumer has ended. If its coordinator was unreachable, the membership expires instead.
    Closed,
}

/// What a consumer has done with a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Acknowledgement {
    /// It was processed.
    Accept,
    /// It is to be delivered again, unless it has reached the group's delivery limit.
    Release,
    /// It cannot be processed, and goes to the group's dead-letter topic if there is one.
    Reject,
    /// It is still being processed, and its lock starts again.
    Renew,
}

/// A record that is locked for this member.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct AcquiredRecord {
    /// The record.
    pub record: Record,
    /// The number of this delivery, from 1.
    pub delivery_count: u16,
    /// What an acknowledgement names.
    pub lock: RecordLock,
}

/// One delivery of a record. It cannot acknowledge a later delivery of that record.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub struct RecordLock {
    pub(super) origin: Arc<Origin>,
    pub(super) offset: i64,
}

/// What the records of one partition in one response have in common.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Origin {
    pub fetch: Ticket,
    pub id: PartitionId,
    pub partition: TopicPartition,
    pub broker: BrokerId,
    pub lock_duration: Duration,
    pub requested_at: Instant,
    /// Counted from the response's arrival, so the broker's timer expires earlier.
    pub expires_at: Instant,
}

impl RecordLock {
    /// The record's partition.
    pub fn partition(&self) -> &TopicPartition {
        &self.origin.partition
    }

    /// The id of the record's topic.
    pub fn topic_id(&self) -> TopicId {
        self.origin.id.topic
    }

    /// The group's `share.record.lock.duration.ms`.
    pub fn duration(&self) -> Duration {
        self.origin.lock_duration
    }

    /// When the fetch was sent, which may be before the poll. The lock began no earlier.
    pub fn requested_at(&self) -> Instant {
        self.origin.requested_at
    }

    /// When the lock has expired at the latest, unless it is renewed.
    pub fn expires_at(&self) -> Instant {
        self.origin.expires_at
    }
}

/// Consecutive records with the same acknowledgement.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct AcknowledgedRange {
    /// Their topic.
    pub topic: String,
    /// Their partition.
    pub partition: i32,
    /// Their offsets.
    pub offsets: Range<i64>,
    /// What was done with them.
    pub acknowledgement: Acknowledgement,
}

impl AcknowledgedRange {
    pub(super) fn new(origin: &Origin, offsets: Range<i64>, acknowledgement: Acknowledgement) -> Self {
        Self { topic: origin.partition.topic.clone(), partition: origin.partition.index.0, offsets, acknowledgement }
    }
}

/// Why a poll or an acknowledgement has failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ShareError {
    /// A broker has returned an error code, perhaps with a message.
    #[error("{0}")]
    Rejected(ErrorCode, Option<String>),
    /// The acknowledgement was not sent.
    #[error("the record was acknowledged already, or its lock has expired or was lost with its connection")]
    NotLocked,
    /// The connection was lost during the request.
    #[error("the request was sent but got no response: {0}")]
    Unanswered(String),
    /// A batch is corrupt. Its records were released.
    #[error("damaged records at offset {offset} of {partition}: {reason}")]
    Damaged {
        /// Its partition.
        partition: TopicPartition,
        /// The first offset that was released.
        offset: i64,
        /// What is wrong.
        reason: String,
    },
    /// The broker does not support a request, or a message cannot be encoded or decoded.
    #[error("{0}")]
    Protocol(String),
    /// The client is not a member of a share group.
    #[error("the share consumer has not subscribed to any topic")]
    NotSubscribed,
}

impl ShareError {
    pub(super) fn protocol(reason: impl ToString) -> Self {
        Self::Protocol(reason.to_string())
    }

    pub(super) fn check(code: i16, message: Option<String>) -> Result<(), Self> {
        crate::error_of(code).map_or(Ok(()), |code| Err(Self::Rejected(code, message)))
    }

    /// Whether a heartbeat or a fetch is retried without a report to the application.
    pub(super) fn is_transient(&self) -> bool {
        match self {
            Self::Rejected(code, _) => code.retriable() || *code == ErrorCode::FencedStateEpoch,
            Self::Unanswered(_) => true,
            Self::NotLocked | Self::Damaged { .. } | Self::Protocol(_) | Self::NotSubscribed => false,
        }
    }
}
