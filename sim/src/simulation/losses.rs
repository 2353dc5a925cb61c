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

use std::sync::Arc;
use std::time::Duration;

use highwater_core::controller::METADATA_LOG;
use highwater_core::disk::LogPath;
use highwater_core::ids::{Offset, PartitionId};
use highwater_core::log::{RecoveryPoints, inspect};
use highwater_core::metadata::METADATA_PARTITION;

use super::budget::Loss;
use super::damage::logs;
use super::{Event, Phase, Simulation};
use crate::disk::SimDisk;
use crate::faults::{Copied, Death, Directory, FaultClass};

/// The directory of the recovery points.
const RECOVERY_POINTS: &str = "recovery-points";

/// A copy of a disk, and the directory to restore from it; the whole disk if none is named.
#[derive(Clone, Debug)]
pub(super) struct SavedCopy {
    disk: SimDisk,
    directory: Option<LogPath>,
}

impl Simulation {
    /// Checks a broker's report of a lost log.
    pub(super) fn judge_loss(&mut self, index: usize, partition: PartitionId) {
        self.outcome.branch("replica lost");
        self.oracle.require(self.brokers[index].has_lost_directory, "NoFalseLoss", || {
            format!("broker {} reports its log of {partition} as lost, but no directory was removed", index + 1)
        });
    }

    /// A partition that had left a broker has a new log there.
    pub(super) fn judge_return(&mut self, index: usize, partition: PartitionId) {
        let point = self.durable_point(index, partition).unwrap_or_default();
        self.oracle.require(point == Offset(0), "NoStaleClaim", || {
            format!(
                "broker {} creates a new log for {partition}, but the old recovery point {point} is still durable",
                index + 1
            )
        });
    }

    /// The recovery point of a partition that a broker would find after a loss of power.
    fn durable_point(&self, index: usize, partition: PartitionId) -> Option<Offset> {
        let mut disk = self.brokers[index].disk.durable(self.damage_rng.clone());
        RecoveryPoints::read(&mut disk).ok()?.get(&partition).copied()
    }

    /// A broker stops, and one of its directories is gone, if one may be lost.
    pub(super) fn lose_directory(&mut self, index: usize, directory: Directory) {
        let lost = match directory {
            Directory::Partition => self.draw_replica_to_lose(index),
            Directory::Metadata => Some(METADATA_LOG)
                .filter(|_| self.budget.may_lose_metadata(&self.brokers, &self.oracle))
                .map(below_root),
            Directory::RecoveryPoints => Some(RECOVERY_POINTS)
                .filter(|_| self.budget.may_doubt(index, &self.brokers, &self.oracle))
                .map(below_root),
        };
        let Some(dir) = lost.filter(|dir| self.brokers[index].disk.has(dir)) else { return };
        self.outcome.fault(FaultClass::LostDirectory);
        self.stop_for_maintenance(index);
        self.move_away(index, &dir);
    }

    /// Takes a copy of a broker's disk, to restore all of it or one directory later.
    pub(super) fn make_copy(&mut self, index: usize, copied: Copied, after: Duration) {
        let disk = self.brokers[index].disk.durable(self.damage_rng.clone());
        let directory = match copied {
            Copied::Disk => None,
            Copied::Partition => {
                let mut logs = logs(&disk);
                logs.retain(|(partition, dir)| *partition != METADATA_PARTITION && disk.has(dir));
                let Some((_, dir)) = logs.get(self.damage_rng.index(logs.len().max(1))) else { return };
                Some(dir.clone())
            }
        };
        let copy = SavedCopy { disk, directory };
        self.queue.schedule(self.before_heal(self.queue.now() + after), Event::PutBack { broker: index, copy });
    }

    /// Restores a copy, if the fault budget allows losing what was written since.
    pub(super) fn put_back(&mut self, index: usize, copy: &SavedCopy) {
        if self.phase != Phase::Chaos {
            return;
        }
        match &copy.directory {
            None if self.budget.may_wipe(&[index], &self.brokers, &self.oracle) => {
                self.put_disk_back(index, &copy.disk)
            }
            Some(dir) => self.put_directory_back(index, &copy.disk, dir),
            None => {}
        }
    }

    fn put_disk_back(&mut self, index: usize, copy: &SimDisk) {
        self.outcome.fault(FaultClass::OldCopy);
        self.stop_for_maintenance(index);
        self.log_operator(index, || "restores an old disk image".to_owned());
        self.oracle.disk_lost();
        self.brokers[index].disk.put_back(copy, &LogPath::root());
        for dir in [METADATA_LOG, RECOVERY_POINTS].map(below_root) {
            if copy.has(&dir) {
                self.move_away(index, &dir);
            }
        }
    }

    fn put_directory_back(&mut self, index: usize, copy: &SimDisk, dir: &LogPath) {
        let known = self.brokers[index].disk.undisturbed(logs).into_iter().find(|(_, known)| known == dir);
        let Some((partition, _)) =
            known.filter(|(partition, _)| self.budget.may_lose_replica(index, *partition, &self.brokers, &self.oracle))
        else {
            return;
        };
        if !self.lacks_what_was_durable(index, partition, (copy, dir)) {
            return;
        }
        self.outcome.fault(FaultClass::OldCopy);
        self.stop_for_maintenance(index);
        self.log_operator(index, || format!("restores an old copy of {dir}"));
        self.brokers[index].disk.put_back(copy, dir);
        self.brokers[index].outdated = Some(dir.clone());
        self.budget.note_loss(index, Loss::Damage);
    }

    /// Whether a copy ends before the recovery point. One that lacks only the last synced batches looks like a torn
    /// tail.
    fn lacks_what_was_durable(&self, index: usize, partition: PartitionId, (copy, dir): (&SimDisk, &LogPath)) -> bool {
        let point = self.durable_point(index, partition);
        let copied = inspect::verify(&mut copy.clone(), dir, Offset(0), None, |_| {});
        copied.is_ok_and(|copied| point.is_some_and(|point| copied.end_offset < point))
    }

    fn stop_for_maintenance(&mut self, index: usize) {
        if self.brokers[index].process.is_some() {
            self.end_process(index, Death::Kill);
        }
    }

    fn draw_replica_to_lose(&mut self, index: usize) -> Option<LogPath> {
        let mut logs = self.brokers[index].disk.undisturbed(logs);
        logs.retain(|(partition, _)| {
            *partition != METADATA_PARTITION
                && self.budget.may_lose_replica(index, *partition, &self.brokers, &self.oracle)
        });
        Some(logs.get(self.damage_rng.index(logs.len().max(1)))?.1.clone())
    }

    /// Removes a directory. If it is the metadata log, the broker is reconfigured to rejoin the cluster.
    pub(super) fn move_away(&mut self, index: usize, dir: &LogPath) {
        self.log_operator(index, || format!("moves {dir} away"));
        self.outcome.branch("directory moved away");
        let is_metadata = dir.as_str() == METADATA_LOG;
        if dir.as_str() == RECOVERY_POINTS {
            // Without recovery points, a missing log cannot be told from one that was always empty.
            self.oracle.disk_lost();
        }
        let (epoch, broker) = (self.oracle.epoch_of(index), &mut self.brokers[index]);
        broker.disk.take_away(dir);
        broker.has_lost_directory = true;
        broker.outdated.take_if(|outdated| outdated == dir);
        let had_voted = self.budget.has_lost_vote(index);
        let was_voter = had_voted || is_metadata && broker.votes;
        self.budget.note_loss(index, Loss::Directory { epoch, was_voter });
        if is_metadata {
            broker.config = Arc::clone(&broker.config_after_loss);
            broker.votes = false;
        }
    }

    fn log_operator(&mut self, index: usize, what: impl FnOnce() -> String) {
        let now = self.queue.now();
        self.trace.log(now, "operator", || format!("at broker {}: {}", index + 1, what()));
    }
}

fn below_root(name: &str) -> LogPath {
    LogPath::root().join(name)
}
