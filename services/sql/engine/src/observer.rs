//! What a running query counts, and its entries for the processing log. Only the counts that it passes to its
//! [`Tally`] are part of a transaction.
//!
//! The *processing log* is the topic in which users read the errors of queries. A *summary* adds entries with the
//! totals since the previous one.
//!
//! Invariant: every error and every dropped record gets into an entry, by itself or in the sum of the next summary.

mod counts;
mod log;

use std::collections::BTreeMap;
use std::fmt::Display;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use highwater_base::time::Instant;
use highwater_streams_engine::{DropReason, Stats, Tally};

pub use self::counts::Counts;
pub(crate) use self::counts::{reason_name, step_name};
pub use self::log::LogEntry;
pub(crate) use self::log::{LOG_COLUMNS, Stage};

/// The most entries for single errors that wait to be taken. Further errors are summed up.
const ENTRIES_MAX: usize = 100;
const SUMMARY_INTERVAL: Duration = Duration::from_secs(1);
const MESSAGE_CHARS_MAX: usize = 500;

/// The counters and pending log entries of one query, which its operators share.
pub struct Observer {
    query: String,
    /// The sink comes after the last step.
    steps: Vec<StepCounters>,
    incidents: Mutex<Incidents>,
    pub(crate) tally: Arc<Tally>,
    /// For a plain SELECT: whether it goes on without the records that it cannot read.
    pub(crate) skips_unreadable: bool,
}

/// Reports for one step.
#[derive(Clone)]
pub(crate) struct StepObserver {
    observer: Arc<Observer>,
    step: usize,
}

#[derive(Default)]
struct StepCounters {
    rows: AtomicU64,
    errors: AtomicU64,
}

#[derive(Default)]
struct Incidents {
    entries: Vec<LogEntry>,
    /// The errors since the last summary that have no entry.
    unlisted: u64,
    /// The unreadable records that were reported as errors, and that Streams will count once more.
    unreadable: u64,
    dropped: BTreeMap<(usize, DropReason), u64>,
    /// The counts at the last summary.
    summarized: Counts,
    summary_at: Option<Instant>,
}

impl Observer {
    pub(crate) fn new(query: &str, steps: usize) -> Self {
        let steps = (0..=steps).map(|_| StepCounters::default()).collect();
        Self {
            query: query.to_owned(),
            steps,
            incidents: Mutex::default(),
            tally: Arc::default(),
            skips_unreadable: false,
        }
    }

    /// The entries since the last call.
    pub fn take_entries(&self) -> Vec<LogEntry> {
        std::mem::take(&mut self.incidents().entries)
    }

    /// Calls [`summarize`](Self::summarize) at most once a second.
    pub fn note_drops(&self, now: Instant, stats: impl FnOnce() -> Stats) {
        if self.incidents().summary_at.is_none_or(|due| due <= now) {
            self.incidents().summary_at = Some(now + SUMMARY_INTERVAL);
            self.summarize(&stats());
        }
    }

    /// Adds entries with the sums of all that has gone wrong since the last call, and has no entry yet.
    pub fn summarize(&self, stats: &Stats) {
        let counts = self.counts(stats);
        let mut incidents = self.incidents();
        let mut messages = Vec::new();

        for (cause @ (operator, reason), total) in &counts.dropped {
            let mut count = total.saturating_sub(incidents.summarized.dropped.get(cause).copied().unwrap_or(0));
            if *reason == DropReason::Unreadable {
                let reported = count.min(incidents.unreadable);
                incidents.unreadable -= reported;
                count -= reported;
            }
            if count > 0 {
                messages.push(format!("{operator} has dropped {count} records: {}", explain_reason(*reason, stats)));
            }
        }

        incidents.summarized = counts;
        for message in messages {
            incidents.entries.push(LogEntry::new(&self.query, Stage::Processing, message));
        }

        let unlisted = std::mem::take(&mut incidents.unlisted);
        if unlisted > 0 {
            incidents.entries.push(LogEntry::omitted(&self.query, unlisted));
        }
    }

    /// Its own counts, and those of Streams.
    pub fn counts(&self, stats: &Stats) -> Counts {
        let incidents = self.incidents();
        let mut dropped = stats.dropped.clone();
        for ((step, reason), count) in &incidents.dropped {
            dropped.insert((step_name(*step), *reason), *count);
        }

        let steps = self.steps.iter().map(|step| [step.rows.load(Relaxed), step.errors.load(Relaxed)]).collect();
        Counts { steps, dropped, deviations: stats.deviations.clone() }
    }

    pub(crate) fn of_step(self: &Arc<Self>, step: usize) -> StepObserver {
        assert!(step < self.steps.len(), "the steps of a plan are numbered from 0");
        StepObserver { observer: Arc::clone(self), step }
    }

    /// Counts a row that leaves a step. Each thread has an observer of its own, so this needs no locked instruction.
    #[inline]
    pub(crate) fn count(&self, step: usize) {
        let rows = &self.steps[step].rows;
        rows.store(rows.load(Relaxed) + 1, Relaxed);
    }

    pub(crate) fn report(&self, step: usize, stage: Stage, error: &dyn Display) {
        self.steps[step].errors.fetch_add(1, Relaxed);

        let mut incidents = self.incidents();
        incidents.unreadable += u64::from(matches!(stage, Stage::Reading(..)));
        if incidents.entries.len() < ENTRIES_MAX {
            let message = format!("{:.MESSAGE_CHARS_MAX$}", error.to_string());
            incidents.entries.push(LogEntry::new(&self.query, stage, message));
        } else {
            incidents.unlisted += 1;
        }
    }

    fn incidents(&self) -> MutexGuard<'_, Incidents> {
        self.incidents.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl StepObserver {
    #[inline]
    pub fn count(&self) {
        self.observer.count(self.step);
    }

    pub fn report(&self, stage: Stage, error: &dyn Display) {
        self.observer.report(self.step, stage, error);
    }

    /// The result of a computation. With an error, the current record [fails](Self::fail).
    #[inline]
    pub fn ok<T>(&self, outcome: crate::Result<T>) -> Option<T> {
        if let Err(error) = &outcome {
            self.fail(error);
        }
        outcome.ok()
    }

    /// Lets the current record fail. The caller goes on with any value, since nothing of the record is committed.
    #[cold]
    pub fn fail(&self, error: &dyn Display) {
        self.report(Stage::Processing, error);
        self.observer.tally.fail(&format_args!("{:.MESSAGE_CHARS_MAX$}", error.to_string()));
    }

    /// Passes a record's value on. A record without one counts as dropped.
    pub fn require_value<T>(&self, value: Option<T>) -> Option<T> {
        if value.is_none() {
            self.count_dropped(DropReason::NullValue);
        }
        value
    }

    pub fn count_dropped(&self, reason: DropReason) {
        *self.observer.incidents().dropped.entry((self.step, reason)).or_default() += 1;
        self.observer.tally.count_dropped(&step_name(self.step), reason);
    }
}

fn explain_reason(reason: DropReason, stats: &Stats) -> String {
    let explanation = match reason {
        DropReason::Late => "a window had closed; check their timestamps, the GRACE PERIOD and highwater.state.ttl.ms",
        DropReason::NullKey => "the key, or a column of GROUP BY or ON, is NULL",
        DropReason::NullValue => "they have no value",
        _ => match &stats.last_skipped {
            Some(error) => &format!("the query's last error: {error:.MESSAGE_CHARS_MAX$}"),
            None => "the processing log has the errors",
        },
    };
    format!("{} ({explanation})", reason_name(reason).replace('_', " "))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn dropped(reason: DropReason, count: u64) -> Stats {
        let mut stats = Stats::default();
        stats.dropped.insert(("source".to_owned(), reason), count);
        stats
    }

    fn messages(observer: &Observer) -> Vec<String> {
        let without_explanation = |entry: &LogEntry| entry.message.split(" (").next().unwrap().to_owned();
        observer.take_entries().iter().map(without_explanation).collect()
    }

    #[test]
    fn dropped_records_are_summed_up_once_a_second_and_never_twice() {
        let observer = Observer::new("Q", 1);
        for (ms, total) in [(0, 2), (500, 5), (1000, 9), (2000, 9)] {
            observer.note_drops(Instant(0) + Duration::from_millis(ms), || dropped(DropReason::Late, total));
        }
        assert_eq!(messages(&observer), ["source has dropped 2 records: late", "source has dropped 7 records: late"]);
    }

    #[test]
    fn every_unreadable_record_is_listed_or_in_exactly_one_sum() {
        let observer = Observer::new("Q", 1);
        for _ in 0..130 {
            observer.report(0, Stage::Reading("t".to_owned(), None), &"bad");
        }
        observer.summarize(&dropped(DropReason::Unreadable, 133));

        let sums = ["source has dropped 3 records: unreadable", "30 further errors are not listed"];
        assert_eq!(messages(&observer)[ENTRIES_MAX..], sums);
    }
}
