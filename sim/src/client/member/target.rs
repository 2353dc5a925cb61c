//! Reconciliation with the target assignment: new partitions are taken at once, revoked ones are released step by step.

use std::collections::BTreeSet;

use super::Member;
use crate::client::Context;
use crate::oracle::Place;

/// The state of a revocation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Surplus {
    /// There is none.
    None,
    /// It is being committed.
    Committing,
    /// The partitions are released, and the coordinator does not know yet.
    GivenUp,
}

impl Member {
    /// Stops reading revoked partitions, and takes over new ones.
    pub(super) fn turn_to(&mut self, target: BTreeSet<Place>, context: &mut Context<'_>) {
        let has_no_surplus = self.holding.owned().is_subset(&self.target);
        assert!(has_no_surplus, "a member gets no new partition before it has revoked the old ones");
        let gained: BTreeSet<Place> = target.difference(self.holding.owned()).copied().collect();
        let reads_too_much = self.reader.positions.keys().any(|place| !target.contains(place));
        self.target = target;
        if gained.is_empty() && !reads_too_much {
            return;
        }
        context.trace.log(context.now, self.coordinator.name(), || {
            format!(
                "has the target assignment {:?} at epoch {}, owns {:?}",
                self.target,
                self.epoch,
                self.holding.owned()
            )
        });
        self.holding.process(&self.reader.positions, context.oracle.group(self.group));
        self.reader.positions.retain(|place, _| self.target.contains(place));
        self.stint += 1;
        self.holding.take_over(&gained);
    }

    /// Usually commits the revoked partitions, then releases them.
    pub(super) fn give_up_surplus(&mut self, context: &mut Context<'_>) -> Surplus {
        let surplus = self.surplus();
        if surplus.is_empty() {
            return Surplus::None;
        }
        let mut uncommitted = self.holding.uncommitted();
        uncommitted.retain(|(place, _)| surplus.contains(place));
        if !uncommitted.is_empty() && self.rng.chance(700) {
            self.commit(uncommitted, context);
            return Surplus::Committing;
        }
        context.oracle.count("member revoked partitions");
        self.lose_surplus();
        Surplus::GivenUp
    }

    /// Releases the revoked partitions without a commit. Returns whether there were any.
    pub(super) fn lose_surplus(&mut self) -> bool {
        let surplus = self.surplus();
        surplus.iter().for_each(|place| self.holding.let_go(*place));
        !surplus.is_empty()
    }

    fn surplus(&self) -> BTreeSet<Place> {
        self.holding.owned().difference(&self.target).copied().collect()
    }
}
