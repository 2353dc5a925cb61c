//! Planted bugs: which stories and how many random histories it takes to find each.

use super::random::play;
use super::stories::STORIES;
use crate::planted::{Bug, failure, plant};

/// Histories in which a bug is looked for.
const HISTORIES_MAX: u64 = 2000;

/// Where a bug shows itself: the first history of two or three brokers, with what notices it there, and every story.
fn search() -> (Option<(u64, String)>, Vec<&'static str>) {
    let brokers = |seed| 2 + i32::from(seed % 2 == 1);
    let history = (0..HISTORIES_MAX).find_map(|seed| Some((seed, failure(|| play(seed, brokers(seed)))?)));
    let stories = STORIES.iter().filter(|(_, story)| failure(story).is_some());
    (history, stories.map(|(name, _)| *name).collect())
}

#[test]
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
    ];
    let mut missed = Vec::new();
    for bug in bugs {
        let name = bug.name();
        plant(Some(bug));
        let (history, stories) = search();
        plant(None);
        missed.extend((history.is_none() && stories.is_empty()).then_some(name));
        let history = history.map_or("none".to_owned(), |(seed, what)| format!("{}: {what}", seed + 1));
        println!("{name:<36} {history} {}", stories.join(" "));
    }
    _ = std::panic::take_hook();
    assert_eq!(missed, Vec::<&str>::new());
}
