//! A program's audit records on their way to its log and to the audit topic.
//!
//! Invariants:
//! * A record is logged before it is queued, so one that never reaches the topic is still in the log.
//! * With a [`Store`], a change is stored from the beginning of its request until the topic has its record.
//! * Another program's change is an *attempt*. Its record is published unless that program reports the outcome in time.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::time::Duration;

use slog::{Logger, warn};

use crate::backlog::Backlog;
use crate::summing::Summing;
use crate::{Record, line};

/// The most records in a batch.
const BATCH_RECORDS_MAX: usize = 256;
/// The most attempts that are held. Further ones are published at once.
const ATTEMPTS_MAX: usize = 4096;
/// The whole periods for which an attempt is held: one minute.
const ATTEMPT_PERIODS: u64 = 6;

/// Keeps the records of changes across a crash.
pub trait Store: Debug + Send {
    /// Adds a record, and returns its id.
    fn add(&mut self, record: &Record) -> u64;

    /// Removes a record.
    fn remove(&mut self, id: u64);
}

/// Sums up repeated rejections, logs each record, and queues it for the topic.
#[derive(Debug)]
pub struct Journal {
    summing: Summing,
    /// `None` if there is no topic.
    backlog: Option<Backlog>,
    store: Option<Box<dyn Store>>,
    /// The stored records of the requests in progress, by shard and call.
    in_progress: BTreeMap<(u16, u64), Vec<u64>>,
    /// The records of other programs' changes in progress, by id, each with its age in periods.
    attempts: BTreeMap<i64, (u64, Record)>,
    /// For each record of the batch that is being delivered, its id if it is stored.
    in_flight: Vec<Option<u64>>,
    dropped: u64,
    /// How many of the dropped records a warning has covered.
    warned: u64,
    log: Logger,
}

impl Journal {
    /// How often the owner calls [`end_period`](Self::end_period).
    pub const PERIOD: Duration = Duration::from_secs(10);

    /// A journal that only logs, unless it `has_topic`.
    pub fn new(log: Logger, has_topic: bool) -> Self {
        let backlog = has_topic.then(Backlog::default);
        Self {
            summing: Summing::default(),
            backlog,
            store: None,
            in_progress: BTreeMap::new(),
            attempts: BTreeMap::new(),
            in_flight: Vec::new(),
            dropped: 0,
            warned: 0,
            log,
        }
    }

    /// A journal with a topic and a store. It takes up the records that the store `has`, given with their ids.
    pub fn with_store(log: Logger, store: Box<dyn Store>, has: Vec<(u64, Record)>) -> Self {
        let mut journal = Self { store: Some(store), ..Self::new(log, true) };
        for (id, mut record) in has {
            record.stored = Some(id);
            match record.attempt.take() {
                // Its program could not report the outcome while this one was down.
                Some(attempt) => _ = journal.attempts.insert(attempt, (0, record)),
                None => journal.push(record),
            }
        }
        journal
    }

    /// Stores what is to be recorded if the program crashes before the request [ends](Self::end_request).
    pub fn begin_request(&mut self, now_ms: i64, request: (u16, u64), records: Vec<Record>) {
        let Some(store) = &mut self.store else { return };
        for mut record in records {
            record.time_ms = now_ms;
            record.shorten();
            self.in_progress.entry(request).or_default().push(store.add(&record));
        }
    }

    /// Ends a request whose outcome has been recorded.
    pub fn end_request(&mut self, request: (u16, u64)) {
        for id in self.in_progress.remove(&request).unwrap_or_default() {
            self.unstore(Some(id));
        }
    }

    /// Holds and stores the record that stands for another program's change if that crashes.
    pub fn begin_attempt(&mut self, id: i64, mut record: Record) {
        if self.attempts.len() >= ATTEMPTS_MAX {
            return self.publish(record);
        }

        // A request whose response is lost comes again.
        self.end_attempt(id);
        record.shorten();
        record.attempt = Some(id);
        let stored = self.store.as_mut().map(|store| store.add(&record));
        self.attempts.insert(id, (0, Record { attempt: None, stored, ..record }));
    }

    /// Drops an attempt whose outcome has been recorded. Returns whether it was held.
    pub fn end_attempt(&mut self, id: i64) -> bool {
        let Some((_, record)) = self.attempts.remove(&id) else { return false };
        self.unstore(record.stored);
        true
    }

    /// When the oldest attempt has begun, if any is held.
    pub fn oldest_attempt_ms(&self) -> Option<i64> {
        self.attempts.values().map(|(_, record)| record.time_ms).min()
    }

    /// Counts a period in which the attempts could have been ended, and publishes those that are overdue.
    pub fn age_attempts(&mut self) {
        for (age, _) in self.attempts.values_mut() {
            *age += 1;
        }

        let overdue: Vec<_> = self.attempts.extract_if(.., |_, (age, _)| *age > ATTEMPT_PERIODS).collect();
        for (_, (_, record)) in overdue {
            line::write(&self.log, &record);
            self.push(record);
        }
    }

    /// Records what has just happened in this program.
    pub fn record(&mut self, now_ms: i64, mut record: Record) {
        record.time_ms = now_ms;
        record.shorten();

        let passed = if record.outcome.is_rejection() { self.summing.count(record) } else { Some(record) };
        if let Some(record) = passed {
            self.publish(record);
        }
    }

    /// Queues a record that has been summed and logged already, as by another program.
    pub fn queue(&mut self, mut record: Record) {
        record.attempt = None;
        record.shorten();
        record.stored = self.store.as_mut().filter(|_| !record.outcome.is_rejection()).map(|store| store.add(&record));
        self.push(record);
    }

    /// Records the sums of the period, and warns of what was dropped in it. Also called before the program stops.
    pub fn end_period(&mut self) {
        for sum in self.summing.end_period() {
            self.publish(sum);
        }

        // With a topic, the owner first looks there for their ends.
        if self.backlog.is_none() {
            self.age_attempts();
        }
        self.maybe_warn();
    }

    /// Takes the oldest records. The previous batch no longer counts as pending.
    pub fn next_batch(&mut self) -> Vec<Record> {
        for stored in std::mem::take(&mut self.in_flight) {
            self.unstore(stored);
        }

        let batch: Vec<_> = std::iter::from_fn(|| self.backlog.as_mut()?.pop()).take(BATCH_RECORDS_MAX).collect();
        self.in_flight = batch.iter().map(|record| record.stored).collect();
        batch
    }

    /// Counts records that will not reach the topic.
    pub fn note_dropped(&mut self, count: usize) {
        self.dropped += count as u64;
    }

    /// How many records are queued or being delivered.
    pub fn pending(&self) -> usize {
        self.in_flight.len() + self.backlog.as_ref().map_or(0, Backlog::len)
    }

    /// How many records were meant for the topic, and have been given up.
    pub fn dropped(&self) -> u64 {
        self.dropped
    }

    /// Gives up the pending records that are not stored, because the program stops. Later ones are not queued.
    pub fn close(&mut self) {
        self.end_period();

        let mut pending = std::mem::take(&mut self.in_flight);
        if let Some(mut backlog) = self.backlog.take() {
            pending.extend(std::iter::from_fn(|| backlog.pop()).map(|record| record.stored));
        }
        self.note_dropped(pending.iter().filter(|stored| stored.is_none()).count());
        self.maybe_warn();
    }

    fn push(&mut self, record: Record) {
        if let Some(dropped) = self.backlog.as_mut().and_then(|backlog| backlog.push(record)) {
            self.dropped += 1;
            self.unstore(dropped.stored);
        }
    }

    fn unstore(&mut self, stored: Option<u64>) {
        if let Some((store, id)) = self.store.as_mut().zip(stored) {
            store.remove(id);
        }
    }

    fn maybe_warn(&mut self) {
        if self.dropped > self.warned {
            warn!(self.log, "audit records were logged, but not written to the audit topic";
                "records" => self.dropped - self.warned);
            self.warned = self.dropped;
        }
    }

    fn publish(&mut self, record: Record) {
        line::write(&self.log, &record);
        self.queue(record);
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use highwater_security::Principal;

    use super::*;
    use crate::{Interface, Outcome};

    #[test]
    fn an_attempt_is_published_only_if_it_does_not_end_in_time() {
        let mut journal = Journal::new(Logger::root(slog::Discard, slog::o!()), true);
        for (id, operation) in [(1, "Ended"), (2, "Interrupted"), (2, "Interrupted")] {
            let address = Ipv4Addr::LOCALHOST.into();
            let record = Record::new(Interface::Sql, &Principal::user("alice"), address, operation, Outcome::Unknown);
            journal.begin_attempt(id, record);
        }

        // The periods in which the topic is unavailable do not count.
        for _ in 0..ATTEMPT_PERIODS {
            journal.end_period();
            journal.age_attempts();
        }
        assert_eq!(journal.pending(), 0);

        assert!(journal.end_attempt(1));
        journal.age_attempts();
        let published: Vec<_> = journal.next_batch().into_iter().map(|record| record.operation).collect();
        assert_eq!(published, ["Interrupted"]);
    }
}
