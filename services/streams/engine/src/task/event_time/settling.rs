//! Ends the delay of a task's clocks once its sources are quiet.
//!
//! With a *delay*, the clocks of the stores stay behind stream time, so that records a little out of order are not
//! late. Unlike a grace period it can be added to existing state, and does not keep the last results back for good: when
//! the sources have not grown for twice the delay, the time up to there is *settled*, and the clocks catch up.

use std::collections::BTreeSet;
use std::time::Duration;

use highwater_base::time::Instant;

use crate::context::Shared;
use crate::progress::{LogEnds, Positions};
use crate::task::Task;

#[derive(Default)]
pub(in crate::task) struct Settling {
    /// The time up to which the clocks have no delay.
    pub settled: i64,
    /// Where the task has been without new input, and since when.
    quiet: Option<(Standstill, Instant)>,
    is_probing: bool,
}

#[derive(PartialEq)]
struct Standstill {
    /// For each operator with a clock.
    positions: Vec<Positions>,
    time: i64,
}

impl Task {
    /// Adds the topics whose ends would let it settle. Returns whether it needs a probe.
    pub(super) fn begin_settling(&mut self, shared: Shared<'_>, now: Instant, topics: &mut BTreeSet<String>) -> bool {
        if shared.graph.delay_ms == 0 {
            return false;
        }
        let current = self.standstill(shared);
        let settling = &mut self.event_time.settling;
        if current.as_ref() != settling.quiet.as_ref().map(|(known, _)| known) {
            settling.quiet = current.map(|current| (current, now));
        }

        let period = 2 * Duration::from_millis(shared.graph.delay_ms.cast_unsigned());
        let Some((standstill, _)) = settling.quiet.as_ref().filter(|(_, since)| *since + period <= now) else {
            return false;
        };
        topics.extend(standstill.positions.iter().flat_map(Positions::topics).map(str::to_owned));
        settling.is_probing = true;
        true
    }

    pub(super) fn finish_settling(&mut self, ends: &LogEnds, shared: Shared<'_>) {
        let settling = &mut self.event_time.settling;
        let is_probing = std::mem::take(&mut settling.is_probing);
        let Some((standstill, _)) = settling.quiet.take_if(|_| is_probing) else { return };

        if standstill.positions.iter().all(|positions| positions.are_at(ends) == Some(true)) {
            settling.settled = standstill.time;
            // Each clock is given its time again.
            self.start_clocks(shared);
        }
    }

    /// Settles all that it has processed. For the test driver, whose caller knows when the sources are quiet.
    pub fn settle(&mut self, shared: Shared<'_>) {
        self.event_time.settling.settled = self.inputs.iter().map(|input| input.time).fold(0, i64::max);
        self.start_clocks(shared);
    }

    /// `None` if it has input left, or has settled.
    fn standstill(&self, shared: Shared<'_>) -> Option<Standstill> {
        let lineages = || self.event_time.clocks.iter().map(|(node, _)| &shared.graph.lineages[*node]);
        let time = lineages().map(|lineage| self.input_time(lineage)).max()?;
        if time <= self.event_time.settling.settled {
            return None;
        }
        let positions = lineages().map(|lineage| self.caught_up(lineage, shared)).collect::<Option<_>>()?;
        Some(Standstill { positions, time })
    }
}
