//! Checks the bucket and its pointers against what leaders have committed.
//!
//! Properties:
//! * **ReferencedExists**: every object that a committed pointer leads to is in the bucket, and is readable.
//! * **ObjectsImmutable**: no object is replaced by other bytes, except leases and the encryption of points.
//! * **TiersAgree**: extents, and reads of uploaded offsets, have the committed batches byte for byte, without a gap,
//!   and with the aborted transactions that the markers give.
//! * **InRangeServed**: a fetch of an uploaded offset within the log does not fail as out of range.
//! * **LeaderCommits**: a new manifest is from the current leader epoch.
//! * **UploadedBeforeEvicted**: a replica deletes only records that a committed pointer has passed.
//! * **UploadsCatchUp**: after the heal, every committed record is uploaded, and size retention is applied.
//! * **GarbageCollected**: after the heal, the objects that a manifest has dropped disappear. After a restart of all
//!   brokers, so do those that none has named.
//!
//! `RetentionAsSet` and `LogStart` apply to a pointer's start, and `SealedAtRest` to extents. [`points`] and
//! [`restored`] check restore points, and [`sharing`] a second cluster on the bucket.

mod garbage;
mod journal;
mod points;
mod reads;
mod restored;
mod sharing;
mod uploaded;

use std::any::Any;
use std::collections::BTreeMap;
use std::sync::Arc;

use highwater_core::ids::{Offset, PartitionId};
use highwater_core::metadata::remote::{LogId, RemoteLog};
use highwater_core::metadata::{Image, Topic};
use highwater_core::partition::{Partitions, Scope};
use highwater_core::remote::names;
use highwater_core::remote::store::Operation;

use self::journal::Journal;
use self::uploaded::UploadedLog;
use super::replicas::Failure;
use super::{Oracle, Violation};
use crate::bucket::Bucket;
use crate::clock::SimTime;
use crate::disk::SimDisk;

/// The simulated bucket, with the state for checking tiered storage.
#[derive(Debug, Default)]
pub struct Tiers {
    /// The store's objects.
    pub bucket: Bucket,
    /// What the cluster was restored from, if it was.
    pub origin: Option<restored::Origin>,
    points: points::Points,
    /// What a drill or a hold protects.
    pub protection: Option<sharing::Protection>,
    is_used: bool,
    journals: BTreeMap<PartitionId, Journal>,
    logs: BTreeMap<LogId, UploadedLog>,
    /// The image whose pointers were checked last.
    image: Option<Arc<Image>>,
    /// The time of the last turn of a shard.
    now: SimTime,
    /// The latest time that brokers may ever have agreed on.
    latest_ms: i64,
    last_request: Option<(SimTime, String)>,
}

impl Tiers {
    /// The state at the start of a run with or without a store.
    pub fn new(is_used: bool) -> Self {
        Self { is_used, ..Self::default() }
    }

    /// A broker sends a request. Those for the cluster's lease belong to no partition, and go on for ever.
    pub fn note_request(&mut self, operation: &Operation, now: SimTime) {
        let name = match operation {
            Operation::Put { name, .. }
            | Operation::Swap { name, .. }
            | Operation::Get { name, .. }
            | Operation::List { prefix: name, .. } => name,
            Operation::Delete(names) => names.first().expect("a request deletes something"),
        };
        if !name.starts_with(names::CLAIMS) {
            self.last_request = Some((now, name.clone()));
        }
    }

    /// The time of the last request, and a name in it.
    pub fn last_request(&self) -> Option<&(SimTime, String)> {
        self.last_request.as_ref()
    }

    /// The logs that have a pointer.
    fn live_logs(&self) -> impl Iterator<Item = &UploadedLog> {
        self.logs.values().filter(|log| log.retired_at.is_none())
    }
}

impl Oracle {
    /// Checks an operation that is about to take effect.
    pub fn judge_store_operation(&mut self, operation: &Operation) {
        match operation {
            Operation::Put { name, parts } => {
                let bytes = parts.concat();
                self.judge_change(name);
                if names::parse_lease(name).is_some() || self.is_rewrapped_point(name, &bytes) {
                    return;
                }
                let judged = self.maybe_note_point(name, &bytes);
                self.note(judged.map_err(|failure| points::violation(name, failure)));
                let is_same = self.tiers.bucket.find(name).is_none_or(|stored| *stored == bytes);
                self.require(is_same, "ObjectsImmutable", || format!("{name} is replaced by other bytes"));
            }
            Operation::Swap { name, .. } => self.judge_change(name),
            Operation::Delete(names) => {
                for name in names {
                    self.judge_object_deletion(name);
                }
                self.count("tier: objects deleted");
            }
            Operation::Get { range: Some(_), .. } => self.count("tier: part of an extent read"),
            Operation::Get { range: None, .. } | Operation::List { .. } => {}
        }
    }

    fn judge_change(&mut self, name: &str) {
        let is_old =
            self.tiers.origin.as_ref().is_some_and(|origin| name.contains(&format!("{:016x}", origin.generation)));
        self.require(!is_old, "OriginUntouched", || format!("{name} of the old generation is written or deleted"));
    }

    fn judge_object_deletion(&mut self, name: &str) {
        self.judge_change(name);
        self.judge_protection(name);
        let is_referenced = self.tiers.live_logs().any(|log| log.referenced.contains(name));
        self.require(!is_referenced, "ReferencedExists", || format!("{name} is deleted, but a manifest names it"));
        let is_needed = self.tiers.points.needed.contains(name);
        self.require(!is_needed, "PointComplete", || format!("{name} is deleted, but the newest point needs it"));
    }

    /// Notes the time of a shard's turn.
    pub(super) fn note_time_for_tiers(&mut self, at: SimTime) {
        if self.tiers.is_used {
            let is_alone = self.images.newest().is_none_or(|image| image.brokers().nth(1).is_none());
            self.tiers.now = at;
            self.tiers.latest_ms = self.tiers.latest_ms.max(self.replicas.latest_ms(at, is_alone));
        }
    }

    /// Reads what the leaders of a shard have appended and committed since their last turn.
    pub(super) fn follow_leaders(&mut self, process: (usize, u64), partitions: &Partitions, scope: Scope) {
        if !self.tiers.is_used {
            return;
        }
        let disk: &SimDisk = (partitions.disk() as &dyn Any).downcast_ref().expect("brokers get simulated disks");
        for view in partitions.copies_within(scope).filter(|view| view.leads) {
            self.tiers.journals.entry(view.partition).or_default().follow(process, &view, disk);
        }
    }

    /// Checks the pointers that have changed in the newest image.
    pub(super) fn follow_pointers(&mut self) {
        let Some(image) = self.newest_image().filter(|_| self.tiers.is_used) else { return };
        let is_retired = |id: &LogId| image.remote_log(id.partition()).is_none_or(|pointer| pointer.id != *id);
        let retired: Vec<LogId> = self.tiers.live_logs().map(|log| log.pointer.id).filter(is_retired).collect();
        for id in retired {
            self.retire(id);
        }

        for (topic, index, _) in image.partitions() {
            let Some(pointer) = image.remote_log(PartitionId { topic: topic.id, index }) else { continue };
            if self.tiers.logs.get(&pointer.id).is_none_or(|log| log.pointer != *pointer) {
                let judged = self.judge_pointer(topic, pointer);
                self.note(judged.map_err(|failure| violation(pointer.id, failure)));
                self.replicas.pointer_changed(pointer);
            }
        }
        self.tiers.image = Some(image);
    }

    /// A topic was deleted or is no longer tiered, which deletes the uploaded records that a replica does not have.
    fn retire(&mut self, id: LogId) {
        let log = self.tiers.logs.get_mut(&id).expect("it was live");
        log.retired_at = Some(self.tiers.now);
        let end = log.pointer.end().0;
        if let Some(place) = self.places().into_iter().find(|place| self.partition_id(*place) == Some(id.partition())) {
            self.delete_asked(place, end);
        }
        self.replicas.pointer_retired(id.partition());
        self.count("tier: log retired");
    }

    fn judge_pointer(&mut self, topic: &Topic, pointer: &Arc<RemoteLog>) -> Result<(), Failure> {
        let partition = pointer.id.partition();
        let tiers = &mut self.tiers;
        let journal = tiers.journals.entry(partition).or_default();
        let log = tiers.logs.entry(pointer.id).or_default();
        let before = std::mem::replace(&mut log.pointer, Arc::clone(pointer));
        if pointer.start < before.start {
            return Err(("LogStart", format!("its start moved back from {} to {}", before.start, pointer.start)));
        }

        let row = tiers.image.as_ref().and_then(|image| image.partition(partition));
        let new_root = pointer.manifest.root.filter(|root| before.manifest.root != Some(*root));
        if let Some((root, row)) = new_root.zip(row).filter(|(root, row)| root.leader_epoch < row.leader_epoch.0) {
            let what = format!("a manifest of epoch {} is committed in epoch {}", root.leader_epoch, row.leader_epoch);
            return Err(("LeaderCommits", what));
        }

        let reached = log.read_manifest(topic, &tiers.bucket, journal)?;
        let Offset(explained) = self.replicas.start_explained(partition);
        let expired = explained.max(before.start)..pointer.start;
        if !expired.is_empty() {
            log.judge_retention(expired, topic, journal, tiers.latest_ms, |header| {
                self.replicas.newest_ms(partition, header)
            })?;
            self.count("tier: extents expired");
        }
        for state in reached {
            self.count(state);
        }
        Ok(())
    }
}

fn violation(log: LogId, (property, what): Failure) -> Violation {
    Violation { property, witness: format!("partition {}: {what}", log.partition()) }
}
