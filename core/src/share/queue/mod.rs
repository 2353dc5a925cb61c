//! One share partition on its leader: which records are available, locked, or on their way to the coordinator.
//!
//! A record that leaves a lock is in the state `Storing` until the coordinator has confirmed what becomes of it. Only
//! then is it delivered again, is its key freed, or is its letter written. So a new leader, which knows only the stored
//! state, never contradicts this one.
//!
//! Invariants, asserted by [`Queue::check`]:
//! * Every run is below `end`. Every offset below `end` without a run is finished.
//! * Every lock belongs to a known member.
//!
//! Sources: KIP-932, KIP-1222 (renewal).

mod acknowledge;
mod acquire;
mod dead;
mod scan;

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use highwater_wire::update_share_state::{StateRange, Status};

use super::chunks::Chunks;
use super::journal::{Entry, Journal, Mark};
use super::pace::Pace;
use super::runs::{Cause, Key, Owner, Run, Runs, State};
use super::stagger::Stagger;
use super::suspicion::{Rivals, Suspicion};
use super::warnings::Warnings;
use crate::config::ShareGroupConfig;
use crate::event::ShareWarning;
use crate::group::MemberId;
use crate::ids::PartitionId;
use crate::measure::ShareCounters;
use crate::message::ShareSessionId;
use crate::planted::{self, Bug};
use crate::time::{Instant, Now};

/// A member without locks is forgotten when it has sent nothing for so long and two lock durations. It may be working
/// on a record of another partition, and its next fetch would pass this one over while it is admitted again.
const MEMBER_IDLE_MAX: Duration = Duration::from_secs(300);

/// A member without locks has a share of the records for so long after its last request.
const MEMBER_ACTIVE_MAX: Duration = Duration::from_secs(10);

/// A member that is no longer in its group loses its locks when it has sent nothing for so long. One that has only
/// lost its coordinator keeps them.
const MEMBER_SILENCE_MAX: Duration = Duration::from_secs(5);

/// The delivery state of one share group's records in one partition, on that partition's leader.
#[derive(Debug)]
pub(super) struct Queue {
    pub config: Arc<ShareGroupConfig>,
    pub runs: Runs,
    pub journal: Journal,
    pub chunks: Chunks,
    pub counters: ShareCounters,
    pub warnings: Warnings,
    /// This queue's part of the shard's limit.
    pub runs_max: usize,
    pub rivals: Rivals,
    pace: Pace,
    stagger: Stagger,
    /// The records that were accepted at a halved delivery since the last failed one.
    recovered: i64,
    /// The first offset that has not been looked at; `None` until the group's position is known.
    end: Option<i64>,
    /// Nothing is delivered until this is confirmed.
    held_until: Mark,
    /// No available record is below this offset.
    skipped_below: i64,
    /// Whether fetches take parts of batches that the shard cannot index itself.
    splits_batches: bool,
    members: BTreeMap<MemberId, Member>,
    next_owner: Owner,
}

#[derive(Debug)]
struct Member {
    owner: Owner,
    session: ShareSessionId,
    attached_at: Instant,
    /// The time of its last fetch or acknowledgement.
    heard_at: Instant,
    /// The group's offsets may have been reset before the member joined, so it gets nothing until this is confirmed.
    held_until: Mark,
}

impl Queue {
    pub fn new(config: Arc<ShareGroupConfig>, partition: PartitionId) -> Self {
        Self {
            config,
            runs: Runs::default(),
            journal: Journal::default(),
            chunks: Chunks::default(),
            counters: ShareCounters::default(),
            warnings: Warnings::default(),
            runs_max: usize::MAX,
            rivals: Rivals::default(),
            pace: Pace::new(),
            stagger: Stagger::new(partition),
            recovered: 0,
            end: None,
            held_until: 0,
            skipped_below: 0,
            splits_batches: false,
            members: BTreeMap::new(),
            next_owner: 0,
        }
    }

    /// Whether the group's position is known.
    pub fn is_started(&self) -> bool {
        self.end.is_some()
    }

    /// Continues from the stored state below `end`.
    pub fn load(&mut self, now: Now, end: i64, unfinished: &[StateRange]) {
        for range in unfinished.iter().take_while(|range| range.first < end) {
            let mut run = Run {
                deliveries: range.delivery_count,
                suspicion: Suspicion::from_code(range.suspicion),
                ..Run::unscanned(range.end.min(end))
            };
            if range.due_ms != 0 && !planted::is(Bug::ShareBackoffForgotten) {
                // The bound limits the effect of a wrong clock, here or on the previous leader.
                let wait_max = self.config.backoff_after(run.deliveries).max(self.config.delay);
                run.due = instant_of(now, range.due_ms).min(now.mono + wait_max);
            }

            // A scan is needed only for a key, or for the timestamp before the first delivery.
            if !self.config.orders_by_key && (run.deliveries > 0 || self.config.delay.is_zero()) {
                run.key = Key::Unordered;
            }
            self.enter(now.mono, range.first, run, range.status);
        }

        self.end = Some(end);
    }

    /// Sets the group's position. A later leader must not choose another, so nothing is delivered until it is stored.
    pub fn restart_at(&mut self, end: i64) {
        self.end = Some(end);
        self.held_until = self.journal.push(Entry::Applied(StateRange::new(end..end, Status::Restart)));
    }

    /// Adopts new settings. Returns whether they change how the log is read.
    pub fn reconfigure(&mut self, config: &Arc<ShareGroupConfig>) -> bool {
        let scan_settings = |config: &ShareGroupConfig| (config.orders_by_key, config.delay, config.isolation);
        let must_rescan = scan_settings(config) != scan_settings(&self.config);
        self.config = Arc::clone(config);
        if must_rescan {
            self.runs.forget_scans(config.orders_by_key && !planted::is(Bug::ShareSettingsFreeKeys));
            self.chunks.truncate(0);
        }
        must_rescan
    }

    /// Applies the changes that the coordinator has just confirmed.
    pub fn handle_stored(&mut self, now: Instant) {
        while let Some(entry) = self.journal.take_confirmed() {
            let Entry::Pending(change) = entry else { continue };
            for (first, run) in self.runs.take(change.first..change.end) {
                assert_eq!(run.state, State::Storing, "nothing changes a run while it is being stored");
                self.enter(now, first, run, change.status);
            }
        }

        let end = self.end.unwrap_or(0);
        self.chunks.retain(|offsets| offsets.end > end || self.runs.within(offsets.clone()).next().is_some());
    }

    pub fn poll_timeout(&self) -> Option<Instant> {
        [self.runs.next_due(), self.stagger.poll_timeout(), self.pace.poll_timeout()].into_iter().flatten().min()
    }

    /// Ends the locks, delays and backoffs that are due.
    pub fn handle_timeout(&mut self, now: Now) {
        self.stagger.handle_timeout(now.mono);
        self.pace.handle_timeout(now.mono);
        while let Some((first, run)) = self.runs.take_due(now.mono) {
            if run.state == State::Waiting {
                self.runs.put_available(now.mono, first, run);
            } else {
                self.counters.expired += run.end - first;
                self.warnings.raise(now.mono, ShareWarning::LockExpired(first));
                self.pace.note_expiry(now.mono, self.config.lock_duration);
                self.lose_delivery(now, first, run);
            }
        }
    }

    /// Forgets the members that neither fetch nor have locks. Returns whether any are left.
    pub fn expire_members(&mut self, now: Instant) -> bool {
        let idle_max = MEMBER_IDLE_MAX + 2 * self.config.lock_duration;
        self.members.retain(|_, member| now.since(member.heard_at) < idle_max || member.has_locks(&self.runs));
        !self.members.is_empty()
    }

    /// The members that lose their locks if they are no longer in the group.
    pub fn silent_members(&self, now: Instant) -> Vec<String> {
        let silent = self.members.iter().filter(|(_, member)| member.is_silent(now) && member.has_locks(&self.runs));
        silent.map(|(id, _)| id.to_string()).collect()
    }

    /// Ends the locks of members that the coordinator has removed, unless they have been heard from since.
    pub fn handle_removed(&mut self, now: Now, ids: &[String]) {
        for id in ids {
            if let Some(member) = self.members.get(id.as_str()).filter(|member| member.is_silent(now.mono)) {
                self.release_member(now, id, Some(member.session));
            }
        }
    }

    /// Asserts the module's invariants.
    pub fn check(&self) {
        self.runs.check();
        assert!(self.runs.within(self.end.unwrap_or(0)..i64::MAX).next().is_none(), "every run is below the end");
        let locks = self.members.values().flat_map(|member| self.runs.in_state(State::Locked(member.owner)));
        let locked: i64 = locks.map(|(first, run)| run.end - first).sum();
        assert_eq!(locked, self.runs.counts().locked, "every lock belongs to a member");
    }

    /// Adds a run in the state that is stored for it.
    fn enter(&mut self, now: Instant, first: i64, mut run: Run, status: i8) {
        let cause = match Status::from_code(status) {
            Some(Status::Finished) => return self.runs.free_key(now, first, &mut run),
            Some(Status::Rejected) => Cause::Rejected,
            Some(Status::Exhausted) if run.deliveries == 0 => Cause::Removed,
            Some(Status::Exhausted) => Cause::Exhausted,
            Some(Status::Available | Status::Restart) | None => return self.make_available(now, first, run),
        };
        self.runs.free_key(now, first, &mut run);
        self.runs.put(first, Run { state: State::Dead(cause), due: Run::NO_DUE, ..run });
    }

    fn make_available(&mut self, now: Instant, first: i64, run: Run) {
        self.skipped_below = self.skipped_below.min(first);
        self.runs.put_available(now, first, run);
    }

    /// Puts back a run that was taken, until the coordinator has stored its new status.
    fn store(&mut self, first: i64, run: Run, status: Status, due_ms: i64) {
        let mut change = StateRange { due_ms, ..StateRange::new(first..run.end, status) };
        if status != Status::Finished {
            change.delivery_count = run.deliveries;
            change.suspicion = run.suspicion.code();
        }
        self.journal.push(Entry::Pending(change));
        self.runs.put(first, Run { state: State::Storing, ..run });
    }

    /// Finishes offsets that are available or new, and have no record to deliver.
    fn skip(&mut self, now: Instant, offsets: Range<i64>) {
        self.forget(now, offsets.clone());
        self.journal.push(Entry::Applied(StateRange::new(offsets, Status::Finished)));
        self.hold_keys();
    }

    /// Removes available runs, and frees their keys.
    fn forget(&mut self, now: Instant, offsets: Range<i64>) {
        // One at a time, since freeing a key changes the run of its next record.
        loop {
            let Some((first, mut run)) = self.runs.within(offsets.clone()).next() else { break };
            self.runs.take(first..run.end);
            self.runs.free_key(now, first, &mut run);
        }
    }

    /// With order by key, pauses deliveries until the journal is stored. The next leader's replica may still have a
    /// record that this one has passed, and would deliver it after later ones of its key.
    fn hold_keys(&mut self) {
        if self.config.orders_by_key {
            self.held_until = self.journal.end();
        }
    }

    /// How many more records may be tracked.
    fn free_capacity(&self) -> i64 {
        self.capacity_beside(self.runs.tracked(), self.runs.len())
    }

    fn capacity_beside(&self, records: i64, runs: usize) -> i64 {
        let records = (self.config.unfinished_max - records).max(0);
        let runs = i64::try_from(self.runs_max.saturating_sub(runs)).unwrap_or(i64::MAX);
        // Records that are not scanned one by one share a run.
        if runs == 0 || self.scans_records() { records.min(runs) } else { records }
    }
}

impl Member {
    fn has_locks(&self, runs: &Runs) -> bool {
        runs.first_in(State::Locked(self.owner)).is_some()
    }

    fn is_active(&self, now: Instant, runs: &Runs) -> bool {
        now.since(self.heard_at) < MEMBER_ACTIVE_MAX || self.has_locks(runs)
    }

    fn is_silent(&self, now: Instant) -> bool {
        now.since(self.heard_at) >= MEMBER_SILENCE_MAX
    }
}

/// The monotonic time at which the wall clock shows `wall_ms`, or now if that has passed.
fn instant_of(now: Now, wall_ms: i64) -> Instant {
    let wait_ms = wall_ms.saturating_sub(now.wall.0).clamp(0, u32::MAX.into());
    now.mono + Duration::from_millis(wait_ms.unsigned_abs())
}

/// The wall clock time after `wait`, rounded up.
fn wall_ms_after(now: Now, wait: Duration) -> i64 {
    now.wall.0.saturating_add(wait.as_millis() as i64 + 1)
}
