//! Chooses the records of a fetch and locks them: the lowest ready offsets, within all limits.

use std::ops::Range;
use std::time::Duration;

use highwater_wire::share_fetch::AcquiredRecords;

use super::{Member, Queue};
use crate::group::MemberId;
use crate::job::Batch;
use crate::message::{Acquired, ShareBudget, ShareSessionId};
use crate::planted::{self, Bug};
use crate::share::journal::Entry;
use crate::share::runs::{Owner, Run, State};
use crate::share::suspicion::Suspicion;
use crate::time::{Instant, Now};

/// Fetches linger for at most this fraction of the locks.
const LINGERING_LOCKS_DIVISOR: i64 = 5;

/// The shortest wait of a fetch that is cut short.
const SHORT_WAIT_MIN: Duration = Duration::from_millis(2);

/// So many records that kept failing must be accepted in a row, before an outage is taken for the cause.
const RECOVERED_MIN: i64 = 8;

/// The records that a fetch has locked so far.
#[derive(Default)]
struct Selection {
    records: i64,
    ranges: Vec<AcquiredRecords>,
    batches: Vec<(Batch, Vec<Range<i64>>)>,
}

impl Queue {
    /// Whether a fetch may find records without waiting for a read or a write.
    pub fn can_deliver(&self) -> bool {
        self.is_delivering()
            && !self.pace.lingers(self.free_locks())
            && self.runs.first_in(State::Ready).is_some_and(|(first, _)| self.chunks.end_at(first).is_some())
    }

    /// Whether the next record is delivered alone.
    pub fn is_next_alone(&self) -> bool {
        self.runs.first_in(State::Ready).is_some_and(|(_, run)| run.suspicion.is_alone())
    }

    /// Whether a member must wait for the coordinator before it gets records.
    pub fn is_held_for(&self, member: &str) -> bool {
        let is_admitted = self.members.get(member).is_some_and(|member| self.journal.is_confirmed(member.held_until));
        !(is_admitted && self.is_started() && self.journal.is_confirmed(self.held_until))
    }

    /// How long a member's fetch may wait, if its own locks may be what holds records back.
    ///
    /// A session has one request at a time, so the acknowledgements of a client that prefetches queue behind that wait.
    /// The wait grows with the age of the lock, so a long job causes few empty responses.
    pub fn wait_max(&self, now: Instant, member: &str) -> Option<Duration> {
        let counts = self.runs.counts();
        if counts.blocked == 0 && counts.locked < self.config.locks_max && !self.is_next_alone() {
            return None;
        }
        let (_, lock) = self.runs.first_in(self.lock_of(member)?)?;
        Some((self.age_of_lock(now, &lock) / 4).max(SHORT_WAIT_MIN))
    }

    /// Notes a member's fetch.
    pub fn attach(&mut self, now: Instant, id: &MemberId, session: ShareSessionId, is_strict: bool) {
        self.splits_batches |= is_strict;
        if let Some(member) = self.members.get_mut(id) {
            member.session = session;
            member.heard_at = now;
            return;
        }

        self.next_owner = self.next_owner.wrapping_add(1);
        let held_until = self.journal.push(Entry::Probe);
        self.members.insert(
            id.clone(),
            Member { owner: self.next_owner, session, attached_at: now, heard_at: now, held_until },
        );
    }

    /// Locks records that are in memory for an attached member, and deducts them from its budget. `is_contested` says
    /// whether other fetches wait.
    pub fn acquire(&mut self, now: Now, member: &str, budget: &mut ShareBudget, is_contested: bool) -> Acquired {
        if !self.can_deliver() || self.is_held_for(member) {
            return Acquired::default();
        }
        let owner = self.members[member].owner;
        let mut selection = Selection::default();
        let share = self.fair_share(now.mono, owner, budget.records.min(self.pace.limit), is_contested);
        let mut allowed = share.min(self.free_locks());
        let mut first_kind = None;
        let mut is_last = false;

        while selection.records < allowed
            && self.is_delivering()
            && let Some((first, run)) = self.runs.first_in(State::Ready)
        {
            // A suspect is delivered only with others of its partition that have failed as often.
            let halvings = self.halvings(&run);
            let records_min = if halvings > 0 { self.halved_records_min(&run) } else { 1 };
            let kind = (halvings, records_min);
            let is_mixed = first_kind.map_or(halvings > 0 && budget.is_used, |before| before != kind);
            if is_mixed || !self.admit_suspect(now.mono, member, &run) {
                break;
            }
            if first_kind.replace(kind).is_none() {
                allowed = (allowed >> halvings).max(records_min.min(allowed));
            }
            allowed = allowed.min(run.suspicion.records_max());

            let Some(wanted) = self.next_offsets(first..run.end, allowed, budget, &selection) else {
                // A fetch that has used half of its budget is not worth a visit to further partitions.
                is_last = selection.records >= budget.records;
                break;
            };
            if self.lock_front(now.mono, owner, wanted, budget, &mut selection).is_none() {
                break;
            }
        }

        let is_suspect = first_kind.is_some_and(|(halvings, _)| halvings > 0) && selection.records > 0;
        is_last |= is_suspect || selection.records >= self.pace.limit;
        if is_last {
            budget.records = 0;
        }
        self.pace.note_fetch(now.mono, selection.records, self.config.lock_duration);
        let worth_a_fetch = share.min(self.config.locks_max / LINGERING_LOCKS_DIVISOR);
        if is_contested && selection.records > 0 && self.free_locks() < worth_a_fetch {
            self.pace.begin_linger(now.mono, worth_a_fetch);
        }

        let batches = selection.batches.into_iter().map(|(batch, ranges)| batch.select(&ranges)).collect();
        Acquired { ranges: selection.ranges, batches, is_suspect, is_last }
    }

    /// Whether nothing but a lack of records keeps fetches waiting.
    pub(super) fn is_delivering(&self) -> bool {
        self.journal.is_confirmed(self.held_until) && self.free_locks() > 0
    }

    fn free_locks(&self) -> i64 {
        self.config.locks_max - self.runs.counts().locked
    }

    /// Whether the suspicion of a run, if any, lets a member get it now.
    fn admit_suspect(&mut self, now: Instant, member: &str, run: &Run) -> bool {
        let Member { owner, attached_at, .. } = self.members[member];
        let has_single = || self.runs.in_state(State::Locked(owner)).any(|(_, held)| held.suspicion.is_alone());
        if run.suspicion.is_alone() && has_single() {
            return false;
        }
        self.stagger.admit(now, attached_at, run, self.config.deliveries_max, self.rivals)
    }

    /// The first of the `ready` offsets, up to `allowed` records in the whole selection. `None` if it should end here.
    fn next_offsets(
        &mut self,
        ready: Range<i64>,
        allowed: i64,
        budget: &ShareBudget,
        selection: &Selection,
    ) -> Option<Range<i64>> {
        let limit = ready.start + allowed - selection.records;
        let (in_batch, batch) = self.chunks.at(ready.start)?.front_of(ready);
        if in_batch.end <= limit || !budget.is_strict && planted::is(Bug::ShareFetchOvershoots) {
            return Some(in_batch);
        }

        // A part of a batch has to be copied, which does not pay once the fetch is half full.
        if limit <= in_batch.start || !budget.is_strict && 2 * selection.records >= allowed {
            return None;
        }
        self.splits_batches |= batch.is_some_and(|batch| batch.index().is_none());
        Some(in_batch.start..limit)
    }

    /// Locks the first of these ready offsets that are in one batch. `None` if the fetch must stop here.
    fn lock_front(
        &mut self,
        now: Instant,
        owner: Owner,
        wanted: Range<i64>,
        budget: &mut ShareBudget,
        selection: &mut Selection,
    ) -> Option<()> {
        let due = now + self.lock_duration(now);
        let (offsets, batch) = self.chunks.at(wanted.start)?.front_of(wanted);
        let Some(batch) = batch else {
            self.skip_missing(now, offsets);
            return Some(());
        };

        let records = offsets.end - offsets.start;
        let bytes = batch.bytes_for(&offsets) as i64;
        if budget.is_used && bytes > budget.bytes || selection.has_other_part_of(batch) {
            return None;
        }
        budget.spend(records, bytes);

        for (first, run) in self.runs.take(offsets) {
            let deliveries = run.deliveries + 1;
            selection.push(batch, first..run.end, deliveries);
            self.runs.put(first, Run { state: State::Locked(owner), due, deliveries, ..run });
        }
        Some(())
    }

    /// How many of the `wanted` records a fetch may get. A member that took them all would leave the others idle.
    fn fair_share(&self, now: Instant, owner: Owner, wanted: i64, is_contested: bool) -> i64 {
        // Dividing a second of work would only cost round trips, unless each record holds back a key.
        let least = if self.config.orders_by_key { 1 } else { self.pace.records_per_second(is_contested) };
        if wanted <= least {
            return wanted;
        }

        let counts = self.runs.counts();
        let in_play = (counts.ready + counts.locked + counts.storing).min(self.config.locks_max);
        let held: i64 = self.runs.in_state(State::Locked(owner)).map(|(first, run)| run.end - first).sum();
        let members = self.members.values().filter(|member| member.is_active(now, &self.runs)).count();
        (in_play / members.max(1) as i64 - held).clamp(least, wanted)
    }

    /// How often a fetch is halved for records that keep failing. That singles out a record that crashes its consumer:
    /// it starts at half the delivery limit, and the last delivery is of one record.
    fn halvings(&self, run: &Run) -> u32 {
        let limit = self.config.deliveries_max;
        match run.deliveries - self.halving_threshold() {
            _ if run.suspicion.is_alone() => u32::BITS,
            ..0 => 0,
            _ if run.deliveries + 1 >= limit => u32::BITS,
            beyond => (beyond as u32 + 1).min(u32::BITS),
        }
    }

    /// The failed deliveries after which fetches are halved.
    pub(super) fn halving_threshold(&self) -> i16 {
        (self.config.deliveries_max + 1) / 2
    }

    /// The size below which a fetch is not halved. In an outage a whole backlog is released again and again, and would
    /// then need a round trip for each record. So the size grows while such records are accepted.
    fn halved_records_min(&self, run: &Run) -> i64 {
        let was_only_released = run.suspicion == Suspicion::default();
        if was_only_released && self.recovered >= RECOVERED_MIN { self.recovered } else { 1 }
    }
}

impl Selection {
    /// A response has each batch only once.
    fn has_other_part_of(&self, batch: &Batch) -> bool {
        self.batches.last().is_some_and(|(last, _)| {
            last.header.base_offset == batch.header.base_offset && last.part_start() != batch.part_start()
        })
    }

    fn push(&mut self, batch: &Batch, offsets: Range<i64>, delivery_count: i16) {
        self.records += offsets.end - offsets.start;
        let last_offset = offsets.end - 1;
        match self.ranges.last_mut() {
            Some(last) if last.last_offset + 1 == offsets.start && last.delivery_count == delivery_count => {
                last.last_offset = last_offset;
            }
            _ => self.ranges.push(AcquiredRecords { first_offset: offsets.start, last_offset, delivery_count }),
        }
        match self.batches.last_mut() {
            Some((last, ranges)) if last.header.base_offset == batch.header.base_offset => ranges.push(offsets),
            _ => self.batches.push((batch.clone(), vec![offsets])),
        }
    }
}
