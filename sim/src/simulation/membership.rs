//! Checks removals from the metadata quorum.
//!
//! Properties:
//! * **StaysMember**: a running member is not removed unless an operator unregisters its broker.
//! * **VotesGoOn**: a dead voter is replaced in time by a healthy non-voter. Otherwise the next failure would stop the
//!   quorum, however many brokers are alive.

use std::collections::BTreeSet;

use highwater_core::controller::quorum::{Member, Quorum};

use super::Simulation;
use crate::options::Duty;

impl Simulation {
    /// These brokers are healthy together, most voters among them.
    pub(super) fn judge_votes(&mut self, healthy: &BTreeSet<usize>) {
        // A broker that an operator has removed as a voter is not promoted automatically.
        if self.options.duties.contains(&Duty::Votes) {
            return;
        }
        let now = self.queue.now();
        let voters = healthy.first().map(|index| self.brokers[*index].voters.clone()).unwrap_or_default();
        let are_all_healthy = healthy.len() == self.brokers.len();
        self.oracle.judge_voter_spread(now, voters.iter().copied().filter(|_| are_all_healthy));

        let has_spare = healthy.iter().any(|index| !voters.contains(index));
        let idle_max = self.brokers[0].config.controller_quorum_voter_silence_max + self.patience();
        for (index, broker) in self.brokers.iter_mut().enumerate() {
            let is_idle = broker.process.is_none() && voters.contains(&index) && has_spare;
            broker.vote_idle_since = is_idle.then(|| broker.vote_idle_since.unwrap_or(now));
            let idle = now.since(broker.vote_idle_since.unwrap_or(now));
            self.oracle.require(idle <= idle_max, "VotesGoOn", || {
                format!(
                    "broker {} has been down for {idle:?} and is still a voter, although another could replace it",
                    index + 1
                )
            });
        }
    }

    /// Checks the removal of a member, which a broker has just applied or replayed from its log.
    pub(super) fn judge_removal(&mut self, removed: &Member) {
        let index = removed.node_id as usize - 1;
        let process = self.brokers[index].process.as_ref();
        let own = process.and_then(|process| process.quorum().map(Quorum::id));
        let stays = own != Some(removed.id()) || self.oracle.may_be_forgotten(index);
        self.oracle.require(stays, "StaysMember", || {
            format!("broker {} is running, but was removed from the quorum", removed.node_id)
        });
    }
}
