//! A partition's state in the metadata image.
//!
//! Invariants, asserted by [`Partition::check`]:
//! * There is a leader if and only if the ISR is not empty, and it is in the ISR.
//! * The ISR, the ELR and the adding and removing replicas are subsets of the replicas, without duplicates.
//! * No replica is in both the ISR and the ELR.
//! * At most one is both added and removed: a leader whose addition was cancelled, until it has handed over.
//! * The ELR is empty unless the ISR is below its minimum: otherwise the high watermark advances without the ELR.
//! * No member of the ISR is unverified, and logs are reported only while there is no leader.
//! * A successor is a follower in the ISR.

use highwater_base::ids::{BrokerId, LeaderEpoch, Offset, PartitionEpoch, PartitionIndex, TopicId};
use highwater_base::limits::SAFE_REPLICATION_FACTOR;

use crate::record::{PartitionRecord, ReportedLogRecord};

/// The whole state of a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Partition {
    /// The brokers with a replica; the first is the preferred leader.
    pub replicas: Vec<BrokerId>,
    /// The in-sync replicas.
    pub isr: Vec<BrokerId>,
    /// The eligible leader replicas (KIP-966): outside the ISR, but with every record that was ever below the high
    /// watermark.
    pub elr: Vec<BrokerId>,
    /// The leader.
    pub leader: Option<BrokerId>,
    /// The last leader, while there is none: for operators, and the first choice in an unclean election.
    pub last_known_leader: Option<BrokerId>,
    /// The leader epoch.
    pub leader_epoch: LeaderEpoch,
    /// Incremented by every change of this state.
    pub partition_epoch: PartitionEpoch,
    /// The replicas that a reassignment adds.
    pub adding: Vec<BrokerId>,
    /// The replicas that a reassignment removes once the added ones are in sync.
    pub removing: Vec<BrokerId>,
    /// The minimum ISR size for the high watermark to advance and for `acks=all` to be accepted. It is part of the
    /// state so that the controller and the leader change it at the same offset of the metadata log.
    pub isr_min: usize,
    /// Whether the leader was elected uncleanly and has not yet reported that it has recovered.
    pub is_recovering: bool,
    /// Whether acknowledged records may still be only in the page cache, although the topic now has `flush=sync`.
    /// Cleared when the leader reports that every ISR member has fsynced them.
    pub is_cached: bool,
    /// The replicas that were in the ISR or ELR when they came back without their page cache. They may have mistaken a
    /// damaged last write for a torn one, and lead only after their logs were compared with others.
    pub unverified: Vec<BrokerId>,
    /// The logs that replicas have reported for that comparison.
    pub reported_logs: Vec<ReportedLog>,
    /// The ISR member that leads next, once the leader has confirmed that it has every acknowledged record.
    pub successor: Option<BrokerId>,
    /// Whether an operator has chosen these replicas although the racks allow a more even spread.
    pub ignores_racks: bool,
}

/// A replica's log, which does not change while the partition has no leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReportedLog {
    /// The replica's broker.
    pub broker: BrokerId,
    /// The log start offset.
    pub start: Offset,
    /// The log end offset. Everything below it is durable.
    pub end: Offset,
    /// The leader epoch of the last record, if there is one.
    pub last_epoch: Option<LeaderEpoch>,
}

impl Partition {
    /// The effective `min.insync.replicas`: the configured value, or else 2 if the partition has at least three
    /// replicas. In a reassignment, `factor` is the replication factor before it, and `factor_min` the smaller one.
    pub fn isr_min_of(configured: Option<usize>, factor: usize, factor_min: usize) -> usize {
        let default = if factor >= SAFE_REPLICATION_FACTOR { SAFE_REPLICATION_FACTOR - 1 } else { 1 };
        configured.unwrap_or(default).min(factor_min).max(1)
    }

    /// The log that a replica has reported.
    pub fn reported_log(&self, broker: BrokerId) -> Option<&ReportedLog> {
        self.reported_logs.iter().find(|log| log.broker == broker)
    }

    /// Whether a broker is to report its log for an election.
    pub fn awaits_log_of(&self, broker: BrokerId) -> bool {
        let is_comparing = self.leader.is_none() && !self.unverified.is_empty();
        is_comparing && self.replicas.contains(&broker) && self.reported_log(broker).is_none()
    }

    /// Whether a reassignment is in progress.
    pub fn is_reassigning(&self) -> bool {
        !self.adding.is_empty() || !self.removing.is_empty()
    }

    /// The replicas before the reassignment.
    pub fn replicas_before(&self) -> impl Iterator<Item = BrokerId> {
        self.replicas.iter().copied().filter(|replica| !self.adding.contains(replica))
    }

    /// The target replicas of the reassignment.
    pub fn replicas_after(&self) -> impl Iterator<Item = BrokerId> {
        self.replicas.iter().copied().filter(|replica| !self.removing.contains(replica))
    }

    /// The record with this state.
    pub fn to_record(&self, topic: TopicId, index: PartitionIndex) -> PartitionRecord {
        PartitionRecord {
            topic_id: topic.into(),
            index: index.0,
            replicas: numbers(&self.replicas),
            isr: numbers(&self.isr),
            leader: self.leader.map_or(-1, |broker| broker.0),
            leader_epoch: self.leader_epoch.0,
            partition_epoch: self.partition_epoch.0,
            elr: numbers(&self.elr),
            last_known_leader: self.last_known_leader.map(|broker| broker.0),
            adding: numbers(&self.adding),
            removing: numbers(&self.removing),
            isr_min: u32::try_from(self.isr_min).expect("a minimum is read as 32 bits"),
            is_recovering: self.is_recovering,
            is_cached: self.is_cached,
            unverified: numbers(&self.unverified),
            reported_logs: self.reported_logs.iter().map(ReportedLogRecord::from).collect(),
            successor: self.successor.map(|broker| broker.0),
            ignores_racks: self.ignores_racks,
        }
    }

    /// Asserts the invariants in the module documentation.
    pub(super) fn check(&self) {
        assert!(!self.replicas.is_empty(), "a partition has a replica");
        assert!(is_set(&self.replicas), "no broker has two replicas: {self:?}");
        for part in [&self.isr, &self.elr, &self.adding, &self.removing] {
            assert!(
                is_set(part) && part.iter().all(|broker| self.replicas.contains(broker)),
                "each list is a subset of the replicas: {self:?}"
            );
        }

        assert!(self.leader.is_none_or(|leader| self.isr.contains(&leader)), "the leader is in the ISR: {self:?}");
        assert_eq!(self.leader.is_none(), self.isr.is_empty(), "a non-empty ISR has a leader: {self:?}");
        assert!(are_disjoint(&self.isr, &self.elr), "the ELR is outside of the ISR: {self:?}");
        let unassigned = self.adding.iter().filter(|replica| self.removing.contains(replica));
        assert!(unassigned.count() <= 1, "only a leader is both added and removed: {self:?}");

        assert!(are_disjoint(&self.isr, &self.unverified), "the ISR is verified: {self:?}");
        assert!(self.leader.is_none() || self.reported_logs.is_empty(), "logs change under a leader: {self:?}");
        let is_follower = |broker| self.isr.contains(&broker) && self.leader != Some(broker);
        assert!(self.successor.is_none_or(is_follower), "a successor is a follower in the ISR: {self:?}");

        assert!(self.isr_min >= 1, "the minimum ISR size is at least 1");
        assert!(self.elr.is_empty() || self.isr.len() < self.isr_min, "the ELR is empty at the minimum ISR: {self:?}");
    }
}

impl From<&PartitionRecord> for Partition {
    fn from(record: &PartitionRecord) -> Self {
        Self {
            replicas: brokers(&record.replicas),
            isr: brokers(&record.isr),
            elr: brokers(&record.elr),
            leader: (record.leader >= 0).then_some(BrokerId(record.leader)),
            last_known_leader: record.last_known_leader.map(BrokerId),
            leader_epoch: LeaderEpoch(record.leader_epoch),
            partition_epoch: PartitionEpoch(record.partition_epoch),
            adding: brokers(&record.adding),
            removing: brokers(&record.removing),
            isr_min: record.isr_min.max(1) as usize,
            is_recovering: record.is_recovering,
            is_cached: record.is_cached,
            unverified: brokers(&record.unverified),
            reported_logs: record.reported_logs.iter().map(ReportedLog::from).collect(),
            successor: record.successor.map(BrokerId),
            ignores_racks: record.ignores_racks,
        }
    }
}

impl From<&ReportedLogRecord> for ReportedLog {
    fn from(record: &ReportedLogRecord) -> Self {
        Self {
            broker: BrokerId(record.broker_id),
            start: Offset(record.start_offset),
            end: Offset(record.end_offset),
            last_epoch: record.last_epoch.map(LeaderEpoch),
        }
    }
}

impl From<&ReportedLog> for ReportedLogRecord {
    fn from(log: &ReportedLog) -> Self {
        Self {
            broker_id: log.broker.0,
            start_offset: log.start.0,
            end_offset: log.end.0,
            last_epoch: log.last_epoch.map(|epoch| epoch.0),
        }
    }
}

fn numbers(brokers: &[BrokerId]) -> Vec<i32> {
    brokers.iter().map(|broker| broker.0).collect()
}

fn brokers(numbers: &[i32]) -> Vec<BrokerId> {
    numbers.iter().copied().map(BrokerId).collect()
}

fn is_set(brokers: &[BrokerId]) -> bool {
    brokers.iter().enumerate().all(|(at, broker)| !brokers[..at].contains(broker))
}

fn are_disjoint(left: &[BrokerId], right: &[BrokerId]) -> bool {
    !left.iter().any(|broker| right.contains(broker))
}
