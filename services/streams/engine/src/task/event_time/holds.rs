//! Keeps pending results from becoming late while the partitions of their task are idle.
//!
//! A task that has yet to emit final results or unmatched records reports a *hold*. Its readers then do not pass its
//! time, even if it is idle. So that it holds nobody back, an idle task adopts the stream time of its fastest *peer*, a
//! task of the same sub-topology, and emits what is due by then.
//!
//! Invariants:
//! * A task reports a hold only if later records in any of its peers release it.
//! * A peer's time is adopted only if the brokers confirm afterwards that the task has processed all its input.
//! * The adopted time commits as stream time, with its results. After an abort, the peers are asked again.

use std::collections::BTreeSet;
use std::time::Duration;

use highwater_base::time::Instant;

use crate::Result;
use crate::context::{Shared, TIME_MAX};
use crate::progress::{Channel, Lineage, LogEnds, Merge, Outlet, Positions};
use crate::state::State;
use crate::task::Task;
use crate::topology::StoreId;

/// What a task knows of its peers' time.
#[derive(Default)]
pub(super) struct Following {
    /// The stores of the results that readers wait for.
    pub stores: BTreeSet<StoreId>,
    /// The positions at which the task has processed all input, and since when.
    caught_up: Option<(Positions, Instant)>,
    /// The fastest peer's time: as last read, when the probe in flight began, and as confirmed.
    read: Option<i64>,
    probed: Option<i64>,
    pub adopted: Option<i64>,
}

impl Task {
    /// Whether it seems idle, and readers wait for its pending results.
    pub fn needs_peer_time(&self, shared: Shared<'_>, now: Instant) -> bool {
        let idle = shared.settings.partition_idle.unwrap_or_default();
        self.event_time.following.caught_up.as_ref().is_some_and(|(_, since)| self.active_at.max(*since) + idle <= now)
    }

    /// Takes the highest stream time that a peer has committed.
    pub fn handle_peer_time(&mut self, time: i64) {
        self.event_time.following.read = Some(time.min(TIME_MAX));
    }

    /// The stores of the pending results that its readers wait for.
    pub(super) fn awaited_stores(&self, shared: Shared<'_>) -> BTreeSet<StoreId> {
        self.awaited_outlets(shared).flat_map(|outlet| &outlet.lineage(shared.graph).holds).copied().collect()
    }

    /// The time of its inputs after which all that is pending for an outlet, here or upstream, has been emitted.
    pub(super) fn held_until(&self, outlet: &Outlet, shared: Shared<'_>, state: &mut State) -> Result<Option<i64>> {
        if !self.can_hold(&shared.graph.channels[outlet.channel], shared) {
            return Ok(None);
        }
        let lineage = outlet.lineage(shared.graph);
        let time = self.input_time(lineage);

        let delay_ms = (time - state.delayed(time)) * lineage.holds.len() as i64;
        let mut is_pending = (lineage.grace > 0 || delay_ms > 0) && time >= 0;
        for store in &lineage.holds {
            is_pending = is_pending || !state.oldest(*store, TIME_MAX, 1)?.is_empty();
        }

        // With a second source, some peers may waive the upstream hold while others do not.
        let has_one_source = shared.graph.parts[self.id.part].sources.len() == 1;
        let upstream = self.merges.first().filter(|_| has_one_source).and_then(Merge::held_until);
        Ok(upstream
            .max(is_pending.then_some(time))
            .map(|time| time.saturating_add(lineage.delay).saturating_add(delay_ms)))
    }

    /// Adds the topics whose ends would let it adopt its peers' time. Returns whether it needs a probe.
    pub(super) fn begin_own_probe(&mut self, shared: Shared<'_>, now: Instant, topics: &mut BTreeSet<String>) -> bool {
        let positions = self.lineage_to_release(shared).and_then(|lineage| self.caught_up(lineage, shared));
        if positions.as_ref() != self.event_time.following.caught_up.as_ref().map(|(known, _)| known) {
            self.event_time.following.caught_up = positions.map(|positions| (positions, now));
        }

        let is_idle = self.needs_peer_time(shared, now);
        let limit = self.merges.iter().filter_map(Merge::earliest_hold).min().unwrap_or(TIME_MAX);
        let following = &mut self.event_time.following;
        let time = following.read.take().map(|time| time.min(limit));
        following.probed = time.filter(|_| is_idle && time > following.adopted);

        let Some((positions, _)) = following.probed.and(following.caught_up.as_ref()) else { return false };
        topics.extend(positions.topics().map(str::to_owned));
        true
    }

    pub(super) fn finish_own_probe(&mut self, ends: &LogEnds) {
        let following = &mut self.event_time.following;
        let Some(time) = following.probed.take() else { return };
        if following.caught_up.as_ref().is_some_and(|(positions, _)| positions.are_at(ends) == Some(true)) {
            following.adopted = Some(time);
            self.event_time.reviewed = None;
        } else {
            following.caught_up = None;
        }
    }

    /// Stops waiting for the pending results of writers that get no input at all while other inputs go on.
    pub(super) fn review_holds(&mut self, idle: Duration, now: Instant) {
        for place in 0..self.merges.len() {
            let others = (0..self.inputs.len()).filter(|input| *input != self.merges[place].input);
            let sources = others.filter(|input| self.inputs[*input].source.is_some());
            let others_time = sources.map(|input| self.fetched_time(input)).max();
            self.merges[place].review_holds(others_time, idle, now);
        }
    }

    /// Estimates the time of an input's last record without decoding it. It has no bound if fetching has had to stop.
    fn fetched_time(&self, place: usize) -> i64 {
        let input = &self.inputs[place];
        let time = self.highest_time(place);
        match input.front().zip(input.back()) {
            None => time,
            Some(_) if input.has_overflowed => i64::MAX,
            Some((_, last)) if self.merge_of(place).is_some() => time.max(last.timestamp),
            Some((first, last)) => time.saturating_add(last.timestamp.saturating_sub(first.timestamp).max(0)),
        }
    }

    /// The lineage of a hold that needs the peers' time. Behind repartitions, the writers' reports bring that time.
    fn lineage_to_release<'a>(&self, shared: Shared<'a>) -> Option<&'a Lineage> {
        let outlet = self.awaited_outlets(shared).find(|outlet| outlet.has_reported_hold())?;
        let lineage = outlet.lineage(shared.graph);
        lineage.sources.iter().any(|topic| !shared.graph.is_repartition(*topic)).then_some(lineage)
    }

    fn awaited_outlets(&self, shared: Shared<'_>) -> impl Iterator<Item = &Outlet> {
        self.event_time.outlets.iter().filter(move |outlet| {
            let channel = &shared.graph.channels[outlet.channel];
            !outlet.lineage(shared.graph).holds.is_empty()
                && channel.is_strict(shared)
                && self.can_hold(channel, shared)
        })
    }

    /// Whether stream time, and nothing else, releases all results that are pending for a channel.
    fn can_hold(&self, channel: &Channel, shared: Shared<'_>) -> bool {
        let graph = shared.graph;
        let Some((_, lineage)) = &channel.writer else { return false };
        let is_holder =
            |node: &&usize| graph.nodes[**node].timing.holds.is_some_and(|store| lineage.holds.contains(&store));
        let mut holders = graph.parts[self.id.part].nodes.iter().filter(is_holder);

        let goes_by_progress = shared.settings.partition_idle.is_some() && graph.idle_ms.is_none();
        goes_by_progress
            && channel.is_parallel(shared)
            && !lineage.is_retimed
            && !self.inputs.iter().any(|input| input.is_feedback)
            && holders.all(|node| self.has_all_sources(&graph.lineages[*node]))
    }
}
