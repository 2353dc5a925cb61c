//! Compaction of a shard's logs: one at a time, overdue logs first, then by dirty ratio.
//!
//! A compaction is a chain of jobs and fsyncs, with pauses that limit its disk bandwidth. A conflicting change to the
//! log abandons it, and it starts again later.
//!
//! Invariants:
//! * At most one compaction job is in flight, including jobs of abandoned compactions.
//!
//! Source: Kafka's log cleaner, whose configuration keys these are.
//! Deliberately absent: concurrent compactions within a shard.

use std::io;
use std::time::Duration;

use super::clocks::Clocks;
use crate::config::CleanerConfig;
use crate::disk::space::Purpose;
use crate::event::Event;
use crate::ids::{JobId, Offset, PartitionId};
use crate::leaps::Leaps;
use crate::log::{Cleanable, Compacted, CompactionLimits, CompactionProgress, CompactionStep, CompactionStepDone};
use crate::outbox::{Job, Outbox};
use crate::partition::JobIds;
use crate::partition::damage::WHOLE_LOG;
use crate::partition::durability::Truncations;
use crate::partition::replica::Replica;
use crate::partition::replicas::Replicas;
use crate::time::{Instant, Now, Reason};

/// A shard's log cleaner.
pub(super) struct Cleaner {
    config: CleanerConfig,
    running: Option<(PartitionId, Stage)>,
    /// When to check for a log to compact.
    due: Instant,
    /// Whether a log waits for the fsync of a checkpoint, after which it may be worth compacting.
    awaits_sync: bool,
    /// How many extra checks after an fsync remain before `due`.
    early_checks: u8,
}

/// The fsyncs that a checkpoint may need: for the data that it covers, for itself, and for files that must be deleted
/// first.
const EARLY_CHECKS_MAX: u8 = 3;

enum Stage {
    /// A job is in flight.
    Job(JobId),
    /// The step may start at that time.
    Pause(Instant, Box<CompactionStep>),
    /// The output is being fsynced.
    Sync,
}

impl Cleaner {
    pub(super) fn new(config: CleanerConfig, now: Instant) -> Self {
        Self { config, running: None, due: now + config.backoff, awaits_sync: false, early_checks: 0 }
    }

    /// Applies a new configuration from the next check, compaction or pause on.
    pub(super) fn adopt(&mut self, config: CleanerConfig, now: Instant) {
        if config != self.config {
            self.due = self.due.min(now + config.backoff);
            self.config = config;
        }
    }

    /// Whether to check again, now that an fsync has completed.
    fn take_early_check(&mut self) -> bool {
        let is_due = self.running.is_none() && self.early_checks > 0 && std::mem::take(&mut self.awaits_sync);
        self.early_checks -= u8::from(is_due);
        is_due
    }

    /// When [`Self::clean`] is due.
    pub(super) fn poll_timeout(&self) -> Option<(Instant, Reason)> {
        match &self.running {
            None => Some((self.due, "compaction check")),
            Some((_, Stage::Pause(until, _))) => Some((*until, "compaction")),
            Some((_, Stage::Job(_) | Stage::Sync)) => None,
        }
    }
}

/// What the cleaner borrows from the rest of the shard.
pub(super) struct Resources<'a> {
    pub(super) replicas: &'a mut Replicas,
    /// Logs with a pending truncation are not compacted.
    pub(super) truncations: &'a Truncations,
    pub(super) clocks: &'a mut Clocks,
    pub(super) leaps: &'a Leaps,
    pub(super) jobs: &'a mut JobIds,
}

impl Cleaner {
    /// Starts to compact the best candidate, or resumes after a pause.
    pub(super) fn clean(&mut self, now: Now, resources: &mut Resources<'_>, out: &mut Outbox) {
        if self.poll_timeout().is_none_or(|(due, _)| now.mono < due) {
            return;
        }
        match self.running.take() {
            None => {
                self.due = now.mono + self.config.backoff;
                self.early_checks = EARLY_CHECKS_MAX;
                self.begin(now, resources, out);
            }
            Some((id, Stage::Pause(_, step))) => self.submit_step(id, *step, resources, out),
            Some((_, Stage::Job(_) | Stage::Sync)) => unreachable!("neither is due at a time"),
        }
    }

    fn begin(&mut self, now: Now, resources: &mut Resources<'_>, out: &mut Outbox) {
        let now = resources.clocks.agreed(now);

        let mut best: Option<(PartitionId, Cleanable)> = None;
        let candidates = resources.replicas.iter().filter(|(_, replica)| has_work(now, resources.leaps, replica));
        for id in candidates.map(|(id, _)| id).collect::<Vec<_>>() {
            let Some(found) = self.cleanable(now, id, resources, out) else { continue };
            let gain = |cleanable: &Cleanable| (cleanable.is_overdue, cleanable.dirty_ratio());
            if best.as_ref().is_none_or(|(_, best)| gain(best) < gain(&found)) {
                best = Some((id, found));
            }
        }
        let Some((id, cleanable)) = best else { return };

        // Existing delete horizons do not pass with a leap of the clock, and new ones count from its end.
        let (replica, _) = resources.replicas.on_disk(id).expect("checked by the caller");
        let delayed = resources.leaps.delayed(now, replica.log.config().delete_retention_ms);
        let delay_ms = now.wall.0.saturating_sub(delayed.wall.0);

        let CleanerConfig { dedupe_buffer_bytes, io_buffer_bytes, .. } = self.config;
        let limits = CompactionLimits {
            map_bytes_max: dedupe_buffer_bytes,
            step_bytes: io_buffer_bytes,
            seed: id.topic.0,
            tombstones_until: tombstones_until(now, id, resources.replicas),
            clock_behind_ms: resources.clocks.behind_ms(now).saturating_add(delay_ms),
        };

        let (replica, disk) = resources.replicas.on_disk(id).expect("checked by the caller");
        match disk
            .for_purpose(Purpose::Coordination, |disk| replica.log.begin_compaction(disk, &cleanable, limits, delayed))
        {
            Ok(()) => self.advance(now, id, None, resources, out),
            Err(error) => resources.replicas.handle_io_error(id, "cannot compact", error, out),
        }
    }

    /// The part of a log that is worth compacting, after rolling and checkpointing the log as needed.
    fn cleanable(
        &mut self,
        now: Now,
        id: PartitionId,
        resources: &mut Resources<'_>,
        out: &mut Outbox,
    ) -> Option<Cleanable> {
        if resources.truncations.contains(id) {
            return None;
        }

        let replicas = &mut *resources.replicas;
        let (replica, disk) = replicas.on_disk(id)?;
        match disk.for_purpose(Purpose::Coordination, |disk| replica.log.roll_for_compaction(disk, now)) {
            Ok(None) => {}
            Ok(Some(base_offset)) => {
                out.events.push(Event::SegmentRolled { partition: id, base_offset });
                replicas.syncs.mark_dirty(id);
            }
            Err(error) => {
                replicas.handle_io_error(id, "cannot roll a segment of", error, out);
                return None;
            }
        }

        if replicas.get_mut(id)?.log.awaits_checkpoint() {
            replicas.checkpoint_for(Purpose::Coordination, now, id, out);
        }

        let replica = replicas.get_mut(id)?;
        self.awaits_sync |= replica.log.is_checkpoint_pending();
        worth_compacting(now, resources.leaps, replica)
    }

    fn submit_step(&mut self, id: PartitionId, step: CompactionStep, resources: &mut Resources<'_>, out: &mut Outbox) {
        let job = resources.jobs.issue();
        self.running = Some((id, Stage::Job(job)));
        out.jobs.push((job, Job::Compact(step)));
    }

    /// Handles the result of a step.
    pub(super) fn handle_step(
        &mut self,
        now: Now,
        job: JobId,
        done: CompactionStepDone,
        resources: &mut Resources<'_>,
        out: &mut Outbox,
    ) {
        match self.running {
            Some((id, Stage::Job(running))) if running == job => self.advance(now, id, Some(done), resources, out),
            _ => {}
        }
    }

    /// Handles a completed fsync.
    pub(super) fn handle_synced(&mut self, now: Now, may_begin: bool, resources: &mut Resources<'_>, out: &mut Outbox) {
        if let Some((id, Stage::Sync)) = self.running {
            self.advance(now, id, None, resources, out);
        } else if may_begin && self.take_early_check() {
            self.begin(now, resources, out);
        }
    }

    fn advance(
        &mut self,
        now: Now,
        id: PartitionId,
        done: Option<CompactionStepDone>,
        resources: &mut Resources<'_>,
        out: &mut Outbox,
    ) {
        self.running = None;
        if resources.replicas.get_mut(id).is_none() {
            return;
        }
        resources.replicas.syncs.mark_dirty(id);
        let (replica, disk) = resources.replicas.on_disk(id).expect("checked by the caller");

        let resume = now.mono + done.as_ref().map_or(Duration::ZERO, |done| self.config.pause(done.bytes()));
        match disk.for_purpose(Purpose::Coordination, |disk| replica.log.continue_compaction(disk, done)) {
            Ok(CompactionProgress::Step(step)) if resume > now.mono => {
                self.running = Some((id, Stage::Pause(resume, Box::new(step))));
            }
            Ok(CompactionProgress::Step(step)) => self.submit_step(id, step, resources, out),
            Ok(CompactionProgress::Sync) => self.running = Some((id, Stage::Sync)),
            Ok(CompactionProgress::Done(compacted)) => self.finish(now, id, compacted, resources.replicas, out),
            Ok(CompactionProgress::Abandoned) => {}
            Ok(CompactionProgress::Damaged(reason)) => {
                let topic = replica.state.topic.to_string();
                out.events.push(Event::CompactionFailed { partition: id, topic, reason });
                // The cause may be in records that all replicas share, so a scrub decides whether this one is damaged.
                resources.replicas.suspect(id, WHOLE_LOG);
            }
            Err(error) if error.kind() == io::ErrorKind::StorageFull => {
                out.events.push(Event::CompactionLacksSpace { partition: id, topic: replica.state.topic.to_string() });
                resources.replicas.report_shortage(id, &error, out);
            }
            Err(error) => resources.replicas.handle_io_error(id, "cannot compact", error, out),
        }
    }

    fn finish(&mut self, now: Now, id: PartitionId, compacted: Compacted, replicas: &mut Replicas, out: &mut Outbox) {
        let topic = replicas.get_mut(id).map(|replica| replica.state.topic.to_string()).unwrap_or_default();
        out.events.push(Event::LogCompacted { partition: id, topic, compacted });
        // The old segments occupy disk space until the next checkpoint, so it is written at once.
        replicas.checkpoint_for(Purpose::Cleanup, now, id, out);
        self.due = now.mono;
    }

    /// Abandons the running compaction.
    pub(super) fn stop(&mut self, replicas: &mut Replicas, out: &mut Outbox) {
        let Some((id, _)) = self.running.take() else { return };
        let Some((replica, disk)) = replicas.on_disk(id) else { return };
        if let Err(error) = replica.log.abandon_compaction(disk) {
            replicas.handle_io_error(id, "cannot stop compacting", error, out);
        }
    }

    /// Abandons the running compaction if it is of this log.
    pub(super) fn stop_if_compacting(&mut self, id: PartitionId, replicas: &mut Replicas, out: &mut Outbox) {
        if self.running.as_ref().is_some_and(|(running, _)| *running == id) {
            self.stop(replicas, out);
        }
    }
}

/// Whether the cleaner has anything to do or to wait for in a log. At most checks, no log has.
fn has_work(now: Now, leaps: &Leaps, replica: &Replica) -> bool {
    let log = &replica.log;
    if !log.config().compact {
        return log.awaits_checkpoint();
    }
    log.must_roll_for_compaction(now) || log.is_checkpoint_pending() || worth_compacting(now, leaps, replica).is_some()
}

/// The part of a log that may be compacted now, if it is overdue or dirty enough.
fn worth_compacting(now: Now, leaps: &Leaps, replica: &Replica) -> Option<Cleanable> {
    let now = leaps.delayed(now, replica.log.config().min_compaction_lag_ms);
    let found = replica.log.cleanable(now, replica.last_stable_offset())?;
    let ratio_min = replica.log.config().min_cleanable_dirty_ratio;
    (found.is_overdue || found.dirty_ratio() >= ratio_min).then_some(found)
}

/// The offset up to which compaction may drop tombstones.
fn tombstones_until(now: Now, id: PartitionId, replicas: &mut Replicas) -> Offset {
    match replicas.leaders.get_mut(&id) {
        Some(leader) => leader.tombstones_until(now.mono),
        None => replicas.followers[&id].tombstones_until(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::BrokerConfig;

    #[test]
    fn a_shorter_backoff_counts_at_once() {
        let config = BrokerConfig::default().cleaner(1);
        let mut cleaner = Cleaner::new(config, Instant::default());
        let due = |cleaner: &Cleaner| cleaner.poll_timeout().map(|(due, _)| due);
        let now = Instant::default() + Duration::from_millis(1);
        let backoff = Duration::from_millis(5);
        cleaner.adopt(CleanerConfig { backoff, ..config }, now);
        assert_eq!(due(&cleaner), Some(now + backoff));
        cleaner.adopt(config, now);
        assert_eq!(due(&cleaner), Some(now + backoff), "a longer one from the next look on");
    }
}
