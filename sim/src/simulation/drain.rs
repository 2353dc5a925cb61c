//! The phases in which tiered storage must come to rest.
//!
//! Properties:
//! * **IdleWithoutRequests**: once everything is uploaded and collected, the requests to the store end, apart from
//!   those for the cluster's lease.

use std::time::Duration;

use super::{Event, Phase, Simulation};
use crate::oracle::Violation;

/// The time between two checks.
const CHECKED_EVERY: Duration = Duration::from_millis(100);

/// The time without a request that shows partitions to be idle. It exceeds each interval of a tiered run.
const SILENCE: Duration = Duration::from_millis(1_200);

impl Simulation {
    /// Ends the phase if nothing is pending, and otherwise checks again later.
    pub(super) fn check_drain(&mut self) {
        if self.pending_in_tiers().is_some() {
            self.queue.schedule(self.queue.now() + CHECKED_EVERY, Event::DrainCheck);
        } else if self.phase == Phase::Drain {
            self.audit(Phase::Audit);
        } else {
            self.stop_everybody();
        }
    }

    /// The property that is violated if the phase times out now.
    pub(super) fn pending_in_tiers(&self) -> Option<Violation> {
        let has_restarted = self.phase == Phase::LastDrain;
        if let Some((at, name)) = self.oracle.tiers.last_request().filter(|_| has_restarted)
            && self.queue.now().since(*at) < SILENCE
        {
            let witness = format!("requests continue without clients, the last at {at} for {name}");
            return Some(Violation { property: "IdleWithoutRequests", witness });
        }
        let has_points = self.options.tiers.as_ref().is_some_and(|tiers| tiers.has_restore_points);
        let points = if has_points { self.oracle.judge_newest_point(has_restarted) } else { Ok(()) };
        points.and_then(|()| self.oracle.judge_drain(has_restarted)).err()
    }
}
