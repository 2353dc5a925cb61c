//! Warnings about share groups.

use crate::group::GroupId;
use crate::ids::PartitionId;

/// A warning about a share group in one partition. Each kind is repeated at most once a minute.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShareEvent {
    /// The group.
    pub group: GroupId,
    /// The partition.
    pub partition: PartitionId,
    /// Its topic's name.
    pub topic: String,
    /// What has happened.
    pub warning: ShareWarning,
}

/// What an operator should know about a share group.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ShareWarning {
    /// A lock has expired.
    #[error(
        "the lock on offset {0} expired without an acknowledgement; slow consumers need a lower max.poll.records or a higher share.record.lock.duration.ms"
    )]
    LockExpired(i64),
    /// A record has used up its deliveries, and the group has no dead-letter topic.
    #[error(
        "offset {0} reached share.delivery.count.limit; unless the group discards such records, `highwater group redrive` delivers it again"
    )]
    Exhausted(i64),
    /// Retention or DeleteRecords has overtaken the group.
    #[error(
        "unfinished records below offset {0} were deleted from the topic before the group had processed them; check its retention"
    )]
    Deleted(i64),
    /// Compaction has removed a record that was delayed, released or redriven.
    #[error("compaction, or the abort of its transaction, has removed offset {0} while it waited for its delivery")]
    Compacted(i64),
    /// The log has lost records that the group has read.
    #[error("the log has lost records or ends before the group's position, which moves back to offset {0}")]
    Truncated(i64),
    /// A record's timestamp is in the future.
    #[error("the timestamp of offset {0} is in the future, so its delay counts from now")]
    FutureTimestamp(i64),
    /// The group tracks as many records as it may.
    #[error(
        "later records are not delivered, because {0} wait for their key, their time, their dead letter or a redrive; see share.partition.max.unfinished.records"
    )]
    Full(i64),
    /// The group tracks its share of all that the shard can.
    #[error(
        "later records are not delivered, because {0} wait for their key, their time or their dead letter, and the partition has used its share of the shard's memory for share groups; add brokers or raise num.shards"
    )]
    ShardFull(i64),
    /// Dead letters cannot be written.
    #[error("records are kept until their dead letters can be written to {topic}: {reason}")]
    DeadLettersBlocked {
        /// The dead-letter topic.
        topic: String,
        /// Why not.
        reason: String,
    },
    /// The coordinator has not stored the group's state for a while.
    #[error("the group's coordinator does not store acknowledgements: {0}")]
    Unstored(highwater_wire::ErrorCode),
}
