//! The unfinished records that a leader tracks for a share partition, as runs of offsets in the same state.
//!
//! Finished records take no memory, so a record that waits holds up nothing behind it.
//!
//! Invariants, asserted by [`Runs::check`]:
//! * Runs do not overlap, and the indexes and counts describe exactly them.
//! * A run with a key is one record. Of the records of a key, exactly one is not blocked.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use super::suspicion::Suspicion;
use crate::time::Instant;

/// A member's number within a share partition.
pub(super) type Owner = u32;

/// Bytes need no alignment, which keeps a [`Run`] at 32 bytes.
type KeyHash = [u8; 4];

/// Consecutive records in the same state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Run {
    pub end: i64,
    /// When its lock expires, or when it may be delivered. [`Run::NO_DUE`] if no time was ever set.
    pub due: Instant,
    pub state: State,
    pub key: Key,
    pub deliveries: i16,
    pub suspicion: Suspicion,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum State {
    /// Its records must be read to learn their keys and timestamps.
    Unscanned,
    /// Waits for an earlier record of its key.
    Blocked,
    /// Waits for its delay or backoff.
    Waiting,
    Ready,
    Locked(Owner),
    /// Waits for the coordinator to store its next state.
    Storing,
    /// Waits for its dead letter, or for a redrive.
    Dead(Cause),
}

/// Why a record gets a dead letter.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Cause {
    Rejected,
    Exhausted,
    /// The log has lost it while it was unfinished.
    Removed,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Key {
    /// The record has not been scanned with the group's current settings.
    Unknown,
    /// The record has no key, or the group does not order by key.
    Unordered,
    /// The key's hash. A collision costs only parallelism.
    Hash(KeyHash),
}

/// Numbers of records.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Counts {
    pub all: i64,
    pub ready: i64,
    pub locked: i64,
    pub storing: i64,
    pub blocked: i64,
    pub dead: i64,
}

/// The unfinished records of a share partition, as runs of consecutive offsets in the same state.
#[derive(Debug, Default)]
pub(super) struct Runs {
    by_offset: BTreeMap<i64, Run>,
    /// Only the states that are searched for.
    by_state: BTreeSet<(State, i64)>,
    by_due: BTreeSet<(Instant, i64)>,
    by_key: BTreeSet<(KeyHash, i64)>,
    counts: Counts,
    dead_len: usize,
}

impl Run {
    pub const NO_DUE: Instant = Instant(0);

    /// Records of which nothing is known yet.
    pub fn unscanned(end: i64) -> Self {
        Self {
            end,
            due: Self::NO_DUE,
            state: State::Unscanned,
            key: Key::Unknown,
            deliveries: 0,
            suspicion: Suspicion::default(),
        }
    }

    /// Whether it waits for a delivery.
    pub fn is_available(&self) -> bool {
        matches!(self.state, State::Unscanned | State::Blocked | State::Waiting | State::Ready)
    }

    fn is_searched(&self) -> bool {
        !matches!(self.state, State::Waiting | State::Storing)
    }

    fn has_timer(&self) -> bool {
        matches!(self.state, State::Waiting | State::Locked(_))
    }
}

impl Runs {
    pub fn counts(&self) -> Counts {
        self.counts
    }

    /// The number of runs, to which the memory is proportional.
    pub fn len(&self) -> usize {
        self.by_offset.len()
    }

    /// The number of dead runs.
    pub fn dead_len(&self) -> usize {
        self.dead_len
    }

    /// What counts towards the group's limit: records, but each dead run only once. A deletion can make it any length.
    pub fn tracked(&self) -> i64 {
        self.counts.all - self.counts.dead + self.dead_len as i64
    }

    pub fn first_offset(&self) -> Option<i64> {
        self.by_offset.first_key_value().map(|(first, _)| *first)
    }

    /// The runs that overlap `offsets`, clipped to them.
    pub fn within(&self, offsets: Range<i64>) -> impl DoubleEndedIterator<Item = (i64, Run)> {
        let Range { start, end } = offsets;
        let from = self.by_offset.range(..=start).next_back().map_or(start, |(first, _)| *first);
        self.by_offset
            .range(from..end.max(from))
            .map(move |(&first, run)| (first.max(start), Run { end: run.end.min(end), ..*run }))
            .filter(|(first, run)| *first < run.end)
    }

    /// The runs in a state other than `Waiting` and `Storing`, in order.
    pub fn in_state(&self, state: State) -> impl Iterator<Item = (i64, Run)> {
        self.by_state.range((state, 0)..=(state, i64::MAX)).map(|(_, first)| (*first, self.by_offset[first]))
    }

    pub fn first_in(&self, state: State) -> Option<(i64, Run)> {
        self.in_state(state).next()
    }

    /// The first run in a state that ends after an offset, clipped to begin there at the earliest.
    pub fn next_in(&self, state: State, offset: i64) -> Option<(i64, Run)> {
        if let Some(next) = self.within(offset..i64::MAX).next().filter(|(_, run)| run.state == state) {
            return Some(next);
        }
        let (_, first) = self.by_state.range((state, offset)..=(state, i64::MAX)).next()?;
        Some((*first, self.by_offset[first]))
    }

    /// Whether a record at `offsets` is available without waiting for a time.
    pub fn has_upcoming(&self, offsets: &Range<i64>) -> bool {
        [State::Blocked, State::Ready, State::Unscanned].into_iter().any(|state| {
            let last = self.by_state.range((state, 0)..(state, offsets.end)).next_back();
            last.is_some_and(|(_, first)| self.by_offset[first].end > offsets.start)
        })
    }

    /// When the next lock, delay or backoff ends.
    pub fn next_due(&self) -> Option<Instant> {
        self.by_due.first().map(|(due, _)| *due)
    }

    /// Removes a run whose lock, delay or backoff has ended.
    pub fn take_due(&mut self, now: Instant) -> Option<(i64, Run)> {
        let &(_, first) = self.by_due.first().filter(|(due, _)| *due <= now)?;
        Some((first, self.remove(first)))
    }

    /// Removes the records at `offsets`. They keep their keys, so each must be put back or passed to
    /// [`Self::free_key`].
    pub fn take(&mut self, offsets: Range<i64>) -> Vec<(i64, Run)> {
        self.split_at(offsets.start);
        self.split_at(offsets.end);
        let taken: Vec<_> = self.by_offset.range(offsets).map(|(first, run)| (*first, *run)).collect();
        for (first, _) in &taken {
            self.remove(*first);
        }
        taken
    }

    /// Adds a run, or extends the previous one by it.
    pub fn put(&mut self, first: i64, run: Run) {
        if !matches!(run.key, Key::Hash(_))
            && let Some((_, previous)) = self.by_offset.range_mut(..first).next_back()
            && *previous == (Run { end: first, ..run })
        {
            previous.end = run.end;
            return self.counts.add(run.state, run.end - first);
        }
        self.insert(first, run);
    }

    /// Adds a run that is next in line for its key, to be delivered when it is due.
    pub fn put_available(&mut self, now: Instant, first: i64, run: Run) {
        let state = match run.key {
            Key::Unknown => State::Unscanned,
            Key::Unordered | Key::Hash(_) if run.due > now => State::Waiting,
            Key::Unordered | Key::Hash(_) => State::Ready,
        };
        self.put(first, Run { state, ..run });
    }

    /// Adds a run that was just scanned, behind its key's records that are earlier or in progress.
    pub fn admit(&mut self, now: Instant, first: i64, run: Run) {
        if let Key::Hash(hash) = run.key {
            let is_blocked = self.first_of_key(hash).is_some_and(|head| head < first || !self.maybe_block(head));
            self.by_key.insert((hash, first));
            if is_blocked {
                return self.insert(first, Run { state: State::Blocked, ..run });
            }
        }
        self.put_available(now, first, run);
    }

    /// Unblocks the next record with the key of a run that was taken, and will not be delivered again.
    pub fn free_key(&mut self, now: Instant, first: i64, run: &mut Run) {
        let Key::Hash(hash) = std::mem::replace(&mut run.key, Key::Unordered) else { return };
        self.by_key.remove(&(hash, first));
        if let Some(next) = self.first_of_key(hash).filter(|_| run.state != State::Blocked) {
            let unblocked = self.remove(next);
            self.put_available(now, next, unblocked);
        }
    }

    /// Has each available record scanned again before its next delivery. With `keeps_order`, the records in progress
    /// still hold back their keys.
    pub fn forget_scans(&mut self, keeps_order: bool) {
        for (first, mut run) in std::mem::take(self).by_offset {
            match run.key {
                Key::Hash(hash) if keeps_order && !run.is_available() => _ = self.by_key.insert((hash, first)),
                Key::Hash(_) | Key::Unordered | Key::Unknown => run.key = Key::Unknown,
            }
            if run.is_available() {
                run.state = State::Unscanned;
                run.due = if run.deliveries == 0 { Run::NO_DUE } else { run.due };
            }
            self.put(first, run);
        }
    }

    /// Asserts the module's invariants.
    pub fn check(&self) {
        let mut rebuilt = Self::default();
        let mut unblocked = BTreeMap::new();
        let mut end = 0;
        for (&first, run) in &self.by_offset {
            assert!(end <= first && first < run.end, "runs are not empty and do not overlap");
            end = run.end;
            rebuilt.insert(first, *run);
            if let Key::Hash(hash) = run.key {
                assert_eq!(run.end, first + 1, "a run with a key is one record");
                rebuilt.by_key.insert((hash, first));
                *unblocked.entry(hash).or_insert(0) += i32::from(run.state != State::Blocked);
            }
        }

        assert!(unblocked.values().all(|count| *count == 1), "one record of each key is not blocked");
        assert_eq!((&rebuilt.by_state, &rebuilt.by_due), (&self.by_state, &self.by_due), "the indexes are current");
        assert_eq!((&rebuilt.by_key, rebuilt.counts), (&self.by_key, self.counts), "keys and counts are current");
        assert_eq!(rebuilt.dead_len, self.dead_len, "the dead runs are counted");
    }

    /// Blocks a record that only waits for its delivery, for a redriven one. Returns whether it has.
    fn maybe_block(&mut self, first: i64) -> bool {
        let is_next = matches!(self.by_offset[&first].state, State::Ready | State::Waiting);
        if is_next {
            let run = self.remove(first);
            self.insert(first, Run { state: State::Blocked, ..run });
        }
        is_next
    }

    fn first_of_key(&self, hash: KeyHash) -> Option<i64> {
        self.by_key.range((hash, 0)..=(hash, i64::MAX)).next().map(|(_, first)| *first)
    }

    fn split_at(&mut self, offset: i64) {
        let spanning = self.by_offset.range_mut(..offset).next_back().filter(|(_, run)| run.end > offset);
        let Some((_, front)) = spanning else { return };
        let back = *front;
        front.end = offset;
        self.counts.add(back.state, offset - back.end);
        self.insert(offset, back);
    }

    fn insert(&mut self, first: i64, run: Run) {
        self.by_offset.insert(first, run);
        self.counts.add(run.state, run.end - first);
        self.dead_len += usize::from(matches!(run.state, State::Dead(_)));
        if run.is_searched() {
            self.by_state.insert((run.state, first));
        }
        if run.has_timer() {
            self.by_due.insert((run.due, first));
        }
    }

    fn remove(&mut self, first: i64) -> Run {
        let run = self.by_offset.remove(&first).expect("the indexes name only runs that exist");
        self.counts.add(run.state, first - run.end);
        self.dead_len -= usize::from(matches!(run.state, State::Dead(_)));
        if run.is_searched() {
            self.by_state.remove(&(run.state, first));
        }
        if run.has_timer() {
            self.by_due.remove(&(run.due, first));
        }
        run
    }
}

impl Counts {
    fn add(&mut self, state: State, records: i64) {
        self.all += records;
        match state {
            State::Ready => self.ready += records,
            State::Locked(_) => self.locked += records,
            State::Storing => self.storing += records,
            State::Blocked => self.blocked += records,
            State::Dead(_) => self.dead += records,
            State::Unscanned | State::Waiting => {}
        }
    }
}
