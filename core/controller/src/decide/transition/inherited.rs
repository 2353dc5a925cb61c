//! Divides the partitions of a broker that stops or fails evenly among their other replicas.

use std::collections::BTreeMap;

use highwater_base::ids::BrokerId;
use highwater_metadata::{Partition, Topic};

/// How many partitions each broker leads, or is about to lead, in place of their preferred leaders.
#[derive(Clone, Debug, Default)]
pub(super) struct Inherited(BTreeMap<BrokerId, usize>);

impl Inherited {
    /// Counts the partitions of these topics.
    pub fn of(topics: &[&Topic]) -> Self {
        let mut inherited = Self::default();
        for (_, partition) in topics.iter().flat_map(|topic| topic.partitions()) {
            inherited.add(partition);
        }
        inherited
    }

    pub fn count(&self, broker: BrokerId) -> usize {
        self.0.get(&broker).copied().unwrap_or(0)
    }

    /// Follows the change of a partition that was counted.
    pub fn update(&mut self, before: &Partition, after: &Partition) {
        if let Some(count) = heir(before).and_then(|broker| self.0.get_mut(&broker)) {
            *count -= 1;
        }
        self.add(after);
    }

    fn add(&mut self, partition: &Partition) {
        if let Some(broker) = heir(partition) {
            *self.0.entry(broker).or_default() += 1;
        }
    }
}

fn heir(partition: &Partition) -> Option<BrokerId> {
    partition.successor.or(partition.leader).filter(|leader| partition.replicas.first() != Some(leader))
}
