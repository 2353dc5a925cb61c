//! One partition number of one sub-topology: which record comes next, and what happens if it fails.
//!
//! A *step* is one unit of work: a record, a punctuation, the result of an asynchronous call, or closing some windows.
//! A *tick* is a record that an idle task writes to a topic of its own, to advance its stream time. A *merge* orders
//! the records of one input partition by time across the tasks that wrote them.
//!
//! Invariants:
//! * Between two steps, the positions, the stream time and the state are a whole, and can be committed once the
//!   caches are flushed.
//! * Given the same records in its inputs, a task takes the same steps wherever it was interrupted, apart from flushes.
//! * A record that is skipped leaves no change in the state and no output.

mod calls;
mod event_time;
mod input;
mod key_types;
mod order;
mod outliers;
mod partitioners;
mod queue;
mod repairs;
#[cfg(test)]
mod tests;
mod timers;

use std::collections::BTreeMap;

use highwater_base::time::{Instant, Now};
use highwater_client_machine::Client;
use highwater_wire::records::Record as Fetched;

use self::calls::Calls;
use self::event_time::EventTime;
pub(crate) use self::input::Input;
use self::order::Choice;
pub(crate) use self::partitioners::{KeyHomes, Placement};
pub(crate) use self::queue::memory_of;
use self::repairs::Sweep;
use self::timers::{Tick, parse_tick};
use crate::checkpoint::Checkpoint;
use crate::context::{Context, Output, Shared, TIME_MAX};
use crate::layout::TaskId;
use crate::progress::{Candidate, Merge};
use crate::state::State;
use crate::topology::{Decoded, Graph, NodeId, TopicId};
use crate::{Bug, Culprit, Deviations, DropReason, Error, Result, Schedule};

pub(crate) struct Task {
    pub id: TaskId,
    /// The sources, then the progress topics, and the ticks last.
    pub inputs: Vec<Input>,
    /// One for each source with a progress topic.
    merges: Vec<Merge>,
    event_time: EventTime,
    calls: Calls,
    /// The highest timestamp so far, or -1.
    pub stream_time: i64,
    pub deviations: Deviations,
    /// Whether it has taken a step since the last commit began.
    pub is_dirty: bool,
    /// Whether one of those steps has processed a record or closed windows.
    pub has_advanced: bool,
    /// Whether its last attempt has found no step to take.
    pub is_waiting: bool,
    /// The time of a tick that has not reached all operators yet.
    unfinished_tick: Option<i64>,
    /// Whether an operator may have windows left to close.
    has_backlog: bool,
    /// Whether one of its inputs is a captured table.
    follows_repairs: bool,
    sweep: Option<Sweep>,
    /// Since when it has waited for an input that is at its end.
    waiting_since: Option<Instant>,
    /// When it last had a record or a tick.
    active_at: Instant,
    /// When each operator with a schedule by the wall clock is due.
    punctuations: Vec<(NodeId, Instant)>,
    /// Whether any operator has a schedule, by either clock.
    has_schedules: bool,
    /// Whether an operator with a clock gets timestamps that a processor has chosen, which may be in the future.
    has_retimed_clock: bool,
    /// Whether the keys in its stores were compared with their types.
    are_keys_checked: bool,
    /// See [`take_new_placements`](Self::take_new_placements).
    are_placements_compared: bool,
}

impl Task {
    pub fn new(shared: Shared<'_>, id: TaskId, positions: &BTreeMap<TopicId, i64>, stream_time: i64, now: Now) -> Self {
        let graph = shared.graph;
        let part = &graph.parts[id.part];
        let input = |topic| Input::new(shared, id, topic, positions.get(&topic).copied());
        let scheduled = |node: &NodeId| match graph.nodes[*node].punctuation {
            Some((Schedule::WallClock(interval), _)) => Some((*node, now.mono + interval)),
            Some((Schedule::StreamTime(_), _)) | None => None,
        };

        Self {
            id,
            inputs: shared.layout.inputs(graph, id).map(input).collect(),
            merges: Vec::new(),
            event_time: EventTime::new(id, stream_time, shared, now.mono),
            calls: Calls::new(graph, part),
            stream_time,
            deviations: Deviations::default(),
            is_dirty: false,
            has_advanced: false,
            is_waiting: false,
            are_keys_checked: false,
            are_placements_compared: false,
            unfinished_tick: None,
            has_backlog: true,
            follows_repairs: part
                .nodes
                .iter()
                .any(|node| graph.nodes[*node].source.as_ref().is_some_and(|source| source.find_repair.is_some())),
            sweep: None,
            waiting_since: None,
            active_at: now.mono,
            punctuations: part.nodes.iter().filter_map(scheduled).collect(),
            has_schedules: part.nodes.iter().any(|node| graph.nodes[*node].punctuation.is_some()),
            has_retimed_clock: part
                .nodes
                .iter()
                .any(|node| graph.nodes[*node].has_clock() && graph.lineages[*node].is_retimed),
        }
    }

    /// Continues with what its last commit knows besides offsets and clocks.
    pub fn resume_from(&mut self, checkpoint: &Checkpoint, shared: Shared<'_>, now: Instant) {
        if !shared.settings.has(Bug::CountsNotRestored) {
            self.deviations.clone_from(&checkpoint.deviations);
        }
        for input in &mut self.inputs {
            if let Some(placement) = &mut input.placement
                && let Some(committed) = checkpoint.placements.get(&input.partition.topic)
            {
                *placement = *committed;
            }
            if let Some(time) = checkpoint.ahead.get(&input.partition.topic) {
                input.outliers.note_ahead(*time, now);
                self.event_time.has_outliers = true;
            }
        }
    }

    /// Takes one step, if one is possible.
    pub fn step(&mut self, shared: Shared<'_>, state: &mut State, out: &mut Output, now: Now) -> Result<bool> {
        // Every commit has the offsets of all inputs.
        if self.inputs.iter().any(|input| input.position.is_none()) {
            return Ok(false);
        }

        if !self.are_keys_checked {
            self.check_key_types(shared, state)?;
            self.are_keys_checked = true;
        }

        state.time_max = if self.has_retimed_clock { i64::MAX } else { shared.settings.time_max(now.wall) };
        state.settled = self.event_time.settling.settled;

        let first_output = out.records.len();
        let has_stepped = self.take_step(shared, state, out, now)?;
        // A failure outside of any record or result, which nothing can skip.
        shared.graph.tally.take_failure()?;
        state.caches.clear_journal();
        self.event_time.note_records(first_output, shared, out, now);
        if !out.calls.is_empty() {
            self.calls.enqueue(state, out)?;
        }
        out.end_step(shared.graph, &mut self.deviations);

        self.is_dirty |= has_stepped;
        self.is_waiting = !has_stepped;
        Ok(has_stepped)
    }

    /// Flushes its caches, which it must before a commit.
    pub fn flush(&mut self, shared: Shared<'_>, state: &mut State, out: &mut Output, now: Now) -> Result<()> {
        let first_output = out.records.len();
        self.flush_caches(&mut self.context(shared, state, out))?;
        shared.graph.tally.take_failure()?;
        self.event_time.note_records(first_output, shared, out, now);
        out.end_step(shared.graph, &mut self.deviations);
        Ok(())
    }

    /// When a step becomes possible without new records.
    pub fn poll_timeout(&self, shared: Shared<'_>) -> Option<Instant> {
        if self.inputs.iter().any(|input| input.position.is_none()) {
            return None;
        }
        let for_calls = self.calls.wake_at.filter(|_| !self.calls.is_empty());
        if self.calls.is_full() {
            return for_calls;
        }

        let is_free = self.calls.is_empty() && self.event_time.held.is_none() && !self.event_time.is_throttled();
        let waiting = self.waiting_since.zip(shared.settings.task_idle).map(|(since, idle)| since + idle);
        let ticking = self.tick_at(shared).filter(|at| self.is_drained() && self.are_writers_idle(*at));
        let for_inputs = waiting.into_iter().chain(ticking).filter(|_| is_free);
        self.punctuations.iter().map(|(_, at)| *at).chain(for_inputs).chain(for_calls).min()
    }

    /// Whether it has processed all input, and no other task is about to write more.
    pub fn is_drained(&self) -> bool {
        !self.has_unfinished_work() && self.inputs.iter().all(Input::is_drained) && self.are_writers_idle(Instant(0))
    }

    /// Takes from the client how much each input has left on the brokers.
    pub fn note_lags(&mut self, client: &Client) {
        for input in &mut self.inputs {
            input.lag = client.lag(&input.partition);
        }
    }

    /// Whether the input that it has taken has results that are yet to be emitted.
    pub fn has_unfinished_work(&self) -> bool {
        self.has_backlog || self.sweep.is_some() || self.unfinished_tick.is_some() || !self.calls.is_empty()
    }

    /// The offsets that it has yet to process.
    pub fn lag(&self, client: &Client) -> u64 {
        let lag = |input: &Input| input.buffered() as u64 + client.lag(&input.partition).unwrap_or(0);
        let unread: u64 = self.inputs.iter().filter(|input| !input.is_progress).map(lag).sum();
        unread + self.held_records() + self.records_in_calls()
    }

    /// The memory of the fetched records that it is likely to get through before it needs another fetch.
    pub fn ready_bytes(&self) -> usize {
        if self.event_time.held.is_some() || self.event_time.is_throttled() {
            return 0;
        }
        let unfinished = self.inputs.iter().filter(|input| input.source.is_some() && !input.is_drained());
        unfinished.map(Input::bytes).min().unwrap_or(0)
    }

    /// The records in its asynchronous operators.
    pub fn records_in_calls(&self) -> u64 {
        self.calls.len() as u64
    }

    /// Says which asynchronous call it waits for, if any.
    pub fn awaited_call(&self, graph: &Graph) -> Option<String> {
        self.calls.describe_wait(graph)
    }

    /// Asserts what holds between two steps.
    pub fn check(&self) {
        assert!((-1..=TIME_MAX).contains(&self.stream_time), "stream time is a valid timestamp, or -1");
        assert!(self.is_dirty || !self.has_advanced, "progress is committed");

        self.calls.check();
        for input in &self.inputs {
            input.check();
        }
        for merge in &self.merges {
            merge.check();
        }
    }

    /// Work that has begun comes before new input.
    fn take_step(&mut self, shared: Shared<'_>, state: &mut State, out: &mut Output, now: Now) -> Result<bool> {
        if state.caches.is_flush_due() && !self.has_backlog {
            self.flush_caches(&mut self.context(shared, state, out))?;
            return Ok(true);
        }
        if !self.calls.is_empty() {
            if self.finish_call(self.context(shared, state, out), now.mono)? {
                return Ok(true);
            }
            if self.calls.is_full() {
                return Ok(false);
            }
        }

        let mut cx = self.context(shared, state, out);
        if self.has_backlog {
            self.close_backlog(&mut cx)?;
        } else if self.sweep.is_some() {
            self.continue_sweep(&mut cx)?;
        } else if let Some(due) = self.punctuations.iter().position(|(_, at)| *at <= now.mono) {
            self.punctuate_by_clock(due, &mut cx, now)?;
        } else if let Some(time) = self.unfinished_tick {
            if !self.calls.is_empty() {
                return Ok(false);
            }
            self.apply_tick(&mut cx, time)?;
        } else {
            return self.take_input(&mut cx, now);
        }
        Ok(true)
    }

    /// Starts asynchronous calls, and forwards a result if one is due.
    fn finish_call(&mut self, cx: Context<'_>, now: Instant) -> Result<bool> {
        self.calls.start(&cx, now)?;
        if self.has_backlog && !self.calls.is_full() {
            return Ok(false);
        }

        let Some(finished) = self.calls.take_finished(cx.state, now)? else { return Ok(false) };
        self.has_backlog |= finished.forward(cx)?;
        self.has_advanced = true;
        self.active_at = now;
        Ok(true)
    }

    #[inline(always)]
    fn take_input(&mut self, cx: &mut Context<'_>, now: Now) -> Result<bool> {
        if self.event_time.is_throttled() {
            return Ok(false);
        }
        match self.choose(cx.shared, cx.state, now)? {
            Choice::Record(chosen) if self.would_overtake_calls(chosen, cx.shared.graph) => return Ok(false),
            Choice::Record(chosen) if self.stops_before(chosen, cx) => return Ok(false),
            Choice::Record(chosen) if self.follows_repairs && self.maybe_begin_sweep(cx.shared, Some(chosen))? => {
                return Ok(self.sweep.is_some());
            }
            Choice::Tick if !self.calls.is_empty() => return Ok(false),
            // Cached records would be late if time passed them.
            Choice::Tick if !cx.state.caches.is_empty() => self.flush_caches(cx)?,
            Choice::Wait if !cx.state.caches.is_empty() => {
                let is_tick_due = self.tick_at(cx.shared).is_some_and(|at| at <= now.mono);
                if !is_tick_due && self.due_clock(cx.shared, cx.state)?.is_none() {
                    return Ok(false);
                }
                self.flush_caches(cx)?;
            }
            Choice::Record(chosen) => {
                self.active_at = now.mono;
                self.take_record(chosen, cx, now)?;
                self.has_advanced = true;
            }
            Choice::Tick => {
                self.active_at = now.mono;
                self.read_tick(cx)?;
            }
            Choice::Buffered => cx.state.unmark(),
            Choice::Wait => match self.take_due_clock(cx.shared, cx.state)? {
                Some((node, time)) => self.follow_clock(node, cx, time)?,
                None => return self.maybe_tick(cx, now),
            },
        }
        Ok(true)
    }

    fn flush_caches(&mut self, cx: &mut Context<'_>) -> Result<()> {
        cx.has_backlog = self.has_backlog;
        cx.flush_caches()?;
        self.has_backlog = cx.has_backlog;
        Ok(())
    }

    /// Whether a record has failed in an earlier attempt. If so, the member is asked to stop.
    #[inline]
    fn stops_before(&self, chosen: Candidate, cx: &mut Context<'_>) -> bool {
        let topic = &self.inputs[chosen.input].partition.topic;
        let is_about_record = |error: &&Error| match error.culprit() {
            Some(Culprit::Record(place)) => place.is_at(topic, self.id.partition, chosen.offset),
            Some(Culprit::Result) | None => false,
        };
        let Some(error) = cx.out.failures.iter().find(is_about_record).cloned() else { return false };
        cx.out.reached_failure.get_or_insert(error);
        true
    }

    /// Whether a record, or a punctuation that it causes, could reach an operator before an earlier record's result.
    fn would_overtake_calls(&self, chosen: Candidate, graph: &Graph) -> bool {
        if self.calls.is_empty() {
            return false;
        }
        self.inputs[chosen.input].source.is_some_and(|source| self.calls.is_bypassed_by(source))
            || self.due_punctuations(graph, chosen.time).next().is_some()
    }

    /// Removes the chosen record from its input or its lane, and processes it.
    #[inline(always)]
    fn take_record(&mut self, chosen: Candidate, cx: &mut Context<'_>, now: Now) -> Result<()> {
        let input = &mut self.inputs[chosen.input];
        let Some(lane) = chosen.lane else {
            let decoded = input.take_decoded();
            let record = input.pop();
            return self.process(chosen.input, &record, decoded, cx, now);
        };

        let merge = self.merges.iter_mut().find(|merge| merge.input == chosen.input).expect("it has lanes");
        let record = merge.pop(lane, cx.state)?;
        let decoded = input.decode(&record, cx.shared, now.wall);
        self.process(chosen.input, &record, decoded, cx, now)
    }

    fn process(
        &mut self,
        index: usize,
        record: &Fetched,
        decoded: Result<Decoded>,
        cx: &mut Context<'_>,
        now: Now,
    ) -> Result<()> {
        let mut cx = self.context(cx.shared, cx.state, cx.out);
        let is_late_update = decoded.as_ref().is_ok_and(|(time, _)| self.is_late_update(index, *time, cx.shared));
        let input = &mut self.inputs[index];
        let source = input.source.expect("only a source has candidates");
        cx.origin = Some((input.topic, record));
        cx.out.processed += 1;

        let (time, decoded) = match decoded {
            Ok(decoded) => decoded,
            Err(error) => {
                cx.failure = DropReason::Unreadable;
                return cx.skip_input(source, record, error);
            }
        };

        let time_max = cx.shared.settings.time_max(now.wall);
        if time <= time_max {
            cx.stream_time = self.stream_time.max(time);
        } else {
            cx.state.time_max = time_max;
        }
        if !record.headers.is_empty() {
            cx.headers = record.headers.clone();
        }
        let mut new_key = None;
        let outcome = cx.attempt(record, |cx| {
            if is_late_update {
                cx.drop_as_late(source, time)?;
            }
            (cx.shared.graph.source(source).forward)(cx, source, decoded)?;
            new_key = input.check_key(record.key.as_deref(), cx)?;
            Ok(())
        });
        if let Err(error) = outcome {
            // No clock moves, since the timestamp may be what is wrong with the record.
            cx.stream_time = self.stream_time;
            return cx.skip_input(source, record, error);
        }

        // As in Kafka Streams, every record can cause a punctuation.
        let is_filtered = cx.is_filtered && !self.has_schedules && !cx.shared.settings.filtered_period().is_zero();
        let reached = if is_filtered {
            let input_time = (input.buffered() == 0).then_some(input.time);
            input.outliers.observe_filtered(time, input_time, cx.shared.settings, now).unwrap_or(-1)
        } else {
            input.outliers.observe(time, time_max, now.mono).unwrap_or(-1)
        };
        input.time = input.time.max(reached);
        self.has_backlog = cx.has_backlog;

        if let Some(new_key) = new_key {
            self.keep_key(index, &new_key, &mut cx);
        }
        if time > time_max && !is_filtered {
            self.note_ahead(time, &mut cx);
        }
        self.move_stream_time(&mut cx, reached)
    }

    /// Whether a stream has passed a table's update while that waited behind one with a later timestamp.
    #[inline]
    fn is_late_update(&self, input: usize, time: i64, Shared { graph, settings, .. }: Shared<'_>) -> bool {
        let table = &self.inputs[input];
        table.time - time > settings.time_ahead_max_ms
            && !table.is_stream(graph)
            && self.inputs.iter().any(|other| other.is_stream(graph) && (time..=table.time).contains(&other.time))
    }

    #[inline]
    fn context<'a>(&self, shared: Shared<'a>, state: &'a mut State, out: &'a mut Output) -> Context<'a> {
        Context {
            shared,
            state,
            out,
            partition: self.id.partition,
            stream_time: self.stream_time,
            origin: None,
            headers: Vec::new(),
            has_backlog: false,
            is_filtered: true,
            failure: DropReason::Failed,
        }
    }
}
