//! Checks removals from the metadata quorum.
//!
//! Properties:
//! * **StaysMember**: a running member is not removed unless an operator unregisters its broker.
//! * **VotesGoOn**: a dead voter is replaced in time by a healthy non-voter. Otherwise the next failure would stop the
//!   quorum, however many brokers are alive.

use std::collections::BTreeSet;

use highwater_core::controller::quorum::{Member, Quorum};

use super::availability::patience;
use crate::broker::Broker;
use crate::clock::SimTime;
use crate::options::{Duty, Options};
use crate::oracle::Oracle;

/// These brokers are healthy together, most voters among them.
pub fn judge_votes(
    now: SimTime,
    healthy: &BTreeSet<usize>,
    options: &Options,
    brokers: &mut [Broker],
    oracle: &mut Oracle,
) {
    // A broker that an operator has removed as a voter is not promoted automatically.
    if options.duties.contains(&Duty::Votes) {
        return;
    }
    let voters = healthy.first().map(|index| brokers[*index].voters.clone()).unwrap_or_default();
    let are_all_healthy = healthy.len() == brokers.len();
    oracle.judge_voter_spread(now, voters.iter().copied().filter(|_| are_all_healthy));

    let has_spare = healthy.iter().any(|index| !voters.contains(index));
    let idle_max = brokers[0].config.controller_quorum_voter_silence_max + patience(brokers);
    for (index, broker) in brokers.iter_mut().enumerate() {
        let is_idle = broker.process.is_none() && voters.contains(&index) && has_spare;
        broker.vote_idle_since = is_idle.then(|| broker.vote_idle_since.unwrap_or(now));
        let idle = now.since(broker.vote_idle_since.unwrap_or(now));
        oracle.require(idle <= idle_max, "VotesGoOn", || {
            format!(
                "broker {} has been down for {idle:?} and is still a voter, although another could replace it",
                index + 1
            )
        });
    }
}

/// Checks the removal of a member, which a broker has just applied or replayed from its log.
pub fn judge_removal(removed: &Member, brokers: &[Broker], oracle: &mut Oracle) {
    let index = removed.node_id as usize - 1;
    let process = brokers[index].process.as_ref();
    let own = process.and_then(|process| process.quorum().map(Quorum::id));
    let stays = own != Some(removed.id()) || oracle.may_be_forgotten(index);
    oracle.require(stays, "StaysMember", || {
        format!("broker {} is running, but was removed from the quorum", removed.node_id)
    });
}
