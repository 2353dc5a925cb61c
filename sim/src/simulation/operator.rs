//! An operator who rotates the master key, and follows `docs/recovery.md` where brokers do not repair damage.
//!
//! Properties:
//! * **DamageIsNamed**: a broker that halts on corruption names the affected directory.
//! * **DamageIsFound**: if a reader got corrupt bytes, `highwater log verify` finds the log.

use std::sync::Arc;
use std::time::Duration;

use highwater_core::controller::METADATA_LOG;
use highwater_core::disk::LogPath;
use highwater_core::log::{RecoveryPoints, RecoveryPointsError, inspect};
use highwater_core::partition::directory;
use highwater_core::wal;

use super::budget::{FaultBudget, Loss};
use super::damage::{is_scrubbed, logs};
use super::{Environment, Event, Phase};
use crate::disk::SimDisk;
use crate::faults::Rot;

/// The directory of the recovery points.
pub(super) const RECOVERY_POINTS: &str = "recovery-points";

/// The operator's longest reaction time.
const HEARD_WITHIN: Duration = Duration::from_secs(1);

/// Changes a broker's files and configuration. Stopping the broker is up to the caller.
pub(super) struct Operator<'a> {
    pub env: &'a mut Environment,
    pub budget: &'a mut FaultBudget,
}

impl Operator<'_> {
    /// An operator rotates the master key, broker by broker as they restart. This begins once all have joined: the
    /// controller does not wait for unknown brokers, and rejects a later one that has only the old key.
    pub fn maybe_give_new_master_key(&mut self, index: usize) {
        let have_joined =
            || self.env.oracle.newest_image().is_some_and(|image| image.brokers().count() == self.env.brokers.len());
        if self.env.options.is_encrypted && have_joined() {
            self.env.brokers[index].has_new_master_key = true;
        }
    }

    /// The operator reads why a broker does not start, and restores its WAL. Returns false if that is not the reason.
    pub fn maybe_restore_wal(&mut self, index: usize, reason: &str) -> bool {
        let broker = &mut self.env.brokers[index];
        let Some(intact) = broker.intact_disk.take_if(|_| reason.contains("restore the file")) else { return false };
        broker.disk.put_back(&intact, &LogPath::root().join(wal::DIRECTORY));
        self.env.outcome.branch("WAL restored");
        true
    }

    /// The operator reads why a broker halted, and removes the directory that it names. Returns false if there is none.
    pub fn heed(&mut self, index: usize, reason: &str) -> bool {
        let damaged = self.env.brokers[index].damaged_directories();
        let named = damaged.iter().find(|dir| reason.contains(dir.as_str())).cloned();
        self.env.oracle.require(named.is_some() || damaged.is_empty(), "DamageIsNamed", || {
            format!("broker {} has corruption in {damaged:?}, but reports: {reason}", index + 1)
        });
        named.inspect(|dir| self.move_away(index, dir)).is_some()
    }

    /// Clears the complaint about a broker. Returns whether the broker must be stopped for a repair.
    pub fn take_complaint(&mut self, index: usize) -> bool {
        self.env.brokers[index].is_complained_of = false;
        let is_over = matches!(self.env.phase, Phase::Stopping | Phase::Over);
        // The broker may have discarded the log meanwhile.
        let is_there = |file: &LogPath| {
            Rot::Batches.affects(file.name()) && file.parent().is_some_and(|dir| !directory::is_deleted(dir.name()))
        };
        !is_over && self.env.brokers[index].disk.rotten().iter().any(is_there)
    }

    /// Verifies the logs of a stopped broker that served corrupt batches, and removes the corrupt ones.
    pub fn repair(&mut self, index: usize) {
        let mut disk = self.env.brokers[index].disk.durable(self.env.damage_rng.clone());
        let damaged: Vec<LogPath> = verify(&mut disk).unwrap_or_default();
        self.env.oracle.require(!damaged.is_empty(), "DamageIsFound", || {
            format!(
                "consumers got corrupt batches from broker {}, but verification finds nothing in {:?}",
                index + 1,
                disk.rotten()
            )
        });
        for dir in &damaged {
            self.move_away(index, dir);
        }
    }

    /// Removes a directory. If it is the metadata log, the broker is reconfigured to rejoin the cluster.
    pub fn move_away(&mut self, index: usize, dir: &LogPath) {
        self.log(index, || format!("moves {dir} away"));
        self.env.outcome.branch("directory moved away");
        let is_metadata = dir.as_str() == METADATA_LOG;
        if dir.as_str() == RECOVERY_POINTS {
            // Without recovery points, a missing log cannot be told from one that was always empty.
            self.env.oracle.disk_lost();
        }

        let epoch = self.env.oracle.epoch_of(index);
        let broker = &mut self.env.brokers[index];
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

    pub fn log(&mut self, index: usize, what: impl FnOnce() -> String) {
        let now = self.env.queue.now();
        self.env.trace.log(now, "operator", || format!("at broker {}: {}", index + 1, what()));
    }
}

/// A reader got a batch with a bad checksum from a broker. Schedules a repair, unless a scrub comes soon.
pub(super) fn complain(env: &mut Environment, index: usize) {
    env.outcome.branch("corruption found by a reader");
    if !is_scrubbed(env, index) && !std::mem::replace(&mut env.brokers[index].is_complained_of, true) {
        let heard = env.queue.now() + Duration::from_nanos(env.damage_rng.below(HEARD_WITHIN.as_nanos() as u64));
        env.queue.schedule(heard, Event::Repair { broker: index });
    }
}

/// The logs in which `highwater log verify` finds damage.
fn verify(disk: &mut SimDisk) -> Result<Vec<LogPath>, RecoveryPointsError> {
    let points = RecoveryPoints::read(disk)?;
    let mut logs = logs(disk);
    logs.retain(|(partition, dir)| {
        let point = points.get(partition).copied().unwrap_or_default();
        let is_damaged = |found: inspect::Verified| found.findings.iter().any(|finding| !finding.torn);
        inspect::verify(disk, dir, point, None, |_| {}).map_or(true, is_damaged)
    });
    Ok(logs.into_iter().map(|(_, dir)| dir).collect())
}
