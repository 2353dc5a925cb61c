//! The reader's side of a channel: the records of one partition, separated into lanes, and how far each lane has got.
//!
//! A *channel* is a topic whose writing tasks report their event time in a companion progress topic. A *lane* is the
//! sequence of records that one upstream task has written to a partition. A join's unmatched records may have a second,
//! *overtaken* lane, since later matches are emitted before them.
//!
//! A *horizon* is a snapshot of the offsets and timestamps that the reading task's inputs had reached. A *probe* asks
//! the brokers for high watermarks, to confirm that a partition has not grown. A lane whose sources have not grown is
//! *idle*, and does not hold back the records within the probe's horizon, unless it has a *hold*: results that its
//! writer has yet to emit.
//!
//! Invariants, asserted by [`Merge::check`]:
//! * Lanes are sorted by their keys, so that ties are broken alike after a restart.
//! * A lane's time is at least that of every record that it has buffered, unless that was ahead of the wall clock.

mod attribution;
mod lane;
mod sequencer;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use highwater_base::time::{Instant, Now};
use highwater_wire::records::Record as Fetched;
use serde::{Deserialize, Serialize};

use self::attribution::Attribution;
use self::lane::{Lane, LaneKey};
pub use self::sequencer::Sequencer;
use super::buffer::{self, CHUNK_BYTES_MAX, NO_STAMP};
use super::report::{Entry, LaneId, decode_with_open_ends, encode_with_open_ends, writer_id};
use super::{Candidate, Channel, Horizon, LogEnds, Positions};
use crate::context::{Shared, TIME_MAX};
use crate::state::{Blob, State, split_stamp};
use crate::task::Input;
use crate::topology::{StoreId, TopicRole};
use crate::{Bug, Result};

/// The key of [`Stored`] in the buffer's store. The keys of chunks are longer.
const LANES_KEY: &[u8] = b"lanes";
const CHUNK_BYTES_MIN: usize = 1 << 10;
/// How long a record waits for its report in a topic that may have other producers.
const REPORT_TIMEOUT: Duration = Duration::from_secs(3);
/// How long a record waits for its report in a repartition, where only those of an earlier version have none.
const OWN_REPORT_TIMEOUT: Duration = Duration::from_secs(30);

pub(crate) struct Merge {
    /// The places of the topic and of its progress topic among the task's inputs.
    pub input: usize,
    pub progress_input: usize,
    store: StoreId,
    stored: Stored,
    is_changed: bool,
    attribution: Attribution,
    is_external: bool,
    /// Whether its task has no other input.
    is_only_source: bool,
    /// Whether the topic only serves lookups, which do not wait for the results of windows that have not ended.
    is_looked_up: bool,
    /// Whether records wait for a slower writer indefinitely, and not only while that writer has a backlog.
    is_strict: bool,
    /// Whether the brokers set the timestamps. They then ascend with the offsets, and the writers' times do not apply.
    has_append_time: bool,
    /// The applications to wait for.
    writers: BTreeSet<u32>,
    /// Whether each of them has said how many tasks it has.
    knows_lanes: bool,
    /// The records before this offset are those of the only lane, and are taken straight from the input.
    bypass_end: i64,
    /// A higher timestamp is ahead of the wall clock.
    time_max: i64,
    /// Whether a record may be buffered that was ahead of the wall clock.
    may_have_outliers: bool,
}

/// What is committed with the buffered records.
#[derive(Default, Serialize, Deserialize)]
struct Stored {
    lanes: Vec<Lane>,
    /// The number of tasks of each writer.
    tasks: BTreeMap<u32, u32>,
    buffers_made: u32,
    /// Whether any record so far was named by a report.
    has_reported_records: bool,
}

impl Merge {
    /// Continues with what a task has committed.
    pub fn load(channel: &Channel, inputs: &[Input], shared: Shared<'_>, state: &State, now: Now) -> Result<Self> {
        let (_, store) = channel.reader.expect("the task reads the channel");
        let (mut stored, open_ends) = match state.get(store, LANES_KEY)? {
            Some(stamped) => decode_with_open_ends(split_stamp(&stamped).1).ok_or_else(buffer::incomplete)?,
            None => (Stored::default(), Vec::new()),
        };
        for (lane, open_end) in stored.lanes.iter_mut().zip(open_ends) {
            lane.open_end = open_end;
        }
        for lane in &mut stored.lanes {
            lane.buffer.load_head(store, state)?;
            lane.caught_up_at = Some(now.mono);
        }

        let place = |topic| inputs.iter().position(|input| input.topic == topic).expect("the task reads both topics");
        let mut merge = Self {
            input: place(channel.topic),
            progress_input: place(channel.progress),
            store,
            time_max: shared.settings.time_max(now.wall),
            may_have_outliers: true,
            stored,
            is_changed: false,
            attribution: Attribution::new(shared.layout.ids[channel.topic] as u32),
            is_external: shared.graph.topics[channel.topic].role == TopicRole::External,
            is_only_source: matches!(inputs, [_records, _progress]),
            is_looked_up: shared.graph.is_only_looked_up(channel.topic),
            is_strict: false,
            has_append_time: false,
            writers: BTreeSet::new(),
            knows_lanes: false,
            bypass_end: 0,
        };
        merge.adopt_neighbours(channel, shared);
        merge.look_ahead(merge.time_max, state)?;
        Ok(merge)
    }

    /// Adds the lanes to the open transaction.
    pub fn save(&mut self, state: &mut State) -> Result<()> {
        if !std::mem::take(&mut self.is_changed) {
            return Ok(());
        }
        let open_ends = self.stored.lanes.iter().map(|lane| lane.open_end).collect();
        let stamped = encode_with_open_ends(&NO_STAMP, &self.stored, open_ends);
        state.put(self.store, Blob::from_slice(LANES_KEY), Some(stamped.into()))
    }

    /// Takes from the settings which applications to wait for.
    pub fn adopt_neighbours(&mut self, channel: &Channel, shared: Shared<'_>) {
        self.is_strict = channel.is_strict(shared);
        self.has_append_time = shared.settings.append_time_topics.contains(&channel.topic);
        self.writers = if self.has_append_time {
            self.stored.tasks.clear();
            BTreeSet::new()
        } else if self.is_external {
            let writers = shared.settings.neighbours.writers.get(&*shared.layout.names[channel.topic]);
            writers.into_iter().flatten().map(|application| writer_id(application)).collect()
        } else {
            BTreeSet::from([writer_id(&shared.settings.application)])
        };
        self.update_awaited();
    }

    /// Whether the input's first record is the next one, without being buffered.
    #[inline]
    pub fn is_bypassed(&self, records: &Input) -> bool {
        records.front().is_some_and(|record| record.offset < self.bypass_end && self.may_bypass(record))
    }

    /// A record that is ahead of the wall clock has no time to order it by. Only its lane can hold back the task's
    /// other inputs until its successor arrives.
    #[inline]
    fn may_bypass(&self, record: &Fetched) -> bool {
        self.is_only_source || self.has_append_time || record.timestamp <= self.time_max
    }

    /// Finds the successors of the lanes' first records that are beyond `time_max`. It precedes each choice.
    #[inline]
    pub fn look_ahead(&mut self, time_max: i64, state: &State) -> Result<()> {
        self.time_max = time_max;
        if !self.may_have_outliers {
            return Ok(());
        }

        for lane in &mut self.stored.lanes {
            lane.successor_time = None;
            if lane.buffer.head().is_some_and(|record| record.timestamp > time_max) {
                lane.successor_time = lane.buffer.successor_time(time_max, self.store, state)?;
            }
        }
        self.may_have_outliers = !self.is_empty();
        Ok(())
    }

    /// The earliest of the lanes' first records.
    pub fn first(&self) -> Option<Candidate> {
        let heads = self.stored.lanes.iter().enumerate().filter_map(|(place, lane)| Some((place, lane.order_time()?)));
        let (place, time) = heads.min_by_key(|(_, time)| *time)?;
        let offset = self.stored.lanes[place].buffer.head()?.offset;
        Some(Candidate { time, input: self.input, offset, lane: Some(place) })
    }

    /// Whether no lane can still bring a record that comes before this one, which may be of another input.
    pub fn allows(&self, candidate: Candidate) -> bool {
        // What a topic had before its writers began to report is read as it is. It may be all of its retention.
        if candidate.input == self.input && self.is_external && !self.stored.has_reported_records {
            return true;
        }
        self.knows_lanes && self.lane_holding(candidate).is_none()
    }

    /// The partition number of a writing task that holds a record back.
    pub fn lane_holding(&self, candidate: Candidate) -> Option<u32> {
        let needed = candidate.time_needed_of(self.input);
        let is_behind = |lane: &&Lane| lane.time < needed && !(self.is_looked_up && lane.open_end >= Some(needed));
        let holding =
            self.stored.lanes.iter().filter(is_behind).find(|lane| lane.holds_back(candidate, self.time_max))?;
        holding.key.map(|(_, lane)| lane.task)
    }

    pub fn pop(&mut self, lane: usize, state: &mut State) -> Result<Fetched> {
        self.is_changed = true;
        let record = self.stored.lanes[lane].buffer.pop(self.store, state)?;
        self.look_ahead(self.time_max, state)?;
        Ok(record)
    }

    /// Takes in a report or some records. Returns false if it has to wait for a fetch.
    ///
    /// `overdue` is how far the inputs reached one idle time ago.
    pub fn read_on(
        &mut self,
        inputs: &mut [Input],
        overdue: Option<&Arc<Horizon>>,
        shared: Shared<'_>,
        state: &mut State,
        now: Instant,
    ) -> Result<bool> {
        let [records, progress] = inputs.get_disjoint_mut([self.input, self.progress_input]).expect("they differ");
        let has_read = self.apply_reports(records, overdue, now)
            || self.buffer_records(records, progress, shared, state)?
            || self.read_entry(records, progress)
            || self.forget_former_writers(progress);

        self.attribution.note_wait(!has_read && records.front().is_some(), now);
        self.look_ahead(self.time_max, state)?;
        progress.retained = self.attribution.first_unapplied();
        self.is_changed |= has_read;
        Ok(has_read)
    }

    /// The number of records that wait.
    pub fn len(&self) -> u64 {
        self.stored.lanes.iter().map(|lane| lane.buffer.len).sum()
    }

    pub fn is_empty(&self) -> bool {
        self.stored.lanes.iter().all(|lane| lane.buffer.len == 0)
    }

    pub fn has_writers(&self) -> bool {
        !self.writers.is_empty()
    }

    /// The time of the fastest lane, unless no writer is left. A lane does not count beyond a result that another lane
    /// of its writer holds.
    pub fn highest_time(&self) -> Option<i64> {
        self.awaited().next()?;
        let time_of_writer = |lanes: &[Lane]| {
            let held = lanes.iter().filter(|lane| lane.is_held && lane.is_awaited).map(|lane| lane.time).min();
            held.or_else(|| lanes.iter().map(|lane| lane.time).max())
        };
        self.stored.lanes.chunk_by(|one, next| one.writer() == next.writer()).filter_map(time_of_writer).max()
    }

    /// The time of the slowest lane, if any counts. `idle_time` gives the time that an idle lane follows.
    pub fn lowest_time(&self, idle_time: impl Fn(&Horizon) -> i64) -> Option<i64> {
        if !self.knows_lanes {
            return Some(-1);
        }
        self.stored.lanes.iter().filter_map(|lane| lane.next_time(&idle_time, self.time_max)).min()
    }

    /// If its records are final results: the earliest end of a window whose result is yet to be taken.
    pub fn open_end(&self) -> Option<i64> {
        let highest = self.awaited().filter_map(|lane| lane.open_end).max().filter(|_| self.knows_lanes)?;
        Some(self.stored.lanes.iter().filter_map(Lane::next_window_end).fold(highest, i64::min))
    }

    /// The time of the slowest lane with a hold.
    pub fn earliest_hold(&self) -> Option<i64> {
        self.awaited().filter(|lane| lane.has_hold()).map(|lane| lane.time).min()
    }

    /// The time in the writers' sources that releases all holds.
    pub fn held_until(&self) -> Option<i64> {
        self.awaited().filter(|lane| lane.has_hold()).filter_map(|lane| lane.held_until).max()
    }

    pub fn have_writers_caught_up(&self) -> bool {
        self.awaited().all(|lane| lane.caught_up.is_some())
    }

    /// Waives the holds of a writer whose tasks are all idle, once another writer or input is beyond their release.
    pub fn review_holds(&mut self, other_inputs_time: Option<i64>, idle: Duration, now: Instant) {
        let fastest = self.highest_time().max(other_inputs_time);
        for lanes in self.stored.lanes.chunk_by_mut(|one, next| one.writer() == next.writer()) {
            let awaited = || lanes.iter().filter(|lane| lane.is_awaited);
            let releases = || awaited().filter_map(|lane| lane.held_until);
            // A task that is far behind its peers is about to adopt their time.
            let is_settled = awaited().map(|lane| lane.time).max() <= releases().min();
            let is_idle = awaited().all(|lane| lane.unchanged_for(idle, now).is_some());

            let is_waived = !self.is_strict || is_idle && is_settled && fastest > releases().max();
            for lane in lanes {
                lane.set_waived(is_waived);
            }
        }
    }

    /// The positions of all writers, if they have caught up and none of their records is left.
    pub fn caught_up(&self) -> Option<Vec<&Positions>> {
        if !self.knows_lanes || !self.is_empty() {
            return None;
        }
        self.awaited().map(|lane| lane.caught_up.as_ref()).collect()
    }

    /// Whether nothing waits, and every lane was found idle at a horizon that passes a test.
    pub fn is_idle(&self, is_recent: impl Fn(&Horizon) -> bool) -> bool {
        self.knows_lanes && self.is_empty() && self.awaited().all(|lane| lane.idle_horizon().is_some_and(&is_recent))
    }

    /// Adds the topics whose ends could let records pass that the last probe has not. Returns whether it needs one.
    pub fn add_topics_to_probe(
        &self,
        inputs: &[Input],
        is_recent: impl Fn(&Horizon) -> bool,
        (now, idle): (Instant, Duration),
        topics: &mut BTreeSet<String>,
    ) -> bool {
        let mut is_needed = false;
        for lane in self.awaited().filter(|lane| !lane.idle_horizon().is_some_and(&is_recent)) {
            if let Some(positions) = lane.unchanged_for(idle, now) {
                topics.extend(positions.topics().map(str::to_owned));
                is_needed = true;
            }
        }
        if self.attribution.has_waited(self.report_timeout(), now) {
            topics.insert(inputs[self.progress_input].partition.topic.clone());
            is_needed = true;
        }
        is_needed
    }

    /// Takes the ends that the brokers have given after a horizon.
    pub fn handle_log_ends(&mut self, inputs: &[Input], ends: &LogEnds, horizon: &Arc<Horizon>, shared: Shared<'_>) {
        let idle = shared.settings.partition_idle.unwrap_or_default();
        for lane in &mut self.stored.lanes {
            let Some(positions) = lane.unchanged_for(idle, horizon.at) else { continue };
            if positions.topics().all(|topic| ends.0.contains_key(topic)) {
                let is_at_end =
                    if shared.settings.has(Bug::IdleUnverified) { Some(true) } else { positions.are_at(ends) };
                lane.handle_probe(is_at_end, horizon);
            }
        }

        let progress = &inputs[self.progress_input].partition;
        if self.attribution.has_waited(self.report_timeout(), horizon.at)
            && let Some(progress_end) = ends.of(&progress.topic, Some(progress.index.0))
        {
            self.attribution.bound_reports(horizon.fetched[self.input], progress_end);
        }
    }

    pub fn check(&self) {
        assert!(self.stored.lanes.is_sorted_by(|one, next| one.key < next.key), "lanes are sorted and distinct");
        for lane in &self.stored.lanes {
            lane.buffer.check();
            let head_time = lane.buffer.head().map_or(-1, |record| record.timestamp.min(TIME_MAX));
            assert!(head_time <= lane.time || self.may_have_outliers, "a lane's time covers its records");
        }
    }

    fn apply_reports(&mut self, records: &Input, overdue: Option<&Arc<Horizon>>, now: Instant) -> bool {
        let Some((writer, reports)) = self.attribution.take_covered(records.next_offset()) else { return false };
        let overdue = overdue.filter(|_| !self.is_strict);
        for report in reports {
            self.lane_mut(Some((writer, report.lane))).apply(report, overdue, now);
        }
        true
    }

    /// Moves the first fetched records into their lane, if it is known.
    fn buffer_records(
        &mut self,
        records: &mut Input,
        progress: &Input,
        shared: Shared<'_>,
        state: &mut State,
    ) -> Result<bool> {
        let Some(first) = records.front() else { return Ok(false) };
        if self.has_append_time && self.is_empty() {
            self.bypass_end = i64::MAX;
            return Ok(true);
        }
        let Some((mut key, end)) = self.attribution.find(first.offset, progress.next_offset()) else {
            return Ok(false);
        };
        if let Some((_, lane)) = &mut key {
            lane.is_overtaken &= self.is_strict;
            self.stored.has_reported_records = true;
        }

        if self.knows_lanes
            && key.is_some()
            && self.stored.lanes.len() == 1
            && self.is_empty()
            && self.may_bypass(first)
        {
            self.bypass_end = end;
            return Ok(true);
        }
        self.bypass_end = 0;

        // Each lane of each task keeps one chunk in memory.
        let lanes = self.stored.lanes.len().max(1) * shared.layout.partitions[records.topic] as usize;
        let chunk_bytes = (shared.settings.memory_bytes / 32 / lanes).clamp(CHUNK_BYTES_MIN, CHUNK_BYTES_MAX / 2);
        let Self { store, time_max, .. } = *self;
        let lane = self.lane_mut(key);

        let mut encoded = Vec::with_capacity(2 * chunk_bytes);
        let mut count = 0;
        let mut has_outliers = false;
        while encoded.len() < chunk_bytes && records.front().is_some_and(|record| record.offset < end) {
            let record = records.pop();
            buffer::encode(&record, &mut encoded);
            if record.timestamp <= time_max {
                lane.time = lane.time.max(record.timestamp.min(TIME_MAX));
            } else {
                has_outliers = true;
            }
            count += 1;
        }
        lane.buffer.push(encoded.chunks(CHUNK_BYTES_MAX.min(shared.settings.record_bytes_max)), count, store, state)?;
        self.may_have_outliers |= has_outliers;
        Ok(true)
    }

    /// Reads a record of the progress topic, unless the reports so far only wait for their records.
    fn read_entry(&mut self, records: &Input, progress: &mut Input) -> bool {
        if progress.front().is_none() || records.front().is_none() && self.attribution.first_unapplied().is_some() {
            return false;
        }
        let record = progress.pop();
        let entry = record.value.as_deref().and_then(Entry::decode);
        if let Some(entry) = entry.filter(|entry| entry.topic == self.attribution.topic && !self.has_append_time) {
            self.add_lanes(&entry);
            self.attribution.add(record.offset, entry, records.next_offset());
        }
        true
    }

    /// A writer's first entry makes the reader wait for all its tasks.
    fn add_lanes(&mut self, entry: &Entry) {
        let has_overtaken = entry.reports.iter().any(|(report, _)| report.lane.is_overtaken);
        for task in 0..entry.tasks {
            self.lane_mut(Some((entry.writer, LaneId { task, is_overtaken: false })));
            if has_overtaken {
                self.lane_mut(Some((entry.writer, LaneId { task, is_overtaken: true })));
            }
        }
        if !has_overtaken {
            let is_overtaken = |(writer, id): (u32, LaneId)| writer == entry.writer && id.is_overtaken;
            self.stored.lanes.retain(|lane| lane.buffer.len > 0 || !lane.key.is_some_and(is_overtaken));
        }
        self.stored.tasks.insert(entry.writer, entry.tasks);
        self.update_awaited();
    }

    /// An application that no longer writes the topic counts only until its last report is read.
    fn forget_former_writers(&mut self, progress: &Input) -> bool {
        let has_former = self.stored.tasks.keys().any(|writer| !self.writers.contains(writer));
        if !has_former || !progress.is_drained() || self.attribution.first_unapplied().is_some() {
            return false;
        }
        self.stored.tasks.retain(|writer, _| self.writers.contains(writer));
        self.update_awaited();
        true
    }

    fn update_awaited(&mut self) {
        self.bypass_end = 0;

        // A new writer may report before this reader learns of it, so its lanes stay when it is taken for a former one.
        for (writer, id) in self.stored.lanes.iter().rev().filter_map(|lane| lane.key) {
            if self.writers.contains(&writer) {
                self.stored.tasks.entry(writer).or_insert(id.task + 1);
            }
        }
        for lane in &mut self.stored.lanes {
            lane.is_awaited = lane.key.is_some_and(|(writer, id)| {
                let exists = self.stored.tasks.get(&writer).is_some_and(|tasks| id.task < *tasks);
                exists && (self.is_strict || !id.is_overtaken)
            });
        }
        self.knows_lanes = self.writers.iter().all(|writer| self.stored.tasks.contains_key(writer));
    }

    fn report_timeout(&self) -> Duration {
        let has_other_producers = self.stored.lanes.first().is_some_and(|lane| lane.key.is_none());
        if self.is_external && has_other_producers {
            Duration::ZERO
        } else if !self.is_external && self.stored.has_reported_records {
            OWN_REPORT_TIMEOUT
        } else {
            REPORT_TIMEOUT
        }
    }

    fn awaited(&self) -> impl Iterator<Item = &Lane> {
        self.stored.lanes.iter().filter(|lane| lane.is_awaited)
    }

    /// Finds a lane, or adds it.
    fn lane_mut(&mut self, key: LaneKey) -> &mut Lane {
        let Stored { lanes, buffers_made, .. } = &mut self.stored;
        let place = lanes.binary_search_by_key(&key, |lane| lane.key).unwrap_or_else(|place| {
            *buffers_made += 1;
            lanes.insert(place, Lane::new(key, *buffers_made));
            place
        });
        &mut lanes[place]
    }
}
