//! What a task reports: its progress to its readers, and its pace to its peers.
//!
//! A *channel* is a topic whose writing tasks report their event time in a companion progress topic. An *outlet* is a
//! task's writing end of one. A *lineage* sums up what is upstream of an operator: its source topics, and the stores
//! that delay results. *Peers* are the tasks of one sub-topology. A task's *pace* is the event time that it commits so
//! that its peers do not run far ahead.

use std::time::Duration;

use highwater_base::time::Instant;

use crate::Result;
use crate::context::Shared;
use crate::progress::{ChannelId, Ledger, Lineage, Merge, Outlet, Positions, Report, SourceTopic, Throttle};
use crate::state::State;
use crate::task::Task;
use crate::task::outliers::CLOCK_MARGIN_MS;

/// How often a task without any event works its reports out again, since they also change with time.
const QUIET_REVIEW_INTERVAL: Duration = Duration::from_secs(1);

impl Task {
    /// The time that the task has reached in each channel that it writes.
    pub fn output_times(&self, shared: Shared<'_>, state: &mut State) -> Result<Vec<(ChannelId, i64)>> {
        let time = |outlet: &Outlet| Ok((outlet.channel, self.output_time(outlet, shared, state)?));
        self.event_time.outlets.iter().map(time).collect()
    }

    /// Asks for a commit if the task has news for its readers or its peers, although it has taken no step.
    pub fn review_progress(&mut self, shared: Shared<'_>, state: &mut State, now: Instant) -> Result<()> {
        self.age_horizons(shared, now);
        if self.is_dirty || self.inputs.iter().any(|input| input.position.is_none()) {
            return Ok(());
        }
        self.is_dirty = self.pace(shared, now) != self.event_time.pace;

        // A report takes time in proportion to the lanes, in each of as many tasks.
        let drained = self.inputs.iter().filter(|input| input.is_drained()).count();
        if self.event_time.reviewed.is_some_and(|(at, before)| before == drained && now < at + QUIET_REVIEW_INTERVAL) {
            return Ok(());
        }
        self.event_time.reviewed = Some((now, drained));
        for outlet in &self.event_time.outlets {
            self.is_dirty |= outlet.is_news(&self.reports(outlet, shared, state)?, now);
        }
        Ok(())
    }

    /// Adds its lanes and its reports to the transaction that is about to commit. Returns its pace.
    pub fn seal_progress(
        &mut self,
        shared: Shared<'_>,
        state: &mut State,
        ledger: &mut Ledger,
        now: Instant,
    ) -> Result<Option<i64>> {
        for merge in &mut self.merges {
            merge.check();
            merge.save(state)?;
        }
        for place in 0..self.event_time.outlets.len() {
            let reports = self.reports(&self.event_time.outlets[place], shared, state)?;
            self.event_time.outlets[place].publish(reports, ledger, now);
        }
        self.event_time.reviewed = None;

        self.event_time.committed_time = self.time_for_peers(shared);
        if let Some(throttle) = &mut self.event_time.throttle {
            throttle.mark(self.event_time.committed_time);
        }
        self.event_time.pace = self.pace(shared, now);
        Ok(self.event_time.pace)
    }

    pub fn throttle_mut(&mut self) -> Option<&mut Throttle> {
        self.event_time.throttle.as_mut()
    }

    fn reports(&self, outlet: &Outlet, shared: Shared<'_>, state: &mut State) -> Result<Vec<Report>> {
        let lineage = outlet.lineage(shared.graph);
        let mut caught_up = self.caught_up(lineage, shared);
        if caught_up.is_some() && self.may_emit_without_input(lineage, shared, state)? {
            caught_up = None;
        }

        // Only its records show the time of such a writer, so it would hold its readers back for as long as it filters.
        let idle = shared.settings.partition_idle.unwrap_or_default();
        if lineage.is_retimed && outlet.is_silent(self.active_at, idle) {
            caught_up = caught_up.map(|_| Positions::default());
        }

        let time = self.output_time(outlet, shared, state)?;
        let follows_all_sources = !lineage.is_retimed && caught_up.as_ref().is_some_and(Positions::are_sums);
        let held_until = self.held_until(outlet, shared, state)?;
        let is_held = held_until.is_some() || follows_all_sources && time < self.input_time(lineage);
        Ok(outlet.reports(time, caught_up, is_held, held_until, self.open_end(outlet, shared, state)))
    }

    /// See [`Report::open_end`]. A task with a backlog has none, so that its readers' results do not depend on speed.
    fn open_end(&self, outlet: &Outlet, shared: Shared<'_>, state: &State) -> Option<i64> {
        let lineage = outlet.lineage(shared.graph);
        if lineage.is_retimed || self.has_unfinished_work() {
            return None;
        }
        if lineage.holds.is_empty() {
            return self.inputs_of(lineage).map(|(place, _)| self.merge_of(place)?.open_end()).min()?;
        }

        let open_end = shared.graph.nodes[outlet.final_results?].timing.open_end.as_ref()?;
        self.inputs_of(lineage).all(|(_, input)| input.is_drained()).then(|| open_end(state))
    }

    /// Whether held results may still become due, when the task finds its own writers idle and follows the fastest.
    fn may_emit_without_input(&self, lineage: &Lineage, shared: Shared<'_>, state: &mut State) -> Result<bool> {
        if lineage.holds.is_empty() || self.event_time.clocks.is_empty() {
            return Ok(false);
        }
        let time = self.input_time(lineage);
        let is_behind = self.inputs_of(lineage).any(|(place, _)| time < self.highest_time(place));
        Ok(is_behind || self.due_clock(shared, state)?.is_some())
    }

    fn output_time(&self, outlet: &Outlet, shared: Shared<'_>, state: &mut State) -> Result<i64> {
        let lineage = outlet.lineage(shared.graph);
        if !lineage.is_retimed {
            return self.time_behind(lineage, state);
        }
        // The time of the inputs stands for the clock at which the records that are ahead were written.
        Ok(outlet.written_time.max(outlet.ahead_time.min(self.input_time(lineage) - CLOCK_MARGIN_MS)))
    }

    /// The positions in all source partitions of a lineage, if the task has processed all that it knows of them.
    pub(super) fn caught_up(&self, lineage: &Lineage, shared: Shared<'_>) -> Option<Positions> {
        let mut positions = Positions::default();
        for (place, input) in self.inputs_of(lineage) {
            if self.has_unfinished_work() || !input.is_drained() {
                return None;
            }
            let lanes = self.merge_of(place).map_or(Some(Vec::new()), Merge::caught_up)?;
            if lanes.is_empty() {
                let topic = SourceTopic::new(&input.partition.topic, shared.layout.short_id(input.topic));
                positions.add(&topic, Some(self.id.partition), input.position?);
            }
            positions.add_lanes(&lanes);
        }
        Some(positions)
    }

    /// Its time, if its peers should not run far ahead of it.
    fn pace(&self, shared: Shared<'_>, now: Instant) -> Option<i64> {
        self.event_time.throttle.as_ref()?;
        let mut inputs = self.event_time.outlets.iter().flat_map(|outlet| self.inputs_of(outlet.lineage(shared.graph)));
        let has_backlog = inputs.any(|(_, input)| !input.is_drained());
        let is_awaited = self.written_channels(shared).any(|channel| channel.is_strict(shared))
            && now < self.wrote_at() + shared.settings.partition_idle?;
        (self.event_time.held.is_none() && (has_backlog || is_awaited)).then(|| self.time_for_peers(shared))
    }

    fn wrote_at(&self) -> Instant {
        self.event_time.outlets.iter().map(|outlet| outlet.written_at).max().unwrap_or_default()
    }

    fn time_for_peers(&self, shared: Shared<'_>) -> i64 {
        let times = self.event_time.outlets.iter().map(|outlet| self.input_time(outlet.lineage(shared.graph)));
        times.fold(self.event_time.committed_time, i64::max)
    }
}
