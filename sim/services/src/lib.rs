//! Highwater's services in the deterministic simulator: a schema registry on every simulated broker, and callers that
//! use all of them at once while the broker's faults are injected.
//!
//! Deliberately absent: shrinking, since `sim shrink` knows no tenant.

#![cfg_attr(test, allow(clippy::unwrap_used))]

mod callers;
mod planted;
mod registries;

use highwater_sim::case::Case;
use highwater_sim::options::{FaultClass, Variation};
use highwater_sim::report::Outcome;
use highwater_sim::runner::run_with_tenant;
use highwater_sim::trace::EventLog;

pub use self::planted::Bug;
use self::registries::Registries;

/// Runs one seed. A panic is a violation too.
pub fn run_seed(seed: u64, plant: Option<Bug>, event_log: Option<&EventLog>) -> Outcome {
    let brokers = Some([3, 3, 5, 1][seed as usize % 4]);
    // Only batches have checksums, so a response that is corrupted in transit may name any offset.
    let without = vec![FaultClass::Noise];
    let mut case = Case::of_seed(seed, &Variation { brokers, without, ..Variation::default() });
    // The first client creates topics, and stands for the operators. Producers and consumers would only cost time.
    case.left_out = case.clients().into_iter().skip(1).collect();
    case.is_secured = false;
    run_with_tenant(seed, case.options(), Box::new(Registries::new(seed, plant)), event_log)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn seeds_hold_and_repeat() {
        // In seed 20 an unregistered broker is the active controller. It named its outdated image in its responses.
        // In seeds 61 and 81 the fault budget overlooked the topic, and destroyed its only complete replica.
        for seed in [0, 1, 2, 3, 20, 61, 81] {
            let outcome = run_seed(seed, None, None);
            assert!(outcome.violation.is_none(), "{:?}; replay it with: sim-services replay {seed}", outcome.violation);
            assert!(seed != 1 || outcome.trace_hash == run_seed(seed, None, None).trace_hash, "seed {seed}");
        }
    }
}
