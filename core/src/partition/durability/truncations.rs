//! Followers' logs that are about to be cut, and places that are being cleared of their logs.
//!
//! Both take two steps with a sync in between, since power loss may keep one change and lose another: first it is made
//! durable that less is claimed, then the bytes go. A new leader epoch calls off a cut that has not been made: the leader
//! that asked for it leads no more.
//!
//! A place is cleared when its partition leaves this broker, when a follower has nothing that its leader's log goes on from,
//! and when a log is missing that was there. Whatever of these it is, and whether the partition leaves or comes back
//! meanwhile, no log begins there before it is durable that the recovery points claim nothing of it: they would speak for
//! another log.
//!
//! Invariants:
//! * Nothing is fetched for a partition whose log waits for its cut.
//! * A log is cut only after a sync that was asked for when its cut was prepared, and a follower's grows only after another one.
//! * A log that was written ahead waits for one round more, which releases it (`ahead`).
//! * A directory that was put aside is whole until a sync has covered its new name and what is claimed of it.

use std::collections::BTreeMap;
use std::time::Duration;

use super::replica::Replica;
use super::{Assignment, Partitions, directory, halt_of};
use crate::disk::Disk;
use crate::disk::LogPath;
use crate::event::Event;
use crate::ids::{Offset, PartitionId};
use crate::log::Log;
use crate::outbox::Outbox;
use crate::planted::{self, Bug};
use crate::time::{Instant, Now, Reason};

/// How soon a cut is tried again that a full disk has kept from being prepared.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// What is to become of a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Cut {
    /// It ends here, or before it where a batch contains the offset.
    To(Offset),
    /// It goes, and begins again here.
    StartOver(Offset),
}

/// The logs of a shard that wait.
#[derive(Default)]
pub(super) struct Cuts {
    truncations: BTreeMap<PartitionId, Truncation>,
    clearings: BTreeMap<PartitionId, Clearing>,
    /// When to ask for the next sync, if nobody else does: the disk had no room for what the last one should have covered.
    retry_at: Option<Instant>,
}

struct Truncation {
    offset: Offset,
    /// Where the log will end.
    end: Offset,
    preparation: Preparation,
}

/// How far the sync is that makes it durable that less is claimed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Preparation {
    #[default]
    Written,
    Submitted,
    Synced,
}

/// A place where no log is, or may be, until a sync has ended.
#[derive(Default)]
struct Clearing {
    /// What the metadata say by now of the partition whose log begins there then; none if it has left.
    assignment: Option<Assignment>,
    /// Where that log starts, if its leader has told.
    at: Option<Offset>,
    /// What was put aside, and is still to be removed.
    remains: Vec<LogPath>,
    preparation: Preparation,
}

impl Cuts {
    /// Whether a log is about to be cut, or gone.
    pub(super) fn contains(&self, id: PartitionId) -> bool {
        self.is_truncating(id) || self.is_clearing(id)
    }

    /// Whether a log is about to be cut.
    pub(super) fn is_truncating(&self, id: PartitionId) -> bool {
        self.truncations.contains_key(&id)
    }

    /// Whether a partition's place is being cleared.
    pub(super) fn is_clearing(&self, id: PartitionId) -> bool {
        self.clearings.contains_key(&id)
    }

    /// Takes note of what the metadata say of a partition whose place is being cleared; none if it has left.
    pub(super) fn reassign(&mut self, id: PartitionId, assignment: Option<Assignment>) {
        let clearing = self.clearings.get_mut(&id).expect("the caller looked");
        clearing.at = clearing.at.filter(|_| assignment.is_some());
        if assignment.is_none() && planted::is(Bug::AsideDirectoryForgotten) {
            clearing.remains.clear();
        }
        clearing.assignment = assignment;
    }

    /// The partitions whose places are being cleared.
    pub(super) fn clearings(&self) -> impl Iterator<Item = PartitionId> {
        self.clearings.keys().copied()
    }

    /// Forgets that a partition's place is being cleared.
    pub(super) fn forget_clearing(&mut self, id: PartitionId) {
        self.clearings.remove(&id);
    }

    /// Calls off a truncation.
    pub(super) fn call_off(&mut self, id: PartitionId) {
        if self.is_truncating(id) && !planted::is(Bug::TruncationAfterUnfollow) {
            self.truncations.remove(&id);
        }
    }

    /// Up to where the logs that wait may be claimed to be durable, at most.
    pub(super) fn claims(&self) -> impl Iterator<Item = (PartitionId, Offset)> {
        let cut = self.truncations.iter().map(|(&id, truncation)| (id, truncation.end));
        cut.chain(self.clearings.keys().map(|&id| (id, Offset(0))))
    }

    /// There was no room to write the claims down: another sync must do that.
    pub(super) fn put_off(&mut self, now: Instant) {
        let any = !self.truncations.is_empty() || !self.clearings.is_empty();
        self.retry_at = any.then(|| now + RETRY_INTERVAL);
    }

    /// When [`Self::take_overdue`] has something.
    pub(super) fn poll_timeout(&self) -> Option<(Instant, Reason)> {
        self.retry_at.map(|at| (at, "cut on a full disk"))
    }

    /// The logs that have waited long enough for another sync.
    pub(super) fn take_overdue(&mut self, now: Instant) -> Vec<PartitionId> {
        match self.retry_at.take_if(|at| *at <= now) {
            Some(_) => self.truncations.keys().chain(self.clearings.keys()).copied().collect(),
            None => Vec::new(),
        }
    }

    /// A sync is asked for that makes these claims durable.
    pub(super) fn mark_submitted(&mut self) {
        self.advance(Preparation::Written, Preparation::Submitted);
    }

    /// Returns the logs that were at `from`.
    fn advance(&mut self, from: Preparation, to: Preparation) -> Vec<PartitionId> {
        let cut = self.truncations.iter_mut().map(|(id, truncation)| (*id, &mut truncation.preparation));
        let cleared = self.clearings.iter_mut().map(|(id, clearing)| (*id, &mut clearing.preparation));
        let mut advanced = Vec::new();
        for (id, preparation) in cut.chain(cleared).filter(|(_, preparation)| **preparation == from) {
            *preparation = to;
            advanced.push(id);
        }
        advanced
    }
}

impl Partitions {
    /// Prepares what a follower's log needs, and fetches nothing for it until that is done.
    pub(super) fn begin_cut(&mut self, now: Now, id: PartitionId, cut: Cut, out: &mut Outbox) {
        self.fetchers.pause(id);
        match cut {
            Cut::To(offset) => self.prepare_truncation(now, id, offset, out),
            Cut::StartOver(at) => self.prepare_fresh_start(id, at, out),
        }
    }

    fn prepare_truncation(&mut self, now: Now, id: PartitionId, offset: Offset, out: &mut Outbox) {
        let follower = self.replicas.followers.get_mut(&id).expect("only followers are cut");
        match follower.replica.log.prepare_truncation(&mut self.replicas.disk, offset) {
            Ok(end) => {
                self.cuts.truncations.insert(id, Truncation { offset, end, preparation: Preparation::Written });
                self.replicas.lane.mark_awaited(id);
            }
            Err(error) => {
                self.fetchers.back_off(now.mono, id);
                self.replicas.note_failure(id, "cannot prepare to cut", error, out);
            }
        }
    }

    fn prepare_fresh_start(&mut self, id: PartitionId, at: Offset, out: &mut Outbox) {
        let follower = self.replicas.followers.remove(&id).expect("only followers start over");
        self.watches.mark_changed(&follower.replica.watchers);
        let Replica { log, state, .. } = follower.into_replica();
        let assignment = Assignment { log: log.config().clone(), keys: log.keys().cloned(), state };
        self.put_aside(id, log, out);
        let clearing = self.cuts.clearings.get_mut(&id).expect("it was put aside");
        (clearing.assignment, clearing.at) = (Some(assignment), Some(at));
    }

    /// Closes a log and clears its place.
    pub(super) fn put_aside(&mut self, id: PartitionId, log: Log, out: &mut Outbox) {
        self.cleaner.stop_with(id, &mut self.replicas, out);
        let path = log.dir().clone();
        log.close(&mut self.replicas.disk);
        self.put_directory_aside(id, &path, out);
    }

    /// Gives a directory a name of its own, so that it is gone for whoever looks for it, and clears its place.
    pub(super) fn put_directory_aside(&mut self, id: PartitionId, path: &LogPath, out: &mut Outbox) {
        let is_taken =
            |name: &LogPath| self.replicas.exists(name).unwrap_or(false) && !planted::is(Bug::AsideDirectoryForgotten);
        let aside =
            directory::deleted(path).find(|name| !is_taken(name)).expect("there are more names than directories");
        if let Err(error) = self.replicas.disk.rename(path, &aside) {
            out.halt(halt_of("cannot remove", path.as_str(), error));
        }
        self.replicas.lane.mark_directory(LogPath::root().join(directory::PARTITIONS));
        self.clear(id, None, vec![aside]);
    }

    /// Clears a partition's place: of a log that was put aside, or that is missing.
    pub(super) fn clear(&mut self, id: PartitionId, assignment: Option<Assignment>, remains: Vec<LogPath>) {
        self.cuts.truncations.remove(&id);
        self.cuts.clearings.insert(id, Clearing { assignment, remains, ..Clearing::default() });
        self.replicas.lane.mark_awaited(id);
    }

    /// Does what a sync that has ended was waited for.
    pub(super) fn cut_after_sync(&mut self, now: Now, out: &mut Outbox) {
        for id in self.cuts.advance(Preparation::Submitted, Preparation::Synced) {
            if self.ahead.holds(id) && !planted::is(Bug::CutWhileHeld) {
                self.ahead.release(id);
            }
        }
        self.make_cuts(now, out);
    }

    /// Makes the cuts, and clears the places, that wait for nothing more.
    pub(super) fn make_cuts(&mut self, now: Now, out: &mut Outbox) {
        let is_free =
            |id: &PartitionId, preparation| preparation == Preparation::Synced && !self.ahead.awaits_release(*id);
        let truncations: Vec<_> =
            self.cuts.truncations.extract_if(.., |id, cut| is_free(id, cut.preparation)).collect();
        let clearings: Vec<_> = self.cuts.clearings.extract_if(.., |id, cut| is_free(id, cut.preparation)).collect();
        for (id, truncation) in truncations {
            self.truncate(id, truncation.offset, out);
        }
        for (id, clearing) in clearings {
            self.finish_clearing(now, id, clearing, out);
        }
    }

    fn truncate(&mut self, id: PartitionId, offset: Offset, out: &mut Outbox) {
        let Some((replica, disk)) = self.replicas.on_disk(id) else { return };
        let from = replica.log.end_offset();
        if let Err(error) = replica.log.truncate_to(disk, offset) {
            return out.halt(self.replicas.halt_of_log("cannot cut", id, error));
        }
        replica.lower_high_watermark();
        let (to, topic) = (replica.log.end_offset(), replica.state.topic.to_string());
        out.events.push(Event::ReplicaTruncated { partition: id, topic, from, to });
        self.replicas.lane.mark_awaited(id);
        self.wake_watchers(id);
        self.fetchers.resume(id);
    }

    fn finish_clearing(&mut self, now: Now, id: PartitionId, clearing: Clearing, out: &mut Outbox) {
        for directory in clearing.remains {
            if let Err(error) = self.replicas.remove_directory(&directory) {
                return out.halt(halt_of("cannot remove", directory.as_str(), error));
            }
        }
        if !planted::is(Bug::RecoveryPointKept) {
            self.recovery_points.forget(id);
        }
        let Some(assignment) = clearing.assignment else { return };
        let topic = assignment.state.topic.to_string();
        self.open_partition_at(now, id, assignment, clearing.at.unwrap_or_default(), out);
        if let Some(at) = clearing.at {
            out.events.push(Event::ReplicaStartedOver { partition: id, topic, at });
        }
    }
}
