//! What tiered storage must have finished before a drain phase ends.
//!
//! Properties:
//! * **IdleWithoutRequests**: once everything is uploaded and collected, the requests to the store end, apart from
//!   those for the cluster's lease.

use std::time::Duration;

use super::{Environment, Phase};
use crate::oracle::Violation;

/// The time without a request that shows partitions to be idle. It exceeds each interval of a tiered run.
const SILENCE: Duration = Duration::from_millis(1_200);

/// The property that is violated if the phase times out now.
pub(super) fn pending_in_tiers(env: &Environment) -> Option<Violation> {
    let has_restarted = env.phase == Phase::LastDrain;
    if let Some((at, name)) = env.oracle.tiers.last_request().filter(|_| has_restarted)
        && env.queue.now().since(*at) < SILENCE
    {
        let witness = format!("requests continue without clients, the last at {at} for {name}");
        return Some(Violation { property: "IdleWithoutRequests", witness });
    }
    let has_points = env.options.tiers.as_ref().is_some_and(|tiers| tiers.has_restore_points);
    let points = if has_points { env.oracle.judge_newest_point(has_restarted) } else { Ok(()) };
    points.and_then(|()| env.oracle.judge_drain(has_restarted)).err()
}
