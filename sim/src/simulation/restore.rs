//! Restores a second cluster from the bucket as it was at one moment, and runs it once the first has stopped.
//!
//! Properties:
//! * **Restores**: the restore of a bucket that has a point succeeds, and its check notices a missing object.

use std::io;

use highwater_core::Disk;
use highwater_core::disk::{LogPath, OpenMode};
use highwater_core::remote::point::RestorePoint;
use highwater_core::remote::store::Operation;
use highwater_core::restore::{Founder, RestoreError, RestoreOptions, Selection, check_complete, find_point, restore};
use highwater_core::time::WallMs;

use super::Simulation;
use super::store::CommandStore;
use crate::boot::config_of_incarnation;
use crate::client::RestoreAuditor;
use crate::clock::SimTime;
use crate::disk::SimDisk;
use crate::oracle::{Oracle, Violation};
use crate::rng::{Concern, Stream};

impl Simulation {
    /// Copies the bucket, if the moment of the run's restore has come.
    pub(super) fn maybe_copy_bucket(&mut self) {
        let now = self.queue.now();
        let is_due = self.options.tiers.as_ref().and_then(|tiers| tiers.restore_at).is_some_and(|at| at <= now);
        if is_due && self.store.copy.is_none() && self.oracle.has_restore_point() {
            self.trace.log(now, "operator", || "will restore the bucket as it is now".to_owned());
            self.store.copy = Some((now, self.oracle.tiers.bucket.for_new_run()));
        }
    }

    /// Runs a cluster that is restored from that copy. Its violation and its trace become this run's.
    pub(super) fn maybe_run_restored(&mut self, events_max: u64) {
        let Some((at, bucket)) = self.store.copy.take().filter(|_| self.oracle.violation().is_none()) else { return };
        self.trace.log(self.queue.now(), "operator", || format!("restores the bucket of {at}; time begins again"));
        let rng = &mut Stream::new(self.seed, Concern::Tiers, 5);
        let seed = rng.bits();
        let mut options = self.options.of_restored_cluster(at);
        if rng.chance(500) && !self.options.faults.is_empty() {
            options.add_faults_after_restore(rng);
        }
        let mut restored = Self::new(seed, options, self.trace.text_log());
        restored.oracle.tiers.bucket = bucket;

        // A second cluster may have been production at that moment.
        let has_chore = self.options.tiers.as_ref().is_some_and(|tiers| tiers.chore.is_some());
        let generation = self.oracle.newest_point().map(|point| point.generation).filter(|_| has_chore);
        let selection = Selection { generation, number: None };
        if let Err(error) = restored.restore_first_node(&mut self.oracle, selection, rng) {
            return self.violate(Violation { property: "Restores", witness: format!("the bucket of {at}: {error}") });
        }

        if restored.options.faults.is_empty() {
            restored.maybe_audit_restore();
        }
        let outcome = restored.run(events_max);
        self.trace.append(outcome.events, outcome.trace_hash);
        self.outcome.branch("tier: cluster restored");
        if let Some(Violation { property, witness }) = outcome.violation {
            self.violate(Violation {
                property,
                witness: format!("after the restore of the bucket of {at}, {witness}"),
            });
        }
    }

    /// Adds a client that reads everything back, if this cluster is restored.
    pub(super) fn maybe_audit_restore(&mut self) {
        if let Some(origin) = &self.oracle.tiers.origin {
            self.clients.push(Box::new(RestoreAuditor::new(origin.logs.keys().copied().collect())));
            self.clients.set_alarm(self.clients.len() - 1, self.queue.now(), &mut self.queue);
        }
    }

    /// The first node as a restore creates it. All nodes get the newest master key.
    pub(super) fn founder(&mut self, options: RestoreOptions) -> Founder {
        for broker in &mut self.brokers {
            broker.has_new_master_key = self.options.is_encrypted;
        }
        let first = &mut self.brokers[0];
        Founder { config: config_of_incarnation(first), seed: first.seeds.seed(), now: first.now(SimTime(0)), options }
    }

    /// Removes a needed object from a copy of the bucket.
    fn judge_lost_object(&mut self, point: &RestorePoint, rng: &mut Stream) {
        let mut bucket = self.oracle.tiers.bucket.clone();
        let lost = rng.pick(&self.oracle.objects_with_records(point)).clone();
        bucket.delete(std::slice::from_ref(&lost), SimTime(0));

        let mut store =
            CommandStore(WallMs(0), |operation: &Operation| bucket.apply(operation, SimTime(0), SimTime(0)));
        let is_noticed = check_complete(&mut store, point).is_err();
        self.oracle.require(is_noticed, "Restores", || format!("{point:?} counts as complete without {lost}"));
    }

    fn restore_first_node(
        &mut self,
        original: &mut Oracle,
        selection: Selection,
        rng: &mut Stream,
    ) -> Result<(), RestoreError> {
        let now = SimTime(0);
        let founder = self.founder(RestoreOptions::default());
        let mut store =
            CommandStore(founder.now.wall, |operation: &Operation| self.oracle.tiers.bucket.apply(operation, now, now));
        let point = find_point(&mut store, &founder.config.encryption.master_keys, selection)?;
        self.oracle.inherit(original, &point);
        self.judge_lost_object(&point, rng);

        let first = &mut self.brokers[0];
        let mut store = CommandStore(founder.now.wall, |operation: &Operation| {
            self.oracle.judge_store_operation(operation);
            self.oracle.tiers.bucket.apply(operation, now, now)
        });
        if restore(&mut first.disk, &mut store, &point, &founder, &mut ())?.aborted_transactions > 0 {
            original.count("tier: transaction aborted by a restore");
        }
        Ok(sync_all(&mut first.disk, &LogPath::root())?)
    }
}

/// Makes a directory durable, with everything below it.
pub(super) fn sync_all(disk: &mut SimDisk, directory: &LogPath) -> io::Result<()> {
    let mut files = Vec::new();
    for entry in disk.list(directory)? {
        let path = directory.join(&entry.name);
        if entry.is_dir {
            sync_all(disk, &path)?;
        } else {
            let file = disk.open(&path, OpenMode::Existing)?;
            files.push(disk.pin(file));
            disk.close(file);
        }
    }
    disk.complete(&disk.submit(&files, std::slice::from_ref(directory)))
}
