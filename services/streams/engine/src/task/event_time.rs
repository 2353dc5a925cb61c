//! How far event time has got at each operator of a task, so that windows close without a record.
//!
//! A *channel* is a topic whose writing tasks report their event time in a companion progress topic. An *outlet* is a
//! task's writing end of one. A *merge* orders the records of one input partition by time across the tasks that wrote
//! them. A *lineage* sums up what is upstream of an operator: its source topics, and the stores that delay results.
//!
//! A *horizon* is a snapshot of the offsets and timestamps that the reading task's inputs had reached. A *probe* asks
//! the brokers for high watermarks, to confirm that a partition has not grown. A *confirmation* tracks whether the
//! brokers have confirmed the end of an input without a progress topic.

mod holds;
mod idleness;
mod reporting;
mod settling;

use std::collections::VecDeque;
use std::sync::Arc;

use highwater_base::time::{Instant, Now};

use self::holds::Following;
use self::settling::Settling;
use super::{Input, Task};
use crate::context::{Context, Output, Shared};
use crate::layout::TaskId;
use crate::progress::{Candidate, Channel, Confirmation, Horizon, Lineage, Merge, Outlet, Throttle};
use crate::state::State;
use crate::topology::NodeId;
use crate::{Bug, Result};

#[derive(Default)]
pub(super) struct EventTime {
    outlets: Vec<Outlet>,
    /// One for each source without a progress topic, if its order against another source matters.
    pub confirmations: Vec<Confirmation>,
    /// The operators whose clocks follow the progress of the inputs, each with the time that it was last given.
    clocks: Vec<(NodeId, i64)>,
    /// Whether a record has been ahead of the wall clock. Time may then advance without a record in any task.
    pub has_outliers: bool,
    /// The record that waits, and the place of the input that holds it back.
    pub held: Option<(Candidate, usize)>,
    /// Where the inputs were when the probe in flight began.
    probed: Option<Arc<Horizon>>,
    /// Where they were during the last idle time, and before it.
    recent: VecDeque<Arc<Horizon>>,
    pub overdue: Option<Arc<Horizon>>,
    /// `None` if no reader buffers what the task writes ahead of its peers.
    throttle: Option<Throttle>,
    following: Following,
    pub settling: Settling,
    /// The stream time with which the task has started. Its last report may have been held below that.
    restored_time: i64,
    /// The highest time of a commit.
    committed_time: i64,
    /// What the last commit has told the peers.
    pace: Option<i64>,
    /// When the reports were last worked out, and how many inputs were drained. `None` after anything else has changed.
    reviewed: Option<(Instant, usize)>,
}

impl EventTime {
    pub fn new(id: TaskId, restored_time: i64, shared: Shared<'_>, now: Instant) -> Self {
        let is_written = |channel: &Channel| channel.writer.as_ref().is_some_and(|(part, _)| *part == id.part);
        let channels = shared.graph.channels.iter().enumerate().filter(|(_, channel)| is_written(channel));
        let outlets = channels.map(|(channel, _)| Outlet::new(channel, id.partition, shared, now)).collect();
        Self { outlets, restored_time, committed_time: -1, ..Self::default() }
    }

    /// Notes what a step has added to the output, from the index `first` on.
    #[inline]
    pub fn note_records(&mut self, first: usize, shared: Shared<'_>, out: &mut Output, now: Now) {
        if first == out.records.len() {
            return out.overtaken.clear();
        }
        for outlet in &mut self.outlets {
            let bytes = outlet.note_records(first, shared, out, now);
            if let Some(throttle) = &mut self.throttle {
                throttle.note_written(bytes);
            }
        }
        out.overtaken.clear();
    }

    pub fn is_throttled(&self) -> bool {
        self.throttle.as_ref().is_some_and(Throttle::must_wait)
    }
}

impl Task {
    /// Makes the task go by the progress of its writers. The test driver does without, since its tasks keep in step.
    pub fn follow_progress(&mut self, shared: Shared<'_>, state: &State, now: Now) -> Result<()> {
        let load = |channel| Merge::load(channel, &self.inputs, shared, state, now);
        self.merges = channels_of(&self.inputs, shared).map(load).collect::<Result<_>>()?;
        self.adopt_neighbours(shared);

        let topics = shared.graph.ordered_topics();
        let ordered: Vec<_> =
            (0..self.inputs.len()).filter(|place| topics.contains(&self.inputs[*place].topic)).collect();
        let waits = shared.settings.task_idle.and(shared.settings.partition_idle).is_some();
        if ordered.len() > 1 && waits && !shared.settings.has(Bug::NoIdling) {
            let direct = ordered.into_iter().filter(|place| self.merge_of(*place).is_none());
            self.event_time.confirmations = direct.map(Confirmation::new).collect();
        }
        Ok(())
    }

    /// Lets the windows behind a channel close by its progress. With one partition only records close them, as in
    /// Kafka Streams. Results that readers wait for follow the time of the inputs too.
    pub fn start_clocks(&mut self, shared: Shared<'_>) {
        let graph = shared.graph;
        let follows_progress = |node: &&NodeId| {
            let lineage = &graph.lineages[**node];
            let mut channels =
                channels_of(&self.inputs, shared).filter(|channel| lineage.sources.contains(&channel.topic));
            let operator = &graph.nodes[**node];
            let is_awaited =
                operator.timing.holds.is_some_and(|store| self.event_time.following.stores.contains(&store));
            let has_progress = self.event_time.has_outliers
                || graph.delay_ms > 0
                || channels.any(|channel| channel.is_parallel(shared));
            is_awaited || operator.has_clock() && !lineage.is_retimed && has_progress
        };
        let nodes = graph.parts[self.id.part].nodes.iter().filter(follows_progress);
        self.event_time.clocks = nodes.map(|node| (*node, -1)).collect();
    }

    /// Lets the time of its inputs close windows from now on, since it may advance without a record that reaches them.
    pub fn expect_outliers(&mut self, shared: Shared<'_>) {
        if !std::mem::replace(&mut self.event_time.has_outliers, true) {
            self.start_clocks(shared);
        }
    }

    /// Follows a record that was ahead of the wall clock.
    #[cold]
    pub(super) fn note_ahead(&mut self, time: i64, cx: &mut Context<'_>) {
        self.expect_outliers(cx.shared);
        if self.has_retimed_clock || !self.event_time.clocks.is_empty() {
            cx.out.ahead = Some(time);
        }
    }

    /// Follows a change of the applications that write its inputs or read its outputs.
    pub fn adopt_neighbours(&mut self, shared: Shared<'_>) {
        for (merge, channel) in self.merges.iter_mut().zip(channels_of(&self.inputs, shared)) {
            merge.adopt_neighbours(channel, shared);
        }
        self.event_time.reviewed = None;
        self.event_time.following.stores = self.awaited_stores(shared);
        self.start_clocks(shared);

        let tasks = shared.layout.tasks_of(shared.graph, &shared.graph.parts[self.id.part]) as usize;
        let is_buffered =
            self.written_channels(shared).any(|channel| channel.reader.is_some() || channel.is_strict(shared));
        let has_throttle = is_buffered && tasks > 1 && shared.settings.partition_idle.is_some();
        self.event_time.throttle = has_throttle.then(|| Throttle::new(shared.settings.memory_bytes / tasks));
    }

    /// Finds an operator whose clock is behind the progress of its inputs, and the time to advance it to.
    pub(super) fn take_due_clock(&mut self, shared: Shared<'_>, state: &mut State) -> Result<Option<(NodeId, i64)>> {
        let Some((place, time)) = self.due_clock(shared, state)? else { return Ok(None) };
        self.event_time.clocks[place].1 = time;
        Ok(Some(self.event_time.clocks[place]))
    }

    /// The records that it has read, and that wait for a slower writer.
    pub fn held_records(&self) -> u64 {
        self.merges.iter().map(Merge::len).sum()
    }

    /// Whether it cannot go on before another task has, or before another input is fetched.
    pub fn is_blocked(&self) -> bool {
        let is_missing = |input: &Input| input.buffered() == 0 && !input.is_drained();
        self.event_time.held.is_some() || self.event_time.is_throttled() || self.inputs.iter().any(is_missing)
    }

    /// Whether a record waits only until a probe has confirmed the end of another input.
    pub fn awaits_confirmation(&self) -> bool {
        self.event_time.held.is_some_and(|(_, input)| self.merge_of(input).is_none())
    }

    /// Says which other task it waits for, if any.
    pub fn awaited_task(&self) -> Option<String> {
        if self.event_time.is_throttled() {
            return Some("it is far ahead of another partition, and waits for it".to_owned());
        }
        let (candidate, place) = self.event_time.held?;
        let topic = &self.inputs[place].partition.topic;
        let Some(merge) = self.merge_of(place) else {
            return Some(format!(
                "it waits for the end of {topic}, which has an open transaction or no reachable leader"
            ));
        };
        if merge.earliest_hold().is_some_and(|time| time < candidate.time) && merge.have_writers_caught_up() {
            return Some(format!("it waits for earlier results in {topic}, whose windows close with later records"));
        }
        Some(match merge.lane_holding(candidate) {
            Some(task) => format!(
                "it waits until the task that writes {topic} from partition {task} reaches the timestamp {}, or is idle",
                candidate.time
            ),
            None => format!("it waits until all writers of {topic} have started"),
        })
    }

    /// The place of a clock that is behind the progress of its inputs, and that progress.
    pub(super) fn due_clock(&self, shared: Shared<'_>, state: &mut State) -> Result<Option<(usize, i64)>> {
        for (place, (node, given)) in self.event_time.clocks.iter().enumerate() {
            let time = self.time_behind(&shared.graph.lineages[*node], state)?;
            if time > *given {
                return Ok(Some((place, time)));
            }
        }
        Ok(None)
    }

    /// The time that an idle partition follows for the sake of an input.
    fn highest_time(&self, input: usize) -> i64 {
        let of_writers = self.merge_of(input).and_then(Merge::highest_time);
        of_writers.unwrap_or_else(|| self.inputs[input].next_time())
    }

    /// The time of the inputs of a lineage, but not beyond a result that one of its operators holds or may yet start.
    fn time_behind(&self, lineage: &Lineage, state: &mut State) -> Result<i64> {
        let reached = self.input_time(lineage).min(self.calls.earliest_time());
        let delayed = lineage.holds.iter().fold(reached, |time, _| state.delayed(time));
        let mut time = delayed.saturating_sub(lineage.grace).max(-1);
        for store in &lineage.holds {
            time = state.oldest(*store, time, 1)?.first().map_or(time, |entry| entry.time);
        }
        Ok(time)
    }

    /// The time of the slowest input of a lineage that the task waits for, or else that of the fastest.
    fn input_time(&self, lineage: &Lineage) -> i64 {
        let inputs = || self.inputs_of(lineage);
        let idle_time = |horizon: &Horizon| inputs().map(|(place, _)| horizon.times[place]).max().unwrap_or(-1);
        let awaited_time = |(place, input): (usize, &Input)| {
            let merge = self.merge_of(place).filter(|merge| !merge.is_bypassed(input));
            if let Some(lowest) = merge.and_then(|merge| merge.lowest_time(idle_time)) {
                return Some(lowest);
            }
            if !input.is_drained() {
                return Some(input.next_time());
            }
            let confirmation = self.event_time.confirmations.iter().find(|confirmation| confirmation.input == place)?;
            let followed =
                confirmation.horizon(input).map(|horizon| idle_time(horizon).max(self.restored_time(lineage)));
            Some(input.time.max(followed.unwrap_or(-1)))
        };
        let fastest = || inputs().map(|(_, input)| input.time).fold(self.restored_time(lineage), i64::max);
        let adopted = self.event_time.following.adopted.filter(|_| self.has_all_sources(lineage));
        inputs().filter_map(awaited_time).min().unwrap_or_else(fastest).max(adopted.unwrap_or(i64::MIN))
    }

    /// The time that the fastest input of a lineage had before the task started, or -1 if another input may have set it.
    fn restored_time(&self, lineage: &Lineage) -> i64 {
        if self.has_all_sources(lineage) { self.event_time.restored_time } else { -1 }
    }

    fn has_all_sources(&self, lineage: &Lineage) -> bool {
        self.inputs.iter().filter(|input| input.source.is_some()).all(|input| lineage.sources.contains(&input.topic))
    }

    fn inputs_of<'a>(&'a self, lineage: &'a Lineage) -> impl Iterator<Item = (usize, &'a Input)> {
        self.inputs.iter().enumerate().filter(|(_, input)| lineage.sources.contains(&input.topic))
    }

    fn merge_of(&self, input: usize) -> Option<&Merge> {
        self.merges.iter().find(|merge| merge.input == input)
    }

    fn written_channels<'a>(&'a self, shared: Shared<'a>) -> impl Iterator<Item = &'a Channel> {
        self.event_time.outlets.iter().map(move |outlet| &shared.graph.channels[outlet.channel])
    }
}

/// The channels among a task's inputs.
fn channels_of<'a>(inputs: &'a [Input], shared: Shared<'a>) -> impl Iterator<Item = &'a Channel> {
    shared.graph.channels.iter().filter(|channel| inputs.iter().any(|input| input.topic == channel.topic))
}
