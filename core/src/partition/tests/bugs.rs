//! Planted bugs: which scenarios, and how many random histories, find each.

use super::random::play;
use crate::planted::{Bug, failure, plant};

macro_rules! by_name {
    ($($module:ident::$test:ident,)*) => { &[$((stringify!($test), super::$module::$test)),*] };
}

/// The scenarios that run with each bug.
const SCENARIOS: &[(&str, fn())] = by_name![
    scenarios::a_record_is_acknowledged_when_every_member_of_the_isr_has_synced_it,
    scenarios::a_record_is_acknowledged_only_when_the_leader_has_synced_it_too,
    scenarios::consumers_see_what_the_isr_has_on_the_leader_and_on_followers,
    scenarios::a_consumer_is_sent_to_a_closer_replica_that_has_what_it_wants,
    scenarios::a_follower_does_not_show_what_it_only_has,
    scenarios::a_follower_that_lags_leaves_the_isr_and_what_waits_for_it_is_acknowledged,
    scenarios::what_waits_for_the_only_follower_is_acknowledged_when_that_leaves_the_isr,
    scenarios::a_follower_without_anything_to_fetch_stays_in_the_isr,
    scenarios::the_high_watermark_stays_while_the_isr_is_smaller_than_the_minimum,
    scenarios::a_replica_whose_addition_is_not_answered_yet_counts_already,
    epochs::a_follower_truncates_what_its_new_leader_does_not_have_and_nothing_else,
    epochs::logs_that_diverged_in_an_epoch_that_the_leader_does_not_know_are_brought_together,
    epochs::a_leader_that_lost_its_tail_and_leads_again_is_looked_at_as_closely_as_another,
    epochs::a_follower_in_an_earlier_epoch_gets_nothing_and_counts_for_nothing,
    epochs::a_follower_that_had_everything_in_an_earlier_epoch_does_not_count_in_the_next,
    epochs::a_response_of_an_earlier_leader_is_not_applied,
    epochs::a_truncation_that_was_decided_in_an_earlier_epoch_is_cancelled,
    epochs::a_response_parked_in_one_epoch_is_not_given_in_the_next,
    scenarios::what_a_restarted_follower_finds_in_the_page_cache_counts_only_after_a_sync,
    epochs::an_epoch_without_records_leaves_no_trace_in_its_leaders_log,
    log_start::records_are_deleted_when_every_broker_that_runs_has_deleted_them,
    log_start::records_are_deleted_when_that_is_durable_on_every_broker_that_runs,
    log_start::a_follower_whose_end_lies_before_the_leaders_log_begins_again,
    log_start::a_follower_begins_again_with_the_whole_batch_that_holds_the_start_of_the_leaders_log,
    log_start::a_follower_diverges_from_its_leader_before_the_batch_that_holds_the_start_of_the_leaders_log,
    scenarios::all_brokers_lose_power_at_once_and_nothing_acknowledged_is_lost,
    scenarios::a_direct_append_waits_for_its_sync_after_a_switch_to_the_page_cache,
];

/// Histories in which a bug is looked for.
const HISTORIES_MAX: u64 = 2000;

/// The first history of two or three brokers that fails, with its message, and every scenario that fails.
fn search() -> (Option<(u64, String)>, Vec<&'static str>) {
    let brokers = |seed| 2 + i32::from(seed % 2 == 1);
    let history = (0..HISTORIES_MAX).find_map(|seed| Some((seed, failure(|| play(seed, brokers(seed)))?)));
    let scenarios = SCENARIOS.iter().filter(|(_, scenario)| failure(scenario).is_some());
    (history, scenarios.map(|(name, _)| *name).collect())
}

#[test]
#[allow(clippy::disallowed_macros, reason = "the test prints what finds each bug")]
fn every_bug_of_replication_is_found() {
    std::panic::set_hook(Box::new(|_| {}));
    let bugs = [
        Bug::TruncateToHighWatermark,
        Bug::EpochEndWithoutEpoch,
        Bug::FetchWithoutFencing,
        Bug::FollowerAtOldEpochCounts,
        Bug::LateFetchApplied,
        Bug::HighWatermarkBelowMinimum,
        Bug::TruncationSkippedForSameLeader,
        Bug::TruncationAfterUnfollow,
        Bug::HighWatermarkStuckAfterShrink,
        Bug::FetchBeforeSync,
        Bug::ParkedAcrossEpochs,
        Bug::AckOnLocalAppend,
        Bug::FetchToLogEnd,
        Bug::RecoveredCountsAsSynced,
        Bug::AckBeforeSync,
        Bug::DirectCountsAsWritten,
    ];
    let mut missed = Vec::new();
    for bug in bugs {
        let name = bug.name();
        plant(Some(bug));
        let (history, scenarios) = search();
        plant(None);
        missed.extend((history.is_none() && scenarios.is_empty()).then_some(name));
        let history = history.map_or("none".to_owned(), |(seed, what)| format!("{}: {what}", seed + 1));
        println!("{name:<36} {history} {}", scenarios.join(" "));
    }
    _ = std::panic::take_hook();
    assert_eq!(missed, Vec::<&str>::new());
}
