//! What a driver may look at: metrics, and the copies of a partition, which simulators compare across brokers.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::Partitions;
use super::leader::Leader;
use super::replica::{PartitionState, Replica};
use crate::ids::{BrokerId, Offset, PartitionId};
use crate::log::Log;
use crate::measure::{Gauge, LogMeasures, Measures};
use crate::metadata::Image;

/// One copy of a partition.
pub struct ReplicaView<'a> {
    /// Of which partition.
    pub partition: PartitionId,
    /// Whether this broker leads it, as far as it knows.
    pub leads: bool,
    /// What the controller has said of it.
    pub state: &'a PartitionState,
    /// Its records.
    pub log: &'a Log,
    /// The end of what consumers may see.
    pub high_watermark: Offset,
    /// Whether its log is to be cut when a sync has ended.
    pub awaits_cut: bool,
    /// The ISR that its leader has proposed, with the members' broker epochs, while nobody knows what came of it.
    pub proposed: Option<&'a BTreeMap<BrokerId, i64>>,
}

impl Partitions {
    /// The image that the shard works by.
    pub fn adopted(&self) -> Option<&Arc<Image>> {
        self.image.as_ref()
    }

    /// Their part of what a shard tells of itself.
    pub fn measures(&self) -> Measures {
        let log = |(partition, replica): (PartitionId, &Replica)| LogMeasures {
            partition,
            start: replica.log.start_offset(),
            end: replica.log.end_offset(),
            high_watermark: self
                .replicas
                .leaders
                .get(&partition)
                .filter(|it| it.is_caught_up())
                .map(Leader::high_watermark),
            bytes: replica.log.size_bytes(),
        };
        Measures {
            gauges: self.gauges().into(),
            syncs: self.replicas.lane.times.clone(),
            rounds: self.ahead.times.clone(),
            traffic: self.traffic.clone(),
            logs: self.replicas.iter().map(log).collect(),
            groups: self.coordinators.known_groups(),
            ..Measures::default()
        }
    }

    pub(super) fn gauges(&self) -> [(Gauge, usize); 4] {
        let led = || self.replicas.leaders.values().map(Leader::state);
        [
            (Gauge::Replicas, led().len() + self.replicas.followers.len()),
            (Gauge::Leaders, led().len()),
            (Gauge::UnderReplicated, led().filter(|state| state.isr.len() < state.replicas.len()).count()),
            (Gauge::UnderMinIsr, led().filter(|state| state.isr.len() < state.isr_min).count()),
        ]
    }

    /// The copies of partitions that are open, for a driver that wants to look.
    pub fn copies(&self) -> impl Iterator<Item = ReplicaView<'_>> {
        self.replicas.iter().map(|(id, replica)| {
            let leader = self.replicas.leaders.get(&id);
            ReplicaView {
                partition: id,
                leads: leader.is_some(),
                state: &replica.state,
                log: &replica.log,
                high_watermark: replica.high_watermark,
                awaits_cut: self.cuts.is_truncating(id),
                proposed: leader.and_then(Leader::proposal).map(|proposal| &proposal.isr),
            }
        })
    }
}
