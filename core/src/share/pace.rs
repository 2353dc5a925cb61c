//! How fast the members of a share partition work, which decides how many records a fetch gets.
//!
//! Clients ask each broker for 500 records by default, and some prefetch as many. With jobs of 50 ms, those records would
//! wait in one client until their locks expire, while other clients are idle.

use std::time::Duration;

use crate::time::Instant;

/// The assumed speed before the first acknowledgement, unless another member waits.
const INITIAL_RECORDS_PER_SECOND: i64 = 32;

/// An expired lock divides the size of fetches by this, and timely acknowledgements add that fraction of their records.
const STEP: i64 = 4;

/// The limit also doubles in so many lock durations, since jobs that run in parallel never get quicker by it.
const RECOVERY_LOCKS: u32 = 10;

/// The longest that waiting fetches leave free locks unused, in order to get more records at once.
const LINGER_MAX: Duration = Duration::from_millis(10);

#[derive(Debug)]
pub(super) struct Pace {
    /// What one member finishes, by the latest acknowledgement.
    records_per_second: Option<i64>,
    /// The most records of one fetch.
    pub limit: i64,
    lowered_at: Option<Instant>,
    recovers_at: Instant,
    /// The largest fetch since the limit was lowered.
    largest_fetch: i64,
    /// Until when locks allow for the time that records wait in a client's buffer.
    extends_until: Instant,
    /// Until when fetches wait for so many free locks.
    linger: Option<(Instant, i64)>,
}

impl Pace {
    pub fn new() -> Self {
        Self {
            records_per_second: None,
            limit: i64::MAX,
            lowered_at: None,
            recovers_at: Instant(0),
            largest_fetch: 0,
            extends_until: Instant(0),
            linger: None,
        }
    }

    /// The records that are a second of work for one member.
    pub fn records_per_second(&self, is_contested: bool) -> i64 {
        self.records_per_second.unwrap_or(if is_contested { 1 } else { INITIAL_RECORDS_PER_SECOND }).max(1)
    }

    /// Makes fetches wait briefly for `locks` free locks. At the limit of locks, each acknowledgement frees just enough
    /// for a fetch of the same size, so small fetches would otherwise stay small.
    pub fn begin_linger(&mut self, now: Instant, locks: i64) {
        self.linger = Some((now + LINGER_MAX, locks));
    }

    pub fn lingers(&self, free_locks: i64) -> bool {
        self.linger.is_some_and(|(_, locks)| free_locks < locks)
    }

    pub fn poll_timeout(&self) -> Option<Instant> {
        self.linger.map(|(until, _)| until)
    }

    pub fn handle_timeout(&mut self, now: Instant) {
        self.linger.take_if(|(until, _)| *until <= now);
    }

    pub fn extends_locks(&self, now: Instant) -> bool {
        now < self.extends_until
    }

    /// Notes that a member has finished a record without its lock. Shortly after an expiry, that shows that records
    /// wait in clients, since even a fetch of one record is buffered beside those of other brokers.
    pub fn note_late(&mut self, now: Instant, lock_duration: Duration) {
        if self.lowered_at.is_some_and(|at| now.since(at) < lock_duration * RECOVERY_LOCKS) {
            self.extends_until = now + lock_duration * RECOVERY_LOCKS;
        }
    }

    pub fn note_fetch(&mut self, now: Instant, records: i64, lock_duration: Duration) {
        self.largest_fetch = self.largest_fetch.max(records);
        if self.recovers_at <= now {
            self.limit = self.limit.saturating_mul(2);
            self.recovers_at = now + lock_duration * RECOVERY_LOCKS;
        }
    }

    /// Notes that a member has finished records, the oldest of which it has held for `age`.
    pub fn note_finished(&mut self, now: Instant, records: i64, age: Duration, lock_duration: Duration) {
        self.records_per_second = Some(records.saturating_mul(1000) / (age.as_millis() as i64 + 1));
        if age > lock_duration {
            self.extends_until = now + lock_duration * RECOVERY_LOCKS;
        }
        // A client that prefetches from several brokers holds a record for the time of several fetches.
        if age < lock_duration / 4 {
            self.limit = self.limit.saturating_add((records / STEP).max(1));
        }
    }

    pub fn note_expiry(&mut self, now: Instant, lock_duration: Duration) {
        // A lock from before the last step says nothing about the current limit.
        if self.lowered_at.is_some_and(|at| now.since(at) < lock_duration) {
            return;
        }
        // A single hang on a quiet partition must not make all fetches single.
        let least = if self.limit > STEP { STEP } else { 1 };
        self.limit = (std::mem::take(&mut self.largest_fetch) / STEP).max(least);
        self.lowered_at = Some(now);
        self.recovers_at = now + lock_duration * RECOVERY_LOCKS;
    }
}
