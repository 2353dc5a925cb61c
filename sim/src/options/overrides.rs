//! What somebody tells in place of what a seed has drawn: who is not there, and what strikes.

use std::collections::BTreeSet;

use super::Options;
use crate::clock::SimTime;
use crate::faults::{ScheduledFault, Target};

/// Who creates the topics: the first client.
const ADMIN: usize = 0;

impl Options {
    /// How many clients there are from the start: those whose links can break, then whoever watches over them, then those that use
    /// the core's own client, then the zombie, then those that write in transactions.
    pub(crate) fn all_clients(&self) -> usize {
        self.clients()
            + usize::from(self.has_witness)
            + self.library_members()
            + usize::from(self.has_zombie)
            + self.transactors()
    }

    /// Leaves clients out. The others keep their numbers, and with them what they draw. Of the first client enough stays to create the
    /// topics.
    pub(crate) fn without_clients(mut self, numbers: &BTreeSet<usize>) -> Self {
        if numbers.contains(&ADMIN) {
            self.admin = false;
            self.duties.clear();
        }
        let first_transactor = self.all_clients() - self.transactors();
        self.transactions
            .iter_mut()
            .for_each(|options| options.clients.retain(|client, _| !numbers.contains(&(first_transactor + client))));
        self.transactions = self.transactions.filter(|options| !options.clients.is_empty());
        self.has_zombie &= !numbers.contains(&(first_transactor - 1));
        let (clients, first) = (self.clients(), self.clients() + usize::from(self.has_witness));
        self.library
            .iter_mut()
            .for_each(|library| library.members.retain(|member| !numbers.contains(&(first + member))));
        self.library = self.library.filter(|library| !library.members.is_empty());
        self.has_witness &= !numbers.contains(&clients);
        self.left_out = numbers.range(ADMIN + 1..clients).copied().collect();
        let members: usize = self.groups.iter().map(|group| group.members.len()).sum();
        let mut numbered = clients - members..;
        for group in &mut self.groups {
            for (member, number) in group.members.iter_mut().zip(&mut numbered) {
                member.is_there = !numbers.contains(&number);
            }
            if group.members.iter().all(|member| !member.is_there) {
                group.topics.clear();
            }
        }
        self
    }

    /// Lets this strike, and nothing else.
    pub(crate) fn with_schedule(mut self, schedule: Vec<ScheduledFault>) -> Self {
        if schedule.iter().any(|scheduled| scheduled.class().is_unseen()) {
            self.duties.clear();
        }
        self.faults = schedule;
        self.with_unclean_elections()
    }

    /// Whether something can strike this world.
    ///
    /// # Errors
    /// Why not.
    pub(crate) fn require_possible(&self, scheduled: &ScheduledFault) -> Result<(), String> {
        let (brokers, topics) = (self.brokers.len(), self.topics.len());
        if scheduled.broker_last().is_some_and(|last| last >= brokers) {
            return Err(format!("this run has brokers 1 to {brokers}"));
        }
        if let Target::LeaderOf(topic, _) = scheduled.target
            && topic >= topics
        {
            return Err(format!("this run has topics 0 to {}", topics - 1));
        }
        if scheduled.at >= self.heal_at {
            let healed = self.heal_at.since(SimTime(0));
            return Err(format!("all faults are healed at {healed:?}, and none can be injected later"));
        }
        Ok(())
    }
}
