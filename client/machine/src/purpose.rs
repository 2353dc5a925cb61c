//! The purpose of a request, which is returned with its response or its loss.

use highwater_base::ids::{BrokerId, CommandId, TopicId};

use super::boundary::TopicPartition;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Purpose {
    /// Refresh the metadata.
    Metadata,
    /// Get a producer id.
    InitProducerId,
    /// Write these batches.
    Produce(Vec<SentBatch>),
    /// Find where to begin in these partitions.
    ListOffsets(Vec<TopicPartition>),
    /// Read from this broker.
    Fetch(BrokerId),
    /// Take part in a group.
    Member,
    /// Take a step of a transaction.
    Transaction,
    /// Complete a call.
    Call(CommandId),
}

/// A batch in flight.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct SentBatch {
    pub partition: TopicPartition,
    pub topic_id: TopicId,
    pub batch: u64,
}
