//! Damage to a WAL while its broker is down.
//!
//! Property:
//! * **NoFalseWalDamage**: a broker reports a damaged WAL only if a write that it may still need was damaged. No crash
//!   looks like damage, and a write that was flushed long ago is not needed.

use std::time::Duration;

use highwater_core::ids::{BrokerId, PartitionId};
use highwater_core::limits::CHECKPOINT_INTERVAL;
use highwater_core::metadata::METADATA_PARTITION;

use super::Environment;
use super::budget::{FaultBudget, Loss};
use super::connections::Connections;
use super::damage::logs;
use super::supervisor::Supervisor;
use crate::faults::{Death, FaultClass, WalDamage};
use crate::wal_writes::WalWrite;

/// The age from which a WAL write must be flushed, even if the disk has hung meanwhile.
const FLUSHED_AFTER: Duration = CHECKPOINT_INTERVAL.saturating_mul(5);

/// Chooses a WAL write, and damages it or removes its file.
pub(super) struct WalFaults<'a> {
    pub env: &'a mut Environment,
    pub connections: &'a mut Connections,
    pub budget: &'a mut FaultBudget,
}

impl WalFaults<'_> {
    /// Takes a broker down and damages its WAL, if the fault budget allows it.
    pub fn damage_wal(&mut self, index: usize, damage: WalDamage) {
        let Some(write) = self.draw_wal_write(index, damage) else { return };
        let is_allowed = match damage {
            WalDamage::FlushedWrite => true,
            WalDamage::EarlierWrite | WalDamage::File => self.may_lose_wal(index),
            WalDamage::LastWrite => self.may_lose_wal(index) && self.are_compared(index),
        };
        if !is_allowed {
            return;
        }
        if self.env.brokers[index].process.is_some() {
            let death = if damage == WalDamage::FlushedWrite { Death::Kill } else { Death::PowerLoss };
            self.supervisor().end_process(index, death);
        }
        let is_in_cluster = self.env.brokers.len() > 1;
        let broker = &mut self.env.brokers[index];
        if damage != WalDamage::FlushedWrite {
            self.budget.note_loss(index, Loss::Directory { epoch: self.env.oracle.epoch_of(index), was_voter: false });
            broker.intact_disk = Some(broker.disk.durable(self.env.damage_rng.clone()));
        }
        if damage == WalDamage::LastWrite {
            self.env.oracle.last_write_damaged(index);
        }
        // A topic that is just being created may get its only replica in a directory that is then untrusted.
        if damage != WalDamage::FlushedWrite && is_in_cluster {
            self.env.oracle.disk_lost();
        }
        if damage == WalDamage::File {
            broker.disk.take_away(&write.path);
        } else {
            let at = write.position + self.env.damage_rng.below(write.bytes.len() as u64);
            broker.disk.flip(&write.path, at, self.env.damage_rng.below(8) as u8);
        }

        let now = self.env.queue.now();
        self.env.trace.log(now, "fault", || format!("the WAL of broker {} is damaged: {damage:?}", index + 1));
        self.env.outcome.fault(FaultClass::Rot);
    }

    /// A durable write of a WAL that is intact so far.
    fn draw_wal_write(&mut self, index: usize, damage: WalDamage) -> Option<WalWrite> {
        let (now, broker) = (self.env.queue.now(), &self.env.brokers[index]);
        let (writes, rotten) = (&broker.wal_writes, broker.disk.rotten());
        let is_fit = |write: &&WalWrite| match damage {
            WalDamage::EarlierWrite => writes.has_successor(write),
            WalDamage::LastWrite => !writes.has_successor(write),
            WalDamage::FlushedWrite => broker.is_ready() && now.since(write.at) >= FLUSHED_AFTER,
            WalDamage::File => true,
        };
        let is_intact = |write: &&WalWrite| broker.disk.has(&write.path) && !rotten.contains(&write.path);
        let fit: Vec<_> = writes.durable().filter(is_fit).filter(is_intact).collect();
        fit.get(self.env.damage_rng.index(fit.len().max(1))).copied().cloned()
    }

    /// Whether each replica of a broker would be compared with a complete one before it leads; see
    /// `docs/durability.md`.
    fn are_compared(&self, index: usize) -> bool {
        let Some(image) = self.env.oracle.newest_image() else { return false };
        let mut hosted = image.partitions().filter(|(_, _, row)| row.replicas.contains(&BrokerId(index as i32 + 1)));
        self.env.brokers.len() > 1
            && hosted.all(|(topic, _, row)| !topic.config.unclean_leader_election_enable && row.unverified.is_empty())
    }

    /// Whether a broker either must refuse to start with a damaged WAL, or can replicate all its partitions again.
    fn may_lose_wal(&mut self, index: usize) -> bool {
        let Some(image) = self.env.oracle.newest_image() else { return false };
        let id = BrokerId(index as i32 + 1);
        // In a cluster, the broker may not know yet that a partition has no other replica.
        let on_disk = logs(&self.env.brokers[index].disk.durable(self.env.damage_rng.clone()));
        let refuses =
            self.env.brokers.len() == 1 && on_disk.iter().any(|(partition, _)| *partition != METADATA_PARTITION);
        let hosted = image.partitions().filter(|(_, _, row)| row.replicas.contains(&id));
        let hosted: Vec<_> = hosted.map(|(topic, index, _)| PartitionId { topic: topic.id, index }).collect();
        let is_spare = hosted.into_iter().all(|partition| self.env.oracle.can_spare_replica(index, partition));
        (refuses || is_spare) && self.budget.is_nothing_lost(&self.env.brokers, &self.env.oracle)
    }

    fn supervisor(&mut self) -> Supervisor<'_> {
        Supervisor { env: self.env, connections: self.connections, budget: self.budget }
    }
}

/// Checks a broker's report of a damaged WAL.
pub(super) fn judge_wal_damage(env: &mut Environment, index: usize, reason: &str) {
    env.outcome.branch("damaged WAL replayed");
    env.oracle.require(env.brokers[index].intact_disk.is_some(), "NoFalseWalDamage", || {
        format!("broker {} has all WAL writes that it needs, but reports: {reason}", index + 1)
    });
}
