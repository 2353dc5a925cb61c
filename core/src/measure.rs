//! A shard's metrics.
//!
//! A driver sends [`Input::Measure`](crate::Input::Measure) and finds the result in
//! [`Outbox::measures`](crate::Outbox::measures). Measuring changes no state. The metadata and the groups are expensive
//! to traverse, so the shard hands out shared snapshots for another thread to count. A broker's metrics are the
//! [sum](Measures::add) of its shards'.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

pub use highwater_base::latency::ProduceLatency;
use highwater_wire::ApiKey;

use crate::disk::space::SpaceReport;
use crate::group::{GroupId, KnownGroups};
use crate::ids::{Offset, PartitionId, TopicId};
use crate::metadata::Image;
use crate::metadata::racks::Voter;
use crate::time::Instant;
use crate::usage::UsageTable;

/// Everything that is measured.
#[derive(Debug, Default)]
pub struct Measures {
    /// The values that are sampled at the time of measuring.
    pub gauges: BTreeMap<Gauge, usize>,
    /// The requests that were answered.
    pub requests: RequestTimes,
    /// The durations of syncs, from request to completion.
    pub syncs: Histogram,
    /// The durations of WAL writes, from request to completion.
    pub wal_writes: Histogram,
    /// Bytes that scrubs have verified.
    pub scrubbed_bytes: u64,
    /// Records that followers have truncated to match their leaders.
    pub truncated_records: u64,
    /// Changes that have removed replicas from the ISRs of the partitions that are led here.
    pub isr_shrinks: u64,
    /// Changes that have added replicas to them.
    pub isr_expands: u64,
    /// What clients have written to the partitions and read of them here.
    pub traffic: BTreeMap<PartitionId, Traffic>,
    /// What each client has used. Only the response to [`Input::TakeUsage`](crate::Input::TakeUsage) has it.
    pub usage: UsageTable,
    /// The state of the disk.
    pub space: Option<SpaceReport>,
    /// The local replicas.
    pub logs: Vec<LogMeasures>,
    /// The groups of each coordinator, as far as they are committed.
    pub groups: Vec<KnownGroups>,
    /// The partitions of those coordinators.
    pub group_partitions: Vec<PartitionId>,
    /// The share partitions that are loaded here.
    pub shares: Vec<ShareMeasures>,
    /// The tiered partitions that are led here.
    pub tiers: Vec<TierMeasures>,
    /// The age of the newest restore point, on the broker that coordinates them.
    pub restore_point_age: Option<Duration>,
    /// The newest metadata image, once this incarnation is registered in it.
    pub image: Option<Arc<Image>>,
    /// Whether the image may be out of date, for lack of contact with the controller.
    pub is_lease_expired: bool,
    /// The voters of the metadata quorum.
    pub voters: Vec<Voter>,
}

/// A gauge: a current value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Gauge {
    /// Open connections of clients and of other brokers.
    Connections,
    /// Bytes of requests that are not answered yet.
    RequestBytesInProgress,
    /// Connections whose next produce request waits for admission.
    WaitingProducers,
    /// Open share sessions.
    ShareSessions,
    /// Replicas on this broker, leaders and followers.
    Replicas,
    /// Partitions that this broker leads.
    Leaders,
    /// Partitions led here with a replica that is not in sync.
    UnderReplicated,
    /// Partitions led here with too few replicas in sync for `acks=all`.
    UnderMinIsr,
    /// Partitions led here that reject clients, because another broker may have taken over.
    UnconfirmedLeaders,
    /// Replicas in which corruption was found.
    DamagedReplicas,
    /// Damaged replicas that reject clients.
    OfflineReplicas,
    /// The memory of the cache of tiered storage.
    RemoteCacheBytes,
    /// Tasks of tiered storage that fail or are delayed.
    RemoteProblems,
    /// 1 on the node that leads the metadata's quorum, else 0.
    ActiveController,
    /// The longest time by which leaps of the clock delay the retention of a topic.
    RetentionDelaySeconds,
}

/// How long requests have taken.
#[derive(Clone, Debug, Default)]
pub struct RequestTimes {
    /// From a request's first byte until its response was made.
    pub by_api: BTreeMap<ApiKey, Histogram>,
    /// From then until the socket had taken the response. Only a driver knows that, and fills it in.
    pub sends: BTreeMap<ApiKey, Histogram>,
    /// The parts of produce requests that wrote something, in the order of [`ProduceLatency::NAMES`].
    pub produce_parts: [Histogram; ProduceLatency::NAMES.len()],
    /// How long queued requests have waited for admission.
    pub admission_waits: Histogram,
    /// The throttle times of producers that wrote faster than their partitions committed.
    pub commit_lag_throttles: Histogram,
}

/// What a driver needs to time the sending of a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Answered {
    /// What was asked.
    pub api: ApiKey,
    /// When the input came that has led to the response.
    pub at: Instant,
    /// The send time above which a response is reported as slow; `None` if it never is.
    pub slow_after: Option<Duration>,
}

/// What clients have done with a partition or a topic.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Traffic {
    /// Records that were appended.
    pub records_in: u64,
    /// The bytes of their batches.
    pub bytes_in: u64,
    /// Transaction markers that were appended.
    pub markers_in: u64,
    /// Batches that were rejected.
    pub refused: u64,
    /// Bytes that consumers were given.
    pub bytes_out: u64,
}

/// The metrics of one replica.
#[derive(Clone, Copy, Debug)]
pub struct LogMeasures {
    /// The partition.
    pub partition: PartitionId,
    /// The first offset that can be read.
    pub start: Offset,
    /// The offset of the next record.
    pub end: Offset,
    /// The end of what consumers may see, if this broker leads and knows that.
    pub high_watermark: Option<Offset>,
    /// Bytes of all batches.
    pub bytes: u64,
    /// Bytes of the closed segments that compaction has yet to process, if the log is compacted.
    pub uncompacted_bytes: Option<u64>,
    /// The number of its open transactions.
    pub open_transactions: usize,
    /// Where the oldest of them begins.
    pub oldest_transaction: Option<Offset>,
}

/// The metrics of a tiered partition.
#[derive(Clone, Copy, Debug)]
pub struct TierMeasures {
    /// The partition.
    pub partition: PartitionId,
    /// The size of its records in the store.
    pub remote_bytes: u64,
    /// About the size of its committed records that are not uploaded.
    pub upload_lag_bytes: u64,
    /// How long this leader has known the oldest of those that may be uploaded.
    pub upload_lag: Duration,
}

/// The metrics of one share group in a partition that is led here.
#[derive(Clone, Debug)]
pub struct ShareMeasures {
    /// The group.
    pub group: GroupId,
    /// The partition.
    pub partition: PartitionId,
    /// What has happened since the leader loaded the group's state.
    pub counters: ShareCounters,
    /// Records that members have locked.
    pub locked: i64,
    /// Records that wait for an earlier one of their key.
    pub blocked: i64,
    /// Whether members are idle because of the limit of unfinished records.
    pub is_stalled: bool,
}

/// Numbers of records, by what has happened to them in a share group.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ShareCounters {
    /// A member accepted them.
    pub accepted: i64,
    /// A member released them, or its session ended.
    pub released: i64,
    /// A member rejected them.
    pub rejected: i64,
    /// Their locks expired.
    pub expired: i64,
    /// They reached the delivery limit.
    pub exhausted: i64,
    /// Their dead letters were written.
    pub dead_letters: i64,
    /// They were made available again after they had finished.
    pub redriven: i64,
    /// They were removed from the log before they had finished.
    pub deleted: i64,
    /// Their timestamps were too far ahead to count a delay from.
    pub future_timestamps: i64,
}

/// A histogram of durations.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Histogram {
    /// The count for each bucket of [`Self::BOUNDS_US`], not cumulative. The last one is for longer durations.
    pub counts: [u64; Self::BOUNDS_US.len() + 1],
    /// All of the times together.
    pub sum: Duration,
}

impl Measures {
    /// Adds the measures of another shard.
    pub fn add(&mut self, mut other: Self) {
        for (gauge, value) in other.gauges {
            *self.gauges.entry(gauge).or_default() += value;
        }
        self.requests.add(&other.requests);
        self.syncs.add(&other.syncs);
        self.wal_writes.add(&other.wal_writes);
        self.scrubbed_bytes += other.scrubbed_bytes;
        self.truncated_records += other.truncated_records;
        self.isr_shrinks += other.isr_shrinks;
        self.isr_expands += other.isr_expands;
        self.traffic.append(&mut other.traffic);
        self.usage.add(&other.usage);
        self.space = self.space.or(other.space);
        self.restore_point_age = self.restore_point_age.or(other.restore_point_age);
        self.logs.append(&mut other.logs);
        self.tiers.append(&mut other.tiers);
        self.shares.append(&mut other.shares);
        self.groups.append(&mut other.groups);
        self.group_partitions.append(&mut other.group_partitions);
        self.image = self.image.take().or(other.image);
        self.is_lease_expired |= other.is_lease_expired;
        self.voters.append(&mut other.voters);
    }

    /// The traffic of each topic, summed over its partitions.
    pub fn traffic_by_topic(&self) -> BTreeMap<TopicId, Traffic> {
        let mut sums: BTreeMap<TopicId, Traffic> = BTreeMap::new();
        for (partition, traffic) in &self.traffic {
            sums.entry(partition.topic).or_default().add(*traffic);
        }
        sums
    }
}

impl RequestTimes {
    pub(crate) fn note(&mut self, api: ApiKey, took: Duration, parts: Option<ProduceLatency>) {
        self.by_api.entry(api).or_default().note(took);
        if let Some(parts) = parts {
            for (times, took) in self.produce_parts.iter_mut().zip(parts.times()) {
                times.note(took);
            }
        }
    }

    fn add(&mut self, other: &Self) {
        for (sum, more) in [(&mut self.by_api, &other.by_api), (&mut self.sends, &other.sends)] {
            for (api, times) in more {
                sum.entry(*api).or_default().add(times);
            }
        }
        for (sum, times) in self.produce_parts.iter_mut().zip(&other.produce_parts) {
            sum.add(times);
        }
        self.admission_waits.add(&other.admission_waits);
        self.commit_lag_throttles.add(&other.commit_lag_throttles);
    }
}

impl Traffic {
    fn add(&mut self, other: Self) {
        self.records_in += other.records_in;
        self.bytes_in += other.bytes_in;
        self.markers_in += other.markers_in;
        self.refused += other.refused;
        self.bytes_out += other.bytes_out;
    }
}

impl Histogram {
    /// The upper ends of the buckets, in microseconds.
    pub const BOUNDS_US: [u32; 14] = [
        100, 250, 500, 1_000, 2_500, 5_000, 10_000, 25_000, 50_000, 100_000, 250_000, 1_000_000, 2_500_000, 10_000_000,
    ];

    /// Records a duration.
    pub fn note(&mut self, took: Duration) {
        let nanos = took.as_nanos();
        let bucket = Self::BOUNDS_US.partition_point(|micros| u128::from(*micros) * 1_000 < nanos);
        self.counts[bucket] += 1;
        self.sum += took;
    }

    fn add(&mut self, other: &Self) {
        for (count, more) in self.counts.iter_mut().zip(other.counts) {
            *count += more;
        }
        self.sum += other.sum;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_counts_in_the_first_bucket_that_reaches_it() {
        let mut times = Histogram::default();
        [0, 100, 101, 10_000_001].into_iter().for_each(|micros| times.note(Duration::from_micros(micros)));
        assert_eq!(times.counts, [2, 1, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1]);
        assert_eq!(times.sum, Duration::from_micros(10_000_202));
    }
}
