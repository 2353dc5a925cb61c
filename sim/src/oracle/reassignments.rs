//! Where partitions are to live, as operators have asked.
//!
//! Properties:
//! * **MovedAsAsked**: in the end a partition lives on the brokers that the last move has named, or, if that was called off, on those
//!   that it had before. Where an answer is missing, a broker is to get rid of everything, or every copy was lost, nobody judges.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use highwater_core::ids::{BrokerId, PartitionId, PartitionIndex};
use highwater_core::metadata::{Image, OFFSETS_TOPIC, TRANSACTIONS_TOPIC};

use super::{Oracle, Violation};

/// See the [module](self).
#[derive(Debug, Default)]
pub struct Reassignments {
    requested: BTreeMap<PartitionId, Requested>,
    /// Partitions, by the names of their topics, of which a move was not answered: it may happen at any time, be it to a topic that was
    /// made anew.
    unclear: BTreeSet<(Arc<str>, PartitionIndex)>,
    /// Brokers that were ever to get rid of everything.
    drained: BTreeSet<BrokerId>,
}

/// What is wished for one partition.
#[derive(Debug)]
struct Requested {
    /// Where it may have lived before the last move.
    before: BTreeSet<Vec<BrokerId>>,
    /// Where it is to live.
    after: BTreeSet<Vec<BrokerId>>,
    /// What will come of it cannot be told.
    is_unclear: bool,
    /// The topic's name.
    topic: Arc<str>,
}

impl Reassignments {
    /// Somebody is about to ask for a move, or to call one off.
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

    /// A move was begun, whether the one before it was over or not.
    pub fn begun(&mut self, id: PartitionId, target: &[BrokerId]) {
        if let Some(wish) = self.requested.get_mut(&id) {
            let replaced = std::mem::replace(&mut wish.after, BTreeSet::from([sorted(target.iter().copied())]));
            wish.before.extend(replaced);
        }
    }

    /// A move was called off before it was over: the last one, or one off a broker that was to get rid of everything.
    pub fn called_off(&mut self, id: PartitionId) {
        if let Some(wish) = self.requested.get_mut(&id) {
            wish.is_unclear |= wish.after.iter().flatten().any(|broker| self.drained.contains(broker));
            wish.after = wish.before.clone();
        }
    }

    /// A move may happen at any time, or never.
    pub fn unclear(&mut self, id: PartitionId) {
        let asked = self.requested.get(&id);
        self.unclear.extend(asked.map(|wish| (Arc::clone(&wish.topic), id.index)));
    }

    /// A broker is to get rid of its replicas.
    pub fn drained(&mut self, broker: BrokerId) {
        self.drained.insert(broker);
    }

    /// Whether everything lives where it is to live, now that nothing moves any more. The coordinators' topics get replicas by themselves.
    ///
    /// # Errors
    /// A partition does not.
    pub fn judge(&self, newest: &Image) -> Result<(), Violation> {
        let is_clear = |(id, wish): &(&PartitionId, &Requested)| {
            !wish.is_unclear && !self.unclear.contains(&(Arc::clone(&wish.topic), id.index))
        };
        for (id, wish) in self.requested.iter().filter(is_clear) {
            let is_drained = wish.after.iter().flatten().any(|broker| self.drained.contains(broker));
            let grows = [OFFSETS_TOPIC, TRANSACTIONS_TOPIC].contains(&&*wish.topic);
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
    /// Somebody is about to ask for a partition to be moved, or for its move to be called off.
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

    /// Nobody knows whether a move will ever happen.
    pub fn reassignment_unclear(&mut self, partition: PartitionId) {
        self.reassignments.unclear(partition);
    }

    /// Somebody is about to ask for a broker to get rid of its replicas, or not any longer.
    pub fn drain_asked(&mut self, broker: BrokerId) {
        self.reassignments.drained(broker);
    }

    /// Judges where everything lives, now that nothing moves any more.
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
