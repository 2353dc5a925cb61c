//! Operator mistakes: lost directories, and restored old copies.
//!
//! A broker cannot tell an old image of its disk from a current one, not even by its Raft votes. An operator who
//! restores one therefore follows `docs/recovery.md`, and removes the metadata log and the recovery points.
//!
//! Properties:
//! * **NoStaleClaim**: a partition that returns to a broker gets a new log only once the old log's recovery point is
//!   durably gone.
//! * **NoFalseLoss**: a broker reports a lost log only if a directory was removed. A false report takes a complete
//!   replica out of the ISR and ELR.

use std::time::Duration;

use highwater_core::controller::METADATA_LOG;
use highwater_core::disk::LogPath;
use highwater_core::ids::{Offset, PartitionId};
use highwater_core::log::{RecoveryPoints, inspect};
use highwater_core::metadata::METADATA_PARTITION;

use super::budget::{FaultBudget, Loss};
use super::connections::Connections;
use super::damage::logs;
use super::operator::{Operator, RECOVERY_POINTS};
use super::supervisor::Supervisor;
use super::{Environment, Event, Phase};
use crate::disk::SimDisk;
use crate::faults::{Copied, Directory, FaultClass};

/// A copy of a disk, and the directory to restore from it; the whole disk if none is named.
#[derive(Clone, Debug)]
pub(super) struct SavedCopy {
    disk: SimDisk,
    directory: Option<LogPath>,
}

/// Removes directories and restores old copies, within the fault budget.
pub(super) struct Mistakes<'a> {
    pub env: &'a mut Environment,
    pub connections: &'a mut Connections,
    pub budget: &'a mut FaultBudget,
}

impl Mistakes<'_> {
    /// A broker stops, and one of its directories is gone, if one may be lost.
    pub fn lose_directory(&mut self, index: usize, directory: Directory) {
        let lost = match directory {
            Directory::Partition => self.draw_replica_to_lose(index),
            Directory::Metadata => Some(METADATA_LOG)
                .filter(|_| self.budget.may_lose_metadata(&self.env.brokers, &self.env.oracle))
                .map(below_root),
            Directory::RecoveryPoints => Some(RECOVERY_POINTS)
                .filter(|_| self.budget.may_doubt(index, &self.env.brokers, &self.env.oracle))
                .map(below_root),
        };
        let Some(dir) = lost.filter(|dir| self.env.brokers[index].disk.has(dir)) else { return };
        self.env.outcome.fault(FaultClass::LostDirectory);
        self.supervisor().stop_for_maintenance(index);
        self.operator().move_away(index, &dir);
    }

    /// Takes a copy of a broker's disk, to restore all of it or one directory later.
    pub fn make_copy(&mut self, index: usize, copied: Copied, after: Duration) {
        let disk = self.env.brokers[index].disk.durable(self.env.damage_rng.clone());
        let directory = match copied {
            Copied::Disk => None,
            Copied::Partition => {
                let mut logs = logs(&disk);
                logs.retain(|(partition, dir)| *partition != METADATA_PARTITION && disk.has(dir));
                let Some((_, dir)) = logs.get(self.env.damage_rng.index(logs.len().max(1))) else { return };
                Some(dir.clone())
            }
        };
        let copy = SavedCopy { disk, directory };
        let at = self.env.before_heal(self.env.queue.now() + after);
        self.env.queue.schedule(at, Event::PutBack { broker: index, copy });
    }

    /// Restores a copy, if the fault budget allows losing what was written since.
    pub fn put_back(&mut self, index: usize, copy: &SavedCopy) {
        if self.env.phase != Phase::Chaos {
            return;
        }
        match &copy.directory {
            None if self.budget.may_wipe(&[index], &self.env.brokers, &self.env.oracle) => {
                self.put_disk_back(index, &copy.disk)
            }
            Some(dir) => self.put_directory_back(index, &copy.disk, dir),
            None => {}
        }
    }

    fn put_disk_back(&mut self, index: usize, copy: &SimDisk) {
        self.env.outcome.fault(FaultClass::OldCopy);
        self.supervisor().stop_for_maintenance(index);
        self.operator().log(index, || "restores an old disk image".to_owned());
        self.env.oracle.disk_lost();
        self.env.brokers[index].disk.put_back(copy, &LogPath::root());
        for dir in [METADATA_LOG, RECOVERY_POINTS].map(below_root) {
            if copy.has(&dir) {
                self.operator().move_away(index, &dir);
            }
        }
    }

    fn put_directory_back(&mut self, index: usize, copy: &SimDisk, dir: &LogPath) {
        let known = self.env.brokers[index].disk.undisturbed(logs).into_iter().find(|(_, known)| known == dir);
        let Some((partition, _)) = known.filter(|(partition, _)| {
            self.budget.may_lose_replica(index, *partition, &self.env.brokers, &self.env.oracle)
        }) else {
            return;
        };
        if !self.lacks_what_was_durable(index, partition, (copy, dir)) {
            return;
        }
        self.env.outcome.fault(FaultClass::OldCopy);
        self.supervisor().stop_for_maintenance(index);
        self.operator().log(index, || format!("restores an old copy of {dir}"));
        self.env.brokers[index].disk.put_back(copy, dir);
        self.env.brokers[index].outdated = Some(dir.clone());
        self.budget.note_loss(index, Loss::Damage);
    }

    /// Whether a copy ends before the recovery point. One that lacks only the last synced batches looks like a torn
    /// tail.
    fn lacks_what_was_durable(&self, index: usize, partition: PartitionId, (copy, dir): (&SimDisk, &LogPath)) -> bool {
        let point = durable_point(self.env, index, partition);
        let copied = inspect::verify(&mut copy.clone(), dir, Offset(0), None, |_| {});
        copied.is_ok_and(|copied| point.is_some_and(|point| copied.end_offset < point))
    }

    fn draw_replica_to_lose(&mut self, index: usize) -> Option<LogPath> {
        let mut logs = self.env.brokers[index].disk.undisturbed(logs);
        logs.retain(|(partition, _)| {
            *partition != METADATA_PARTITION
                && self.budget.may_lose_replica(index, *partition, &self.env.brokers, &self.env.oracle)
        });
        Some(logs.get(self.env.damage_rng.index(logs.len().max(1)))?.1.clone())
    }

    fn supervisor(&mut self) -> Supervisor<'_> {
        Supervisor { env: self.env, connections: self.connections, budget: self.budget }
    }

    fn operator(&mut self) -> Operator<'_> {
        Operator { env: self.env, budget: self.budget }
    }
}

/// Checks a broker's report of a lost log.
pub(super) fn judge_loss(env: &mut Environment, index: usize, partition: PartitionId) {
    env.outcome.branch("replica lost");
    env.oracle.require(env.brokers[index].has_lost_directory, "NoFalseLoss", || {
        format!("broker {} reports its log of {partition} as lost, but no directory was removed", index + 1)
    });
}

/// A partition that had left a broker has a new log there.
pub(super) fn judge_return(env: &mut Environment, index: usize, partition: PartitionId) {
    let point = durable_point(env, index, partition).unwrap_or_default();
    env.oracle.require(point == Offset(0), "NoStaleClaim", || {
        format!(
            "broker {} creates a new log for {partition}, but the old recovery point {point} is still durable",
            index + 1
        )
    });
}

/// The recovery point of a partition that a broker would find after a loss of power.
fn durable_point(env: &Environment, index: usize, partition: PartitionId) -> Option<Offset> {
    let mut disk = env.brokers[index].disk.durable(env.damage_rng.clone());
    RecoveryPoints::read(&mut disk).ok()?.get(&partition).copied()
}

fn below_root(name: &str) -> LogPath {
    LogPath::root().join(name)
}
