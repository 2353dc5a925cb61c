//! Totals over all topics. Each record updates them, so that no decision has to visit every topic.

use std::collections::BTreeMap;

use highwater_base::ids::BrokerId;
use highwater_security::encryption::MasterKeyId;

use super::{Image, Partition, Topic};
use crate::Counts;

/// Counts over all topics, updated with each record so that no decision has to visit every topic.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Totals {
    preferred_leaders: Counts<BrokerId>,
    replicas: Counts<BrokerId>,
    /// The data keys, by the master key that wraps them.
    data_keys: Counts<u64>,
}

impl Totals {
    /// Adds or removes a topic with its partitions and keys.
    pub(super) fn set_topic(&mut self, topic: &Topic, is_added: bool) {
        for (_, partition) in topic.partitions() {
            self.set_partition(partition, is_added);
        }
        self.set_keys(topic, is_added);
    }

    pub(super) fn set_keys(&mut self, topic: &Topic, is_added: bool) {
        for (record, _) in topic.keys.iter().flat_map(|keys| keys.iter()) {
            self.data_keys.set(record.master_key_id, is_added);
        }
    }

    pub(super) fn replace_partition(&mut self, before: Option<&Partition>, after: &Partition) {
        if before.is_some_and(|before| before.replicas_after().eq(after.replicas_after())) {
            return;
        }
        if let Some(before) = before {
            self.set_partition(before, false);
        }
        self.set_partition(after, true);
    }

    /// Asserts that they are the totals of these topics.
    pub(super) fn check<'a>(&self, topics: impl Iterator<Item = &'a Topic>) {
        let mut preferred_leaders = BTreeMap::new();
        let mut replicas = BTreeMap::new();
        let mut data_keys = BTreeMap::new();
        for topic in topics {
            for (_, partition) in topic.partitions() {
                count(&mut preferred_leaders, partition.replicas_after().take(1));
                count(&mut replicas, partition.replicas_after());
            }
            let keys = topic.keys.iter().flat_map(|keys| keys.iter());
            count(&mut data_keys, keys.map(|(record, _)| record.master_key_id));
        }

        let is_exact = are_equal(&self.preferred_leaders, &preferred_leaders)
            && are_equal(&self.replicas, &replicas)
            && are_equal(&self.data_keys, &data_keys);
        assert!(is_exact, "the totals are those of all topics: {self:?}");
    }

    fn set_partition(&mut self, partition: &Partition, is_added: bool) {
        if let Some(preferred) = partition.replicas_after().next() {
            self.preferred_leaders.set(preferred, is_added);
        }
        for broker in partition.replicas_after() {
            self.replicas.set(broker, is_added);
        }
    }
}

impl Image {
    /// How many partitions have each broker as their preferred leader, once all reassignments are complete.
    pub fn preferred_leader_counts(&self) -> &Counts<BrokerId> {
        &self.totals.preferred_leaders
    }

    /// How many replicas each broker has, once all reassignments are complete.
    pub fn replica_counts(&self) -> &Counts<BrokerId> {
        &self.totals.replicas
    }

    /// How many data keys all topics have together.
    pub fn data_key_count(&self) -> usize {
        self.totals.data_keys.iter().map(|(_, count)| count).sum()
    }

    /// Whether one master key wraps all data keys.
    pub fn is_wrapped_by(&self, master_key: MasterKeyId) -> bool {
        self.totals.data_keys.iter().all(|(id, _)| *id == master_key.0)
    }
}

fn count<K: Ord>(counts: &mut BTreeMap<K, usize>, keys: impl Iterator<Item = K>) {
    for key in keys {
        *counts.entry(key).or_default() += 1;
    }
}

fn are_equal<K: Ord + Clone>(kept: &Counts<K>, counted: &BTreeMap<K, usize>) -> bool {
    kept.iter().eq(counted.iter().map(|(key, count)| (key, *count)))
}
