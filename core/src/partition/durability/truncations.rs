//! Crash-safe truncation of followers' logs, and removal of whole logs.
//!
//! Power loss may keep one change and lose another, so both take two steps with an fsync in between: first a lower
//! recovery point is made durable, then the data is deleted. A new leader epoch cancels a pending truncation, because
//! the leader that required it has been replaced.
//!
//! A log is removed when its partition leaves this broker, when a follower's log has nothing from which the leader's
//! continues, and when a log that once existed is missing. Even if the partition leaves or returns meanwhile, no new
//! log is created for it until its recovery point is durably zero. The old one would describe a different log.
//!
//! Invariants:
//! * A partition with a pending truncation is not fetched.
//! * A log is truncated only after an fsync that was requested after the truncation was prepared. A follower appends
//!   to it only after another fsync.
//! * A log with data in the WAL also waits for the WAL write that releases it (see `wal`).
//! * A directory that was renamed for deletion stays intact until its new name and its recovery point are fsynced.

use std::collections::BTreeMap;
use std::io;

use super::SyncQueue;
use crate::disk::{Disk, LogPath, is_resource_exhausted};
use crate::event::{Event, IntegrityEvent};
use crate::ids::{JobId, Offset, PartitionId};
use crate::limits::FULL_DISK_RETRY;
use crate::log::{LogStart, RollbackPoint};
use crate::outbox::{Job, Outbox};
use crate::partition::replicas::Replicas;
use crate::partition::{Assignment, JobIds, damage, directory, halt_of};
use crate::planted::{self, Bug};
use crate::time::{Instant, Reason};

/// The pending truncations and removals of a shard.
#[derive(Default)]
pub(in crate::partition) struct Truncations {
    truncations: BTreeMap<PartitionId, Truncation>,
    removals: BTreeMap<PartitionId, Removal>,
    /// The logs that are being read, so that their truncation will not wait for the disk.
    scans: BTreeMap<JobId, PartitionId>,
    /// When to try again, because the disk was too full to rename a directory or to write the recovery points.
    retry_at: Option<Instant>,
}

/// A pending truncation.
pub(in crate::partition) struct Truncation {
    offset: Offset,
    /// The log end offset afterwards. It is below `offset` if that lies inside a batch.
    end: Offset,
    preparation: Preparation,
}

/// A pending removal. The partition has no open log until it is finished.
#[derive(Default)]
pub(in crate::partition) struct Removal {
    /// The latest assignment, for the log that is created afterwards. `None` if the partition has left this broker.
    assignment: Option<Assignment>,
    /// The start offset of that log, if the leader has reported one.
    start: Option<LogStart>,
    /// The directory, while the disk is too full to rename it. The preparation begins after that.
    unrenamed: Option<LogPath>,
    /// Directories that were renamed and remain to be deleted.
    directories: Vec<LogPath>,
    preparation: Preparation,
}

/// The state of the fsync that makes the lowered recovery point durable.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Preparation {
    #[default]
    Written,
    Submitted,
    Synced,
}

/// Truncations and removals that can be carried out now.
pub(in crate::partition) struct Prepared {
    pub(in crate::partition) truncations: Vec<(PartitionId, Truncation)>,
    pub(in crate::partition) removals: Vec<(PartitionId, Removal)>,
}

impl Truncations {
    /// Whether a log is being truncated or removed.
    pub(in crate::partition) fn contains(&self, id: PartitionId) -> bool {
        self.is_truncating(id) || self.is_removing(id)
    }

    pub(in crate::partition) fn is_truncating(&self, id: PartitionId) -> bool {
        self.truncations.contains_key(&id)
    }

    /// The logs with a pending truncation.
    pub(in crate::partition) fn truncating(&self) -> impl ExactSizeIterator<Item = PartitionId> {
        self.truncations.keys().copied()
    }

    pub(in crate::partition) fn is_removing(&self, id: PartitionId) -> bool {
        self.removals.contains_key(&id)
    }

    /// The partitions whose logs are being removed.
    pub(in crate::partition) fn removals(&self) -> impl Iterator<Item = PartitionId> {
        self.removals.keys().copied()
    }

    /// Prepares to truncate a follower's log to `offset`. If that would read much from the disk, it only starts a
    /// scan, after which the follower fetches again and learns of the divergence once more.
    ///
    /// # Errors
    /// An I/O error. Nothing is pending then.
    pub(in crate::partition) fn begin_truncation(
        &mut self,
        id: PartitionId,
        offset: Offset,
        replicas: &mut Replicas,
        jobs: &mut JobIds,
        out: &mut Outbox,
    ) -> io::Result<()> {
        let follower = replicas.followers.get_mut(&id).expect("only followers truncate");
        let epoch = follower.replica.state.leader_epoch;
        if follower.scanned_in.replace(epoch) != Some(epoch)
            && let Some(scan) = follower.replica.log.rollback_scan(&mut replicas.disk, offset)?
        {
            let job = jobs.issue();
            self.scans.insert(job, id);
            out.jobs.push((job, Job::ScanForRollback(Box::new(scan))));
            return Ok(());
        }

        // The next fetch may show a divergence in an older epoch.
        follower.scanned_in = None;
        let end = follower.replica.log.prepare_truncation(&mut replicas.disk, offset)?;
        self.truncations.insert(id, Truncation { offset, end, preparation: Preparation::Written });
        replicas.syncs.mark_dirty(id);
        Ok(())
    }

    /// Passes the result of a scan to its log. Returns the partition, if it may be fetched again.
    pub(in crate::partition) fn handle_scanned(
        &mut self,
        job: JobId,
        point: Option<Box<RollbackPoint>>,
        replicas: &mut Replicas,
    ) -> Option<PartitionId> {
        let id = self.scans.remove(&job).expect("a job ends once");
        if let Some((follower, point)) = replicas.followers.get_mut(&id).zip(point) {
            follower.replica.log.set_rollback_point(point);
        }
        (!self.contains(id)).then_some(id)
    }

    /// Cancels a pending truncation.
    pub(in crate::partition) fn cancel(&mut self, id: PartitionId) {
        if self.is_truncating(id) && !planted::is(Bug::TruncationAfterUnfollow) {
            self.truncations.remove(&id);
        }
    }

    /// Renames a closed log's directory so that it is no longer found, and begins its removal.
    pub(in crate::partition) fn retire_directory(
        &mut self,
        id: PartitionId,
        path: &LogPath,
        replicas: &mut Replicas,
        out: &mut Outbox,
    ) {
        self.begin_removal(id, None, Vec::new(), &mut replicas.syncs);
        let removal = self.removals.get_mut(&id).expect("it has just begun");
        removal.unrenamed = Some(path.clone());
        if !removal.rename_directory(replicas, out) {
            self.retry_at.get_or_insert_default();
        }
    }

    /// Begins the removal of a log that is missing, or whose `directories` have been renamed.
    pub(in crate::partition) fn begin_removal(
        &mut self,
        id: PartitionId,
        assignment: Option<Assignment>,
        directories: Vec<LogPath>,
        syncs: &mut SyncQueue,
    ) {
        self.truncations.remove(&id);
        self.removals.insert(id, Removal { assignment, directories, ..Removal::default() });
        syncs.mark_dirty(id);
    }

    /// Requests an empty log that starts at `start`, once the pending removal is finished.
    pub(in crate::partition) fn restart_after_removal(
        &mut self,
        id: PartitionId,
        assignment: Assignment,
        start: LogStart,
    ) {
        let removal = self.removals.get_mut(&id).expect("the caller began the removal");
        removal.assignment = Some(assignment);
        removal.start = Some(start);
    }

    /// Updates the assignment of a partition whose log is being removed. `None` if it has left this broker.
    pub(in crate::partition) fn reassign(&mut self, id: PartitionId, assignment: Option<Assignment>) {
        let removal = self.removals.get_mut(&id).expect("checked by the caller");
        removal.start.take_if(|_| assignment.is_none());
        if assignment.is_none() && planted::is(Bug::AsideDirectoryForgotten) {
            removal.directories.clear();
        }
        removal.assignment = assignment;
    }

    pub(super) fn forget_removal(&mut self, id: PartitionId) {
        self.removals.remove(&id);
    }

    /// The highest recovery point allowed for each affected log.
    pub(super) fn recovery_point_limits(&self) -> impl Iterator<Item = (PartitionId, Offset)> {
        let truncated = self.truncations.iter().map(|(&id, truncation)| (id, truncation.end));
        let removed = self.removals.iter().filter(|(_, removal)| removal.unrenamed.is_none());
        truncated.chain(removed.map(|(&id, _)| (id, Offset(0))))
    }

    /// Schedules another attempt, because the disk was too full.
    pub(super) fn postpone(&mut self, now: Instant) {
        let any = !self.truncations.is_empty() || !self.removals.is_empty();
        self.retry_at = any.then(|| now + FULL_DISK_RETRY);
    }

    /// When [`Self::maybe_retry`] has work.
    pub(super) fn poll_timeout(&self) -> Option<(Instant, Reason)> {
        self.retry_at.map(|at| (at, "truncation on a full disk"))
    }

    /// Repeats the renames and the fsync that a full disk has prevented, if that is due.
    pub(super) fn maybe_retry(&mut self, now: Instant, replicas: &mut Replicas, out: &mut Outbox) {
        if self.retry_at.take_if(|at| *at <= now).is_none() {
            return;
        }
        for id in self.truncations.keys().chain(self.removals.keys()) {
            replicas.syncs.mark_dirty(*id);
        }
        for removal in self.removals.values_mut() {
            if !removal.rename_directory(replicas, out) {
                return self.postpone(now);
            }
        }
    }

    /// Records that an fsync which covers the lowered recovery points is submitted.
    pub(super) fn mark_submitted(&mut self) {
        self.advance(Preparation::Written, Preparation::Submitted);
    }

    /// Records that this fsync has completed. Returns the affected logs.
    pub(super) fn mark_synced(&mut self) -> Vec<PartitionId> {
        self.advance(Preparation::Submitted, Preparation::Synced)
    }

    fn advance(&mut self, from: Preparation, to: Preparation) -> Vec<PartitionId> {
        let truncated = self.truncations.iter_mut().map(|(id, truncation)| (*id, &mut truncation.preparation));
        let renamed = self.removals.iter_mut().filter(|(_, removal)| removal.unrenamed.is_none());
        let removed = renamed.map(|(id, removal)| (*id, &mut removal.preparation));
        let mut advanced = Vec::new();
        for (id, preparation) in truncated.chain(removed).filter(|(_, preparation)| **preparation == from) {
            *preparation = to;
            advanced.push(id);
        }
        advanced
    }

    pub(super) fn take_prepared(&mut self, is_held: impl Fn(PartitionId) -> bool) -> Prepared {
        let is_prepared = |id: &PartitionId, preparation| preparation == Preparation::Synced && !is_held(*id);
        Prepared {
            truncations: self
                .truncations
                .extract_if(.., |id, truncation| is_prepared(id, truncation.preparation))
                .collect(),
            removals: self.removals.extract_if(.., |id, removal| is_prepared(id, removal.preparation)).collect(),
        }
    }
}

impl Truncation {
    /// Truncates the log. Returns false if it is no longer open or is damaged, or if the disk is full or fails.
    pub(in crate::partition) fn apply(self, id: PartitionId, replicas: &mut Replicas, out: &mut Outbox) -> bool {
        let Some((replica, disk)) = replicas.on_disk(id) else { return false };
        let from = replica.log.end_offset();
        match replica.log.truncate_to(disk, self.offset) {
            Ok(None) => {}
            Ok(Some(file)) => out.events.push(damage::event(id, replica, IntegrityEvent::SnapshotUnusable { file })),
            Err(error) if error.kind() == io::ErrorKind::StorageFull => {
                replicas.report_shortage(id, &error, out);
                return false;
            }
            Err(error) => {
                replicas.handle_log_error(id, "cannot truncate", error, out);
                return false;
            }
        }

        replica.lower_high_watermark();
        replica.truncate_damage();

        let to = replica.log.end_offset();
        let topic = replica.state.topic.to_string();
        out.events.push(Event::ReplicaTruncated { partition: id, topic, from, to });
        replicas.truncated_records += from.0.abs_diff(to.0);
        replicas.syncs.mark_dirty(id);
        true
    }
}

impl Removal {
    /// Renames the log's directory, unless that is done. Returns false if it must be tried again.
    fn rename_directory(&mut self, replicas: &mut Replicas, out: &mut Outbox) -> bool {
        let Some(path) = &self.unrenamed else { return true };
        let is_taken =
            |name: &LogPath| replicas.exists(name).unwrap_or(false) && !planted::is(Bug::AsideDirectoryForgotten);
        let renamed =
            directory::deleted(path).find(|name| !is_taken(name)).expect("there are more names than directories");
        if let Err(error) = replicas.disk.rename(path, &renamed) {
            if !is_resource_exhausted(&error) {
                out.halt(halt_of("cannot remove", path.as_str(), error));
            }
            return false;
        }

        replicas.syncs.mark_directory(LogPath::root().join(directory::PARTITIONS));
        self.unrenamed = None;
        self.directories.push(renamed);
        true
    }

    pub(super) fn directories(&self) -> &[LogPath] {
        &self.directories
    }

    /// The assignment of the log that replaces the removed one, and its start offset if the leader has reported one.
    pub(in crate::partition) fn into_replacement(self) -> Option<(Assignment, Option<LogStart>)> {
        Some((self.assignment?, self.start))
    }
}
