//! Reports the disk space that partitions use in the log directories.
//!
//! Sources: KIP-113, KIP-827 (total and usable bytes).

use crate::{Message, Part};

/// A request for the disk usage of a broker's partitions.
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 1..=5, flexible = 2..)]
pub struct DescribeLogDirsRequest {
    /// The partitions to look for; null is all of them.
    pub topics: Option<Vec<DescribableLogDirTopic>>,
}

/// Partitions of one topic to look for.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct DescribableLogDirTopic {
    /// The topic's name.
    pub topic: String,
    /// The partitions' indexes.
    pub partitions: Vec<i32>,
}

/// The response to [`DescribeLogDirsRequest`].
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 1..=5, flexible = 2..)]
pub struct DescribeLogDirsResponse {
    /// How long the client is throttled by a quota, in milliseconds.
    pub throttle_time_ms: i32,
    /// The error code, 0 on success.
    #[field(versions = 3.., ignorable)]
    pub error_code: i16,
    /// The log directories.
    pub results: Vec<DescribeLogDirsResult>,
}

/// One log directory.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct DescribeLogDirsResult {
    /// The error code, 0 on success.
    pub error_code: i16,
    /// Its absolute path.
    pub log_dir: String,
    /// What lies in it, by topic.
    pub topics: Vec<DescribeLogDirsTopic>,
    /// The size of the volume, -1 if unknown.
    #[field(versions = 4.., default = -1, ignorable)]
    pub total_bytes: i64,
    /// How much of it is free, -1 if unknown.
    #[field(versions = 4.., default = -1, ignorable)]
    pub usable_bytes: i64,
    /// Whether no new partitions are put there.
    #[field(versions = 5.., ignorable)]
    pub is_cordoned: bool,
    /// The disk space that the directory occupies, -1 if unknown.
    #[field(versions = 5.., default = -1, tag = 10_000, ignorable, own)]
    pub allocated_bytes: i64,
    /// Whether the broker rejects records for lack of space.
    #[field(versions = 5.., tag = 10_001, ignorable, own)]
    pub is_full: bool,
    /// Highwater's own: the state of tiered storage, if the broker has a store.
    #[field(versions = 5.., tag = 10_002, ignorable, own)]
    pub remote: Option<RemoteStatus>,
    /// Highwater's own: what `cluster health` warns of, such as a way around the ACLs.
    #[field(versions = 5.., tag = 10_003, ignorable, own)]
    pub warnings: Vec<String>,
    /// Highwater's own: whether the cluster has not reached the capability level of this broker's version yet.
    #[field(versions = 5.., tag = 10_004, ignorable, own)]
    pub is_ahead_of_cluster: bool,
}

/// The state of tiered storage for the partitions that a broker leads.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct RemoteStatus {
    /// The size of their records in the store.
    pub remote_bytes: i64,
    /// The size of their committed records that are not uploaded.
    pub upload_lag_bytes: i64,
    /// How long the oldest of those have waited.
    pub upload_lag_ms: i64,
    /// The age of the cluster's last restore point; -1 if this broker knows of none.
    #[field(default = -1)]
    pub restore_point_age_ms: i64,
    /// Whether the broker has not found the cluster's claim in its store, and so cannot use that.
    pub lacks_claim: bool,
    /// What fails or is delayed at present, and why.
    pub problems: Vec<String>,
    /// What the operator should know although nothing fails.
    #[field(tag = 0)]
    pub warnings: Vec<String>,
    /// The cluster's generation in the bucket; 0 if it has none.
    #[field(tag = 1)]
    pub generation: i64,
    /// The generation that is production; 0 if this broker does not know.
    #[field(tag = 2)]
    pub production: i64,
}

impl RemoteStatus {
    /// The state of two shards or brokers together.
    #[must_use]
    pub fn merged(mut self, mut other: Self) -> Self {
        self.remote_bytes = self.remote_bytes.saturating_add(other.remote_bytes);
        self.upload_lag_bytes = self.upload_lag_bytes.saturating_add(other.upload_lag_bytes);
        self.upload_lag_ms = self.upload_lag_ms.max(other.upload_lag_ms);
        self.restore_point_age_ms = self.restore_point_age_ms.max(other.restore_point_age_ms);
        self.lacks_claim |= other.lacks_claim;
        other.problems.retain(|problem| !self.problems.contains(problem));
        self.problems.append(&mut other.problems);
        self.warnings.append(&mut other.warnings);
        self.generation = self.generation.max(other.generation);
        self.production = self.production.max(other.production);
        self
    }
}

/// The partitions of one topic in it.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct DescribeLogDirsTopic {
    /// The topic's name.
    pub name: String,
    /// What lies in it, by partition.
    pub partitions: Vec<DescribeLogDirsPartition>,
}

/// The replica of one partition in it.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct DescribeLogDirsPartition {
    /// The partition's index.
    pub partition_index: i32,
    /// The bytes of its segments.
    pub partition_size: i64,
    /// How far it is behind the high watermark, or behind the replica that it will replace.
    pub offset_lag: i64,
    /// Whether it will replace the replica in another directory.
    pub is_future_key: bool,
}
