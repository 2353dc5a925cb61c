//! Compaction of this shard's logs: one at a time, the one with most to gain first.
//!
//! A compaction is a chain of jobs and syncs with pauses in between, so that it takes no more than its share of the disk.
//! Whatever changes the log meanwhile ends it; it begins again later.
//!
//! Invariants:
//! * At most one job of a compaction is under way, also of one that was given up.
//!
//! Source: Kafka's log cleaner, whose configuration keys these are.
//! Deliberately absent: several compactions at once; each shard has one of its own.

use std::time::Duration;

use super::JobIds;
use super::clocks::Clocks;
use super::cuts::Cuts;
use super::replicas::Replicas;
use crate::config::CleanerConfig;
use crate::event::Event;
use crate::ids::{JobId, Offset, PartitionId};
use crate::log::{Cleanable, Compacted, CompactionLimits, CompactionProgress, CompactionStep, CompactionStepDone};
use crate::outbox::{Job, Outbox};
use crate::time::{Instant, Now, Reason};

/// What of a shard is being compacted.
pub(super) struct Cleaner {
    config: CleanerConfig,
    running: Option<(PartitionId, Stage)>,
    /// When to look for something to compact.
    due: Instant,
    /// Whether a log waits for the sync of a checkpoint, and may be worth compacting then.
    awaits_sync: bool,
    /// How often to look again after a sync, before it is due.
    early_looks: u8,
}

/// Syncs that a checkpoint may take: for what it names, for itself, and for the files that must go before.
const EARLY_LOOKS_MAX: u8 = 3;

enum Stage {
    /// A job is under way.
    Job(JobId),
    /// This step may be begun then.
    Pause(Instant, CompactionStep),
    /// What was written is being synced.
    Sync,
}

impl Cleaner {
    pub(super) fn new(config: CleanerConfig, now: Instant) -> Self {
        Self { config, running: None, due: now + config.backoff, awaits_sync: false, early_looks: 0 }
    }

    /// Goes by other limits, from the next look, compaction or pause on.
    pub(super) fn adopt(&mut self, config: CleanerConfig, now: Instant) {
        if config != self.config {
            self.due = self.due.min(now + config.backoff);
            self.config = config;
        }
    }

    /// Whether to look again now that a sync has ended.
    fn take_early_look(&mut self) -> bool {
        let looks = self.running.is_none() && self.early_looks > 0 && std::mem::take(&mut self.awaits_sync);
        self.early_looks -= u8::from(looks);
        looks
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

/// What a cleaner works with.
pub(super) struct Bench<'a> {
    pub(super) replicas: &'a mut Replicas,
    /// The logs that are about to be cut, and so not to be compacted.
    pub(super) cuts: &'a Cuts,
    pub(super) clocks: &'a mut Clocks,
    pub(super) jobs: &'a mut JobIds,
}

impl Cleaner {
    /// Begins to compact the log with most to gain, or goes on after a pause.
    pub(super) fn clean(&mut self, now: Now, bench: &mut Bench<'_>, out: &mut Outbox) {
        if self.poll_timeout().is_none_or(|(due, _)| now.mono < due) {
            return;
        }
        match self.running.take() {
            None => {
                self.due = now.mono + self.config.backoff;
                self.early_looks = EARLY_LOOKS_MAX;
                self.begin(now, bench, out);
            }
            Some((id, Stage::Pause(_, step))) => self.submit_step(id, step, bench, out),
            Some((_, Stage::Job(_) | Stage::Sync)) => unreachable!("neither is due at a time"),
        }
    }

    fn begin(&mut self, now: Now, bench: &mut Bench<'_>, out: &mut Outbox) {
        let now = bench.clocks.agreed(now);
        let mut best: Option<(PartitionId, Cleanable)> = None;
        for id in bench.replicas.ids() {
            let Some(found) = self.cleanable(now, id, bench, out) else { continue };
            let gain = |cleanable: &Cleanable| (cleanable.is_overdue, cleanable.dirty_ratio());
            if best.as_ref().is_none_or(|(_, best)| gain(best) < gain(&found)) {
                best = Some((id, found));
            }
        }
        let Some((id, cleanable)) = best else { return };
        let CleanerConfig { dedupe_buffer_bytes, io_buffer_bytes, .. } = self.config;
        let limits = CompactionLimits {
            map_bytes_max: dedupe_buffer_bytes,
            step_bytes: io_buffer_bytes,
            seed: id.topic.0,
            tombstones_until: tombstones_until(now, id, bench.replicas),
        };
        let (replica, disk) = bench.replicas.on_disk(id).expect("it was looked at");
        match replica.log.begin_compaction(disk, &cleanable, limits, now) {
            Ok(()) => self.go_on(now, id, None, bench, out),
            Err(error) => bench.replicas.note_failure(id, "cannot compact", error, out),
        }
    }

    /// What of a log is worth compacting, after what makes it so.
    fn cleanable(&mut self, now: Now, id: PartitionId, bench: &mut Bench<'_>, out: &mut Outbox) -> Option<Cleanable> {
        if bench.cuts.contains(id) {
            return None;
        }
        let replicas = &mut *bench.replicas;
        let (replica, disk) = replicas.on_disk(id)?;
        match replica.log.roll_for_compaction(disk, now) {
            Ok(None) => {}
            Ok(Some(base_offset)) => {
                out.events.push(Event::SegmentRolled { partition: id, base_offset });
                replicas.lane.mark_dirty(id);
            }
            Err(error) => {
                replicas.note_failure(id, "cannot close a segment of", error, out);
                return None;
            }
        }
        if replicas.get_mut(id)?.log.awaits_checkpoint() {
            replicas.checkpoint(now, id, out);
        }
        let replica = replicas.get_mut(id)?;
        self.awaits_sync |= replica.log.is_checkpoint_pending();
        let found = replica.log.cleanable(now, replica.last_stable_offset())?;
        let ratio_min = replica.log.config().min_cleanable_dirty_ratio;
        (found.is_overdue || found.dirty_ratio() >= ratio_min).then_some(found)
    }

    fn submit_step(&mut self, id: PartitionId, step: CompactionStep, bench: &mut Bench<'_>, out: &mut Outbox) {
        let job = bench.jobs.issue();
        self.running = Some((id, Stage::Job(job)));
        out.jobs.push((job, Job::Compact(step)));
    }

    /// Takes the end of a step.
    pub(super) fn handle_step(
        &mut self,
        now: Now,
        job: JobId,
        done: CompactionStepDone,
        bench: &mut Bench<'_>,
        out: &mut Outbox,
    ) {
        match self.running {
            Some((id, Stage::Job(running))) if running == job => self.go_on(now, id, Some(done), bench, out),
            _ => {}
        }
    }

    /// A sync has ended.
    pub(super) fn handle_synced(&mut self, now: Now, may_begin: bool, bench: &mut Bench<'_>, out: &mut Outbox) {
        if let Some((id, Stage::Sync)) = self.running {
            self.go_on(now, id, None, bench, out);
        } else if may_begin && self.take_early_look() {
            self.begin(now, bench, out);
        }
    }

    fn go_on(
        &mut self,
        now: Now,
        id: PartitionId,
        done: Option<CompactionStepDone>,
        bench: &mut Bench<'_>,
        out: &mut Outbox,
    ) {
        self.running = None;
        if bench.replicas.get_mut(id).is_none() {
            return;
        }
        bench.replicas.lane.mark_dirty(id);
        let (replica, disk) = bench.replicas.on_disk(id).expect("it was looked at");
        let resume = now.mono + done.as_ref().map_or(Duration::ZERO, |done| self.config.pause(done.bytes()));
        match replica.log.continue_compaction(disk, done) {
            Ok(CompactionProgress::Step(step)) if resume > now.mono => {
                self.running = Some((id, Stage::Pause(resume, step)));
            }
            Ok(CompactionProgress::Step(step)) => self.submit_step(id, step, bench, out),
            Ok(CompactionProgress::Sync) => self.running = Some((id, Stage::Sync)),
            Ok(CompactionProgress::Done(compacted)) => self.finish(now, id, compacted, bench.replicas, out),
            Ok(CompactionProgress::Abandoned) => {}
            Ok(CompactionProgress::Damaged(reason)) => {
                let topic = replica.state.topic.to_string();
                out.events.push(Event::CompactionFailed { partition: id, topic, reason });
            }
            Err(error) => bench.replicas.note_failure(id, "cannot compact", error, out),
        }
    }

    fn finish(&mut self, now: Now, id: PartitionId, compacted: Compacted, replicas: &mut Replicas, out: &mut Outbox) {
        let topic = replicas.get_mut(id).map(|replica| replica.state.topic.to_string()).unwrap_or_default();
        out.events.push(Event::LogCompacted { partition: id, topic, compacted });
        // Now rather than with the next one in a minute: until then the old files take their room too.
        replicas.checkpoint(now, id, out);
        self.due = now.mono;
    }

    /// Gives up what is being compacted.
    pub(super) fn stop(&mut self, replicas: &mut Replicas, out: &mut Outbox) {
        let Some((id, _)) = self.running.take() else { return };
        let Some((replica, disk)) = replicas.on_disk(id) else { return };
        if let Err(error) = replica.log.abandon_compaction(disk) {
            replicas.note_failure(id, "cannot stop compacting", error, out);
        }
    }

    /// Gives up compacting this log, if it is the one.
    pub(super) fn stop_with(&mut self, id: PartitionId, replicas: &mut Replicas, out: &mut Outbox) {
        if self.running.as_ref().is_some_and(|(running, _)| *running == id) {
            self.stop(replicas, out);
        }
    }
}

/// Up to where compaction may drop tombstones.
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
