//! Reads and changes the committed offsets of a group. Each request goes to the group's coordinator.
//!
//! From version 10 on, OffsetFetch and OffsetCommit identify a topic only by its id. Requests therefore take both the
//! name and the id, and [`rows`] restores the names.

use std::collections::BTreeMap;

use highwater_wire::offset_commit::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic, OffsetCommitResponse,
};
use highwater_wire::offset_delete::{OffsetDeleteRequest, OffsetDeleteRequestPartition, OffsetDeleteRequestTopic};
use highwater_wire::offset_fetch::{
    OffsetFetchRequest, OffsetFetchRequestGroup, OffsetFetchRequestTopics, OffsetFetchResponsePartitions,
    OffsetFetchResponseTopics,
};
use highwater_wire::{ErrorCode, Uuid};

use super::error_of;
use crate::TopicPartition;

/// Reads the offsets of some partitions: each topic has its name, its id and its partition indexes.
pub fn fetch(group: &str, topics: impl IntoIterator<Item = (String, Uuid, Vec<i32>)>) -> OffsetFetchRequest {
    let topic = |(name, topic_id, partition_indexes)| OffsetFetchRequestTopics { name, topic_id, partition_indexes };
    fetch_request(group, Some(topics.into_iter().map(topic).collect()))
}

/// Reads all offsets of a group.
pub fn fetch_all(group: &str) -> OffsetFetchRequest {
    fetch_request(group, None)
}

/// Like [`fetch_all`], for brokers before Kafka 3.0. Their response has `topics` instead of `groups`.
pub fn fetch_all_unbatched(group: &str) -> OffsetFetchRequest {
    OffsetFetchRequest { group_id: group.to_owned(), topics: None, ..Default::default() }
}

/// The result for each partition, failed or not, with the name of its topic. A negative offset means that none is
/// committed.
///
/// A topic that has only an id is looked up in `names`, from [`names_by_id`](super::topics::names_by_id). It is left out
/// if it is missing there, as a deleted topic is.
pub fn rows<'a>(
    topics: &'a [OffsetFetchResponseTopics],
    names: &'a BTreeMap<Uuid, String>,
) -> impl Iterator<Item = (&'a str, &'a OffsetFetchResponsePartitions)> {
    topics.iter().flat_map(|topic| {
        let name = if topic.name.is_empty() { names.get(&topic.topic_id) } else { Some(&topic.name) };
        topic.partitions.iter().filter_map(move |row| Some((name?.as_str(), row)))
    })
}

/// The offsets by topic and partition, for those [`rows`] that have an offset and no error.
pub fn committed(topics: &[OffsetFetchResponseTopics], names: &BTreeMap<Uuid, String>) -> BTreeMap<(String, i32), i64> {
    rows(topics, names)
        .filter(|(_, row)| row.error_code == 0 && row.committed_offset >= 0)
        .map(|(topic, row)| ((topic.to_owned(), row.partition_index), row.committed_offset))
        .collect()
}

/// A partition's offset for [`commit`], without a leader epoch.
pub fn offset(partition_index: i32, offset: i64, metadata: Option<String>) -> OffsetCommitRequestPartition {
    OffsetCommitRequestPartition {
        partition_index,
        committed_offset: offset,
        committed_metadata: metadata,
        ..Default::default()
    }
}

/// Commits offsets: each topic has its name, its id and its partitions' offsets.
///
/// A group with members rejects the request unless `member_id` and `generation_id_or_member_epoch` are set on it.
pub fn commit(
    group: &str,
    topics: impl IntoIterator<Item = (String, Uuid, Vec<OffsetCommitRequestPartition>)>,
) -> OffsetCommitRequest {
    let topic = |(name, topic_id, partitions)| OffsetCommitRequestTopic { name, topic_id, partitions };
    let topics = topics.into_iter().map(topic).collect();
    OffsetCommitRequest { group_id: group.to_owned(), topics, ..Default::default() }
}

/// The errors of the partitions whose offsets were not committed.
pub fn commit_errors(response: &OffsetCommitResponse) -> impl Iterator<Item = ErrorCode> {
    response.topics.iter().flat_map(|topic| &topic.partitions).filter_map(|row| error_of(row.error_code))
}

/// Deletes the offset of one partition.
pub fn delete(group: &str, partition: &TopicPartition) -> OffsetDeleteRequest {
    let partitions = vec![OffsetDeleteRequestPartition { partition_index: partition.index.0 }];
    let topics = vec![OffsetDeleteRequestTopic { name: partition.topic.clone(), partitions }];
    OffsetDeleteRequest { group_id: group.to_owned(), topics }
}

fn fetch_request(group: &str, topics: Option<Vec<OffsetFetchRequestTopics>>) -> OffsetFetchRequest {
    let group = OffsetFetchRequestGroup { group_id: group.to_owned(), topics, ..Default::default() };
    OffsetFetchRequest { groups: vec![group], ..Default::default() }
}
