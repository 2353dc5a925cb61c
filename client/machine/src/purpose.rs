//! The purpose of a request, which is returned with its response or its loss.

use highwater_base::ids::{BrokerId, CommandId, LeaderEpoch, TopicId};

use super::boundary::TopicPartition;
use super::operation::ProducerHandle;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Purpose {
    /// Refresh the metadata.
    Metadata(Refresh),
    /// List the topics, for a subscription by pattern.
    Topics(Ticket),
    /// A request of a producer.
    Producer(ProducerHandle, ProducerPurpose),
    /// Find where to begin in these partitions, each with the number of its `Assign`.
    ListOffsets(Vec<(TopicPartition, u64)>),
    /// Check a position in a new leader epoch.
    Validate(Validation),
    /// Read from this broker.
    Fetch(BrokerId),
    /// Take part in a group.
    Member(Ticket),
    /// Take part in a share group.
    Share(Ticket),
    /// Complete a call.
    Call(CommandId),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum ProducerPurpose {
    /// Get a producer id.
    InitProducerId,
    /// Write these batches.
    Produce(Vec<SentBatch>),
    /// Learn that the broker has read these batches, which were sent with `acks=0`.
    Receipt(Vec<SentBatch>),
    /// Take a step of a transaction.
    Transaction,
}

/// A Metadata request of the cache.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Refresh {
    /// Counts the requests from 1.
    pub number: u64,
    /// Whether it names only topics to create.
    pub is_partial: bool,
}

/// Identifies a request whose sender may have stopped waiting for it when the response arrives.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Ticket(pub u64);

/// A position that is checked against the log of a leader epoch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Validation {
    pub partition: TopicPartition,
    pub assignment: u64,
    pub epoch: LeaderEpoch,
}

/// A batch in flight.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct SentBatch {
    pub partition: TopicPartition,
    pub topic_id: TopicId,
    pub batch: u64,
}
