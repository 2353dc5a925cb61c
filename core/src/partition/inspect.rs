//! Read-only views for drivers: metrics, and the replicas that the simulator compares across brokers.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::leader::Leader;
use super::replica::{PartitionState, Replica};
use super::{Partitions, Scope};
use crate::ids::{BrokerId, Offset, PartitionId};
use crate::leaps::Leaps;
use crate::log::Log;
use crate::measure::{Gauge, LogMeasures, Measures};
use crate::metadata::Image;

/// One replica of a partition.
pub struct ReplicaView<'a> {
    /// The partition.
    pub partition: PartitionId,
    /// Whether this broker considers itself the leader.
    pub leads: bool,
    /// The partition's state in the metadata.
    pub state: &'a PartitionState,
    /// Its records.
    pub log: &'a Log,
    /// The first offset that can be read from the log or from tiered storage.
    pub start_offset: Offset,
    /// The end of what consumers may see.
    pub high_watermark: Offset,
    /// Whether its broker has found corruption in it.
    pub is_damaged: bool,
    /// Whether a truncation of its log is pending.
    pub awaits_truncation: bool,
    /// The ISR that its leader has proposed, with the members' broker epochs, while the outcome is unknown.
    pub proposed: Option<&'a BTreeMap<BrokerId, i64>>,
}

impl Partitions {
    /// The shard's current metadata image.
    pub fn adopted(&self) -> Option<&Arc<Image>> {
        self.image.as_ref()
    }

    /// The partitions' share of the shard's metrics.
    pub(crate) fn measures(&self) -> Measures {
        let log = |(partition, replica): (PartitionId, &Replica)| LogMeasures {
            partition,
            start: replica.start_offset(),
            end: replica.log.end_offset(),
            high_watermark: self
                .replicas
                .leaders
                .get(&partition)
                .filter(|leader| leader.is_caught_up())
                .map(Leader::high_watermark),
            bytes: replica.log.size_bytes(),
            uncompacted_bytes: replica.log.uncompacted_bytes(),
            open_transactions: replica.log.open_transaction_count(),
            oldest_transaction: replica.log.oldest_transaction().map(|(_, start)| start),
        };

        let count = |is: fn(&Replica) -> bool| self.replicas.iter().filter(|(_, replica)| is(replica)).count();
        let integrity = [
            (Gauge::DamagedReplicas, count(|replica| replica.damage().is_some())),
            (Gauge::OfflineReplicas, count(Replica::is_offline)),
        ];
        let remote = [(Gauge::RemoteCacheBytes, self.replicas.cache.bytes() as usize)];

        Measures {
            gauges: self.gauges().into_iter().chain(integrity).chain(remote).collect(),
            scrubbed_bytes: self.scrubber.bytes(),
            truncated_records: self.replicas.truncated_records,
            isr_shrinks: self.replicas.isr_shrinks,
            isr_expands: self.replicas.isr_expands,
            syncs: self.replicas.syncs.latencies().clone(),
            wal_writes: self.durability.wal().latencies().clone(),
            traffic: self.traffic.clone(),
            logs: self.replicas.iter().map(log).collect(),
            ..Measures::default()
        }
    }

    /// The bytes of each open log.
    pub(crate) fn log_sizes(&self) -> Vec<(PartitionId, u64)> {
        self.replicas.iter().map(|(id, replica)| (id, replica.log.size_bytes())).collect()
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

    /// Whether leaps of this broker's clock may delay retention.
    pub fn has_leaps(&self) -> bool {
        *self.cleaning.leaps() != Leaps::default()
    }

    /// The open replicas, for inspection by a driver.
    pub fn copies(&self) -> impl Iterator<Item = ReplicaView<'_>> {
        self.copies_within(Scope::All)
    }

    /// Whether [`Scope::Changed`] may have any replica.
    pub fn has_changes(&self) -> bool {
        self.replicas.leaders.has_changes() || self.replicas.followers.has_changes() || self.is_truncating()
    }

    /// Starts to record which replicas change from now on.
    pub fn forget_changes(&mut self) {
        self.replicas.leaders.forget_changes();
        self.replicas.followers.forget_changes();
        // A view changes when its truncation ends, which need not touch the replica.
        for id in self.durability.truncations().truncating() {
            self.replicas.leaders.mark_changed(id);
            self.replicas.followers.mark_changed(id);
        }
    }

    /// The open replicas in a scope, the leaders first.
    pub fn copies_within(&self, scope: Scope) -> impl Iterator<Item = ReplicaView<'_>> {
        // A view changes when a truncation is requested, which need not touch the replica.
        let scope = if self.is_truncating() { Scope::All } else { scope };
        let led = self.replicas.leaders.within(scope).map(|(&id, leader)| (id, &leader.replica, Some(leader)));
        let followed = self.replicas.followers.within(scope).map(|(&id, follower)| (id, &follower.replica, None));
        led.chain(followed).map(|(id, replica, leader)| ReplicaView {
            partition: id,
            leads: leader.is_some(),
            state: &replica.state,
            log: &replica.log,
            start_offset: replica.start_offset(),
            high_watermark: replica.high_watermark,
            is_damaged: replica.damage().is_some(),
            awaits_truncation: self.durability.truncations().is_truncating(id),
            proposed: leader.and_then(Leader::proposal).map(|proposal| &proposal.isr),
        })
    }

    fn is_truncating(&self) -> bool {
        self.durability.truncations().truncating().len() > 0
    }
}
