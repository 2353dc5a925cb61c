//! The simulator twice over the same seeds.

use highwater_sim::options::Variation;
use highwater_sim::runner::{Plan, run_many, run_seed};

#[test]
fn the_same_seeds_leave_the_same_trace_whatever_the_threads_do() {
    let plan = Plan { from: 0, seeds: 40, at_most: None, stop_at_failure: false, variation: Variation::default() };
    let hash = || run_many(&plan, |_, _| {}).trace_hash();
    assert_eq!(hash(), hash());

    let hash_of = |seed| run_seed(seed, &plan.variation, None).trace_hash;
    assert_ne!(hash_of(0), hash_of(1));
}
