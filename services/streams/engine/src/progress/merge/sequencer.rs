//! Merges the lanes of one partition in memory, for a reader that is no task.
//!
//! A *lane* is the sequence of records that one upstream task has written to a partition. A *reading* asks the brokers
//! where the partition, its progress topic and the writers' sources end. A lane that is idle at a reading does not hold
//! back the records that were written before the previous one.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::attribution::Attribution;
use super::lane::LaneKey;
use crate::RawRecord;
use crate::progress::report::{Entry, LaneId, writer_id};
use crate::progress::{LogEnds, Positions, Report, TopicEnds};
use crate::task::memory_of;

/// For SQL's push queries: puts the records of a partition into the order in which a task would take them.
pub struct Sequencer {
    records: Unread,
    progress: Unread,
    attribution: Attribution,
    lanes: BTreeMap<LaneKey, Lane>,
    /// The applications to wait for.
    writers: BTreeSet<u32>,
    /// If earlier reports are not read: the offset of the first record that may have one.
    reported_from: Option<i64>,
    has_reported_records: bool,
    waits_for_holds: bool,
    /// The end of the records at the reading before the last.
    horizon: i64,
    /// Records beyond this are ahead of the wall clock.
    time_max: i64,
    bytes: usize,
}

/// The fetched records of a partition.
struct Unread {
    queue: VecDeque<RawRecord>,
    fetched: i64,
    /// At the last reading.
    end: Option<i64>,
}

#[derive(Default)]
struct Lane {
    queue: VecDeque<RawRecord>,
    time: i64,
    report: Option<Report>,
    is_idle: bool,
}

impl Sequencer {
    /// Begins at these offsets of the records and of their progress topic.
    pub fn new(topic_id: u128, records_start: i64, progress_start: i64) -> Self {
        Self {
            records: Unread::at(records_start),
            progress: Unread::at(progress_start),
            attribution: Attribution::new(topic_id as u32),
            lanes: BTreeMap::new(),
            writers: BTreeSet::new(),
            reported_from: None,
            has_reported_records: false,
            waits_for_holds: false,
            horizon: 0,
            time_max: i64::MAX,
            bytes: 0,
        }
    }

    /// Declares that the reports of the records before an offset are not read. A lane is then idle until it reports.
    pub fn skip_reports_before(&mut self, offset: i64) {
        self.reported_from = Some(offset);
    }

    /// Sets the applications to wait for. Pending results are awaited only if no other input could be held back.
    pub fn set_writers(&mut self, applications: &[String], is_only_input: bool) {
        self.writers = applications.iter().map(|application| writer_id(application)).collect();
        self.waits_for_holds = is_only_input && applications.len() == 1;
    }

    /// Sets the time beyond which a record is ahead of the wall clock. It then waits for no lane, and advances none.
    pub fn set_time_max(&mut self, time_max: i64) {
        self.time_max = time_max;
    }

    /// Takes fetched records, and the offset that is fetched next.
    pub fn handle_records(&mut self, records: Vec<RawRecord>, next: i64) {
        self.bytes += records.iter().map(memory_of).sum::<usize>();
        self.records.extend(records, next);
        self.attribute();
    }

    /// The same for the progress topic.
    pub fn handle_progress(&mut self, records: Vec<RawRecord>, next: i64) {
        self.progress.extend(records, next);
        self.attribute();
    }

    /// The writers' source topics, whose ends a reading needs.
    pub fn sources(&self) -> impl Iterator<Item = &str> {
        self.lanes.values().filter_map(Lane::caught_up).flat_map(Positions::topics)
    }

    /// Takes a reading.
    pub fn handle_ends(&mut self, records_end: i64, progress_end: i64, sources: &BTreeMap<String, TopicEnds>) {
        self.horizon = self.records.end.replace(records_end).unwrap_or(0);
        self.progress.end = Some(progress_end);
        self.attribution.bound_reports(self.horizon, progress_end);

        let sources = LogEnds(sources.clone());
        for lane in self.lanes.values_mut() {
            lane.is_idle = match &lane.report {
                Some(_) => lane.caught_up().is_some_and(|positions| positions.are_at(&sources) == Some(true)),
                None => self.reported_from.is_some(),
            };
        }
        self.attribute();
    }

    /// Takes the next record, unless an earlier one may still come.
    pub fn pop(&mut self) -> Option<RawRecord> {
        let (_, record) = self.first()?;
        let may_pass =
            !self.has_reported_records || self.order_time(record) <= self.awaited_time(record.offset < self.horizon);
        if may_pass { self.pop_earliest() } else { None }
    }

    /// Takes all records without waiting.
    pub fn drain(&mut self) -> Vec<RawRecord> {
        let mut records: Vec<_> = std::iter::from_fn(|| self.pop_earliest()).collect();
        records.extend(self.records.queue.drain(..));
        self.bytes = 0;
        records
    }

    fn pop_earliest(&mut self) -> Option<RawRecord> {
        let (key, _) = self.first()?;
        let record = self.lanes.get_mut(&key)?.queue.pop_front()?;
        self.bytes -= memory_of(&record);
        Some(record)
    }

    /// The lowest timestamp to expect of the next record.
    pub fn next_time(&self) -> i64 {
        let waiting = self.first().map(|(_, record)| record).into_iter().chain(self.records.queue.front());
        waiting.map(|record| self.order_time(record)).fold(self.awaited_time(true), i64::min)
    }

    /// The memory of the records that wait.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Whether a record waits for its report.
    pub fn lacks_report(&self) -> bool {
        !self.records.queue.is_empty()
    }

    /// Whether reports wait for their records.
    pub fn has_unread_progress(&self) -> bool {
        !self.progress.queue.is_empty()
    }

    /// Whether a fetch from the progress topic would help.
    pub fn needs_progress(&self) -> bool {
        !self.has_unread_progress() && (self.lacks_report() || !self.progress.is_drained())
    }

    fn first(&self) -> Option<(LaneKey, &RawRecord)> {
        let heads = self.lanes.iter().filter_map(|(key, lane)| Some((*key, lane.queue.front()?)));
        heads.min_by_key(|(_, record)| (self.order_time(record), record.timestamp))
    }

    /// A record that is ahead must not block its lane, whose later records the other lanes would overtake.
    fn order_time(&self, record: &RawRecord) -> i64 {
        if record.timestamp > self.time_max { -1 } else { record.timestamp }
    }

    /// The time of the slowest lane that has no record and may get one.
    fn awaited_time(&self, skips_idle: bool) -> i64 {
        let first_lane = LaneId { task: 0, is_overtaken: false };
        let is_known = |writer: &u32| self.lanes.contains_key(&Some((*writer, first_lane)));
        if self.reported_from.is_none() && !self.writers.iter().all(is_known) {
            return -1;
        }

        // A former writer counts until its last report is applied.
        let has_reports_left = !self.progress.is_drained() || self.attribution.first_unapplied().is_some();
        let awaited = self.lanes.iter().filter(|(key, lane)| {
            let may_write = key.is_some_and(|(writer, _)| has_reports_left || self.writers.contains(&writer));
            let is_skipped = skips_idle && lane.is_idle && !(self.waits_for_holds && lane.has_hold());
            may_write && !is_skipped && lane.queue.is_empty()
        });
        awaited.map(|(_, lane)| lane.time).min().unwrap_or(i64::MAX)
    }

    /// Matches records with reports, as far as both are fetched.
    fn attribute(&mut self) {
        while self.apply_reports() || self.assign_run() || self.read_entry() {}
    }

    fn apply_reports(&mut self) -> bool {
        let Some((writer, reports)) = self.attribution.take_covered(self.records.next_offset()) else { return false };
        for report in reports {
            let lane = self.lanes.entry(Some((writer, report.lane))).or_default();
            lane.time = lane.time.max(report.time);
            lane.is_idle &= report.caught_up.is_some() && lane.caught_up() == report.caught_up.as_ref();
            lane.report = Some(report);
        }
        true
    }

    fn assign_run(&mut self) -> bool {
        let Some(first) = self.records.queue.front() else { return false };
        let run = match self.reported_from {
            Some(end) if first.offset < end => Some((None, end)),
            Some(_) | None => self.attribution.find(first.offset, self.progress.next_offset()),
        };
        let Some((key, end)) = run else { return false };

        self.has_reported_records |= key.is_some();
        let lane = self.lanes.entry(key).or_default();
        while let Some(record) = self.records.queue.pop_front_if(|record| record.offset < end) {
            if record.timestamp <= self.time_max {
                lane.time = lane.time.max(record.timestamp);
            }
            lane.queue.push_back(record);
        }
        true
    }

    fn read_entry(&mut self) -> bool {
        if !self.lacks_report() && self.attribution.first_unapplied().is_some() {
            return false;
        }
        let Some(record) = self.progress.queue.pop_front() else { return false };
        let entry = record.value.as_deref().and_then(Entry::decode);
        let Some(entry) = entry.filter(|entry| entry.topic == self.attribution.topic) else { return true };

        let has_overtaken = entry.reports.iter().any(|(report, _)| report.lane.is_overtaken);
        for task in 0..entry.tasks {
            for is_overtaken in [false, has_overtaken] {
                self.lanes.entry(Some((entry.writer, LaneId { task, is_overtaken }))).or_default();
            }
        }
        self.attribution.add(record.offset, entry, self.records.next_offset());
        true
    }
}

impl Unread {
    fn at(offset: i64) -> Self {
        Self { queue: VecDeque::new(), fetched: offset, end: None }
    }

    fn extend(&mut self, records: Vec<RawRecord>, next: i64) {
        self.queue.extend(records);
        self.fetched = next;
    }

    fn next_offset(&self) -> i64 {
        self.queue.front().map_or(self.fetched, |record| record.offset)
    }

    fn is_drained(&self) -> bool {
        self.end.is_some_and(|end| end <= self.next_offset())
    }
}

impl Lane {
    fn caught_up(&self) -> Option<&Positions> {
        self.report.as_ref()?.caught_up.as_ref()
    }

    /// Its writer does not know of this reader, so only behind a repartition does it follow the other partitions.
    fn has_hold(&self) -> bool {
        self.report.as_ref().is_some_and(|report| report.held_until.is_some())
            && self.caught_up().is_some_and(Positions::are_sums)
    }
}
