//! Planted bugs: which scenarios, and how many random histories, find each.

use super::random::play;
use super::scenarios::SCENARIOS;
use crate::planted::{Bug, failure, plant};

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
