//! The scenarios that a cluster must survive, each under a few seeds. `sim run --story NAME` runs one under many.

use highwater_sim::scenario::NamedScenario;

#[test]
fn the_leader_is_killed_and_another_takes_over() {
    NamedScenario::LeaderKilled.holds(0..8);
}

#[test]
fn a_leader_hears_the_others_but_is_not_heard() {
    NamedScenario::LeaderUnheard.holds(0..8);
}

#[test]
fn a_leader_is_heard_but_hears_nobody() {
    NamedScenario::LeaderDeaf.holds(0..8);
}

#[test]
fn clocks_jump_by_half_an_hour_in_both_directions() {
    NamedScenario::ClocksJump.holds(0..8);
}

#[test]
fn all_brokers_lose_power_at_once_and_nothing_is_lost() {
    NamedScenario::PowerLostEverywhere.holds(0..16);
}

#[test]
fn one_disk_is_full_for_a_while() {
    NamedScenario::DiskFull.holds(0..8);
}

#[test]
fn one_disk_hangs_for_longer_than_a_session() {
    NamedScenario::DiskHung.holds(0..8);
}

#[test]
fn every_broker_is_restarted_in_turn() {
    NamedScenario::RestartedInTurn.holds(0..6);
}

#[test]
fn the_last_replica_standing_leads_alone_until_the_others_are_back() {
    NamedScenario::LastReplicaStanding.holds(0..6);
}

#[test]
fn a_broker_with_an_empty_disk_gets_everything_again() {
    NamedScenario::DiskWiped.holds(0..8);
}

#[test]
fn all_brokers_are_killed_and_the_last_leaders_disk_is_wiped() {
    NamedScenario::LastLeaderWiped.holds(0..8);
}
