//! The differences between two images, computed without visiting the data that they share.

use std::collections::BTreeSet;
use std::sync::Arc;

use highwater_base::ids::PartitionId;

use super::{Image, Topic};

impl Image {
    /// The partitions that are new, gone or changed since `before`, or whose logs are configured differently. Images
    /// that share nothing differ in all.
    pub fn partitions_changed_since(&self, before: &Self) -> BTreeSet<PartitionId> {
        // The one setting of a log that no topic's configuration holds.
        let is_comparable = self.producer_id_expiration_ms() == before.producer_id_expiration_ms();
        let mut changed = BTreeSet::new();
        for (id, topic) in &self.topics {
            match before.topics.get(id) {
                Some(old) if is_comparable && Arc::ptr_eq(old, topic) => {}
                Some(old) if is_comparable && topic.differs_only_in_partitions(old) => {
                    changed.extend(topic.changed_since(old))
                }
                old => changed.extend(old.into_iter().chain([topic]).flat_map(|topic| topic.partition_ids())),
            }
        }
        let gone = before.topics.values().filter(|topic| !self.topics.contains_key(&topic.id));
        changed.extend(gone.flat_map(|topic| topic.partition_ids()));
        changed
    }
}

impl Topic {
    /// The ids of its partitions.
    pub fn partition_ids(&self) -> impl Iterator<Item = PartitionId> {
        self.partitions.keys().map(|&index| PartitionId { topic: self.id, index })
    }

    /// Whether it differs from `old` in partitions that were changed or added, and in nothing else.
    fn differs_only_in_partitions(&self, old: &Self) -> bool {
        let Self { id: _, name, configs, config, keys, partitions } = self;
        (name, configs, config, keys) == (&old.name, &old.configs, &old.config, &old.keys)
            && partitions.size() >= old.partitions.size()
    }

    fn changed_since(&self, old: &Self) -> impl Iterator<Item = PartitionId> {
        // Both are numbered from 0 without a gap.
        let mut before = old.partitions.values();
        let changed =
            self.partitions.iter().filter(move |(_, now)| before.next().is_none_or(|was| !Arc::ptr_eq(was, now)));
        changed.map(|(&index, _)| PartitionId { topic: self.id, index })
    }
}

#[cfg(test)]
mod tests {
    use highwater_base::ids::{Offset, TopicId};

    use super::*;
    use crate::record::{ConfigOwner, ConfigRecord, PartitionRecord, Record, RemoveTopicRecord, TopicRecord};

    fn topic(id: u128) -> Record {
        Record::Topic(TopicRecord { topic_id: TopicId(id).into(), name: format!("t{id}") })
    }

    fn partition(topic: u128, index: i32, partition_epoch: i32) -> Record {
        let (topic_id, replicas, isr) = (TopicId(topic).into(), vec![1], vec![1]);
        let record =
            PartitionRecord { topic_id, index, replicas, isr, leader: 1, partition_epoch, ..Default::default() };
        Record::Partition(record)
    }

    fn config(owner: ConfigOwner, key: &str) -> Record {
        Record::Config(ConfigRecord { owner: Some(owner), key: key.to_owned(), value: Some("60000".to_owned()) })
    }

    /// Checks which partitions `records` change, if topic 1 has two partitions and topic 2 has one.
    fn check(records: &[Record], expected: &[(u128, i32)]) {
        let mut image = Image::new(Arc::default());
        let first = [topic(1), partition(1, 0, 0), partition(1, 1, 0), topic(2), partition(2, 0, 0)];
        first.iter().for_each(|record| image.apply(Offset(0), record));
        let before = image.clone();
        records.iter().for_each(|record| image.apply(Offset(1), record));
        let changed: Vec<_> =
            image.partitions_changed_since(&before).iter().map(|id| (id.topic.0, id.index.0)).collect();
        assert_eq!(changed, expected, "{records:?}");
    }

    #[test]
    fn only_what_records_have_touched_has_changed() {
        check(&[], &[]);
        check(&[partition(1, 1, 1)], &[(1, 1)]);
        check(&[partition(2, 1, 0)], &[(2, 1)]);
        check(&[topic(3), partition(3, 0, 0)], &[(3, 0)]);
        check(&[Record::RemoveTopic(RemoveTopicRecord { topic_id: TopicId(1).into() })], &[(1, 0), (1, 1)]);
        check(&[config(ConfigOwner::Topic(TopicId(1).into()), "retention.ms")], &[(1, 0), (1, 1)]);
        for key in ["log.retention.ms", "producer.id.expiration.ms"] {
            check(&[config(ConfigOwner::AllBrokers(true), key)], &[(1, 0), (1, 1), (2, 0)]);
        }
    }
}
