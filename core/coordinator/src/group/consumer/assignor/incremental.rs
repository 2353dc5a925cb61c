//! The uniform assignor for a group whose members all have the same subscription.
//!
//! Any member can take any partition, so only the least and the most loaded members are visited. The cost is that of
//! the targets that change.

use std::collections::BTreeMap;
use std::sync::Arc;

use highwater_base::ids::TopicId;

use crate::group::MemberId;
use crate::group::consumer::Assignment;
use crate::group::consumer::totals::Loads;

/// Assigns the `free` partitions, and balances the loads. Returns the targets that have changed.
pub(in crate::group::consumer) fn rebalance(
    loads: Loads,
    free: Vec<(TopicId, i32)>,
    target_of: impl Fn(&str) -> Arc<Assignment>,
) -> BTreeMap<MemberId, Assignment> {
    let mut balance = Balance { loads, changed: BTreeMap::new(), target_of };
    for partition in free {
        balance.give(partition);
    }
    while let Some(partition) = balance.take_excess() {
        balance.give(partition);
    }
    balance.changed
}

struct Balance<F> {
    loads: Loads,
    changed: BTreeMap<MemberId, Assignment>,
    target_of: F,
}

impl<F: Fn(&str) -> Arc<Assignment>> Balance<F> {
    /// Gives a partition to the least loaded member.
    fn give(&mut self, (topic, index): (TopicId, i32)) {
        let Some(least) = self.loads.first().cloned() else { return };
        self.change(&least, least.0 + 1).entry(topic).or_default().insert(index);
    }

    /// Takes a partition from the most loaded member, if that has at least two more than another.
    fn take_excess(&mut self) -> Option<(TopicId, i32)> {
        let least = self.loads.first()?.0;
        let most = self.loads.last().filter(|(load, _)| *load > least + 1)?.clone();
        let mut first = self.change(&most, most.0 - 1).first_entry()?;
        let partition = (*first.key(), first.get_mut().pop_first()?);
        if first.get().is_empty() {
            first.remove();
        }
        Some(partition)
    }

    /// Sets a member's load, and returns its target for the caller to match that.
    fn change(&mut self, entry @ (_, member): &(usize, MemberId), load: usize) -> &mut Assignment {
        self.loads.remove_mut(entry);
        self.loads.insert_mut((load, MemberId::clone(member)));
        self.changed.entry(MemberId::clone(member)).or_insert_with(|| {
            let mut target = Arc::unwrap_or_clone((self.target_of)(member));
            target.retain(|_, indexes| !indexes.is_empty());
            target
        })
    }
}
