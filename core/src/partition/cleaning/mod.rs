//! Deletes old data from a shard's logs: retention by time and size, and compaction.

mod cleaner;
mod clocks;

use std::sync::Arc;
use std::time::Duration;

use cleaner::{Cleaner, Resources};
pub(super) use clocks::Clocks;

use super::durability::Truncations;
use super::replicas::Replicas;
use super::{JobIds, PartitionsConfig, earliest};
use crate::config::CleanerConfig;
use crate::disk::space::Purpose;
use crate::event::Event;
use crate::ids::{JobId, PartitionId};
use crate::leaps::Leaps;
use crate::log::{CompactionStepDone, Log, RemovedSegment};
use crate::metadata::Image;
use crate::outbox::Outbox;
use crate::time::{Instant, Now, Reason, WallMs};

/// The retention and compaction of a shard's logs, and the clock that both use.
pub(super) struct Cleaning {
    cleaner: Cleaner,
    clocks: Clocks,
    leaps: Arc<Leaps>,
    retention_check_interval: Duration,
    retention_due: Instant,
}

impl Cleaning {
    pub(super) fn new(config: &PartitionsConfig, now: Instant) -> Self {
        Self {
            cleaner: Cleaner::new(config.cleaner, now),
            clocks: Clocks::new(now),
            leaps: Arc::default(),
            retention_check_interval: config.retention_check_interval,
            retention_due: now + config.retention_check_interval,
        }
    }

    pub(super) fn clocks_mut(&mut self) -> &mut Clocks {
        &mut self.clocks
    }

    pub(super) fn leaps(&self) -> &Leaps {
        &self.leaps
    }

    pub(super) fn set_leaps(&mut self, leaps: Arc<Leaps>) {
        self.leaps = leaps;
    }

    /// Applies a changed compaction configuration.
    pub(super) fn adopt(&mut self, config: CleanerConfig, now: Instant) {
        self.cleaner.adopt(config, now);
    }

    /// Compaction runs only while the shard `is_ready`.
    pub(super) fn poll_timeout(&self, is_ready: bool) -> Option<(Instant, Reason)> {
        earliest(&[Some((self.retention_due, "retention check")), self.cleaner.poll_timeout().filter(|_| is_ready)])
    }

    /// Applies retention to every log, if the periodic check is due. Returns whether it was.
    pub(super) fn maybe_check_retention(
        &mut self,
        now: Now,
        image: Option<&Image>,
        replicas: &mut Replicas,
        out: &mut Outbox,
    ) -> bool {
        if now.mono < self.retention_due {
            return false;
        }
        self.retention_due = now.mono + self.retention_check_interval;
        for id in replicas.ids() {
            self.apply_retention(now, id, image, replicas, out);
        }
        true
    }

    /// Whether the agreed time may be used to delete records.
    pub(super) fn is_time_known(&self, now: Instant, image: Option<&Image>) -> bool {
        image.is_none_or(|image| image.brokers().nth(1).is_none()) || self.clocks.are_compared(now)
    }

    /// Deletes segments. Only the leader applies the time and size limits; followers follow its log start offset. The
    /// start of a tiered log is left to `tiering`.
    pub(super) fn apply_retention(
        &mut self,
        now: Now,
        id: PartitionId,
        image: Option<&Image>,
        replicas: &mut Replicas,
        out: &mut Outbox,
    ) {
        let decides = replicas.leaders.get(&id).is_some_and(|leader| leader.state().tier.is_none());
        let (replica, disk) = replicas.on_disk(id).expect("retention applies to open logs");
        let now = self.time_for(&mut replica.log, now, image);

        let replaced_before = disk.unsynced_replacements();
        let removed = disk.for_purpose(Purpose::Cleanup, |disk| {
            if decides { replica.apply_retention(disk, now, image, &self.leaps) } else { replica.remove_deleted(disk) }
        });

        // On a full disk, retention may stop halfway and continue after a sync.
        let has_paused = disk.unsynced_replacements() > replaced_before;
        if replica.log.awaits_flush() || has_paused {
            replicas.syncs.mark_dirty(id);
        }

        match removed {
            Ok(removed) if removed.is_empty() => {}
            Ok(removed) => {
                replicas.syncs.mark_dirty(id);
                for RemovedSegment { base_offset, bytes } in removed {
                    out.events.push(Event::SegmentDeleted { partition: id, base_offset, bytes });
                }
            }
            Err(error) => replicas.handle_io_error(id, "cannot remove old segments of", error, out),
        }
    }

    /// The time by which the segments of a log expire. While it is unknown, this is one by which none is old, so that
    /// only the size limit applies.
    fn time_for(&mut self, log: &mut Log, now: Now, image: Option<&Image>) -> Now {
        if !self.is_time_known(now.mono, image) {
            return Now { wall: WallMs(i64::MIN), ..now };
        }
        log.note_time(self.clocks.latest(now));
        self.clocks.agreed(now)
    }

    /// Borrows the logs in order to advance compaction.
    pub(super) fn compaction<'a>(
        &'a mut self,
        replicas: &'a mut Replicas,
        truncations: &'a Truncations,
        jobs: &'a mut JobIds,
    ) -> Compaction<'a> {
        Compaction {
            cleaner: &mut self.cleaner,
            resources: Resources { replicas, truncations, clocks: &mut self.clocks, leaps: &self.leaps, jobs },
        }
    }

    /// Abandons the running compaction.
    pub(super) fn stop_compaction(&mut self, replicas: &mut Replicas, out: &mut Outbox) {
        self.cleaner.stop(replicas, out);
    }

    /// Abandons the running compaction if it is of this log.
    pub(super) fn stop_compaction_of(&mut self, id: PartitionId, replicas: &mut Replicas, out: &mut Outbox) {
        self.cleaner.stop_if_compacting(id, replicas, out);
    }
}

/// The cleaner together with the logs, for one input.
pub(super) struct Compaction<'a> {
    cleaner: &'a mut Cleaner,
    resources: Resources<'a>,
}

impl Compaction<'_> {
    /// Starts a compaction or resumes a paused one, if that is due.
    pub(super) fn handle_timeout(mut self, now: Now, out: &mut Outbox) {
        self.cleaner.clean(now, &mut self.resources, out);
    }

    /// Handles the result of a compaction job.
    pub(super) fn handle_step(mut self, now: Now, job: JobId, done: CompactionStepDone, out: &mut Outbox) {
        self.cleaner.handle_step(now, job, done, &mut self.resources, out);
    }

    /// Handles a completed fsync.
    pub(super) fn handle_synced(mut self, now: Now, may_begin: bool, out: &mut Outbox) {
        self.cleaner.handle_synced(now, may_begin, &mut self.resources, out);
    }
}
