//! Reads a shard's logs back, to find corruption before a consumer does.
//!
//! A *round* passes over every log once, at a limited rate. A *check* passes over offsets that are suspected, or over a
//! leader's log before a damaged follower is discarded. Checks come first and are not paced: each stands for a fetch
//! that would read as much.
//!
//! Invariants:
//! * At most one job is in flight.
//! * The pause after a step of a round is at least its size divided by the rate.
//!
//! Deliberately absent: a durable position. The first round after a start begins with a random log instead.

use std::ops::Range;
use std::time::Duration;

use super::JobIds;
use super::damage::WHOLE_LOG;
use super::durability::Truncations;
use super::replicas::Replicas;
use crate::config::ScrubConfig;
use crate::event::Event;
use crate::ids::{JobId, Offset, PartitionId};
use crate::limits::{SCRUB_START_DELAY, SCRUB_STEP_BYTES_MAX, SCRUB_STEP_BYTES_MIN};
use crate::log::{Corruption, Scrub, ScrubStepDone};
use crate::outbox::{Job, Outbox};
use crate::time::{Instant, Reason};

/// The pause after a step that made no progress.
const BACKOFF: Duration = Duration::from_millis(100);

/// Reads a shard's logs in the background, to find corruption before a consumer does.
pub(super) struct Scrubber {
    config: ScrubConfig,
    in_flight: Option<JobId>,
    check: Option<Pass>,
    /// No step starts before this time, after one that made no progress, as when file descriptors are short.
    backoff_until: Instant,
    round: Option<Round>,
    /// When the next round may begin.
    round_due: Instant,
    /// Selects the first log of each round.
    rotation: u64,
    /// Bytes that were found intact, by rounds and by checks.
    bytes: u64,
}

struct Round {
    /// The logs that have not been begun, the next one last.
    remaining: Vec<PartitionId>,
    pass: Option<Pass>,
    /// When the next step may start.
    resumes_at: Instant,
    bytes: u64,
}

/// A pass over one log.
struct Pass {
    id: PartitionId,
    scrub: Scrub,
    /// Whether it covers the whole log.
    is_whole: bool,
    /// Whether no defect was found in the log since it began.
    is_clean: bool,
    /// The step in flight.
    job: Option<JobId>,
}

impl Scrubber {
    pub(super) fn new(config: ScrubConfig, rotation: u64, now: Instant) -> Self {
        let round_due = now + config.interval.min(SCRUB_START_DELAY);
        Self { config, in_flight: None, check: None, backoff_until: now, round: None, round_due, rotation, bytes: 0 }
    }

    /// Bytes that have been verified since the start.
    pub(super) fn bytes(&self) -> u64 {
        self.bytes
    }

    /// When [`Self::handle_timeout`] has a step to start.
    pub(super) fn poll_timeout(&self, replicas: &Replicas) -> Option<(Instant, Reason)> {
        let due = match &self.round {
            _ if self.in_flight.is_some() => return None,
            _ if self.check.is_some() || !replicas.suspects.is_empty() => Instant(0),
            _ if self.config.bytes_per_second == 0 => return None,
            Some(round) => round.resumes_at,
            None => self.round_due,
        };
        Some((due.max(self.backoff_until), "scrub"))
    }

    /// Starts the next step, if one is due.
    pub(super) fn handle_timeout(
        &mut self,
        now: Instant,
        replicas: &mut Replicas,
        jobs: &mut JobIds,
        out: &mut Outbox,
    ) {
        if self.poll_timeout(replicas).is_none_or(|(due, _)| now < due) {
            return;
        }
        self.in_flight = self.step_check(replicas, jobs, out);
        if self.poll_timeout(replicas).is_some_and(|(due, _)| due <= now) {
            self.in_flight = self.step_round(now, replicas, jobs, out);
        }
    }

    fn step_check(&mut self, replicas: &mut Replicas, jobs: &mut JobIds, out: &mut Outbox) -> Option<JobId> {
        loop {
            if let Some(job) = self.check.as_mut().and_then(|pass| pass.step(SCRUB_STEP_BYTES_MAX, replicas, jobs, out))
            {
                return Some(job);
            }
            if let Some(pass) = self.check.take().filter(|pass| pass.is_whole)
                && let Some(leader) = replicas.leaders.get_mut(&pass.id)
            {
                leader.repairs.finish_verification(pass.is_clean);
            }
            let (id, offsets) = replicas.suspects.pop_first()?;
            self.check = Pass::begin(id, offsets, replicas);
        }
    }

    fn step_round(
        &mut self,
        now: Instant,
        replicas: &mut Replicas,
        jobs: &mut JobIds,
        out: &mut Outbox,
    ) -> Option<JobId> {
        let round = self.round.get_or_insert_with(|| {
            self.round_due = now + self.config.interval;
            Round::begin(now, replicas.ids(), self.rotation)
        });

        let budget = self.config.bytes_per_second.clamp(SCRUB_STEP_BYTES_MIN, SCRUB_STEP_BYTES_MAX);
        loop {
            if let Some(job) = round.pass.as_mut().and_then(|pass| pass.step(budget, replicas, jobs, out)) {
                return Some(job);
            }
            if let Some(pass) = round.pass.take().filter(|pass| pass.is_clean) {
                replicas.mark_intact(pass.id, out);
            }
            let Some(id) = round.remaining.pop() else { break };
            round.pass = Pass::begin(id, WHOLE_LOG, replicas);
        }

        out.events.push(Event::Scrubbed { bytes: round.bytes });
        self.round = None;
        None
    }

    /// Handles the result of a step.
    pub(super) fn handle_step(
        &mut self,
        now: Instant,
        (job, done): (JobId, ScrubStepDone),
        replicas: &mut Replicas,
        truncations: &Truncations,
        out: &mut Outbox,
    ) {
        assert_eq!(self.in_flight.take(), Some(job), "one step at a time");
        self.bytes += done.bytes();
        if done.bytes() == 0 {
            self.backoff_until = now + BACKOFF;
        }

        if let Some(round) =
            self.round.as_mut().filter(|round| round.pass.as_ref().is_some_and(|pass| pass.awaits(job)))
        {
            round.bytes += done.bytes();
            // A step costs a disk operation, however small it is.
            round.resumes_at = now + self.config.pause(done.bytes().max(SCRUB_STEP_BYTES_MIN));
        }

        let Some(pass) = self.passes().find(|pass| pass.awaits(job)) else { return };
        let id = pass.id;
        let Some((replica, disk)) = replicas.on_disk(id) else { return };
        let Some(corruption) = replica.log.continue_scrub(disk, &mut pass.scrub, done) else { return };

        for pass in self.passes().filter(|pass| pass.id == id) {
            pass.is_clean = false;
        }
        report(id, corruption, replicas, truncations, out);
    }

    /// Abandons the passes over a log that is being removed.
    pub(super) fn forget(&mut self, id: PartitionId, replicas: &mut Replicas) {
        replicas.suspects.remove(&id);
        self.check.take_if(|pass| pass.id == id);
        if let Some(round) = &mut self.round {
            round.pass.take_if(|pass| pass.id == id);
        }
    }

    fn passes(&mut self) -> impl Iterator<Item = &mut Pass> {
        self.check.iter_mut().chain(self.round.iter_mut().flat_map(|round| &mut round.pass))
    }
}

impl Round {
    fn begin(now: Instant, mut remaining: Vec<PartitionId>, rotation: u64) -> Self {
        let first = rotation.checked_rem(remaining.len() as u64).unwrap_or(0);
        remaining.rotate_left(usize::try_from(first).expect("it is below a length"));
        Self { remaining, pass: None, resumes_at: now, bytes: 0 }
    }
}

impl Pass {
    fn begin(id: PartitionId, offsets: Range<Offset>, replicas: &mut Replicas) -> Option<Self> {
        let is_whole = offsets == WHOLE_LOG;
        Some(Self { id, scrub: replicas.get_mut(id)?.log.scrub(offsets), is_whole, is_clean: true, job: None })
    }

    /// Submits the next step; `None` if the pass is complete.
    fn step(&mut self, budget: u64, replicas: &mut Replicas, jobs: &mut JobIds, out: &mut Outbox) -> Option<JobId> {
        let (replica, disk) = replicas.on_disk(self.id)?;
        let step = replica.log.scrub_step(disk, &mut self.scrub, budget)?;
        let job = jobs.issue();
        out.jobs.push((job, Job::Scrub(step)));
        self.job = Some(job);
        self.job
    }

    fn awaits(&self, job: JobId) -> bool {
        self.job == Some(job)
    }
}

/// Records corruption that a step has found.
fn report(id: PartitionId, found: Corruption, replicas: &mut Replicas, truncations: &Truncations, out: &mut Outbox) {
    let Corruption { offsets, file, position, reason } = found;
    let end = offsets.end;
    replicas.mark_damaged(id, Some(offsets), format!("{file} is damaged at byte {position}: {reason}"), out);
    let Some((replica, disk)) = replicas.on_disk(id).filter(|_| !truncations.contains(id)) else { return };
    // Later records get a segment of their own, or finding them would lead over the corrupt batch.
    match replica.log.close_segments_before(disk, end) {
        Ok(_) => replicas.syncs.mark_dirty(id),
        Err(error) => replicas.handle_io_error(id, "cannot roll a segment of", error, out),
    }
}
