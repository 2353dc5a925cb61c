//! One partition number of one sub-topology: which record comes next, and what happens if it fails.
//!
//! Invariants:
//! * Between two steps, the positions, the stream time and the state are a whole, and can be committed.
//! * Given the same records in its inputs, a task takes the same steps wherever it was interrupted.
//! * A record that is skipped leaves no change in the state and no output.

use std::collections::{BTreeMap, VecDeque};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use bytes::Bytes;
use highwater_base::ids::PartitionIndex;
use highwater_base::time::{Instant, Now, WallMs};
use highwater_client_machine::{OutgoingRecord, TopicPartition};
use highwater_wire::records::Record as Fetched;
use serde::{Deserialize, Serialize};

use crate::context::{Context, Output, Shared, TIME_MAX};
use crate::error::fail;
use crate::layout::TaskId;
use crate::settings::Policy;
use crate::state::State;
use crate::topology::{Decoded, Graph, NodeId, TopicId, TopicRole};
use crate::{Bug, DropReason, Error, ErrorKind, Result, Schedule};

pub(crate) struct Task {
    pub id: TaskId,
    /// The ticks are last, if the task has them.
    pub inputs: Vec<Input>,
    /// The highest timestamp so far, or -1.
    pub stream_time: i64,
    /// Whether it has taken a step since the last commit began.
    pub is_dirty: bool,
    /// Whether an operator may have windows left to close.
    has_backlog: bool,
    /// Since when it has waited for an input that is at its end.
    waiting_since: Option<Instant>,
    /// When it last had a record or a tick.
    active_at: Instant,
    /// When each operator with a schedule by the wall clock is due.
    punctuations: Vec<(NodeId, Instant)>,
}

pub(crate) struct Input {
    pub topic: TopicId,
    pub partition: TopicPartition,
    /// `None` for the ticks.
    source: Option<NodeId>,
    queue: VecDeque<Fetched>,
    /// Roughly the memory of `queue`.
    pub bytes: usize,
    /// The first record of `queue`, once it was read.
    head: Option<Result<Decoded>>,
    /// The offset to commit, once it is known.
    pub position: Option<i64>,
    /// The offset to fetch from, once it is known.
    pub fetched: Option<i64>,
    /// Whether the broker has no more than was fetched.
    pub is_at_end: bool,
    /// Whether the last fetch has succeeded.
    pub is_reachable: bool,
}

/// Moves stream time forward at a place in the inputs.
#[derive(Default, Serialize, Deserialize)]
struct Tick {
    time: i64,
    positions: BTreeMap<String, i64>,
}

impl Input {
    pub fn extend(&mut self, records: Vec<Fetched>) {
        self.position = self.position.or(records.first().map(|record| record.offset));
        self.fetched = records.last().map(|record| record.offset + 1).or(self.fetched);
        self.bytes += records.iter().map(memory_of).sum::<usize>();
        self.is_at_end = false;
        if self.queue.is_empty() {
            self.queue = records.into();
        } else {
            self.queue.extend(records);
        }
    }

    /// Returns whether the position has moved, over transaction markers.
    pub fn reach_end(&mut self, offset: i64) -> bool {
        (self.fetched, self.is_at_end) = (Some(offset), true);
        self.queue.is_empty() && self.position.replace(offset) != Some(offset)
    }

    pub fn is_stream(&self, graph: &Graph) -> bool {
        self.source.is_some_and(|source| !graph.source(source).is_table)
    }

    pub fn buffered(&self) -> usize {
        self.queue.len()
    }

    pub fn is_drained(&self) -> bool {
        self.queue.is_empty() && self.is_at_end && self.is_reachable
    }

    fn pop(&mut self) -> Fetched {
        let record = self.queue.pop_front().expect("it was chosen for its first record");
        self.bytes -= memory_of(&record);
        self.position = if self.queue.is_empty() { self.fetched } else { Some(record.offset + 1) };
        record
    }

    /// The time of the first record. An unreadable one comes before all others.
    fn time(&mut self, shared: Shared<'_>, wall: WallMs) -> Option<i64> {
        let (record, source) = (self.queue.front()?, shared.graph.source(self.source?));
        let head = self.head.get_or_insert_with(|| {
            let (time, decoded) = catching(|| (source.decode)(self.partition.index.0, record))?;
            let is_own = shared.graph.topics[source.topic].role != TopicRole::External;
            if time < 0 {
                fail!(Record, "its timestamp {time} is negative");
            }
            if time > TIME_MAX || !is_own && time.saturating_sub(wall.0) > shared.settings.timestamp_after_max_ms {
                fail!(Record, "its timestamp {time} is in the future, beyond timestamp.after.max.ms");
            }
            Ok((time, decoded))
        });
        Some(head.as_ref().map_or(-1, |(time, _)| *time))
    }
}

impl Task {
    pub fn new(shared: Shared<'_>, id: TaskId, positions: &BTreeMap<TopicId, i64>, stream_time: i64, now: Now) -> Self {
        let (graph, part) = (shared.graph, &shared.graph.parts[id.part]);
        let input = |topic| Input {
            topic,
            partition: shared.layout.partition(topic, id.partition),
            source: part.sources.iter().copied().find(|node| graph.source(*node).topic == topic),
            queue: VecDeque::new(),
            bytes: 0,
            head: None,
            position: positions.get(&topic).copied(),
            fetched: positions.get(&topic).copied(),
            is_at_end: false,
            is_reachable: false,
        };
        let scheduled = |node: &NodeId| match graph.nodes[*node].punctuation {
            Some((Schedule::WallClock(interval), _)) => Some((*node, now.mono + interval)),
            Some((Schedule::StreamTime(_), _)) | None => None,
        };
        Self {
            id,
            inputs: shared.layout.inputs(graph, id).map(input).collect(),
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
        if std::mem::take(&mut self.has_backlog) {
            self.advance(shared, state, out, -1)?;
        } else if let Some(due) = self.punctuations.iter().position(|(_, at)| *at <= now.mono) {
            self.punctuate_by_clock(due, shared, state, out, now)?;
        } else if let Some(index) = self.choose(shared, now) {
            self.active_at = now.mono;
            match self.inputs[index].source {
                Some(source) => self.process(index, source, shared, state, out)?,
                None => self
                    .advance(shared, state, out, parse_tick(&self.inputs[index].queue[0]).time)
                    .map(|()| _ = self.inputs[index].pop())?,
            }
        } else if !self.maybe_tick(shared, state, out, now)? {
            return Ok(false);
        }
        self.is_dirty = true;
        Ok(true)
    }

    /// When a step becomes possible without new records.
    pub fn poll_timeout(&self, shared: Shared<'_>) -> Option<Instant> {
        if self.inputs.iter().any(|input| input.position.is_none()) {
            return None;
        }
        let waiting = self.waiting_since.zip(shared.settings.task_idle).map(|(since, idle)| since + idle);
        let ticking = self.tick_at(shared).filter(|_| self.inputs.iter().all(Input::is_drained));
        self.punctuations.iter().map(|(_, at)| *at).chain(waiting).chain(ticking).min()
    }

    pub fn is_drained(&self) -> bool {
        !self.has_backlog && self.inputs.iter().all(Input::is_drained)
    }

    /// The input with the lowest timestamp, unless a record that is on its way could have a lower one.
    fn choose(&mut self, shared: Shared<'_>, now: Now) -> Option<usize> {
        let ticks = self.inputs.last().filter(|input| input.source.is_none());
        let tick = ticks.and_then(|ticks| ticks.queue.front()).map(parse_tick);
        let (mut best, mut is_missing, mut is_any_empty) = (None, false, false);
        for (index, input) in self.inputs.iter_mut().enumerate() {
            let next = input.queue.front().map_or(input.position, |record| Some(record.offset));
            if tick.as_ref().is_some_and(|tick| next >= tick.positions.get(&input.partition.topic).copied()) {
                continue;
            }
            match input.time(shared, now.wall) {
                Some(time) if best.is_none_or(|(lowest, _)| time < lowest) => best = Some((time, index)),
                Some(_) => {}
                None => {
                    is_missing |= !input.is_drained();
                    is_any_empty |= input.source.is_some();
                }
            }
        }
        let chosen = best.map(|(_, index)| index).or(tick.map(|_| self.inputs.len() - 1));
        let Some(idle) = shared.settings.task_idle.filter(|_| !shared.settings.has(Bug::NoIdling)) else {
            return chosen;
        };
        if chosen.is_none() || is_missing || !is_any_empty {
            self.waiting_since = None;
            return chosen.filter(|_| !is_missing);
        }
        chosen.filter(|_| *self.waiting_since.get_or_insert(now.mono) + idle <= now.mono)
    }

    fn process(
        &mut self,
        index: usize,
        source: NodeId,
        shared: Shared<'_>,
        state: &mut State,
        out: &mut Output,
    ) -> Result<()> {
        let (input, settings) = (&mut self.inputs[index], shared.settings);
        let (head, record, topic) = (input.head.take().expect("its time was read"), input.pop(), input.topic);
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

    /// Moves the operators' clocks to at least `time`, and lets each close some windows.
    fn advance(&mut self, shared: Shared<'_>, state: &mut State, out: &mut Output, time: i64) -> Result<()> {
        let before = self.stream_time;
        self.stream_time = before.max(time);
        let mut cx = self.context(shared, state, out);
        for node in &shared.graph.parts[self.id.part].nodes {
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
        if self.tick_at(shared).is_none_or(|at| at > now.mono) || !self.is_drained() {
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
        self.advance(shared, state, out, time).map(|()| true)
    }

    fn context<'a>(&self, shared: Shared<'a>, state: &'a mut State, out: &'a mut Output) -> Context<'a> {
        let (partition, stream_time) = (self.id.partition, self.stream_time);
        Context { shared, state, out, partition, stream_time, origin: None, headers: Vec::new(), has_backlog: false }
    }
}

fn memory_of(record: &Fetched) -> usize {
    size_of::<Fetched>()
        + [&record.key, &record.value].into_iter().flatten().map(Bytes::len).sum::<usize>()
        + record
            .headers
            .iter()
            .map(|(name, value)| 64 + name.len() + value.as_ref().map_or(0, Bytes::len))
            .sum::<usize>()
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
