//! How a task finds out which of its writers are idle, and which of its inputs are at their ends.
//!
//! A task's *writers* are the upstream tasks that produce its inputs. A *probe* asks the brokers for high watermarks,
//! to confirm that a partition has not grown. A *horizon* is a snapshot of the offsets and timestamps that the reading
//! task's inputs had reached. It is taken before the probe, whose result applies only to the records within it. The
//! *idle time* is `partition.idle.ms`.

use std::collections::BTreeSet;
use std::sync::Arc;

use highwater_base::time::{Instant, Now};

use crate::context::Shared;
use crate::progress::{Horizon, LogEnds};
use crate::task::Task;

/// How many horizons are taken within one idle time.
const HORIZONS_PER_IDLE_TIME: u32 = 10;

impl Task {
    /// Adds the topics whose ends it needs to know. Returns whether it takes part in the probe.
    pub fn begin_probe(&mut self, shared: Shared<'_>, now: Now, topics: &mut BTreeSet<String>) -> bool {
        let mut is_needed = self.begin_outlier_probe(now, topics);
        is_needed |= self.begin_own_probe(shared, now.mono, topics);
        is_needed |= self.begin_settling(shared, now.mono, topics);
        is_needed |= self.begin_idleness_probe(shared, now.mono, topics);
        is_needed
    }

    /// Lets the inputs follow the wall clock whose records are all ahead of it, unless their writers report the time.
    fn begin_outlier_probe(&mut self, now: Now, topics: &mut BTreeSet<String>) -> bool {
        let mut is_needed = false;
        for place in 0..self.inputs.len() {
            if self.merge_of(place).is_some_and(|merge| merge.has_writers() || !merge.is_empty()) {
                continue;
            }

            let input = &mut self.inputs[place];
            if let Some(time) = input.outliers.take_target(input.position) {
                input.time = input.time.max(time);
                self.event_time.reviewed = None;
            }
            if input.outliers.begin_probe(input.time, now) {
                topics.insert(input.partition.topic.clone());
                is_needed = true;
            }
        }
        is_needed
    }

    fn begin_idleness_probe(&mut self, shared: Shared<'_>, now: Instant, topics: &mut BTreeSet<String>) -> bool {
        if self.merges.is_empty() && self.event_time.confirmations.is_empty() {
            return false;
        }
        let current = self.horizon(now);
        let tick_at = self.tick_at(shared).filter(|at| *at <= now).unwrap_or_default();
        let is_recent = |horizon: &Horizon| horizon.covers(&current) && tick_at <= horizon.at;
        let idle = shared.settings.partition_idle.unwrap_or_default();
        self.review_holds(idle, now);

        let mut is_needed = false;
        for merge in &self.merges {
            is_needed |= merge.add_topics_to_probe(&self.inputs, is_recent, (now, idle), topics);
        }
        for confirmation in &self.event_time.confirmations {
            let input = &self.inputs[confirmation.input];
            let is_confirmed = confirmation.horizon(input).is_some_and(|horizon| horizon.covers(&current));
            if input.is_drained() && !is_confirmed && !confirmation.is_pending(input) {
                topics.insert(input.partition.topic.clone());
                is_needed = true;
            }
        }
        self.event_time.probed = is_needed.then(|| Arc::new(current));
        is_needed
    }

    pub fn handle_log_ends(&mut self, ends: &LogEnds, shared: Shared<'_>) {
        for input in &mut self.inputs {
            input.outliers.handle_log_end(ends.of(&input.partition.topic, Some(input.partition.index.0)));
        }
        self.finish_own_probe(ends);
        self.finish_settling(ends, shared);
        let Some(horizon) = self.event_time.probed.take() else { return };
        self.event_time.reviewed = None;

        for merge in &mut self.merges {
            merge.handle_log_ends(&self.inputs, ends, &horizon, shared);
        }
        for confirmation in &mut self.event_time.confirmations {
            confirmation.handle_log_ends(&self.inputs[confirmation.input], ends, &horizon);
        }
    }

    /// Whether all its writers were found idle at or after a moment, and nothing has come since.
    pub(in crate::task) fn are_writers_idle(&self, since: Instant) -> bool {
        self.merges.iter().all(|merge| {
            let current = self.horizon(since);
            merge.is_idle(|horizon| since <= horizon.at && horizon.covers(&current))
        })
    }

    /// Keeps track of where the inputs were one idle time ago.
    pub(super) fn age_horizons(&mut self, shared: Shared<'_>, now: Instant) {
        let Some(idle) = shared.settings.partition_idle.filter(|_| !self.merges.is_empty()) else { return };
        if self.event_time.recent.back().is_none_or(|last| last.at + idle / HORIZONS_PER_IDLE_TIME <= now) {
            self.event_time.recent.push_back(Arc::new(self.horizon(now)));
        }
        while let Some(aged) = self.event_time.recent.pop_front_if(|horizon| horizon.at + idle <= now) {
            self.event_time.overdue = Some(aged);
        }
    }

    fn horizon(&self, at: Instant) -> Horizon {
        let mut horizon = Horizon { at, fetched: Vec::new(), log_ends: Vec::new(), times: Vec::new() };
        for (place, input) in self.inputs.iter().enumerate().take_while(|(_, input)| input.source.is_some()) {
            let fetched = input.fetched.unwrap_or(0);
            horizon.fetched.push(fetched);
            horizon.log_ends.push(fetched.saturating_add_unsigned(input.lag.unwrap_or(0)));
            horizon.times.push(self.highest_time(place));
        }
        horizon
    }
}
