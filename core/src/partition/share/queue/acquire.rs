//! Chooses the records of a fetch and locks them: the lowest ready offsets, within all limits.

use std::ops::Range;
use std::time::Duration;

use highwater_wire::share_fetch::AcquiredRecords;

use super::{Member, Queue};
use crate::group::MemberId;
use crate::message::{Acquired, ShareBudget, ShareSessionId};
use crate::partition::share::chunk::Batch;
use crate::partition::share::journal::Entry;
use crate::partition::share::runs::{Owner, Run, State};
use crate::time::{Instant, Now};

/// A fetch exceeds its limit to finish a batch, but not by more. A slow worker could not finish a large batch before
/// its locks expire, while the others would be idle.
const OVERSHOOT_RECORDS_MAX: i64 = 200;

/// The shortest wait of a fetch that is cut short.
const SHORT_WAIT_MIN: Duration = Duration::from_millis(2);

/// The records that a fetch has locked so far.
#[derive(Default)]
struct Selection {
    ranges: Vec<AcquiredRecords>,
    batches: Vec<(Batch, Vec<Range<i64>>)>,
}

impl Queue {
    /// Whether a fetch may find records without waiting for a read or a write.
    pub fn can_deliver(&self) -> bool {
        self.is_delivering()
            && self.runs.first_in(State::Ready).is_some_and(|(first, _)| self.chunks.end_at(first).is_some())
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
        if counts.blocked == 0 && counts.locked < self.config.locks_max {
            return None;
        }
        let (_, lock) = self.runs.first_in(self.lock_of(member)?)?;
        let age = self.config.lock_duration.saturating_sub(lock.due.since(now));
        Some((age / 4).max(SHORT_WAIT_MIN))
    }

    /// Notes a member's fetch.
    pub fn attach(&mut self, now: Instant, id: &MemberId, session: ShareSessionId, is_strict: bool) {
        self.splits_batches |= is_strict;
        if let Some(member) = self.members.get_mut(id) {
            member.session = session;
            member.fetched_at = now;
            return;
        }

        self.next_owner = self.next_owner.wrapping_add(1);
        let held_until = self.journal.push(Entry::Probe);
        self.members.insert(id.clone(), Member { owner: self.next_owner, session, fetched_at: now, held_until });
    }

    /// Locks records that are in memory for an attached member, and deducts them from its budget.
    pub fn acquire(&mut self, now: Now, member: &str, budget: &mut ShareBudget) -> Acquired {
        if self.is_held_for(member) {
            return Acquired::default();
        }
        let owner = self.members[member].owner;
        let mut selection = Selection::default();
        let mut allowed = budget.records.min(self.fair_share(owner));
        let mut suspicion = None;

        while allowed > 0
            && self.is_delivering()
            && let Some((first, run)) = self.runs.first_in(State::Ready)
        {
            // A suspect is delivered only with others of its partition that have failed as often.
            let halvings = self.halvings(&run);
            if suspicion.map_or(halvings > 0 && budget.is_used, |before| before != halvings) {
                break;
            }
            if suspicion.replace(halvings).is_none() {
                allowed = (allowed >> halvings).max(1);
            }

            let is_exact = budget.is_strict || self.config.orders_by_key || halvings > 0;
            let limit = run.end.min(first + allowed);
            let end = if is_exact { limit } else { self.align_to_batch(first..run.end, limit) };
            let Some(locked) = self.lock_front(now.mono, owner, first..end, budget, &mut selection) else { break };
            allowed -= locked;
        }

        let is_suspect = suspicion > Some(0) && !selection.ranges.is_empty();
        if is_suspect {
            budget.records = 0;
        }
        let batches = selection.batches.into_iter().map(|(batch, ranges)| batch.select(&ranges)).collect();
        Acquired { ranges: selection.ranges, batches, is_suspect }
    }

    /// Whether nothing but a lack of records keeps fetches waiting.
    pub(super) fn is_delivering(&self) -> bool {
        self.journal.is_confirmed(self.held_until) && self.runs.counts().locked < self.config.locks_max
    }

    /// The end of the first batch among the `ready` offsets, or `limit` if that is much lower.
    fn align_to_batch(&mut self, ready: Range<i64>, limit: i64) -> i64 {
        let Some(chunk) = self.chunks.at(ready.start) else { return limit };
        let (front, _) = chunk.front_of(ready);
        let must_split = front.end > limit + OVERSHOOT_RECORDS_MAX;
        self.splits_batches |= must_split;
        if must_split { limit } else { front.end }
    }

    /// Locks the first of these ready offsets that are in one batch, and returns their number. `None` if the fetch must
    /// stop here.
    fn lock_front(
        &mut self,
        now: Instant,
        owner: Owner,
        wanted: Range<i64>,
        budget: &mut ShareBudget,
        selection: &mut Selection,
    ) -> Option<i64> {
        let (offsets, batch) = self.chunks.at(wanted.start)?.front_of(wanted);
        let Some(batch) = batch else {
            self.skip_missing(now, offsets);
            return Some(0);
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
            self.runs.put(
                first,
                Run { state: State::Locked(owner), due: now + self.config.lock_duration, deliveries, ..run },
            );
        }
        Some(records)
    }

    /// The most records for one fetch. With order by key, a member that took all keys would leave the others idle.
    fn fair_share(&self, owner: Owner) -> i64 {
        let counts = self.runs.counts();
        let free_locks = self.config.locks_max - counts.locked;
        if !self.config.orders_by_key {
            return free_locks;
        }
        let keys = (counts.ready + counts.locked + counts.storing).min(self.config.locks_max);
        let held: i64 = self.runs.in_state(State::Locked(owner)).map(|(first, run)| run.end - first).sum();
        (keys / self.members.len() as i64 - held).max(1).min(free_locks)
    }

    /// How often a fetch is halved for records that keep failing. That singles out a record that crashes its consumer:
    /// it starts at half the delivery limit, and the last delivery is of one record.
    fn halvings(&self, run: &Run) -> u32 {
        let limit = self.config.deliveries_max;
        let threshold = (limit + 1) / 2;
        match run.deliveries - threshold {
            ..0 => 0,
            _ if run.deliveries + 1 >= limit => u32::BITS,
            beyond => (beyond as u32 + 1).min(u32::BITS),
        }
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
