//! The simulator over a few hundred seeds, and over those that once failed.

use highwater_sim::options::Variation;
use highwater_sim::report::Outcome;
use highwater_sim::runner::{Plan, run_many, run_seed};

fn run(seed: u64) -> Outcome {
    run_seed(seed, &Variation::default(), None)
}

fn plan(from: u64, seeds: u64) -> Plan {
    Plan { from, seeds, at_most: None, stop_at_failure: false, variation: Variation::default() }
}

#[test]
fn three_hundred_seeds_hold() {
    let plan = Plan { stop_at_failure: true, ..plan(10_000, 300) };
    run_many(&plan, |outcome, _| outcome.assert_holds(&plan.variation));
}

#[test]
fn seeds_that_once_failed_hold() {
    let lines = include_str!("../../seeds.txt").lines().filter(|line| !line.starts_with('#'));
    let seeds: Vec<u64> = lines.filter_map(|line| line.split(' ').next()?.parse().ok()).collect();
    assert!(!seeds.is_empty(), "the corpus is read");
    let variation = Variation { encrypted: Some(false), ..Variation::default() };
    seeds.into_iter().for_each(|seed| run_seed(seed, &variation, None).assert_holds(&variation));
}

/// What they found: a copy that began anew behind its leader's start; a term that nobody had heard of; a log of the quorum cut below
/// its recovery point; a coordinator that did not hear of a new topic; a member that did not know where its leader was; a stale
/// index that came back with the power, in place of the one that a checkpoint counted on; a follower's cut that power loss undid below
/// the next segment; a broker that was forgotten while it ran, and one without a vote that was cut off by then: neither came back; a
/// reassignment that dropped the only whole copy, which the one before had added; a follower that joined the ISR with deleted
/// records; checks that did not allow for a producer whose batches were deleted, a shard that nobody tells the time, a fence that no image shows, or a page cache
/// lost while its replica was proposed.
#[test]
fn seeds_of_clusters_that_once_failed_hold() {
    for (brokers, seed) in [
        (3, 50918),
        (3, 51765),
        (5, 50641),
        (5, 50822),
        (7, 50534),
        (5, 70655),
        (3, 93),
        (3, 133),
        (3, 176),
        (3, 9001543),
        (3, 4001444),
        (3, 1002434),
        (3, 1010849),
        (3, 1007019),
        (3, 1008190),
        (3, 2000303),
    ] {
        let variation = Variation { brokers: Some(brokers), encrypted: Some(false), ..Variation::default() };
        run_seed(seed, &variation, None).assert_holds(&variation);
    }
}

#[test]
fn the_same_seeds_leave_the_same_trace_whatever_the_threads_do() {
    let plan = plan(0, 40);
    let hash = || run_many(&plan, |_, _| {}).trace_hash();
    assert_eq!(hash(), hash());
    assert_ne!(run(0).trace_hash, run(1).trace_hash);
}
