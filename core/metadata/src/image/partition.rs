//! A partition as the controller knows it.
//!
//! Invariants, asserted by [`Partition::check`]:
//! * There is a leader if and only if the ISR is not empty, and it is in the ISR.
//! * ISR, ELR and what a reassignment adds and removes are parts of the replicas, without repetition.
//! * Nobody is in both the ISR and the ELR, or added and removed at once.
//! * There is an ELR only while the ISR is smaller than its minimum: otherwise the high watermark moves on without it.

use highwater_base::ids::{BrokerId, LeaderEpoch, PartitionEpoch, PartitionIndex, TopicId};

use crate::record::PartitionRecord;

/// The whole state of a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Partition {
    /// Who holds a copy; the first is the preferred leader.
    pub replicas: Vec<BrokerId>,
    /// Which of them are in sync.
    pub isr: Vec<BrokerId>,
    /// Which others have all that was ever below the high watermark, so that they may be elected (KIP-966).
    pub elr: Vec<BrokerId>,
    /// Who leads.
    pub leader: Option<BrokerId>,
    /// Who led last, where nobody does: for people, and the first choice of an unclean election.
    pub last_known_leader: Option<BrokerId>,
    /// The leader's term.
    pub leader_epoch: LeaderEpoch,
    /// How often this state has changed.
    pub partition_epoch: PartitionEpoch,
    /// Which replicas a reassignment adds.
    pub adding: Vec<BrokerId>,
    /// Which replicas a reassignment takes away once those that it adds are in sync.
    pub removing: Vec<BrokerId>,
    /// How many replicas must be in sync for the high watermark to move and for `acks=all` to be accepted: part of the
    /// state, so that controller and leader change it at the same point of the log.
    pub isr_min: usize,
    /// Whether the leader was elected although it may lack what was acknowledged, and has not yet said that it serves.
    pub is_recovering: bool,
    /// Whether records count that may be in the page cache only, although the topic is synced by now: until its leader has told
    /// that all members of the ISR have synced them.
    pub is_cached: bool,
}

impl Partition {
    /// Whether replicas are being moved.
    pub fn is_reassigning(&self) -> bool {
        !self.adding.is_empty() || !self.removing.is_empty()
    }

    /// The replicas that there were before the reassignment.
    pub fn replicas_before(&self) -> impl Iterator<Item = BrokerId> {
        self.replicas.iter().copied().filter(|replica| !self.adding.contains(replica))
    }

    /// The replicas that there are to be after the reassignment.
    pub fn replicas_after(&self) -> impl Iterator<Item = BrokerId> {
        self.replicas.iter().copied().filter(|replica| !self.removing.contains(replica))
    }

    /// The record that says so.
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
        }
    }

    /// Asserts the invariants of the module's head.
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
        assert!(are_disjoint(&self.adding, &self.removing), "what is added is not removed: {self:?}");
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
