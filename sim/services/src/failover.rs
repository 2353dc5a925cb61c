//! Runs in which the leader of `_schemas` is deposed without knowing it.
//!
//! Ordinary runs hardly ever show a read at such a leader, for three reasons:
//! * Their network partitions and pauses end within two seconds, and fencing a broker may take longer.
//! * Each caller waits for its response, so all of them soon wait for the unreachable leader and nobody writes.
//! * A registry has one request in flight. While it retries an append that cannot commit, its reads wait.
//!
//! So a failover run cuts the leader off for longer, its callers do not wait for responses, and in most such runs they
//! send no writes to a broker that believes it leads.

use std::time::Duration;

use highwater_sim::case::{Case, Fault, ScheduledFault, Target};
use highwater_sim::clock::SimTime;
use highwater_sim::rng::{Concern, Stream};

/// Its random stream, after the callers'.
const STREAM: u64 = 60_002;
/// How long the callers go on after the leader is reachable again.
const AFTERMATH: Duration = Duration::from_millis(500);

/// What a failover run draws.
#[derive(Clone, Copy, Debug)]
pub struct Failover {
    /// Whether writes avoid the brokers that believe they lead `_schemas`.
    pub spares_leaders: bool,
    at: SimTime,
    lasting: Duration,
    is_pause: bool,
}

impl Failover {
    /// Two seeds in five are failover runs.
    pub fn of_seed(seed: u64) -> Option<Self> {
        let mut rng = Stream::new(seed, Concern::Client, STREAM);
        matches!(seed % 5, 2 | 3).then(|| Self {
            spares_leaders: rng.chance(750),
            at: SimTime(0) + Duration::from_millis(rng.between(2_000, 4_000)),
            // A session lasts up to three seconds, and starts anew if the leader was the controller too.
            lasting: Duration::from_millis(rng.between(3_000, 7_000)),
            is_pause: rng.chance(200),
        })
    }

    /// Adds the fault to a case's schedule, and postpones the heal until it is over.
    pub fn schedule(self, case: &mut Case) {
        let Self { at, lasting, is_pause, .. } = self;
        let fault = if is_pause { Fault::Stall(lasting) } else { Fault::Apart(lasting) };
        case.schedule.push(ScheduledFault { at, target: Target::LeaderOfSchemas, fault });
        case.schedule.sort_by_key(|scheduled| scheduled.at);
        case.heal_at = case.heal_at.max(at + lasting + AFTERMATH);
    }
}
