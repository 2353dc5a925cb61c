//! Client histories of simulated runs, under the black-box checkers.

use highwater_sim::options::{Judge, Variation};
use highwater_sim::report::Outcome;
use highwater_sim::runner::run_seed;

fn run(seed: u64, brokers: Option<usize>, judge: Judge) -> Outcome {
    run_seed(seed, &Variation { brokers, judge, ..Variation::default() }, None)
}

#[test]
fn histories_hold() {
    for (seed, brokers) in (0..40).map(|seed| (seed, None)).chain((0..7).map(|seed| (seed, Some(3)))) {
        let outcome = run(seed, brokers, Judge::Both);
        let violation = outcome.violation.map(|violation| format!("{}: {}", violation.property, violation.witness));
        assert_eq!(violation, None, "seed {seed}, brokers {brokers:?}");
        let history = outcome.history.expect("clients record a history");
        assert!(history.len() > 100, "seed {seed} has a history of {} operations", history.len());
    }
}

#[test]
fn recording_a_history_does_not_change_the_run() {
    for seed in 40..50 {
        let hash = |judge| run(seed, None, judge).trace_hash;
        assert_eq!(hash(Judge::Oracle), hash(Judge::Both), "seed {seed}");
    }
}

#[cfg(planted)]
#[test]
fn a_history_alone_convicts_a_coordinator_that_serves_before_it_has_read_its_log() {
    use highwater_core::planted::{Bug, plant};

    plant(Some(Bug::ServeBeforeLoaded));
    let violation = run(2, None, Judge::History).violation;
    plant(None);
    assert_eq!(violation.map(|violation| violation.property), Some("commit-regression"));
}
