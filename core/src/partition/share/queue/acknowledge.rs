//! The ways in which a lock ends or is renewed.

use std::ops::Range;

use highwater_wire::ErrorCode;
use highwater_wire::share_acknowledge::{AcknowledgeType, AcknowledgementBatch};
use highwater_wire::share_fetch::AcquiredRecords;
use highwater_wire::update_share_state::Status;

use super::{Queue, wall_ms_after};
use crate::event::ShareWarning;
use crate::message::ShareSessionId;
use crate::partition::share::journal::Mark;
use crate::partition::share::runs::{Run, State};
use crate::planted::{self, Bug};
use crate::time::{Instant, Now};

impl Queue {
    /// Applies all of a member's well-formed acknowledgements, or none. They are durable once the returned mark is
    /// confirmed.
    pub fn acknowledge(&mut self, now: Now, member: &str, batches: &[AcknowledgementBatch]) -> Result<Mark, ErrorCode> {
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
                return Err(ErrorCode::InvalidRecordState);
            }
        }

        for (offsets, kind) in ranges {
            for (first, run) in self.runs.take(offsets) {
                self.apply_acknowledgement(now, first, run, kind);
            }
        }

        // Ignored offsets wait too, since the change that has skipped them may not be stored yet.
        let only_renews = batches.iter().flat_map(by_type).all(|(_, kind)| kind == AcknowledgeType::Renew);
        let must_wait = !only_renews && !planted::is(Bug::ShareAckBeforeDurable);
        Ok(if must_wait { self.journal.end() } else { 0 })
    }

    /// Releases all locks of a member whose session has ended, unless it has fetched in another since.
    pub fn release_member(&mut self, now: Now, id: &str, session: Option<ShareSessionId>) {
        let member = self.members.get(id).filter(|member| session.is_none_or(|session| session == member.session));
        let Some(lock) = member.map(|member| State::Locked(member.owner)) else { return };
        self.members.remove(id);
        while let Some((first, run)) = self.runs.first_in(lock) {
            self.runs.take(first..run.end);
            self.apply_acknowledgement(now, first, run, AcknowledgeType::Release);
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

    /// Schedules the next delivery of a run that was taken from its lock, or gives up on it.
    pub(super) fn fail_delivery(&mut self, now: Now, first: i64, run: Run) {
        if run.deliveries < self.config.deliveries_max {
            let backoff = self.config.backoff_after(run.deliveries);
            let due_ms = if backoff.is_zero() { 0 } else { wall_ms_after(now, backoff) };
            return self.store(first, Run { due: now.mono + backoff, ..run }, Status::Available, due_ms);
        }

        self.counters.exhausted += run.end - first;
        if self.config.dead_letter_topic.is_none() {
            self.warnings.raise(now.mono, ShareWarning::Exhausted(first));
        }
        self.give_up(first, run, Status::Exhausted);
    }

    fn give_up(&mut self, first: i64, run: Run, status: Status) {
        let status = if self.config.dead_letter_topic.is_some() { status } else { Status::Finished };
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

    fn apply_acknowledgement(&mut self, now: Now, first: i64, mut run: Run, kind: AcknowledgeType) {
        let records = run.end - first;
        match kind {
            AcknowledgeType::Accept | AcknowledgeType::Gap => {
                self.counters.accepted += records;
                if self.config.orders_by_key && planted::is(Bug::ShareKeyFreedEarly) {
                    self.runs.free_key(now.mono, first, &mut run);
                }
                self.store(first, run, Status::Finished, 0);
            }
            AcknowledgeType::Release => {
                self.counters.released += records;
                self.fail_delivery(now, first, run);
            }
            AcknowledgeType::Reject => {
                self.counters.rejected += records;
                self.give_up(first, run, Status::Rejected);
            }
            AcknowledgeType::Renew if planted::is(Bug::ShareRenewalIgnored) => self.runs.put(first, run),
            AcknowledgeType::Renew => self.runs.put(first, Run { due: now.mono + self.config.lock_duration, ..run }),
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
