//! Matches the reports of a progress topic with the records that they name.
//!
//! A *lane* is the sequence of records that one upstream task has written to a partition. A *run* is a range of
//! consecutive offsets of one lane. An *entry* is a record of the progress topic: one transaction's reports, each with
//! a lane's event time and runs.
//!
//! The two topics are fetched independently, and transactions report in another order than they have written. So either
//! may wait for the other. None of this is stored: the progress topic is read again from the first entry not applied.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use highwater_base::time::Instant;

use super::lane::LaneKey;
use crate::progress::Report;
use crate::progress::report::Entry;

/// A record has no report if this many entries about later offsets have come first.
const ENTRIES_MAX: usize = 2048;

pub(super) struct Attribution {
    /// The low bits of the id of the records' topic.
    pub topic: u32,
    entries: VecDeque<Unapplied>,
    /// The runs of those entries, by their end offsets, with their starts.
    runs: BTreeMap<i64, (i64, LaneKey)>,
    /// Whether a record waits for its report, and since when none has had one.
    is_waiting: bool,
    waiting_since: Option<Instant>,
    bound: Option<Bound>,
}

struct Unapplied {
    /// In the progress topic.
    offset: i64,
    writer: u32,
    /// Each with the end offset of its last run.
    reports: Vec<(Report, i64)>,
}

/// Any report about a record before `records_end` is before `progress_end`.
#[derive(Clone, Copy)]
struct Bound {
    records_end: i64,
    progress_end: i64,
}

impl Attribution {
    pub fn new(topic: u32) -> Self {
        Self {
            topic,
            entries: VecDeque::new(),
            runs: BTreeMap::new(),
            is_waiting: false,
            waiting_since: None,
            bound: None,
        }
    }

    /// Takes the entry at an offset of the progress topic. The records before `next_record` are already buffered.
    pub fn add(&mut self, offset: i64, entry: Entry, next_record: i64) {
        let mut reports = Vec::new();
        for (report, runs) in entry.reports {
            for run in runs.iter().filter(|run| run.end() > next_record) {
                self.runs.insert(run.end(), (run.start, Some((entry.writer, report.lane))));
            }
            reports.push((report, runs.last().map_or(0, |run| run.end())));
        }
        self.entries.push_back(Unapplied { offset, writer: entry.writer, reports });
    }

    /// Takes the reports of the oldest entry whose records are all before `next_record`, with their writer.
    pub fn take_covered(&mut self, next_record: i64) -> Option<(u32, Vec<Report>)> {
        let oldest = self.entries.front_mut()?;
        let writer = oldest.writer;
        let covered = oldest.reports.extract_if(.., |(_, end)| *end <= next_record);
        let covered: Vec<_> = covered.map(|(report, _)| report).collect();

        let is_done = self.entries.pop_front_if(|oldest| oldest.reports.is_empty()).is_some();
        (is_done || !covered.is_empty()).then_some((writer, covered))
    }

    /// The offset from which the progress topic must be read again after a restart.
    pub fn first_unapplied(&self) -> Option<i64> {
        self.entries.front().map(|entry| entry.offset)
    }

    /// The lane of the record at an offset, and the end of its run. `None` while its report may still come.
    pub fn find(&mut self, offset: i64, next_progress: i64) -> Option<(LaneKey, i64)> {
        while let Some(passed) = self.runs.first_entry().filter(|run| *run.key() <= offset) {
            passed.remove();
        }
        let next_start = match self.runs.first_key_value() {
            Some((end, (start, key))) if *start <= offset => {
                self.waiting_since = None;
                return Some((*key, *end));
            }
            Some((_, (start, _))) => *start,
            None => i64::MAX,
        };

        self.bound.take_if(|bound| bound.records_end <= offset);
        match self.bound {
            Some(bound) if bound.progress_end <= next_progress => Some((None, bound.records_end.min(next_start))),
            _ => (self.entries.len() >= ENTRIES_MAX).then_some((None, next_start)),
        }
    }

    /// Notes whether a record lacks its report. The wait ends only with a record that has one, so that a backlog waits once.
    pub fn note_wait(&mut self, is_waiting: bool, now: Instant) {
        if is_waiting {
            self.waiting_since.get_or_insert(now);
        }
        self.is_waiting = is_waiting;
    }

    /// Whether it is time to ask where the progress topic ends.
    pub fn has_waited(&self, timeout: Duration, now: Instant) -> bool {
        self.is_waiting && self.bound.is_none() && self.waiting_since.is_some_and(|since| since + timeout <= now)
    }

    /// The records before `records_end` were committed before the progress topic ended at `progress_end`.
    pub fn bound_reports(&mut self, records_end: i64, progress_end: i64) {
        self.bound = Some(Bound { records_end, progress_end });
    }
}
