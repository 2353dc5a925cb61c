//! Dead records: how those that the log has lost become dead, and how any become available again.
//!
//! A dead record waits for its letter. Without a dead-letter topic, its stored state is the letter, which is *kept*
//! until a redrive.

use std::ops::Range;

use highwater_wire::RedriveRecordsResponse;
use highwater_wire::redrive_records::{OFFSETS_MAX, RedriveOutcome};
use highwater_wire::update_share_state::Status;

use super::Queue;
use crate::event::ShareWarning;
use crate::metadata::restore::Gaps;
use crate::share::runs::{Cause, Key, Run, State};
use crate::time::{Instant, Now};

impl Queue {
    /// The dead records that end after an offset, in order.
    pub fn dead_runs_from(&self, offset: i64) -> impl Iterator<Item = (i64, Run)> {
        let mut next = offset;
        std::iter::from_fn(move || {
            let causes = [Cause::Rejected, Cause::Exhausted, Cause::Removed].into_iter();
            let candidates = causes.filter_map(|cause| self.runs.next_in(State::Dead(cause), next));
            let (first, run) = candidates.min_by_key(|(first, _)| *first)?;
            next = run.end;
            Some((first, run))
        })
    }

    /// Whether records wait for letters in the group's dead-letter topic.
    pub fn has_letters_to_write(&self) -> bool {
        self.config.dead_letter_topic.is_some() && self.runs.counts().dead > 0
    }

    /// Finishes dead records.
    pub fn archive(&mut self, offsets: Range<i64>) {
        for (first, run) in self.runs.take(offsets) {
            assert!(matches!(run.state, State::Dead(_)), "a record stays dead until it is archived");
            self.store(first, run, Status::Finished, 0);
        }
    }

    /// Gives up on the available records that the log no longer has. Locked ones may still be acknowledged.
    pub fn give_up_deleted(&mut self, now: Instant, log_start: i64, gaps: &Gaps) {
        let Some(end) = self.end.filter(|_| self.skipped_below < log_start) else { return };
        let available = self.runs.within(self.skipped_below..log_start).filter(|(_, run)| run.is_available());
        let mut deleted: Vec<_> = available.map(|(first, run)| (first..run.end, false)).collect();
        deleted.extend(gaps.divide(end..log_start));

        self.skipped_below = log_start;
        self.end = Some(end.max(log_start));
        for (offsets, is_gap) in deleted {
            if is_gap {
                self.skip(now, offsets);
            } else {
                self.warnings.raise(now, ShareWarning::Deleted(log_start));
                self.give_up_removed(now, offsets);
            }
        }
    }

    /// Makes a finished record available again, or a dead one if its letter `is_kept`.
    pub fn redrive(&mut self, now: Now, offset: i64, log_start: i64, is_kept: bool) -> RedriveOutcome {
        let Some(end) = self.end else { return RedriveOutcome::Busy };
        if offset < log_start {
            return RedriveOutcome::Deleted;
        }
        if offset >= end {
            return RedriveOutcome::Unfinished;
        }

        let tracked = self.runs.within(offset..offset + 1).next().map(|(_, run)| run.state);
        match tracked {
            Some(State::Dead(Cause::Removed)) => return RedriveOutcome::Deleted,
            Some(State::Dead(_)) if is_kept && self.revival_capacity() > 0 => {}
            None if self.free_capacity() > 0 => {}
            Some(State::Storing | State::Dead(_)) | None => return RedriveOutcome::Busy,
            Some(State::Unscanned | State::Blocked | State::Waiting | State::Ready | State::Locked(_)) => {
                return RedriveOutcome::Unfinished;
            }
        }
        self.revive(now, offset..offset + 1);
        RedriveOutcome::Redriven
    }

    /// Redrives the next kept letters from an offset on. Those of deleted records stay, unless it `skips_deleted`.
    pub fn redrive_kept(&mut self, now: Now, from: i64, log_start: i64, skips_deleted: bool) -> RedriveRecordsResponse {
        let mut response = RedriveRecordsResponse { kept_next: from, ..Default::default() };
        let is_storing_deleted = self.runs.within(from..log_start).any(|(_, run)| run.state == State::Storing);
        if !self.is_started() || self.skipped_below < log_start || is_storing_deleted {
            return response;
        }

        for _ in 0..OFFSETS_MAX {
            let Some((first, run)) = self.dead_runs_from(response.kept_next).next() else {
                response.kept_next = -1;
                break;
            };

            let deleted_end = if run.state == State::Dead(Cause::Removed) { run.end } else { run.end.min(log_start) };
            if first < deleted_end {
                if skips_deleted {
                    self.archive(first..deleted_end);
                }
                response.kept_deleted += deleted_end - first;
                response.kept_next = deleted_end;
                continue;
            }

            let records = self.revival_capacity().min(run.end - first);
            if records == 0 {
                break;
            }
            self.revive(now, first..first + records);
            response.kept_redriven += records;
            response.kept_next = first + records;
        }
        response
    }

    /// Gives up on offsets that are available or new, and whose records the log has lost.
    pub(super) fn give_up_removed(&mut self, now: Instant, offsets: Range<i64>) {
        self.counters.deleted += offsets.end - offsets.start;
        if self.config.discards_dead_records {
            return self.skip(now, offsets);
        }

        self.forget(now, offsets.clone());
        self.store(offsets.start, Run { key: Key::Unordered, ..Run::unscanned(offsets.end) }, Status::Exhausted, 0);
        self.hold_keys();
    }

    /// Makes records that are finished or dead available, with a new delivery count.
    fn revive(&mut self, now: Now, offsets: Range<i64>) {
        self.runs.take(offsets.clone());
        self.counters.redriven += offsets.end - offsets.start;
        self.store(offsets.start, Run { due: now.mono, ..Run::unscanned(offsets.end) }, Status::Available, now.wall.0);
    }

    /// How many dead records may become available. The dead ones do not count, or a queue that they fill would stay so.
    fn revival_capacity(&self) -> i64 {
        let counts = self.runs.counts();
        self.capacity_beside(counts.all - counts.dead, self.runs.len() - self.runs.dead_len())
    }
}
