//! The differences between two images, computed without visiting the data that they share.

use std::collections::BTreeSet;
use std::sync::Arc;

use highwater_base::ids::PartitionId;

use super::journal::Touched;
use super::{Image, Topic};

impl Image {
    /// The partitions that are new, gone or changed since `before`, or whose logs are configured differently. Images
    /// that share nothing differ in all.
    pub fn partitions_changed_since(&self, before: &Self) -> BTreeSet<PartitionId> {
        let mut topics = BTreeSet::new();
        let mut changed = BTreeSet::new();
        for touched in self.journal.since(&before.journal) {
            match touched {
                Touched::Everything => topics.extend(self.topics.keys().chain(before.topics.keys()).copied()),
                Touched::Topic(id) => {
                    topics.insert(id);
                }
                Touched::Partition(id) => changed.extend(self.partition(id).map(|_| id)),
            }
        }

        // The one setting of a log that no topic's configuration holds.
        let is_comparable = self.producer_id_expiration_ms() == before.producer_id_expiration_ms();
        for id in &topics {
            match (before.topics.get(id), self.topics.get(id)) {
                (Some(old), Some(new)) if is_comparable && Arc::ptr_eq(old, new) => {}
                (Some(old), Some(new)) if is_comparable && new.differs_only_in_partitions(old) => {
                    changed.extend(new.changed_since(old));
                }
                (old, new) => changed.extend(old.into_iter().chain(new).flat_map(|topic| topic.partition_ids())),
            }
        }
        changed
    }

    /// Whether a broker has registered, changed or been removed since `before`.
    pub fn have_brokers_changed_since(&self, before: &Self) -> bool {
        !Arc::ptr_eq(&self.brokers, &before.brokers) && self.brokers != before.brokers
    }
}

impl Topic {
    /// The ids of its partitions.
    pub fn partition_ids(&self) -> impl Iterator<Item = PartitionId> {
        self.partitions.keys().map(|&index| PartitionId { topic: self.id, index })
    }

    /// Whether it differs from `old` in partitions that were changed or added, and in nothing else.
    fn differs_only_in_partitions(&self, old: &Self) -> bool {
        let Self { id: _, name, configs, config, keys, partitions, remote_logs } = self;
        (name, configs, config, keys) == (&old.name, &old.configs, &old.config, &old.keys)
            && *remote_logs == old.remote_logs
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
    use highwater_base::limits::IMAGE_JOURNAL_ENTRIES_MAX;

    use super::*;
    use crate::image::journal::Journal;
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
        assert_eq!(changed(&image, &before), expected, "{records:?}");
        image.journal = Journal::new();
        assert_eq!(changed(&image, &before), expected, "without a journal: {records:?}");
    }

    fn changed(image: &Image, before: &Image) -> Vec<(u128, i32)> {
        image.partitions_changed_since(before).iter().map(|id| (id.topic.0, id.index.0)).collect()
    }

    fn after(image: &Image, records: &[Record]) -> Image {
        let mut image = image.clone();
        records.iter().for_each(|record| image.apply(Offset(0), record));
        image
    }

    #[test]
    fn a_journal_is_used_only_for_an_image_that_it_continues() {
        let base = after(&Image::new(Arc::default()), &[topic(1), partition(1, 0, 0), partition(1, 1, 0)]);
        let (mut one, other) = (after(&base, &[partition(1, 0, 1)]), after(&base, &[partition(1, 1, 1)]));
        assert!(matches!(one.journal.since(&base.journal)[..], [Touched::Partition(_)]));
        assert_eq!(changed(&one, &other), [(1, 0), (1, 1)]);
        assert_eq!(changed(&base, &one), [(1, 0)]);
        (0..IMAGE_JOURNAL_ENTRIES_MAX).for_each(|_| one.journal.push(Touched::Topic(TopicId(2))));
        assert_eq!(changed(&one, &base), [(1, 0)]);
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
