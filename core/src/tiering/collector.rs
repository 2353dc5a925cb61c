//! Deletes the objects that nothing refers to, with one request at a time.
//!
//! Garbage comes from commits, abandoned uploads and [sweeps](super::sweep). One shard of the cluster also purges the
//! logs that are retired.
//!
//! Invariants:
//! * Only objects of this cluster's generation are deleted, and only with a [`Permit`].
//! * An object stays for `remote.storage.delete.delay.ms`, and for as long as a restore point may name it.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use super::permit::Permit;
use super::sweep::Sweep;
use super::{Backoff, Host};
use crate::ids::{LeaderEpoch, Offset, PartitionId};
use crate::metadata::Image;
use crate::metadata::remote::{LogId, ObjectId};
use crate::remote::cache::Miss;
use crate::remote::names;
use crate::remote::point::RestorePoint;
use crate::remote::store::{NAMES_MAX, Operation, StoreClient, StoreError, StoreId, StoreResult, StoreUser};
use crate::time::Instant;

/// The objects that wait for their deletion. A sweep finds those that exceed it.
const GARBAGE_MAX: usize = 100_000;

/// The garbage collector of tiered storage, which deletes the objects that nothing refers to.
pub(super) struct Collector {
    pub store: StoreClient<Step>,
    garbage: VecDeque<Garbage>,
    /// The partitions to sweep: in order, and with the earliest time for each.
    sweep_line: VecDeque<PartitionId>,
    sweep_times: BTreeMap<PartitionId, Instant>,
    sweep: Option<Sweep>,
    /// The sweeps by the pointers of the oldest kept restore point.
    point_sweeps: Vec<Sweep>,
    permit: Permit,
    /// The logs that were retired up to this metadata offset may be purged from this time on.
    purgeable: Option<(Offset, Instant)>,
    /// The retired logs that have no objects left.
    purged: BTreeSet<LogId>,
    backoff: Backoff,
}

/// The purpose of a request.
pub(super) enum Step {
    /// Delete objects, of which so many are the first of the garbage.
    Delete(usize),
    ListSwept,
    ListBeforePoint(Box<Sweep>),
    ListRetired(LogId),
}

struct Garbage {
    log: LogId,
    object: ObjectId,
    due: Instant,
    /// The metadata offset from which no pointer leads to it.
    unreferenced_since: Offset,
}

impl Collector {
    pub fn new(timeout: Duration) -> Self {
        Self {
            store: StoreClient::new(StoreUser::Collector, timeout),
            garbage: VecDeque::new(),
            sweep_line: VecDeque::new(),
            sweep_times: BTreeMap::new(),
            sweep: None,
            point_sweeps: Vec::new(),
            permit: Permit::default(),
            purgeable: None,
            purged: BTreeSet::new(),
            backoff: Backoff::default(),
        }
    }

    /// Forgets the garbage of a generation that the cluster has given up.
    pub fn reset(&mut self) {
        self.store.cancel_all();
        self.garbage.clear();
        self.sweep = None;
        self.point_sweeps.clear();
        self.permit = Permit::default();
    }

    /// Deletes what was garbage already at the oldest kept point. The leaders' own garbage would wait for days, and
    /// begin to wait anew after each election.
    pub fn sweep_before(&mut self, point: &RestorePoint) {
        let sweep = |pointer| Sweep::new(Arc::new(pointer), LeaderEpoch(0), Offset(point.metadata_offset));
        self.point_sweeps = point.pointers().map(sweep).collect();
    }

    /// Queues objects to which no pointer leads from the metadata offset `unreferenced_since` on.
    pub fn add(&mut self, host: &Host<'_>, log: LogId, objects: &[ObjectId], unreferenced_since: Offset) {
        if self.garbage.len() + objects.len() > GARBAGE_MAX {
            return self.schedule_sweep(host, log.partition());
        }
        // Deletions that are due at about the same time share a request.
        let delay = host.config.remote.delete_delay;
        let due = (host.now.mono + delay).next_multiple_of((delay / 10).max(super::TICK));
        let own = objects.iter().filter(|object| object.generation == host.image.bucket().generation);
        self.garbage.extend(own.map(|&object| Garbage { log, object, due, unreferenced_since }));
    }

    /// Sweeps a partition after the delay, by which time late requests have reached the store.
    pub fn schedule_sweep(&mut self, host: &Host<'_>, id: PartitionId) {
        if self.sweep_times.insert(id, host.now.mono + host.config.remote.delete_delay).is_some() {
            self.sweep_line.retain(|waiting| *waiting != id);
        }
        self.sweep_line.push_back(id);
    }

    /// The purged logs that the image still has.
    pub fn proposals(&mut self, image: &Image) -> Vec<LogId> {
        self.purged.retain(|log| image.is_retired(*log));
        self.purged.iter().copied().take(NAMES_MAX).collect()
    }

    pub fn advance(&mut self, host: &mut Host<'_>) {
        self.permit.follow(host.now.mono, host.image);
        if self.store.in_progress() > 0 || !self.backoff.is_over(host.now.mono) {
            return;
        }
        let next = self.next_deletion().or_else(|| self.next_purge(host));
        let next = next.or_else(|| self.next_sweep(host)).or_else(|| self.next_point_sweep(host));
        if let Some((step, operation)) = next {
            self.store.submit(host.now.mono, step, operation);
        }
    }

    /// Takes the result of a request. Returns the outcome of its step once that is complete; a failed one is repeated
    /// later.
    pub fn handle_stored(
        &mut self,
        host: &Host<'_>,
        id: StoreId,
        result: StoreResult,
    ) -> Option<Result<(), StoreError>> {
        let (step, result) = self.store.complete(host.now.mono, id, result)?;
        match result {
            Ok(response) => self.handle_success(host, step, response.names),
            Err(error) => {
                self.backoff.note_failure(host.now.mono);
                return Some(Err(error));
            }
        }
        (self.store.in_progress() == 0).then_some(Ok(()))
    }

    fn handle_success(&mut self, host: &Host<'_>, step: Step, names: Vec<String>) {
        match step {
            Step::Delete(count) => {
                self.garbage.drain(..count);
                self.backoff = Backoff::default();
            }
            Step::ListSwept => self.handle_swept(host, names),
            Step::ListBeforePoint(sweep) => self.handle_swept_before_point(host, *sweep, names),
            Step::ListRetired(log) if names.is_empty() => drop(self.purged.insert(log)),
            Step::ListRetired(_) => self.store.submit(host.now.mono, Step::Delete(0), Operation::Delete(names)),
        }
    }

    fn next_deletion(&self) -> Option<(Step, Operation)> {
        let is_due = |garbage: &&Garbage| self.permit.allows(garbage.due, garbage.unreferenced_since);
        let due = self.garbage.iter().take_while(is_due).take(NAMES_MAX);
        let names: Vec<_> = due.map(|garbage| names::object(garbage.log, garbage.object)).collect();
        (!names.is_empty()).then_some((Step::Delete(names.len()), Operation::Delete(names)))
    }

    fn next_purge(&mut self, host: &Host<'_>) -> Option<(Step, Operation)> {
        let due = self.purgeable.map_or(Instant::default(), |(_, at)| at);
        if !host.acts_for_cluster() || !self.permit.allows(due, Offset(0)) {
            return None;
        }
        let bucket = host.image.bucket();
        let mut retired = host.image.retired_logs().filter(|(log, _)| !self.purged.contains(log)).peekable();
        retired.peek()?;

        let waited = self.purgeable.map(|(offset, _)| offset);
        let Some((log, _)) = retired.find(|(_, since)| Some(*since) <= waited && self.permit.allows(due, *since))
        else {
            if waited < host.image.retired_logs().map(|(_, since)| since).max() {
                self.purgeable = Some((host.image.offset(), host.now.mono + host.config.remote.delete_delay));
            }
            return None;
        };
        Some((
            Step::ListRetired(log),
            Operation::List { prefix: names::log_prefix(bucket.generation, log), after: None },
        ))
    }

    fn next_sweep(&mut self, host: &mut Host<'_>) -> Option<(Step, Operation)> {
        while self.sweep.is_none() {
            let id = self.sweep_line.pop_front_if(|id| self.sweep_times[id] <= host.now.mono)?;
            self.sweep_times.remove(&id);
            self.sweep = host.replicas.leader(id).and_then(|leader| {
                Some(Sweep::new(
                    Arc::clone(leader.replica.pointer()?),
                    leader.state().leader_epoch,
                    host.image.offset(),
                ))
            });
        }

        let sweep = self.sweep.as_mut().filter(|_| self.garbage.len() + NAMES_MAX <= GARBAGE_MAX)?;
        let log = sweep.pointer.id;
        match sweep.mark(host.now.mono, host.replicas.cache_mut()) {
            Ok(()) => Some((Step::ListSwept, sweep.next_listing(host.image.bucket().generation))),
            Err(Miss::Pending) => None,
            Err(Miss::Failed) => {
                self.sweep = None;
                self.schedule_sweep(host, log.partition());
                None
            }
        }
    }

    fn handle_swept(&mut self, host: &Host<'_>, listed: Vec<String>) {
        let mut sweep = self.sweep.take().expect("a sweep lasts until its listing has ended");
        let garbage = sweep.find_garbage(host.image.bucket().generation, listed);
        self.add(host, sweep.pointer.id, &garbage, sweep.image_offset);
        self.sweep = Some(sweep).filter(Sweep::has_more);
    }

    fn next_point_sweep(&mut self, host: &mut Host<'_>) -> Option<(Step, Operation)> {
        let mut sweep = self.point_sweeps.pop_if(|sweep| self.permit.allows(Instant::default(), sweep.image_offset))?;
        match sweep.mark(host.now.mono, host.replicas.cache_mut()) {
            Ok(()) => {
                let listing = sweep.next_listing(host.image.bucket().generation);
                return Some((Step::ListBeforePoint(Box::new(sweep)), listing));
            }
            Err(Miss::Pending) => self.point_sweeps.push(sweep),
            // The sweep for the next point finds the same garbage.
            Err(Miss::Failed) => {}
        }
        None
    }

    fn handle_swept_before_point(&mut self, host: &Host<'_>, mut sweep: Sweep, listed: Vec<String>) {
        let garbage = sweep.find_garbage(host.image.bucket().generation, listed);
        if !garbage.is_empty() {
            let names = garbage.into_iter().map(|object| names::object(sweep.pointer.id, object)).collect();
            self.store.submit(host.now.mono, Step::Delete(0), Operation::Delete(names));
        }
        self.point_sweeps.extend(Some(sweep).filter(Sweep::has_more));
    }
}
