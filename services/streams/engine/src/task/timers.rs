//! The steps that time causes: closing windows, ticks and punctuation.
//!
//! A *tick* is a record that an idle task writes to a topic of its own, to advance its stream time. Advancing to the
//! time -1 moves no clock, and only closes the windows that are already due.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use highwater_base::ids::PartitionIndex;
use highwater_base::time::{Instant, Now};
use highwater_client_machine::OutgoingRecord;
use highwater_wire::records::Record as Fetched;
use serde::{Deserialize, Serialize};

use super::Task;
use crate::context::{Context, Shared, TIME_MAX, catching};
use crate::dsl::millis;
use crate::topology::{Graph, NodeId};
use crate::{Result, Schedule};

/// Moves stream time forward at a place in the inputs.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Tick {
    time: i64,
    pub positions: BTreeMap<String, i64>,
}

impl Task {
    /// Lets each operator close some more of the windows that are due.
    pub(super) fn close_backlog(&mut self, cx: &mut Context<'_>) -> Result<()> {
        self.has_backlog = false;
        self.advance(&cx.shared.graph.parts[self.id.part].nodes, cx, -1)
    }

    /// Moves one operator's clock to the progress of its inputs.
    pub(super) fn follow_clock(&mut self, node: NodeId, cx: &mut Context<'_>, time: i64) -> Result<()> {
        self.advance(&[node], cx, time)?;
        self.move_stream_time(cx, time)
    }

    /// Applies the first record of the ticks. It stays there until it has reached all operators.
    pub(super) fn read_tick(&mut self, cx: &mut Context<'_>) -> Result<()> {
        let ticks = self.inputs.len() - 1;
        let tick = parse_tick(self.inputs[ticks].front().expect("it was chosen"));
        self.apply_tick(cx, tick.time)?;
        if self.unfinished_tick.is_none() {
            self.inputs[ticks].pop();
        }
        Ok(())
    }

    pub(super) fn apply_tick(&mut self, cx: &mut Context<'_>, time: i64) -> Result<()> {
        self.advance(&cx.shared.graph.parts[self.id.part].nodes, cx, time)?;
        self.unfinished_tick = holds_results(cx).then_some(time);
        if self.unfinished_tick.is_some() {
            return Ok(());
        }
        self.move_stream_time(cx, time)
    }

    /// When the task has been idle for long enough to write a tick.
    pub(super) fn tick_at(&self, shared: Shared<'_>) -> Option<Instant> {
        let idle_ms = shared.graph.parts[self.id.part].ticks.and(shared.graph.idle_ms)?;
        Some(self.active_at + Duration::from_millis(idle_ms.cast_unsigned()))
    }

    /// Writes a tick and applies it, in the same transaction. When it is read back it changes nothing, unless the task
    /// was interrupted while it applied it.
    pub(super) fn maybe_tick(&mut self, cx: &mut Context<'_>, now: Now) -> Result<bool> {
        let is_due = self.tick_at(cx.shared).is_some_and(|at| at <= now.mono && self.are_writers_idle(at));
        if !is_due || !self.is_drained() {
            return Ok(false);
        }

        let idle = now.mono.since(self.active_at);
        self.active_at = now.mono;
        let time = (self.stream_time + millis(idle)).min(now.wall.0).min(TIME_MAX);
        if time <= self.stream_time || !cx.state.has_windows()? {
            return Ok(false);
        }

        let (ticks, inputs) = self.inputs.split_last().expect("it has ticks");
        let positions = inputs.iter().filter_map(|input| Some((input.partition.topic.clone(), input.position?)));
        let tick = Tick { time, positions: positions.collect() };
        cx.out.push(OutgoingRecord {
            topic: Arc::clone(&cx.shared.layout.names[ticks.topic]),
            partition: Some(PartitionIndex(self.id.partition)),
            value: Some(serde_json::to_vec(&tick).expect("its keys are strings").into()),
            ..OutgoingRecord::default()
        });
        self.apply_tick(cx, time)?;
        Ok(true)
    }

    /// Moves stream time to at least `time`, and calls the punctuations that this makes due.
    #[inline]
    pub(super) fn move_stream_time(&mut self, cx: &mut Context<'_>, time: i64) -> Result<()> {
        if time <= self.stream_time || !self.has_schedules {
            self.stream_time = self.stream_time.max(time);
            return Ok(());
        }
        let due = self.due_punctuations(cx.shared.graph, time);
        self.stream_time = time;
        for node in due {
            self.punctuate(node, cx, time)?;
        }
        Ok(())
    }

    /// The operators to punctuate if stream time moves to `time`.
    pub(super) fn due_punctuations<'a>(&self, graph: &'a Graph, time: i64) -> impl Iterator<Item = NodeId> + use<'a> {
        let before = self.stream_time;
        graph.parts[self.id.part].nodes.iter().copied().filter(move |node| {
            let Some((Schedule::StreamTime(interval), _)) = graph.nodes[*node].punctuation else { return false };
            let interval = millis(interval).max(1);
            time.div_euclid(interval) > before.div_euclid(interval)
        })
    }

    /// Calls a punctuation by the wall clock. Calls that were missed are skipped.
    pub(super) fn punctuate_by_clock(&mut self, due: usize, cx: &mut Context<'_>, now: Now) -> Result<()> {
        let (node, at) = self.punctuations[due];
        let start = cx.shared.settings.driver.elapsed();
        self.punctuate(node, cx, now.wall.0.clamp(0, TIME_MAX))?;

        if let Some((Schedule::WallClock(interval), _)) = cx.shared.graph.nodes[node].punctuation {
            let late = Instant(now.mono.0 - at.0).next_multiple_of(interval.max(Duration::from_millis(1)));
            // A punctuation that takes longer than its interval would otherwise leave no time for records.
            let duration = cx.shared.settings.driver.elapsed().saturating_sub(start);
            let earliest = if duration > interval { now.mono + 2 * duration } else { now.mono };
            self.punctuations[due].1 = Instant(at.0.saturating_add(late.0)).max(earliest);
        }
        Ok(())
    }

    /// Moves these operators' clocks to at least `time`, and lets each close some windows.
    fn advance(&mut self, nodes: &[NodeId], cx: &mut Context<'_>, time: i64) -> Result<()> {
        let graph = cx.shared.graph;
        cx.state.unmark();
        cx.stream_time = self.stream_time.max(time).max(self.unfinished_tick.unwrap_or(-1));
        // The time may come from an instance whose clock is ahead of this one's, and is not given again.
        cx.state.time_max = cx.state.time_max.max(time);

        for node in nodes {
            let Some(advance) = &graph.nodes[*node].advance else { continue };
            // The results that an earlier operator has yet to emit would be late otherwise.
            let time = if holds_results(cx) { -1 } else { time };
            catching(|| advance(cx, *node, time)).map_err(|error| error.about(&graph.nodes[*node].name))?;
        }
        self.has_backlog |= cx.has_backlog;
        self.has_advanced |= cx.has_backlog;
        Ok(())
    }

    fn punctuate(&mut self, node: NodeId, cx: &mut Context<'_>, time: i64) -> Result<()> {
        let operator = &cx.shared.graph.nodes[node];
        let (_, punctuate) = operator.punctuation.as_ref().expect("it has a schedule");
        let mut cx = self.context(cx.shared, cx.state, cx.out);
        cx.state.unmark();

        let outcome = catching(|| cx.isolate(node, |cx| punctuate(cx, node, time), || None));
        self.has_backlog |= cx.has_backlog;
        outcome.map_err(|error| error.about(&operator.name))
    }
}

/// A record that is no tick has no effect.
pub(super) fn parse_tick(record: &Fetched) -> Tick {
    let tick = serde_json::from_slice::<Tick>(record.value.as_deref().unwrap_or_default()).ok();
    tick.filter(|tick| tick.time <= TIME_MAX).unwrap_or(Tick { time: -1, ..Tick::default() })
}

/// Whether the step has left results for later steps.
fn holds_results(cx: &Context<'_>) -> bool {
    cx.has_backlog || !cx.out.calls.is_empty()
}
