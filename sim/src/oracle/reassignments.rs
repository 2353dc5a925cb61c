//! Checks that partitions end up where operators have reassigned them.
//!
//! Properties:
//! * **MovedAsAsked**: in the end a partition is on the brokers of its last reassignment or, if that was cancelled, on
//!   its previous brokers. It is not checked if a response is missing, a broker is drained, or all replicas were lost.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use highwater_core::config::SCHEMAS_TOPIC;
use highwater_core::ids::{BrokerId, PartitionId, PartitionIndex};
use highwater_core::metadata::{Image, OFFSETS_TOPIC, TRANSACTIONS_TOPIC};

use super::{Oracle, Violation};

/// The requested reassignments, against which the final placement is checked.
#[derive(Debug, Default)]
pub struct Reassignments {
    requested: BTreeMap<PartitionId, Requested>,
    /// Partitions, by topic name, with an unanswered reassignment. It may take effect at any time, even on a recreated
    /// topic.
    unclear: BTreeSet<(Arc<str>, PartitionIndex)>,
    /// Brokers that were ever drained.
    drained: BTreeSet<BrokerId>,
}

/// The requested assignment of one partition.
#[derive(Debug)]
struct Requested {
    /// Its possible assignments before the last reassignment.
    before: BTreeSet<Vec<BrokerId>>,
    /// Its requested assignment.
    after: BTreeSet<Vec<BrokerId>>,
    /// Whether the outcome is unknown.
    is_unclear: bool,
    /// The topic's name.
    topic: Arc<str>,
}

impl Reassignments {
    /// An operator is about to request or cancel a reassignment.
    pub fn asked(&mut self, id: PartitionId, newest: &Image) {
        let Some(topic) = newest.topic_by_id(id.topic) else { return };
        let Some(row) = topic.partition(id.index) else { return };
        self.requested.entry(id).or_insert_with(|| {
            let home = BTreeSet::from([sorted(row.replicas_before())]);
            Requested {
                before: home.clone(),
                after: home,
                is_unclear: row.is_reassigning(),
                topic: Arc::clone(&topic.name),
            }
        });
    }

    /// Whether an operator has ever asked for a reassignment of a partition with this name.
    pub fn was_requested(&self, topic: &str, index: PartitionIndex) -> bool {
        self.requested.iter().any(|(id, wish)| id.index == index && *wish.topic == *topic)
    }

    /// A reassignment has started, whether or not the previous one had completed.
    pub fn begun(&mut self, id: PartitionId, target: &[BrokerId]) {
        if let Some(wish) = self.requested.get_mut(&id) {
            let replaced = std::mem::replace(&mut wish.after, BTreeSet::from([sorted(target.iter().copied())]));
            wish.before.extend(replaced);
        }
    }

    /// A reassignment in progress was cancelled: the last requested one, or one caused by draining a broker.
    pub fn called_off(&mut self, id: PartitionId) {
        if let Some(wish) = self.requested.get_mut(&id) {
            wish.is_unclear |= wish.after.iter().flatten().any(|broker| self.drained.contains(broker));
            wish.after = wish.before.clone();
        }
    }

    /// A reassignment may take effect at any time, or never.
    pub fn unclear(&mut self, id: PartitionId) {
        let asked = self.requested.get(&id);
        self.unclear.extend(asked.map(|wish| (Arc::clone(&wish.topic), id.index)));
    }

    /// A broker is to get rid of its replicas.
    pub fn drained(&mut self, broker: BrokerId) {
        self.drained.insert(broker);
    }

    /// Checks all assignments once no reassignment is in progress. Internal topics gain replicas by themselves.
    ///
    /// # Errors
    /// A partition is on other brokers than requested.
    pub fn judge(&self, newest: &Image) -> Result<(), Violation> {
        let is_clear = |(id, wish): &(&PartitionId, &Requested)| {
            !wish.is_unclear && !self.unclear.contains(&(Arc::clone(&wish.topic), id.index))
        };
        for (id, wish) in self.requested.iter().filter(is_clear) {
            let is_drained = wish.after.iter().flatten().any(|broker| self.drained.contains(broker));
            let grows = [OFFSETS_TOPIC, TRANSACTIONS_TOPIC, SCHEMAS_TOPIC].contains(&&*wish.topic);
            let Some(row) = newest.partition(*id).filter(|_| !is_drained && !grows) else { continue };
            let is_lost = row.isr.is_empty() && row.elr.is_empty();
            if !is_lost && !wish.after.contains(&sorted(row.replicas.iter().copied())) {
                let witness = format!("partition {id} should be assigned to one of {:?}: {row:?}", wish.after);
                return Err(Violation { property: "MovedAsAsked", witness });
            }
        }
        Ok(())
    }
}

impl Oracle {
    /// An operator is about to request or cancel a reassignment.
    pub fn reassignment_asked(&mut self, partition: PartitionId) {
        if let Some(newest) = self.images.newest() {
            self.reassignments.asked(partition, newest);
        }
    }

    /// A partition is to live on these brokers from now on.
    pub fn reassignment_begun(&mut self, partition: PartitionId, target: &[BrokerId]) {
        self.reassignments.begun(partition, target);
    }

    /// A partition is to stay where it was.
    pub fn reassignment_cancelled(&mut self, partition: PartitionId) {
        self.reassignments.called_off(partition);
    }

    /// The outcome of a reassignment request is unknown.
    pub fn reassignment_unclear(&mut self, partition: PartitionId) {
        self.reassignments.unclear(partition);
    }

    /// An operator is about to start or stop draining a broker.
    pub fn drain_asked(&mut self, broker: BrokerId) {
        self.reassignments.drained(broker);
    }

    /// Checks all assignments once no reassignment is in progress.
    pub fn judge_reassignments(&mut self) {
        let judged = self.images.newest().map_or(Ok(()), |newest| self.reassignments.judge(newest));
        self.note(judged);
    }
}

fn sorted(brokers: impl Iterator<Item = BrokerId>) -> Vec<BrokerId> {
    let mut brokers: Vec<_> = brokers.collect();
    brokers.sort_unstable();
    brokers
}
