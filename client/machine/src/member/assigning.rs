//! What the group leader's assignors share: partition counts, ranges, and the consumer protocol's lists.

use std::collections::BTreeMap;
use std::ops::Range;

use highwater_wire::consumer_protocol::TopicPartition;

use crate::metadata::{Metadata, may_pass};

/// The partition count of each topic, 0 for a missing topic; `None` while metadata is pending.
pub(super) fn partition_counts<'a>(
    topics: impl Iterator<Item = &'a String>,
    metadata: &mut Metadata,
) -> Option<BTreeMap<String, usize>> {
    let mut counts = BTreeMap::new();
    let mut are_known = true;
    for topic in topics {
        match partition_count(topic, metadata) {
            Some(count) => _ = counts.insert(topic.clone(), count),
            None => are_known = false,
        }
    }
    are_known.then_some(counts)
}

/// The same for one topic, which is watched from now on.
pub(super) fn partition_count(topic: &str, metadata: &mut Metadata) -> Option<usize> {
    metadata.watch(topic, false);
    metadata.partition_count(topic)?.map_or_else(|code| (!may_pass(code)).then_some(0), Some)
}

/// Partitions as the consumer protocol lists them.
pub(super) fn listed<'a>(partitions: impl Iterator<Item = &'a crate::TopicPartition>) -> Vec<TopicPartition> {
    let topics = crate::admin::by_topic(partitions.map(|partition| (partition, partition.index.0)));
    topics.into_iter().map(|(topic, partitions)| TopicPartition { topic, partitions }).collect()
}

/// Splits `count` partitions into a range for each of `members`, the first ones longer by one where it does not divide.
pub(super) fn ranges(count: usize, members: usize) -> impl Iterator<Item = Range<usize>> {
    let (each, longer) = (count / members, count % members);
    let start = move |member: usize| member * each + member.min(longer);
    (0..members).map(move |member| start(member)..start(member + 1))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_cover_every_partition_once() {
        let split = |count, members| ranges(count, members).collect::<Vec<_>>();
        assert_eq!(split(7, 3), [0..3, 3..5, 5..7]);
        assert_eq!(split(2, 3), [0..1, 1..2, 2..2]);
        assert_eq!(split(0, 2), [0..0, 0..0]);
    }
}
