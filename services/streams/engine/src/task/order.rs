//! Chooses a task's next record: the earliest one, unless an earlier one may be on its way.
//!
//! A *merge* orders the records of one input partition by time across the tasks that wrote them. A *lane* is the
//! sequence of records that one upstream task has written to a partition. A *tick* is a record that an idle task writes
//! to a topic of its own, to advance its stream time.
//!
//! An input that feeds a cycle does not wait for what comes back through that cycle. It would wait for itself, and
//! advance by one record for each round trip.

use highwater_base::time::{Instant, Now};

use super::{Task, Tick, parse_tick};
use crate::context::Shared;
use crate::progress::Candidate;
use crate::state::State;
use crate::{Bug, Result};

/// What a task does next with its inputs.
pub(super) enum Choice {
    Record(Candidate),
    Tick,
    /// It has buffered records or read progress, and chooses again.
    Buffered,
    Wait,
}

/// The first records of a task's inputs.
#[derive(Default)]
struct Heads {
    earliest: Option<Candidate>,
    earliest_feeding_cycle: Option<Candidate>,
    /// Whether an input has no record, and some are on their way.
    is_any_missing: bool,
    /// Whether an input without progress has no record.
    is_any_empty: bool,
}

impl Task {
    #[inline]
    pub(super) fn choose(&mut self, shared: Shared<'_>, state: &mut State, now: Now) -> Result<Choice> {
        self.event_time.held = None;
        if let Some(candidate) = self.sole_candidate(shared, now) {
            return Ok(Choice::Record(candidate));
        }
        self.choose_among_inputs(shared, state, now)
    }

    /// The usual case: the next record of a task's only source, if no other lane competes with it.
    #[inline]
    fn sole_candidate(&mut self, shared: Shared<'_>, now: Now) -> Option<Candidate> {
        let input = match (&mut self.inputs[..], &self.merges[..]) {
            ([input], []) => input,
            ([input, _progress], [merge]) if merge.is_bypassed(input) => input,
            _ => return None,
        };
        let time = input.first_time(shared, now.wall)?;
        Some(Candidate { time, input: 0, offset: input.next_offset(), lane: None })
    }

    #[inline(never)]
    fn choose_among_inputs(&mut self, shared: Shared<'_>, state: &mut State, now: Now) -> Result<Choice> {
        for place in 0..self.merges.len() {
            let merge = &mut self.merges[place];
            merge.look_ahead(shared.settings.time_max(now.wall), state)?;
            let has_record = !merge.is_empty() || merge.is_bypassed(&self.inputs[merge.input]);
            if !has_record && self.read_on(place, shared, state, now.mono)? {
                return Ok(Choice::Buffered);
            }
        }

        let ticks = shared.graph.parts[self.id.part].ticks.and(self.inputs.last());
        let tick = ticks.and_then(|ticks| ticks.front()).map(parse_tick);
        let heads = self.heads(tick.as_ref(), shared, now);
        if !self.has_idled(&heads, tick.is_some(), shared, now.mono) {
            return Ok(Choice::Wait);
        }
        if heads.earliest.is_none() {
            return Ok(Choice::Tick);
        }

        for candidate in [heads.earliest, heads.earliest_feeding_cycle].into_iter().flatten() {
            let Some(input) = self.input_holding(candidate, shared) else { return Ok(Choice::Record(candidate)) };
            if let Some(merge) = self.merges.iter().position(|merge| merge.input == input)
                && self.read_on(merge, shared, state, now.mono)?
            {
                return Ok(Choice::Buffered);
            }
            self.event_time.held = Some((candidate, input));
        }
        Ok(Choice::Wait)
    }

    /// Looks at the inputs that have records left before the next tick.
    fn heads(&mut self, tick: Option<&Tick>, shared: Shared<'_>, now: Now) -> Heads {
        let mut heads = Heads::default();
        let time_max = shared.settings.time_max(now.wall);
        let mut awaits_successor = false;
        for (place, input) in self.inputs.iter_mut().enumerate().filter(|(_, input)| !input.is_progress) {
            let merge = self.merges.iter().find(|merge| merge.input == place);
            let offset = input.next_offset();
            let first = match merge.filter(|merge| !merge.is_bypassed(input)) {
                Some(merge) => merge.first(),
                None => {
                    input.order_time(shared, now.wall).map(|time| Candidate { time, input: place, offset, lane: None })
                }
            };
            let next = first.map_or(offset, |first| first.offset);
            if tick.is_some_and(|tick| tick.positions.get(&input.partition.topic).is_none_or(|end| next >= *end)) {
                continue;
            }

            let Some(first) = first else {
                heads.is_any_missing |= !input.is_drained() && !input.is_feedback;
                heads.is_any_empty |= input.source.is_some() && merge.is_none();
                continue;
            };
            awaits_successor |= first.time > time_max && first.lane.is_none() && !input.is_at_end && !input.is_paused;
            keep_earlier(&mut heads.earliest, first);
            if input.feeds_cycle {
                keep_earlier(&mut heads.earliest_feeding_cycle, first);
            }
        }

        // Records that are ahead of the wall clock say nothing about the time of the next fetch.
        heads.is_any_missing |= awaits_successor && heads.earliest.is_some_and(|first| first.time <= time_max);
        heads
    }

    /// Whether there is something to take, and `max.task.idle.ms` allows that.
    fn has_idled(&mut self, heads: &Heads, has_tick: bool, shared: Shared<'_>, now: Instant) -> bool {
        let has_work = heads.earliest.is_some() || has_tick;
        let Some(idle) = shared.settings.task_idle.filter(|_| !shared.settings.has(Bug::NoIdling)) else {
            return has_work;
        };
        if !has_work || heads.is_any_missing || !heads.is_any_empty {
            self.waiting_since = None;
            return has_work && !heads.is_any_missing;
        }
        *self.waiting_since.get_or_insert(now) + idle <= now
    }

    /// The place of an input that may still bring an earlier record.
    fn input_holding(&self, candidate: Candidate, shared: Shared<'_>) -> Option<usize> {
        if shared.settings.partition_idle.is_none() || shared.settings.has(Bug::NoProgress) {
            return None;
        }
        let merge = self.merges.iter().find(|merge| {
            let is_own_cycle = self.inputs[merge.input].is_feedback && self.inputs[candidate.input].feeds_cycle;
            let is_awaited = merge.input == candidate.input || shared.settings.task_idle.is_some() && !is_own_cycle;
            is_awaited && !merge.is_bypassed(&self.inputs[merge.input]) && !merge.allows(candidate)
        });
        let mut confirmations = self.event_time.confirmations.iter();
        let unconfirmed = confirmations.find(|other| !other.allows(candidate, &self.inputs[other.input]));
        merge.map(|merge| merge.input).or(unconfirmed.map(|confirmation| confirmation.input))
    }

    fn read_on(&mut self, merge: usize, shared: Shared<'_>, state: &mut State, now: Instant) -> Result<bool> {
        self.merges[merge].read_on(&mut self.inputs, self.event_time.overdue.as_ref(), shared, state, now)
    }
}

/// The first input wins a tie.
fn keep_earlier(earliest: &mut Option<Candidate>, other: Candidate) {
    if earliest.is_none_or(|earliest| other.time < earliest.time) {
        *earliest = Some(other);
    }
}
