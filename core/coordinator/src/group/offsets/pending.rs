//! Offsets committed in transactions that are still open.
//!
//! Of two offsets for one partition, the later one in the log wins, regardless of commit order: compaction keeps that
//! one.
//!
//! Sources: KIP-98, KIP-447.

use highwater_base::ids::{Offset, ProducerId};
use highwater_wire::group_records::{OffsetCommitKey, OffsetCommitValue};
use rpds::{RedBlackTreeMapSync as Map, RedBlackTreeSetSync as Set};

/// Group, topic and partition.
type Key = (String, String, i32);

/// The offsets that open transactions have committed. They take effect with the transaction's commit marker.
#[derive(Clone, Debug, Default, PartialEq)]
pub(in crate::group) struct PendingOffsets {
    by_key: Map<(Key, ProducerId), (Offset, OffsetCommitValue)>,
    by_producer: Set<(ProducerId, Key)>,
}

impl PendingOffsets {
    /// Adds the transactional record at `offset`.
    pub fn insert(&mut self, offset: Offset, producer: ProducerId, key: &OffsetCommitKey, value: &OffsetCommitValue) {
        self.by_key.insert_mut((key_of(key), producer), (offset, value.clone()));
        self.by_producer.insert_mut((producer, key_of(key)));
    }

    /// Takes out all records of a producer's transaction, with their offsets.
    pub fn take(&mut self, producer: ProducerId) -> Vec<(Offset, OffsetCommitKey, OffsetCommitValue)> {
        let own = self.by_producer.range((producer, first_key(""))..).take_while(|(owner, _)| *owner == producer);
        let keys: Vec<Key> = own.map(|(_, key)| key.clone()).collect();
        let take = |key: Key| {
            let (offset, value) = self.by_key[&(key.clone(), producer)].clone();
            self.remove(&key, producer);
            (offset, OffsetCommitKey { group: key.0, topic: key.1, partition: key.2 }, value)
        };
        keys.into_iter().map(take).collect()
    }

    /// Drops the pending records that the effective record at `offset` supersedes.
    pub fn overtake(&mut self, offset: Offset, key: &OffsetCommitKey) {
        if self.by_key.is_empty() {
            return;
        }
        let key = key_of(key);
        let overtaken: Vec<_> = self.writers(&key).filter(|(_, at)| *at < offset).collect();
        for (producer, _) in overtaken {
            self.remove(&key, producer);
        }
    }

    /// Whether a transaction may still change an offset.
    pub fn contains(&self, group: &str, topic: &str, partition: i32) -> bool {
        !self.by_key.is_empty() && self.writers(&(group.to_owned(), topic.to_owned(), partition)).next().is_some()
    }

    /// The partitions whose offsets transactions may still change in a group.
    pub fn of_group(&self, group: &str) -> impl Iterator<Item = (&str, i32)> {
        let keys = self.by_key.range((first_key(group), ProducerId(i64::MIN))..).map(|((key, _), _)| key);
        keys.take_while(move |key| key.0 == group).map(|key| (key.1.as_str(), key.2))
    }

    fn writers(&self, key: &Key) -> impl Iterator<Item = (ProducerId, Offset)> {
        let from = self.by_key.range((key.clone(), ProducerId(i64::MIN))..);
        from.take_while(move |((next, _), _)| next == key).map(|((_, producer), (offset, _))| (*producer, *offset))
    }

    fn remove(&mut self, key: &Key, producer: ProducerId) {
        self.by_key.remove_mut(&(key.clone(), producer));
        self.by_producer.remove_mut(&(producer, key.clone()));
    }
}

fn key_of(key: &OffsetCommitKey) -> Key {
    (key.group.clone(), key.topic.clone(), key.partition)
}

fn first_key(group: &str) -> Key {
    (group.to_owned(), String::new(), i32::MIN)
}
