//! Several members, with disks that lose power and a network that drops, duplicates, delays and partitions. No
//! committed entry is ever lost, and no member applies any other.

mod bad_input;
mod net;
mod oracle;
mod scenarios;

use net::{Faults, Net};

/// The number of seeds for each quorum size.
const SEEDS: u64 = 120;

fn run(seed: u64, voters: usize, faults: Faults) {
    let mut net = Net::new(seed, voters, faults);
    net.run(400);
    net.heal_and_converge();
}

#[test]
fn three_members_agree_under_any_faults() {
    (0..SEEDS).for_each(|seed| run(seed, 3, Faults::all()));
}

#[test]
fn five_members_agree_under_any_faults() {
    (0..SEEDS / 2).for_each(|seed| run(1000 + seed, 5, Faults::all()));
}

/// Whether these tests find a bug: only a build with `--cfg planted` can tell.
#[cfg(planted)]
mod planted_bugs {
    use highwater_base::planted::{Bug, failure, plant};

    use super::*;

    /// Runs seeds and the bug's scenario until the bug is found, and returns what detected it.
    fn search(bug: Bug) -> Option<String> {
        let world = |seed: u64| failure(|| run(seed, if seed.is_multiple_of(2) { 3 } else { 5 }, Faults::all()));
        let story: fn() = match bug {
            Bug::MessagesBeforeTerm => scenarios::a_leader_tells_nobody_of_a_term_that_it_may_forget,
            Bug::SnapshotCountsUnsynced => scenarios::what_a_snapshot_covers_stays_until_the_snapshot_is_durable,
            Bug::NoCheckQuorum => scenarios::a_leader_that_nobody_hears_steps_down_and_another_one_leads,

            _ => return (0..3000).find_map(|seed| Some(format!("{} worlds: {}", seed + 1, world(seed)?))),
        };
        failure(story).map(|what| format!("its story: {what}"))
    }

    #[test]
    #[allow(clippy::disallowed_macros, reason = "prints which planted bugs were found")]
    fn every_bug_of_a_quorum_is_found() {
        std::panic::set_hook(Box::new(|_| {}));
        let bugs = [
            Bug::PersistedBeforeSync,
            Bug::VoteNotPersisted,
            Bug::MessagesBeforeTerm,
            Bug::NoCheckQuorum,
            Bug::CutTooMuch,
            Bug::SnapshotCountsUnsynced,
            Bug::RecoveryWithoutChecksum,
            Bug::TornTailKept,
        ];
        let mut missed = Vec::new();
        for bug in bugs {
            let name = bug.name();
            plant(Some(bug));
            let found = search(bug);
            plant(None);
            println!("{name:<28} {}", found.as_deref().unwrap_or("not found"));
            missed.extend(found.is_none().then_some(name));
        }
        _ = std::panic::take_hook();
        assert_eq!(missed, Vec::<&str>::new());
    }
}
