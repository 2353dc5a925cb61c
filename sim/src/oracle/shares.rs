//! Checks share groups against what their clients have sent and received, and against the committed logs.
//!
//! It never looks at a broker's share state. A request takes effect at some time between its sending and its response,
//! or at any later time if it fails, and a property is violated only if no such times explain the history.
//!
//! Properties:
//! * **ShareFinished**: a record below a group's start offset was accepted, has a dead letter, or was compacted away.
//!   Without a dead-letter topic, it may also have been rejected. So neither the delivery limit nor retention drops it.
//! * **ShareContents**: an acquired record is the produced one, and is committed if the group has `read_committed`.
//! * **ShareKeyOrder**: with order by key, a record is delivered after the earlier ones of its key have ended, and never
//!   after a later one. Redriven records are exempt.
//! * **ShareStartDurable**: a start offset moves back only for a redrive or a reset.
//! * Those of [`history`], [`letters`] and [`rewinds`].
//!
//! `Liveness` requires every group to reach a lag of 0 after the heal.

mod history;
mod letters;
mod log;
mod rewinds;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use highwater_core::Now;
use highwater_wire::records::Record;

pub use self::history::{Acknowledgement, Delivery, Outcome};
use self::history::{History, Rules};
use self::log::{Fate, Log};
pub use self::rewinds::RESET_GROUP;
use super::Violation;
use crate::clock::SimTime;
use crate::options::{Cleanup, ShareGroupOptions, ShareOptions};
use crate::rng::Stream;

/// The topic that the share groups read.
pub const JOBS: &str = "jobs";

/// Their dead-letter topic.
pub const LETTERS: &str = "dlq.jobs";

/// The checker of share groups' deliveries and acknowledgements.
#[derive(Debug, Default)]
pub struct ShareGroupOracle {
    groups: Vec<ShareGroupOptions>,
    /// Each record that was sent and the time of that, by the number with which its value begins.
    produced: Vec<(Record, SimTime)>,
    logs: Vec<Log>,
    /// How far each partition of the dead-letter topic has been checked.
    letter_ends: BTreeMap<i32, i64>,
    histories: BTreeMap<Job, History>,
    /// By group and partition.
    queues: BTreeMap<(usize, i32), Queue>,
    /// For each share session, the latest time at which it is known to have been open.
    sessions: Vec<SimTime>,
    /// The members that have sent a clean close.
    closed: BTreeSet<u32>,
    /// When [`RESET_GROUP`] may have been reset.
    reset: Option<Range<SimTime>>,
    /// Whether any group may have `read_committed` for a while.
    changes_settings: bool,
    /// The group whose consumers must stop for a reset.
    pub stopped_group: Option<usize>,
    /// The names of those that have stopped.
    pub stopped_workers: BTreeSet<String>,
    /// The most that any broker's wall clock has been behind, and ahead.
    behind_ms: i64,
    ahead_ms: i64,
    /// Whether every group has reached a lag of 0 after the producers stopped.
    pub is_drained: bool,
}

/// One record, for one group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Job {
    /// The group's number.
    pub group: usize,
    /// The partition's index.
    pub partition: i32,
    /// The record's offset.
    pub offset: i64,
}

/// One partition, for one group.
#[derive(Debug, Default)]
struct Queue {
    /// The highest start offset that was described.
    start: i64,
    /// When the fetches were sent that may have used up a delivery without showing it: they have no response, or
    /// outlasted a lock.
    blind_fetches: Vec<SimTime>,
    /// The values of all delivered records, which are unique.
    delivered: BTreeSet<Bytes>,
    last_delivered: Option<Job>,
    /// The group began at or below this offset.
    lowest_delivered: Option<i64>,
}

/// A violated property, and the evidence.
type Failure = (&'static str, String);

impl ShareGroupOracle {
    pub(super) fn new(options: &ShareOptions) -> Self {
        let is_compacted = options.cleanup == Cleanup::Compaction;
        let of_group = |group| (0..options.partitions).map(move |partition| ((group, partition), Queue::default()));
        Self {
            groups: options.groups.clone(),
            changes_settings: options.changes_settings,
            logs: (0..options.partitions).map(|_| Log::new(is_compacted)).collect(),
            queues: (0..options.groups.len()).flat_map(of_group).collect(),
            ..Self::default()
        }
    }

    pub(super) fn note_clock(&mut self, at: SimTime, now: Now) {
        self.behind_ms = self.behind_ms.max(at.wall_ms() - now.wall.0);
        self.ahead_ms = self.ahead_ms.max(now.wall.0 - at.wall_ms());
    }

    /// Gives a record that is about to be sent a unique value with so much padding.
    pub fn produce(&mut self, mut record: Record, padding: usize, now: SimTime) -> Record {
        let mut value = (self.produced.len() as u32).to_be_bytes().to_vec();
        value.extend((b'a'..=b'g').cycle().take(padding));
        record.value = Some(value.into());
        self.produced.push((record.clone(), now));
        record
    }

    /// Returns the number of a new share session.
    pub fn open_session(&mut self) -> usize {
        self.sessions.push(SimTime(0));
        self.sessions.len() - 1
    }

    /// A request that was sent at this time has found its session open.
    pub fn confirm_session(&mut self, session: usize, sent_at: SimTime) {
        self.sessions[session] = sent_at.max(self.sessions[session]);
    }

    /// A member sends the request that closes a session.
    pub fn begin_close(&mut self, member: u32) {
        self.closed.insert(member);
    }

    /// A fetch for this partition is sent.
    pub fn begin_fetch(&mut self, group: usize, partition: i32, now: SimTime) {
        self.queue(group, partition).blind_fetches.push(now);
    }

    /// The deliveries of that fetch have been reported.
    pub fn end_fetch(&mut self, group: usize, partition: i32, time: Range<SimTime>) {
        if time.end.since(time.start) < history::without_drift(self.groups[group].lock) {
            let fetches = &mut self.queue(group, partition).blind_fetches;
            fetches.remove(fetches.binary_search(&time.start).expect("a fetch ends once"));
        }
    }

    /// A consumer has acquired an offset, and has got this record for it.
    ///
    /// # Errors
    /// The first violated property.
    pub fn deliver(&mut self, job: Job, mut delivery: Delivery, record: Option<&Record>) -> Result<(), Violation> {
        delivery.term = self.log(job).term_since(delivery.broker, delivery.asked_at);
        self.note_open_reset(job);
        self.histories.entry(job).or_default().deliveries.push(delivery);
        let queue = self.queue(job.group, job.partition);
        queue.last_delivered = Some(job);
        queue.lowest_delivered = Some(queue.lowest_delivered.map_or(job.offset, |lowest| lowest.min(job.offset)));
        queue.delivered.extend(record.and_then(|record| record.value.clone()));
        if self.log(job).has_diverged() {
            return Ok(());
        }

        let judged = self
            .judge_contents(job, &delivery, record)
            .and_then(|()| self.history(job).judge(&self.rules(job)))
            .and_then(|()| self.judge_order(job, &delivery));
        judged.map_err(|failure| self.violation(job, failure))
    }

    /// A well-formed acknowledgement is sent. Returns its number among those of the record.
    pub fn begin_acknowledgement(&mut self, job: Job, acknowledgement: Acknowledgement) -> usize {
        let acknowledgements = &mut self.histories.entry(job).or_default().acknowledgements;
        acknowledgements.push(acknowledgement);
        acknowledgements.len() - 1
    }

    /// That acknowledgement has got its response.
    pub fn end_acknowledgement(&mut self, job: Job, number: usize, outcome: Outcome) {
        let sent = self.history(job).acknowledgements[number];
        let term = self.log(job).term_since(sent.broker, sent.sent_at);
        self.histories.entry(job).or_default().acknowledgements[number] = Acknowledgement { outcome, term, ..sent };
    }

    /// Picks a delivered record for a redrive that is sent now, preferably one with a letter. None is redriven twice.
    pub fn begin_redrive(&mut self, partition: i32, now: SimTime, rng: &mut Stream) -> Option<Job> {
        let needs_letter = rng.chance(500);
        let candidates = self.histories.iter().filter(|(job, history)| {
            job.partition == partition && history.redrive.is_none() && !(needs_letter && history.letters.is_empty())
        });
        let candidates: Vec<Job> = candidates.map(|(job, _)| *job).collect();
        let job = *candidates.get(rng.index(candidates.len().max(1)))?;
        self.histories.get_mut(&job)?.redrive = Some(now..SimTime::NEVER);
        Some(job)
    }

    /// That redrive has got its response.
    pub fn end_redrive(&mut self, job: Job, outcome: Outcome) {
        let redrive = &mut self.histories.entry(job).or_default().redrive;
        match outcome {
            Outcome::Unknown => {}
            Outcome::Refused => *redrive = None,
            Outcome::Confirmed(at) => *redrive = redrive.take().map(|redrive| redrive.start..at),
        }
    }

    /// Checks a group's start offset, which was requested after all earlier ones and all redrives had ended.
    ///
    /// # Errors
    /// The first violated property.
    pub fn judge_start(&mut self, start: Job) -> Result<(), Violation> {
        if self.log(start).has_diverged() {
            return Ok(());
        }
        self.note_open_reset(start);
        let queue = self.queue(start.group, start.partition);
        queue.start = queue.start.max(start.offset);
        let highest = queue.start;
        let log = self.log(start);
        if start.offset < highest && start.offset.max(0) >= log.start && self.history(start).redrive.is_none() {
            return Err(self.violation(start, ("ShareStartDurable", format!("it is the start, which was {highest}"))));
        }

        for (&offset, _) in log.entries.range(..start.offset) {
            let job = Job { offset, ..start };
            // Sessions that were confirmed since the last delivery prove more locks to have been live.
            self.history(job).judge(&self.rules(job)).map_err(|failure| self.violation(job, failure))?;
            if self.needs_outcome(job) && !self.history(job).may_be_finished(&self.rules(job)) {
                let what = format!("nothing has finished it, but the start offset is {}", start.offset);
                return Err(self.violation(job, ("ShareFinished", what)));
            }
        }
        Ok(())
    }

    /// The record of a partition that a group has got last.
    pub fn last_delivered(&self, group: usize, partition: i32) -> Option<Job> {
        self.queues[&(group, partition)].last_delivered
    }

    fn judge_contents(&self, job: Job, delivery: &Delivery, record: Option<&Record>) -> Result<(), Failure> {
        let log = self.log(job);
        let Some(entry) = log.entries.get(&job.offset) else {
            let is_unseen = job.offset < log.unseen_below;
            return require(is_unseen, "ShareContents", || "no such record is committed".to_owned());
        };
        require(record == Some(&entry.record), "ShareContents", || format!("{record:?} is not {entry:?}"))?;

        let rules = self.rules(job);
        let is_visible = !rules.group.reads_committed || matches!(entry.fate, Fate::Committed | Fate::Unknown);
        require(is_visible, "ShareContents", || format!("its transaction is {:?}", entry.fate))?;

        // The delay of a record with a timestamp far ahead counts from when the leader sees it.
        let age_ms =
            (delivery.received_at + rules.skew).wall_ms() - entry.record.timestamp.min(entry.sent_at.wall_ms());
        require(age_ms >= rules.group.delay.as_millis() as i64, "ShareNeverEarly", || {
            format!("it is at most {age_ms} ms old, and the delay is {:?}", rules.group.delay)
        })
    }

    fn judge_order(&self, job: Job, delivery: &Delivery) -> Result<(), Failure> {
        let rules = self.rules(job);
        if !rules.group.orders_by_key || self.history(job).redrive.is_some() {
            return Ok(());
        }
        for &offset in self.log(job).offsets_with_key_of(job.offset) {
            let other = Job { offset, ..job };
            let history = self.history(other);
            let is_in_order = if offset < job.offset {
                self.may_be_skipped(other) || history.may_have_ended(&rules, SimTime(0))
            } else {
                offset == job.offset || history.deliveries.iter().all(|later| later.received_at > delivery.asked_at)
            };
            require(is_in_order || history.redrive.is_some(), "ShareKeyOrder", || {
                format!("it is out of order with offset {offset} of its key ({history})")
            })?;
        }
        Ok(())
    }

    /// Whether a record must be acknowledged or get a letter. A deleted one must, once the group has begun to read.
    fn needs_outcome(&self, job: Job) -> bool {
        let log = self.log(job);
        let has_begun = self.queues[&(job.group, job.partition)].lowest_delivered.is_some_and(|at| at <= job.offset);
        let is_deleted_job = job.offset < log.start && log.entries[&job.offset].fate == Fate::Committed;
        !self.may_be_skipped(job) || has_begun && is_deleted_job && !log.is_compacted
    }

    /// Whether a group may pass a record without delivering it.
    fn may_be_skipped(&self, job: Job) -> bool {
        let log = self.log(job);
        let is_aborted = log.entries.get(&job.offset).is_some_and(|entry| entry.fate == Fate::Aborted);
        is_aborted && (self.groups[job.group].reads_committed || self.changes_settings)
            || log.may_be_removed(job.offset)
    }

    fn rules(&self, job: Job) -> Rules<'_> {
        /// Wall clocks are read in whole milliseconds, by the oracle and by two leaders.
        const ROUNDING_MS: i64 = 4;
        Rules {
            group: &self.groups[job.group],
            sessions: &self.sessions,
            skew: Duration::from_millis((self.behind_ms + self.ahead_ms + ROUNDING_MS).unsigned_abs()),
            closed: &self.closed,
            blind_fetches: &self.queues[&(job.group, job.partition)].blind_fetches,
        }
    }

    fn log(&self, job: Job) -> &Log {
        &self.logs[job.partition as usize]
    }

    fn queue(&mut self, group: usize, partition: i32) -> &mut Queue {
        self.queues.entry((group, partition)).or_default()
    }

    fn history(&self, job: Job) -> &History {
        self.histories.get(&job).unwrap_or(&history::EMPTY)
    }

    fn violation(&self, job: Job, (property, what): Failure) -> Violation {
        Violation { property, witness: format!("{job}: {what}. Its history: {}", self.history(job)) }
    }
}

impl fmt::Display for Job {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "share-{}, {JOBS}/{} offset {}", self.group, self.partition, self.offset)
    }
}

fn require(holds: bool, property: &'static str, witness: impl FnOnce() -> String) -> Result<(), Failure> {
    if holds { Ok(()) } else { Err((property, witness())) }
}
