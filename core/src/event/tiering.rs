//! Events of tiered storage.

use std::fmt;
use std::ops::Range;

use crate::ids::{Offset, PartitionIndex};

/// What an operator should know about tiered storage.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TieringEvent {
    /// A task has failed, and is retried. A shard reports each task at most once a minute.
    #[error("cannot {task}: {reason}")]
    Failed {
        /// The task.
        task: TieringTask,
        /// The cause, with the partition and the object if it has any.
        reason: String,
    },
    /// A task that had failed has succeeded.
    #[error("can {0} again")]
    Recovered(TieringTask),
    /// The cluster's generation has become production.
    #[error("generation {0:016x} of this cluster is production in the bucket")]
    IsProduction(u64),
    /// It has become a drill.
    #[error("another cluster is production in the bucket, so generation {0:016x} of this one is a drill")]
    IsDrill(u64),
    /// The cluster has given this generation up.
    #[error(
        "another cluster has continued generation {0:016x} of the bucket, so this one is a stale copy, and goes on as a drill"
    )]
    IsStale(u64),
    /// The claim was missing, and is stored again.
    #[error(
        "the cluster's claim had disappeared from the bucket, and is stored again; no lifecycle rule may expire its objects"
    )]
    ClaimLost,
    /// The leader's log starts above the uploaded records, as after the metadata was recovered from an old state.
    #[error("the offsets from {} to {} of {topic}-{index} are in neither tier, and readers skip them", .offsets.start, .offsets.end)]
    Gap {
        /// The topic's name.
        topic: String,
        /// The partition.
        index: PartitionIndex,
        /// The missing offsets.
        offsets: Range<Offset>,
    },
}

/// What a broker does with the object store.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum TieringTask {
    /// Claiming it, or finding the cluster's claim.
    Claim,
    /// Renewing the cluster's lease.
    Lease,
    /// Uploading records.
    Upload,
    /// Reading records or manifests.
    Read,
    /// Finding and deleting garbage.
    Delete,
}

impl fmt::Display for TieringTask {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            Self::Claim => "use the object store",
            Self::Lease => "renew the lease in the object store",
            Self::Upload => "upload to the object store",
            Self::Read => "read from the object store",
            Self::Delete => "delete from the object store",
        })
    }
}
