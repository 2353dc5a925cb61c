//! Maps a group id or a transactional id to the partition whose leader is its coordinator.

use highwater_base::ids::{PartitionId, PartitionIndex};
use highwater_wire::list_groups::Coverage;
use highwater_wire::text::to_lossy;

use super::{Image, OFFSETS_TOPIC, TRANSACTIONS_TOPIC};
use crate::config::{BrokerConfig, CoordinatorTopicConfig};

/// The coordinators' internal topics, and the settings with which they are created.
pub fn coordinator_topics(config: &BrokerConfig) -> [(&'static str, CoordinatorTopicConfig); 2] {
    [(OFFSETS_TOPIC, config.offsets_topic), (TRANSACTIONS_TOPIC, config.transactions_topic)]
}

/// The partition of such a topic that a key belongs to; `None` until the topic exists.
pub fn coordinator_partition(image: &Image, topic: &str, key: &str) -> Option<PartitionId> {
    let topic = image.topic(topic)?;
    let partitions = i32::try_from(topic.partition_count()).ok().filter(|count| *count > 0)?;
    Some(PartitionId { topic: topic.id, index: coordinator_index(key, partitions) })
}

/// Describes `partitions` as a share of the coordinators in `topic`.
pub fn coordinator_coverage(image: &Image, topic: &str, partitions: &[PartitionId]) -> Coverage {
    let count = image.topic(topic).map_or(0, |topic| topic.partition_count());
    Coverage {
        partition_count: i32::try_from(count).unwrap_or(i32::MAX),
        partitions: partitions.iter().map(|partition| partition.index.0).collect(),
    }
}

/// The partition that a key hashes to.
pub fn coordinator_index(key: &str, partitions: i32) -> PartitionIndex {
    PartitionIndex((java_hash(key) % partitions.unsigned_abs()).cast_signed())
}

/// The absolute value of Java's `String.hashCode`, as Kafka takes it.
fn java_hash(text: &str) -> u32 {
    let text = to_lossy(text);
    let hash = text.encode_utf16().fold(0i32, |hash, unit| hash.wrapping_mul(31).wrapping_add(i32::from(unit)));
    hash.checked_abs().unwrap_or(0).unsigned_abs()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn groups_hash_as_in_java() {
        // The expected values are Java's Utils.abs("…".hashCode()).
        for (text, hash) in [
            ("", 0),
            ("a", 97),
            ("console-consumer-77", 1_109_249_185),
            ("é水🌊", 35_334_137),
            ("polygenelubricants", 0),
        ] {
            assert_eq!(java_hash(text), hash, "{text}");
        }
    }
}
