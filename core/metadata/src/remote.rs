//! What the metadata knows of tiered storage: the cluster's place in the bucket, and one pointer for each partition.
//!
//! Invariants:
//! * Every object that a pointer leads to was stored before the pointer was committed.
//! * A pointer's start, end and version never decrease.
//! * While a partition has a pointer, that alone says where the partition starts.

pub use highwater_base::features::RESTORE_EPOCH_STEP;
use highwater_base::ids::{LeaderEpoch, Offset, PartitionId, PartitionIndex};

use crate::record::Id;

/// How far a restore advances the producer ids, as [`RESTORE_EPOCH_STEP`] does for leader epochs.
pub const RESTORE_PRODUCER_ID_STEP: i64 = 1 << 36;

/// The most leader epochs in a pointer.
pub const EPOCHS_MAX: usize = 16;

/// The cluster's use of the bucket.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Bucket {
    /// The prefix under which this cluster writes; 0 until it has claimed one. Later generations are higher.
    #[prost(fixed64, tag = "1")]
    pub generation: u64,
    /// Restore points may name the objects of every pointer that was current at this metadata offset or later.
    #[prost(int64, optional, tag = "2")]
    pub retained_since: Option<i64>,
    /// The last number that an attempt at a restore point has taken.
    #[prost(uint64, tag = "3")]
    pub attempt: u64,
    /// The number of the committed restore point, on which the next one builds; 0 if there is none.
    #[prost(uint64, tag = "4")]
    pub point: u64,
    /// When that was taken, in milliseconds since 1970.
    #[prost(int64, tag = "5")]
    pub point_taken_ms: i64,
    /// Random bits that identify the last [`BucketChange`].
    #[prost(fixed64, tag = "6")]
    pub token: u64,
    /// If the cluster was restored: the point that was the newest of the restored generation at that time.
    #[prost(message, optional, tag = "7")]
    pub origin: Option<PointId>,
    /// The renewals of the generation's lease.
    #[prost(message, required, tag = "8")]
    pub ownership: Ownership,
    /// Whether a point has had connectors' configurations in clear text.
    #[prost(bool, tag = "9")]
    pub had_clear_secrets: bool,
    /// The generation that the cluster had before. A delayed proposal must not bring it back.
    #[prost(fixed64, tag = "10")]
    pub given_up: u64,
}

/// The cluster's side of its lease in the bucket. Each renewal is committed here before it is stored there, so a lease
/// that is ahead of this was renewed by another cluster.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Ownership {
    /// The number of the last renewal that has begun.
    #[prost(uint64, tag = "1")]
    pub sequence: u64,
    /// Its random bits.
    #[prost(fixed64, tag = "2")]
    pub token: u64,
    /// The last renewal that has succeeded, and has found no other cluster that reads this generation.
    #[prost(uint64, tag = "3")]
    pub cleared: u64,
    /// The role with which a missing lease is written.
    #[prost(enumeration = "Role", tag = "4")]
    pub role: i32,
}

/// A cluster's role among those that use a bucket.
#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
pub enum Role {
    /// It is production, unless its predecessor turns out to be running.
    Candidate = 0,
    /// It is production, unless one of a higher rank is.
    Production = 1,
    /// It runs beside production, by intent.
    Drill = 2,
    /// It runs beside production, but took itself for it: a stale copy, or a cluster that was replaced.
    Displaced = 3,
    /// The operator has declared it gone.
    Pruned = 4,
}

/// A compare-and-set of the [`Ownership`].
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct OwnershipChange {
    /// The state on which it is based.
    #[prost(message, required, tag = "1")]
    pub before: Bucket,
    /// The new state; absent to give the generation up.
    #[prost(message, optional, tag = "2")]
    pub after: Option<Ownership>,
    /// The role in the next generation, if it gives this one up.
    #[prost(enumeration = "Role", optional, tag = "3", default = "Displaced")]
    pub next_role: Option<i32>,
}

/// Identifies a restore point in a bucket.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct PointId {
    /// The generation that took it.
    #[prost(fixed64, tag = "1")]
    pub generation: u64,
    /// Its number there.
    #[prost(uint64, tag = "2")]
    pub number: u64,
}

/// A compare-and-set by the coordinator of restore points.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct BucketChange {
    /// The token of the state that it replaces.
    #[prost(fixed64, tag = "1")]
    pub token: u64,
    /// The new state, of the same generation.
    #[prost(message, required, tag = "2")]
    pub bucket: Bucket,
}

/// The replication factor to which a restored topic grows as brokers join.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct ReplicationGoal {
    /// The topic.
    #[prost(message, required, tag = "1")]
    pub topic_id: Id,
    /// The factor; absent once it is reached, or the operator has lowered it.
    #[prost(uint32, optional, tag = "2")]
    pub factor: Option<u32>,
}

/// A partition, during one period in which it is tiered.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, prost::Message)]
pub struct LogId {
    /// Its topic.
    #[prost(message, required, tag = "1")]
    pub topic_id: Id,
    /// Its number in the topic.
    #[prost(int32, tag = "2")]
    pub index: i32,
    /// The metadata offset at which the period began.
    #[prost(int64, tag = "3")]
    pub series: i64,
}

/// The pointer to a partition's records in the bucket.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct RemoteLog {
    /// The partition.
    #[prost(message, required, tag = "1")]
    pub id: LogId,
    /// The log start offset, of both tiers together. It may lie beyond the manifest's end.
    #[prost(int64, tag = "2")]
    pub start: i64,
    /// The current manifest.
    #[prost(message, required, tag = "3")]
    pub manifest: ManifestRef,
}

/// A version of a manifest, with what must be known without reading it.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ManifestRef {
    /// Counts the manifests of the log.
    #[prost(uint64, tag = "1")]
    pub version: u64,
    /// The root, if there are extents.
    #[prost(message, optional, tag = "2")]
    pub root: Option<ObjectId>,
    /// All extents. Without any, only the end has a meaning.
    #[prost(message, required, tag = "3")]
    pub total: Span,
    /// The first extent.
    #[prost(message, required, tag = "4")]
    pub oldest: Span,
    /// Where the uploaded leader epochs begin, in order. Beyond [`EPOCHS_MAX`] old ones are omitted.
    #[prost(message, repeated, tag = "5")]
    pub epochs: Vec<EpochStart>,
}

/// One of a log's objects.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, prost::Message)]
pub struct ObjectId {
    /// The generation that wrote it.
    #[prost(fixed64, tag = "1")]
    pub generation: u64,
    /// The version of the manifest for which it was written.
    #[prost(uint64, tag = "2")]
    pub version: u64,
    /// The epoch of the leader that wrote it.
    #[prost(int32, tag = "3")]
    pub leader_epoch: i32,
    /// Random bits.
    #[prost(fixed64, tag = "4")]
    pub nonce: u64,
}

/// A summary of consecutive batches.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Span {
    /// Their first offset.
    #[prost(int64, tag = "1")]
    pub base: i64,
    /// The offset after them.
    #[prost(int64, tag = "2")]
    pub end: i64,
    /// Their stored size.
    #[prost(uint64, tag = "3")]
    pub bytes: u64,
    /// Their largest timestamp, or -1.
    #[prost(sint64, tag = "4")]
    pub max_timestamp: i64,
    /// The time from which retention counts: that of the last append, or a later timestamp.
    #[prost(int64, tag = "5")]
    pub newest_ms: i64,
}

/// The first offset of a leader epoch.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct EpochStart {
    /// The epoch.
    #[prost(int32, tag = "1")]
    pub epoch: i32,
    /// The offset.
    #[prost(int64, tag = "2")]
    pub offset: i64,
}

/// A log whose topic was deleted or is no longer tiered.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct RetiredLog {
    /// The log.
    #[prost(message, required, tag = "1")]
    pub id: LogId,
    /// The metadata offset at which it was retired; absent once its objects are deleted.
    #[prost(int64, optional, tag = "2")]
    pub since: Option<i64>,
}

/// What a broker asks of the controller with AlterRemoteStorage. It learns the outcome from the image.
#[derive(Clone, PartialEq, prost::Message)]
pub struct RemoteChanges {
    /// The generation whose claim was stored. It applies if the cluster has none.
    #[prost(fixed64, optional, tag = "1")]
    pub generation: Option<u64>,
    /// Changes of pointers.
    #[prost(message, repeated, tag = "2")]
    pub logs: Vec<LogChange>,
    /// Retired logs whose objects are deleted.
    #[prost(message, repeated, tag = "3")]
    pub purged: Vec<LogId>,
    /// A change of the state of restore points.
    #[prost(message, optional, tag = "4")]
    pub points: Option<BucketChange>,
    /// A step of the lease's renewal.
    #[prost(message, optional, tag = "5")]
    pub ownership: Option<OwnershipChange>,
}

/// A leader's change of its pointer.
#[derive(Clone, PartialEq, prost::Message)]
pub struct LogChange {
    /// The log. Series 0 asks for a pointer, if the partition has none.
    #[prost(message, required, tag = "1")]
    pub id: LogId,
    /// The epoch in which the broker leads.
    #[prost(int32, tag = "2")]
    pub leader_epoch: i32,
    /// The log start offset, if it is higher than the pointer's.
    #[prost(int64, tag = "3")]
    pub start: i64,
    /// A new manifest. It applies if its version is the next.
    #[prost(message, optional, tag = "4")]
    pub manifest: Option<ManifestRef>,
}

impl Bucket {
    /// The state in which the cluster claims a new generation with this role.
    #[must_use]
    pub fn without_generation(self, role: Role) -> Self {
        let ownership = Ownership { role: role.into(), ..Ownership::default() };
        let given_up = self.generation.max(self.given_up);
        Self {
            ownership,
            given_up,
            attempt: self.attempt,
            had_clear_secrets: self.had_clear_secrets,
            ..Self::default()
        }
    }

    /// Whether no restore point names the objects that no pointer led to at this metadata offset.
    pub fn has_released(&self, offset: Offset) -> bool {
        self.retained_since.is_none_or(|since| offset.0 <= since)
    }
}

impl OwnershipChange {
    /// The change that keeps the generation.
    pub fn update(before: Bucket, after: Ownership) -> Self {
        Self { before, after: Some(after), next_role: None }
    }

    /// The change after which the cluster claims a new generation.
    pub fn give_up(before: Bucket, next_role: Role) -> Self {
        Self { before, after: None, next_role: Some(next_role.into()) }
    }

    /// The state after the change; `None` if it is stale.
    pub fn applied_to(&self, current: Bucket) -> Option<Bucket> {
        let is_current = current.generation == self.before.generation && current.ownership == self.before.ownership;
        match self.after {
            Some(ownership) => is_current.then_some(Bucket { ownership, ..current }),
            // A broker whose image is behind would take this cluster's own lease or point for another's.
            None => (current == self.before).then(|| current.without_generation(self.next_role())),
        }
    }
}

impl LogId {
    /// The log of a partition with this series.
    pub fn new(partition: PartitionId, series: i64) -> Self {
        Self { topic_id: partition.topic.into(), index: partition.index.0, series }
    }

    /// Its partition.
    pub fn partition(self) -> PartitionId {
        PartitionId { topic: self.topic_id.into(), index: PartitionIndex(self.index) }
    }
}

impl RemoteLog {
    /// The offset below which every record is uploaded or deleted.
    pub fn end(&self) -> Offset {
        Offset(self.manifest.total.end.max(self.start))
    }

    /// Whether the bucket has records at or above the log start offset.
    pub fn has_records(&self) -> bool {
        self.start < self.manifest.total.end
    }

    /// The epoch of an uploaded record, or an older one if that was omitted.
    pub fn epoch_at(&self, offset: Offset) -> Option<LeaderEpoch> {
        self.manifest.epochs.iter().rfind(|start| start.offset <= offset.0).map(|start| LeaderEpoch(start.epoch))
    }
}

impl ManifestRef {
    /// Adds a newer epoch. Those that a restore began are omitted last: readers detect lost offsets by them.
    pub fn push_epoch(&mut self, epoch: LeaderEpoch, offset: Offset) {
        self.epochs.push(EpochStart { epoch: epoch.0, offset: offset.0 });
        if self.epochs.len() > EPOCHS_MAX {
            let mut pairs = self.epochs[..EPOCHS_MAX].windows(2);
            let ordinary = pairs.position(|pair| pair[1].epoch - pair[0].epoch < RESTORE_EPOCH_STEP);
            self.epochs.remove(ordinary.map_or(0, |before| before + 1));
        }
    }
}

impl Span {
    /// The summary of these batches and the next ones.
    #[must_use]
    pub fn followed_by(self, next: Self) -> Self {
        Self {
            base: self.base,
            end: next.end,
            bytes: self.bytes.saturating_add(next.bytes),
            max_timestamp: self.max_timestamp.max(next.max_timestamp),
            newest_ms: self.newest_ms.max(next.newest_ms),
        }
    }
}

impl RemoteChanges {
    /// The form in the request.
    pub fn to_bytes(&self) -> bytes::Bytes {
        prost::Message::encode_to_vec(self).into()
    }

    /// Parses that form.
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        prost::Message::decode(bytes).ok()
    }
}
