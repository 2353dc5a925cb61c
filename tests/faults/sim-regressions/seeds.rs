//! The simulator over the regression seeds, and twice over the same seeds.

use highwater_sim::case::Case;
use highwater_sim::options::{Stress, Variation};
use highwater_sim::report::Outcome;
use highwater_sim::runner::{Plan, run_many, run_seed};

fn run(seed: u64) -> Outcome {
    run_seed(seed, &Variation::default(), None)
}

/// Without the clients of a secured run, which would change every later draw. So would direct I/O, a stress,
/// share groups or tiered storage.
fn holds_as_it_was(seed: u64, variation: &Variation) {
    let variation =
        &Variation { direct_io: Some(false), tiered: Some(false), stress: Some(Stress::None), ..variation.clone() };
    Case { is_secured: false, has_share_groups: false, ..Case::of_seed(seed, variation) }
        .run(None)
        .assert_holds(variation);
}

fn holds_without_share_groups(seed: u64) {
    let variation = Variation { share_groups: Some(false), tiered: Some(false), ..Variation::default() };
    run_seed(seed, &variation, None).assert_holds(&variation);
}

fn plan(from: u64, seeds: u64) -> Plan {
    Plan { from, seeds, at_most: None, stop_at_failure: false, variation: Variation::default() }
}

#[test]
fn seeds_that_once_failed_hold() {
    let lines = include_str!("../../../sim/seeds.txt").lines().filter(|line| !line.starts_with('#'));
    let seeds: Vec<u64> = lines.filter_map(|line| line.split(' ').next()?.parse().ok()).collect();
    assert!(!seeds.is_empty(), "the corpus is read");
    let variation = Variation { encrypted: Some(false), ..Variation::default() };
    seeds.into_iter().for_each(|seed| holds_as_it_was(seed, &variation));
}

/// These seeds exposed:
///
/// * a replica that restarted its log after its leader's start;
/// * a Raft term unknown to all other members;
/// * a metadata log truncated below its recovery point;
/// * a coordinator that missed a new topic, and a member that could not find its leader;
/// * a stale index that a power loss restored in place of the one that a checkpoint relied on;
/// * a follower's truncation that a power loss undid below the next segment;
/// * a broker unregistered while running, and a partitioned non-voter, neither of which rejoined;
/// * a reassignment that dropped the only complete replica, which the previous one had added;
/// * a follower that joined the ISR with deleted records;
/// * checks that did not allow for a producer whose batches were deleted, a shard without followers to report the time,
///   a fence that no image shows, or a page cache lost while its replica was proposed.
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
        holds_as_it_was(seed, &variation);
    }
}

/// A follower with `flush=page-cache` started over, and counted its records before its start offset was synced.
#[test]
fn a_log_that_starts_over_loses_no_counted_record_in_a_kill() {
    holds_without_share_groups(10190);
}

/// Each change of `flush` began a leader epoch, in which a stalled follower counted as caught up again.
#[test]
fn a_series_of_leader_epochs_keeps_no_stalled_follower_in_the_isr() {
    holds_without_share_groups(5_701_344);
}

#[test]
fn the_same_seeds_leave_the_same_trace_whatever_the_threads_do() {
    let plan = plan(0, 40);
    let hash = || run_many(&plan, |_, _| {}).trace_hash();
    assert_eq!(hash(), hash());
    assert_ne!(run(0).trace_hash, run(1).trace_hash);
}
