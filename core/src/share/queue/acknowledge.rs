//! The ways in which a lock ends or is renewed.

use std::ops::Range;
use std::time::Duration;

use highwater_wire::ErrorCode;
use highwater_wire::share_acknowledge::{AcknowledgeType, AcknowledgementBatch};
use highwater_wire::share_fetch::AcquiredRecords;
use highwater_wire::update_share_state::Status;

use super::{Queue, wall_ms_after};
use crate::event::ShareWarning;
use crate::message::ShareSessionId;
use crate::planted::{self, Bug};
use crate::share::journal::Mark;
use crate::share::runs::{Run, State};
use crate::time::{Instant, Now};

impl Queue {
    /// Applies all of a member's well-formed acknowledgements, or none. They are durable once the returned mark is
    /// confirmed.
    pub fn acknowledge(
        &mut self,
        now: Now,
        member: &str,
        batches: &[AcknowledgementBatch],
        is_closing: bool,
    ) -> Result<Mark, ErrorCode> {
        if let Some(member) = self.members.get_mut(member) {
            member.heard_at = now.mono;
        }
        let end = self.end.ok_or(ErrorCode::InvalidRecordState)?;
        let start = self.runs.first_offset().unwrap_or(end);

        // As in Kafka, offsets below the start are ignored: they are finished either way.
        let ranges = batches.iter().flat_map(by_type).filter(|(offsets, _)| offsets.end > start);
        let ranges: Vec<_> = ranges.map(|(offsets, kind)| (offsets.start.max(start)..offsets.end, kind)).collect();
        for (offsets, kind) in &ranges {
            if offsets.start < end && end < offsets.end {
                return Err(ErrorCode::InvalidRequest);
            }
            if offsets.start >= end || !self.may_acknowledge(member, offsets, *kind) {
                self.pace.note_late(now.mono, self.config.lock_duration);
                return Err(ErrorCode::InvalidRecordState);
            }
        }

        self.apply_acknowledgements(now, ranges, is_closing);

        // Ignored offsets wait too, since the change that has skipped them may not be stored yet.
        let only_renews = batches.iter().flat_map(by_type).all(|(_, kind)| kind == AcknowledgeType::Renew);
        let must_wait = !only_renews && !planted::is(Bug::ShareAckBeforeDurable);
        Ok(if must_wait { self.journal.end() } else { 0 })
    }

    /// Releases all locks of a member that has closed, or that has lost a session and has not fetched in another since.
    pub fn release_member(&mut self, now: Now, id: &str, lost: Option<ShareSessionId>) {
        let member = self.members.get(id).filter(|member| lost.is_none_or(|session| session == member.session));
        let Some(lock) = member.map(|member| State::Locked(member.owner)) else { return };
        self.members.remove(id);
        while let Some((first, run)) = self.runs.first_in(lock) {
            self.runs.take(first..run.end);
            self.counters.released += run.end - first;
            match lost {
                Some(_) => self.lose_delivery(now, first, run),
                None => self.cancel_delivery(now, first, run),
            }
        }
    }

    /// Undoes an acquisition of which the member has not learned. That is not a delivery, and needs no write.
    pub fn give_back(&mut self, now: Instant, member: &str, ranges: &[AcquiredRecords]) {
        let lock = self.lock_of(member);
        for range in ranges {
            for (first, run) in self.runs.take(range.first_offset..range.last_offset + 1) {
                if Some(run.state) == lock && run.deliveries == range.delivery_count {
                    self.make_available(now, first, Run { deliveries: run.deliveries - 1, due: Run::NO_DUE, ..run });
                } else {
                    self.runs.put(first, run);
                }
            }
        }
    }

    /// Ends the delivery of a run whose member has crashed or hangs.
    pub(super) fn lose_delivery(&mut self, now: Now, first: i64, run: Run) {
        self.fail_delivery(now, first, Run { suspicion: run.suspicion.after_loss(), ..run });
    }

    /// Ends the delivery of a run whose member closes, and may never have looked at it.
    fn cancel_delivery(&mut self, now: Now, first: i64, mut run: Run) {
        if run.suspicion.after_close().is_raised() {
            self.stagger.note_repeated_close(now.mono);
        }
        if run.suspicion.free_closes(self.rivals) == 0 || planted::is(Bug::ShareCloseSpendsDelivery) {
            return self.fail_delivery(now, first, run);
        }
        run.deliveries -= 1;
        run.suspicion = run.suspicion.after_close();
        run.due = now.mono;
        // With a due time, a new leader does not apply the group's delay again.
        self.store(first, run, Status::Available, now.wall.0);
    }

    /// Schedules the next delivery of a run that was taken from its lock, or gives up on it.
    fn fail_delivery(&mut self, now: Now, first: i64, run: Run) {
        self.recovered = 0;
        if run.deliveries < self.config.deliveries_max {
            let backoff = self.config.backoff_after(run.deliveries);
            let due_ms = if backoff.is_zero() { 0 } else { wall_ms_after(now, backoff) };
            return self.store(first, Run { due: now.mono + backoff, ..run }, Status::Available, due_ms);
        }

        self.counters.exhausted += run.end - first;
        if self.config.dead_letter_topic.is_none() {
            self.warnings.raise(now.mono, ShareWarning::Exhausted(first));
        }
        let status = if self.config.discards_dead_records { Status::Finished } else { Status::Exhausted };
        self.store(first, run, status, 0);
    }

    pub(super) fn lock_of(&self, member: &str) -> Option<State> {
        self.members.get(member).map(|member| State::Locked(member.owner))
    }

    fn may_acknowledge(&self, member: &str, offsets: &Range<i64>, kind: AcknowledgeType) -> bool {
        let lock = self.lock_of(member);
        let mut locked = 0;
        for (first, run) in self.runs.within(offsets.clone()) {
            let is_own = Some(run.state) == lock;
            if !(is_own || matches!(run.state, State::Locked(_)) && planted::is(Bug::ShareForeignAck)) {
                return false;
            }
            locked += run.end - first;
        }

        // Offsets without records are finished without ever being locked.
        let is_complete = locked == offsets.end - offsets.start || kind == AcknowledgeType::Gap;
        is_complete && (kind != AcknowledgeType::Renew || self.config.allows_renewal)
    }

    fn apply_acknowledgements(&mut self, now: Now, ranges: Vec<(Range<i64>, AcknowledgeType)>, is_closing: bool) {
        let mut finished = 0;
        let mut age = Duration::ZERO;
        for (offsets, kind) in ranges {
            for (first, run) in self.runs.take(offsets) {
                if kind != AcknowledgeType::Renew {
                    finished += run.end - first;
                    age = age.max(self.age_of_lock(now.mono, &run));
                }
                self.apply_acknowledgement(now, first, run, kind, is_closing);
            }
        }

        if finished > 0 && !is_closing {
            self.pace.note_finished(now.mono, finished, age, self.config.lock_duration);
        }
    }

    /// How long a lock lasts that is taken or renewed now.
    pub(super) fn lock_duration(&self, now: Instant) -> Duration {
        let buffered_fetches = if self.pace.extends_locks(now) { self.rivals.count() } else { 0 };
        self.config.lock_duration * (1 + buffered_fetches)
    }

    /// The time since a lock was taken or renewed.
    pub(super) fn age_of_lock(&self, now: Instant, run: &Run) -> Duration {
        self.lock_duration(now).saturating_sub(run.due.since(now))
    }

    fn apply_acknowledgement(&mut self, now: Now, first: i64, mut run: Run, kind: AcknowledgeType, is_closing: bool) {
        let records = run.end - first;
        match kind {
            AcknowledgeType::Accept | AcknowledgeType::Gap => {
                self.counters.accepted += records;
                if run.deliveries > self.halving_threshold() {
                    self.recovered += records;
                }
                if self.config.orders_by_key && planted::is(Bug::ShareKeyFreedEarly) {
                    self.runs.free_key(now.mono, first, &mut run);
                }
                self.store(first, run, Status::Finished, 0);
            }
            AcknowledgeType::Release => {
                self.counters.released += records;
                if is_closing { self.cancel_delivery(now, first, run) } else { self.fail_delivery(now, first, run) }
            }
            AcknowledgeType::Reject => {
                self.counters.rejected += records;
                let status = if self.config.dead_letter_topic.is_some() { Status::Rejected } else { Status::Finished };
                self.store(first, run, status, 0);
            }
            AcknowledgeType::Renew if planted::is(Bug::ShareRenewalIgnored) => self.runs.put(first, run),
            AcknowledgeType::Renew => self.runs.put(first, Run { due: now.mono + self.lock_duration(now.mono), ..run }),
        }
    }
}

/// Splits a well-formed batch into ranges of one type.
fn by_type(batch: &AcknowledgementBatch) -> impl Iterator<Item = (Range<i64>, AcknowledgeType)> {
    let mut next = batch.first_offset;
    batch.acknowledge_types.chunk_by(i8::eq).map(move |codes| {
        let first = next;
        next = if batch.acknowledge_types.len() == 1 { batch.last_offset + 1 } else { first + codes.len() as i64 };
        (first..next, AcknowledgeType::from_code(codes[0]).expect("the gateway has validated it"))
    })
}
