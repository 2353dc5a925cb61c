//! A program's audit records on their way to its log and to the audit topic.
//!
//! Invariant: a record is logged before it is queued, so one that never reaches the topic is still in the log.

use std::time::Duration;

use slog::{Logger, warn};

use crate::backlog::Backlog;
use crate::summing::Summing;
use crate::{Record, line};

/// The most records in a batch.
const BATCH_RECORDS_MAX: usize = 256;

/// Sums up repeated rejections, logs each record, and queues it for the topic.
#[derive(Debug)]
pub struct Journal {
    summing: Summing,
    /// `None` if there is no topic.
    backlog: Option<Backlog>,
    /// The records of the batch that is being delivered.
    in_flight: usize,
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
        Self { summing: Summing::default(), backlog, in_flight: 0, dropped: 0, warned: 0, log }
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
        let Some(backlog) = &mut self.backlog else { return };
        record.shorten();
        if backlog.push(record).is_some() {
            self.dropped += 1;
        }
    }

    /// Records the sums of the period, and warns of what was dropped in it. Also called before the program stops.
    pub fn end_period(&mut self) {
        for sum in self.summing.end_period() {
            self.publish(sum);
        }
        self.maybe_warn();
    }

    /// Takes the oldest records. The previous batch no longer counts as pending.
    pub fn next_batch(&mut self) -> Vec<Record> {
        let batch: Vec<_> = std::iter::from_fn(|| self.backlog.as_mut()?.pop()).take(BATCH_RECORDS_MAX).collect();
        self.in_flight = batch.len();
        batch
    }

    /// Counts records that will not reach the topic.
    pub fn note_dropped(&mut self, count: usize) {
        self.dropped += count as u64;
    }

    /// How many records are queued or being delivered.
    pub fn pending(&self) -> usize {
        self.in_flight + self.backlog.as_ref().map_or(0, Backlog::len)
    }

    /// How many records were meant for the topic, and have been given up.
    pub fn dropped(&self) -> u64 {
        self.dropped
    }

    /// Gives up the pending records, because the program stops. Later ones are only logged.
    pub fn close(&mut self) {
        self.end_period();
        self.note_dropped(self.pending());
        self.backlog = None;
        self.in_flight = 0;
        self.maybe_warn();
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
