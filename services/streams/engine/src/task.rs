//! One partition number of one sub-topology: which record comes next, and what happens if it fails.
//!
//! Invariants:
//! * Between two steps, the positions, the stream time and the state are a whole, and can be committed.
//! * Given the same records in its inputs, a task takes the same steps wherever it was interrupted.
//! * A record that is skipped leaves no change in the state and no output.

mod event_time;
mod input;
mod order;

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use highwater_base::ids::PartitionIndex;
use highwater_base::time::{Instant, Now};
use highwater_client_machine::{Client, OutgoingRecord};
use highwater_wire::records::Record as Fetched;
use serde::{Deserialize, Serialize};

use self::event_time::EventTime;
pub(crate) use self::input::Input;
use self::order::Choice;
use crate::context::{Context, Output, Shared, TIME_MAX};
use crate::error::fail;
use crate::layout::TaskId;
use crate::progress::{Candidate, Merge};
use crate::settings::Policy;
use crate::state::State;
use crate::topology::{NodeId, TopicId};
use crate::{DropReason, Error, ErrorKind, Result, Schedule};

pub(crate) struct Task {
    pub id: TaskId,
    /// The sources, then the progress topics, and the ticks last.
    pub inputs: Vec<Input>,
    /// One for each source with a progress topic.
    merges: Vec<Merge>,
    event_time: EventTime,
    /// The highest timestamp so far, or -1.
    pub stream_time: i64,
    /// Whether it has taken a step since the last commit began.
    pub is_dirty: bool,
    /// Whether an operator may have windows left to close.
    pub has_backlog: bool,
    /// Since when it has waited for an input that is at its end.
    waiting_since: Option<Instant>,
    /// When it last had a record or a tick.
    active_at: Instant,
    /// When each operator with a schedule by the wall clock is due.
    punctuations: Vec<(NodeId, Instant)>,
}

/// Moves stream time forward at a place in the inputs.
#[derive(Default, Serialize, Deserialize)]
struct Tick {
    time: i64,
    positions: BTreeMap<String, i64>,
}

impl Task {
    pub fn new(shared: Shared<'_>, id: TaskId, positions: &BTreeMap<TopicId, i64>, stream_time: i64, now: Now) -> Self {
        let (graph, part) = (shared.graph, &shared.graph.parts[id.part]);
        let input = |topic| Input::new(shared, id, topic, positions.get(&topic).copied());
        let scheduled = |node: &NodeId| match graph.nodes[*node].punctuation {
            Some((Schedule::WallClock(interval), _)) => Some((*node, now.mono + interval)),
            Some((Schedule::StreamTime(_), _)) | None => None,
        };
        Self {
            id,
            inputs: shared.layout.inputs(graph, id).map(input).collect(),
            merges: Vec::new(),
            event_time: EventTime::new(id, shared, now.mono),
            stream_time,
            is_dirty: false,
            has_backlog: true,
            waiting_since: None,
            active_at: now.mono,
            punctuations: part.nodes.iter().filter_map(scheduled).collect(),
        }
    }

    /// Takes one step, if one is possible.
    pub fn step(&mut self, shared: Shared<'_>, state: &mut State, out: &mut Output, now: Now) -> Result<bool> {
        // Every commit has the offsets of all inputs.
        if self.inputs.iter().any(|input| input.position.is_none()) {
            return Ok(false);
        }
        let first_output = out.records.len();
        let has_stepped = self.take_step(shared, state, out, now)?;
        self.event_time.note_records(first_output, shared, out, now.mono);
        self.is_dirty |= has_stepped;
        Ok(has_stepped)
    }

    /// When a step becomes possible without new records.
    pub fn poll_timeout(&self, shared: Shared<'_>) -> Option<Instant> {
        if self.inputs.iter().any(|input| input.position.is_none()) {
            return None;
        }
        let is_free = self.event_time.held.is_none() && !self.event_time.is_throttled();
        let waiting = self.waiting_since.zip(shared.settings.task_idle).map(|(since, idle)| since + idle);
        let ticking = self.tick_at(shared).filter(|at| self.is_drained() && self.are_writers_idle(*at));
        let for_inputs = waiting.into_iter().chain(ticking).filter(|_| is_free);
        self.punctuations.iter().map(|(_, at)| *at).chain(for_inputs).min()
    }

    /// Whether it has processed all input, and no other task is about to write more.
    pub fn is_drained(&self) -> bool {
        !self.has_backlog && self.inputs.iter().all(Input::is_drained) && self.are_writers_idle(Instant(0))
    }

    /// Takes from the client how much each input has left on the brokers.
    pub fn note_lags(&mut self, client: &Client) {
        for input in &mut self.inputs {
            input.lag = client.lag(&input.partition);
        }
    }

    fn take_step(&mut self, shared: Shared<'_>, state: &mut State, out: &mut Output, now: Now) -> Result<bool> {
        let nodes = &shared.graph.parts[self.id.part].nodes;
        if std::mem::take(&mut self.has_backlog) {
            self.advance(nodes, shared, state, out, -1)?;
            return Ok(true);
        }
        if let Some(due) = self.punctuations.iter().position(|(_, at)| *at <= now.mono) {
            self.punctuate_by_clock(due, shared, state, out, now)?;
            return Ok(true);
        }
        if self.event_time.is_throttled() {
            return Ok(false);
        }

        match self.choose(shared, state, now)? {
            Choice::Record(chosen) => {
                self.active_at = now.mono;
                self.process(chosen, shared, state, out, now)?;
            }
            Choice::Tick => {
                self.active_at = now.mono;
                let tick = parse_tick(&self.inputs.last_mut().expect("it has ticks").pop());
                self.advance(nodes, shared, state, out, tick.time)?;
            }
            Choice::Buffered => {}
            Choice::Wait => match self.take_due_clock(shared, state)? {
                Some((node, time)) => self.advance(&[node], shared, state, out, time)?,
                None => return self.maybe_tick(shared, state, out, now),
            },
        }
        Ok(true)
    }

    fn process(
        &mut self,
        chosen: Candidate,
        shared: Shared<'_>,
        state: &mut State,
        out: &mut Output,
        now: Now,
    ) -> Result<()> {
        let (record, head) = self.take(chosen, shared, state, now)?;
        let settings = shared.settings;
        let input = &mut self.inputs[chosen.input];
        let topic = input.topic;
        let source = input.source.expect("only a source has candidates");
        input.time = input.time.max(head.as_ref().map_or(-1, |(time, _)| *time));
        let (before, outputs) = (self.stream_time, out.records.len());
        out.processed += 1;
        if settings.on_failure != Policy::Fail {
            state.mark();
        }
        let mut cx = self.context(shared, state, out);
        (cx.origin, cx.headers) = (Some((topic, &record)), record.headers.clone());
        let (outcome, policy, reason) = match head {
            Ok((time, decoded)) => {
                cx.stream_time = before.max(time);
                let outcome = catching(|| (shared.graph.source(source).forward)(&mut cx, source, decoded));
                (outcome, &settings.on_failure, DropReason::Failed)
            }
            Err(error) => (Err(error), &settings.on_unreadable, DropReason::Unreadable),
        };
        if let Err(error) = outcome {
            let (name, partition) = (&shared.layout.names[topic], self.id.partition);
            let error = error.about(format_args!("the record at offset {} of {name}-{partition}", record.offset));
            if error.kind() != ErrorKind::Record || *policy == Policy::Fail {
                return Err(error);
            }
            if reason == DropReason::Failed {
                cx.state.undo();
                cx.out.records.truncate(outputs);
            }
            (cx.stream_time, cx.headers) = (before, Vec::new());
            cx.out.skipped = Some(error.to_string());
            if let Policy::DeadLetter(letters) = policy {
                cx.out.push(dead_letter(letters, (name, partition), &record, &error));
            }
            return cx.drop_record(source, reason);
        }
        (self.stream_time, self.has_backlog) = (cx.stream_time, cx.has_backlog);
        self.punctuate_by_stream_time(before, shared, state, out)
    }

    /// Moves these operators' clocks to at least `time`, and lets each close some windows.
    fn advance(
        &mut self,
        nodes: &[NodeId],
        shared: Shared<'_>,
        state: &mut State,
        out: &mut Output,
        time: i64,
    ) -> Result<()> {
        let before = self.stream_time;
        self.stream_time = before.max(time);
        let mut cx = self.context(shared, state, out);
        for node in nodes {
            if let Some(advance) = &shared.graph.nodes[*node].advance {
                catching(|| advance(&mut cx, *node, time))
                    .map_err(|error| error.about(&shared.graph.nodes[*node].name))?;
            }
        }
        self.has_backlog |= cx.has_backlog;
        self.punctuate_by_stream_time(before, shared, state, out)
    }

    fn punctuate_by_stream_time(
        &mut self,
        before: i64,
        shared: Shared<'_>,
        state: &mut State,
        out: &mut Output,
    ) -> Result<()> {
        let time = self.stream_time;
        for node in shared.graph.parts[self.id.part].nodes.iter().filter(|_| time > before) {
            if let Some((Schedule::StreamTime(interval), _)) = &shared.graph.nodes[*node].punctuation
                && let interval = crate::dsl::millis(*interval).max(1)
                && time.div_euclid(interval) > before.div_euclid(interval)
            {
                self.punctuate(*node, time, shared, state, out)?;
            }
        }
        Ok(())
    }

    /// Punctuations that were missed are skipped.
    fn punctuate_by_clock(
        &mut self,
        due: usize,
        shared: Shared<'_>,
        state: &mut State,
        out: &mut Output,
        now: Now,
    ) -> Result<()> {
        let (node, at) = self.punctuations[due];
        if let Some((Schedule::WallClock(interval), _)) = shared.graph.nodes[node].punctuation {
            let late = Instant(now.mono.0 - at.0).next_multiple_of(interval.max(std::time::Duration::from_millis(1)));
            self.punctuations[due].1 = Instant(at.0.saturating_add(late.0));
        }
        self.punctuate(node, now.wall.0.clamp(0, TIME_MAX), shared, state, out)
    }

    fn punctuate(
        &mut self,
        node: NodeId,
        time: i64,
        shared: Shared<'_>,
        state: &mut State,
        out: &mut Output,
    ) -> Result<()> {
        let (_, punctuate) = shared.graph.nodes[node].punctuation.as_ref().expect("it has a schedule");
        let mut cx = self.context(shared, state, out);
        catching(|| punctuate(&mut cx, node, time)).map_err(|error| error.about(&shared.graph.nodes[node].name))?;
        self.has_backlog |= cx.has_backlog;
        Ok(())
    }

    fn tick_at(&self, shared: Shared<'_>) -> Option<Instant> {
        let idle_ms = shared.graph.parts[self.id.part].ticks.and(shared.graph.idle_ms)?;
        Some(self.active_at + std::time::Duration::from_millis(idle_ms.cast_unsigned()))
    }

    /// The tick is applied at once, and written in the same transaction. When it is read back it changes nothing.
    fn maybe_tick(&mut self, shared: Shared<'_>, state: &mut State, out: &mut Output, now: Now) -> Result<bool> {
        if self.tick_at(shared).is_none_or(|at| at > now.mono || !self.are_writers_idle(at)) || !self.is_drained() {
            return Ok(false);
        }
        let idle = now.mono.since(std::mem::replace(&mut self.active_at, now.mono));
        let time = (self.stream_time + crate::dsl::millis(idle)).min(now.wall.0).min(TIME_MAX);
        if time <= self.stream_time || !state.has_windows()? {
            return Ok(false);
        }
        let (ticks, inputs) = self.inputs.split_last().expect("it has ticks");
        let positions = inputs.iter().filter_map(|it| Some((it.partition.topic.clone(), it.position?))).collect();
        out.push(OutgoingRecord {
            topic: Arc::clone(&shared.layout.names[ticks.topic]),
            partition: Some(PartitionIndex(self.id.partition)),
            value: Some(serde_json::to_vec(&Tick { time, positions }).expect("its keys are strings").into()),
            ..OutgoingRecord::default()
        });
        self.advance(&shared.graph.parts[self.id.part].nodes, shared, state, out, time).map(|()| true)
    }

    fn context<'a>(&self, shared: Shared<'a>, state: &'a mut State, out: &'a mut Output) -> Context<'a> {
        let (partition, stream_time) = (self.id.partition, self.stream_time);
        Context { shared, state, out, partition, stream_time, origin: None, headers: Vec::new(), has_backlog: false }
    }
}

/// A record that is no tick has no effect.
fn parse_tick(record: &Fetched) -> Tick {
    let tick = serde_json::from_slice::<Tick>(record.value.as_deref().unwrap_or_default()).ok();
    tick.filter(|tick| tick.time <= TIME_MAX).unwrap_or(Tick { time: -1, ..Tick::default() })
}

/// The original bytes, with the headers of KIP-1034.
fn dead_letter(topic: &Arc<str>, (from, partition): (&str, i32), record: &Fetched, error: &Error) -> OutgoingRecord {
    let mut message = error.to_string();
    message.truncate(message.floor_char_boundary(1024));
    let about = [
        ("message", message),
        ("topic", from.to_owned()),
        ("partition", partition.to_string()),
        ("offset", record.offset.to_string()),
    ];
    let about = about.map(|(name, value)| (format!("__streams.errors.{name}"), Some(value.into())));
    let (key, value, headers) =
        (record.key.clone(), record.value.clone(), record.headers.iter().cloned().chain(about).collect());
    OutgoingRecord { topic: Arc::clone(topic), partition: None, timestamp: None, key, value, headers }
}

/// A panic in the application's code is an error of the record.
fn catching<T>(work: impl FnOnce() -> Result<T>) -> Result<T> {
    catch_unwind(AssertUnwindSafe(work)).unwrap_or_else(|panic| {
        let message = panic.downcast_ref::<String>().map(String::as_str).or(panic.downcast_ref::<&str>().copied());
        fail!(Record, "an operator has panicked: {}", message.unwrap_or_default())
    })
}
