//! A few generated runs. The suites `sim-short` and `sim` run many more.

use highwater_sim::options::Variation;
use highwater_sim::runner::{Plan, run_many};

#[test]
fn twenty_seeds_hold() {
    let plan = Plan { from: 10_000, seeds: 20, at_most: None, stop_at_failure: true, variation: Variation::default() };
    run_many(&plan, |outcome, _| outcome.assert_holds(&plan.variation));
}
