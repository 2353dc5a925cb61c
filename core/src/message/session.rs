//! What a gateway tells the owners of partitions about a fetch session.

use super::FetchTarget;
use crate::ids::{BrokerId, Offset, PartitionId};
use crate::time::{Instant, WallMs};

/// A change of the *idle* partitions of a session. Its fetches omit those, until their owner reports a change with
/// [`ShardMessage::SessionWoken`](super::ShardMessage::SessionWoken).
#[derive(Debug, Default)]
pub struct SessionUpdate {
    /// The session's id.
    pub session: i32,
    /// When its latest fetch arrived.
    pub fetched_at: Instant,
    /// The follower whose fetch has just arrived, and its wall clock time.
    pub clock: Option<(BrokerId, WallMs)>,
    /// The partitions that are no longer idle. That fetch does not count for them.
    pub resumed: Vec<PartitionId>,
    /// The partitions that are idle from now on.
    pub idle: Vec<IdleTarget>,
}

/// A reader that knows everything about a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct IdleTarget {
    /// Its position, which is also the high watermark that it was last sent.
    pub target: FetchTarget,
    /// The log start offset that it was last sent.
    pub log_start_offset: Offset,
}
