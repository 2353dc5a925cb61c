//! Overrides of a seed's draws by a case: the clients that are left out, and the fault schedule.

use std::collections::BTreeSet;

use super::Options;
use crate::clock::SimTime;
use crate::faults::{ScheduledFault, Target};

/// The first client, which creates the topics.
const ADMIN: usize = 0;

impl Options {
    /// The number of clients at the start. They are numbered in this order: those subject to network faults, the
    /// availability probe, the users of Highwater's own client, the zombie, and the transactional ones. Those of
    /// a secured run follow and count as one, and then those of share groups do. The reader of tiered storage is the last.
    pub(crate) fn all_clients(&self) -> usize {
        self.clients()
            + usize::from(self.has_witness)
            + self.library_members()
            + usize::from(self.has_zombie)
            + self.transactors()
            + usize::from(self.access.is_some())
            + usize::from(self.shares.is_some())
            + usize::from(self.tiers.is_some())
    }

    /// Leaves clients out. The others keep their numbers, and so their random streams. The first client still creates
    /// the topics.
    pub(crate) fn without_clients(mut self, numbers: &BTreeSet<usize>) -> Self {
        if numbers.contains(&ADMIN) {
            self.admin = false;
            self.duties.clear();
        }
        let tier_reader = self.all_clients() - usize::from(self.tiers.is_some());
        if let Some(tiers) = self.tiers.as_mut().filter(|_| numbers.contains(&tier_reader)) {
            tiers.reader_think = None;
        }
        let first_sharing = tier_reader - usize::from(self.shares.is_some());
        self.shares = self.shares.filter(|_| !numbers.contains(&first_sharing));
        let first_secured = first_sharing - usize::from(self.access.is_some());
        self.access = self.access.filter(|_| !numbers.contains(&first_secured));
        let first_transactor = first_secured - self.transactors();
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

    /// Replaces the fault schedule.
    pub(crate) fn with_schedule(mut self, schedule: Vec<ScheduledFault>) -> Self {
        if schedule.iter().any(|scheduled| scheduled.class().is_unseen()) {
            self.duties.clear();
            self.access = None;
        }
        self.faults = schedule;
        self.with_unclean_elections()
    }

    /// Checks that a fault can be injected into this run.
    ///
    /// # Errors
    /// Its target does not exist, or it is due after the heal.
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
