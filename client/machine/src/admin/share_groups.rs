//! Describes share groups (KIP-932), and changes their offsets. Requests go to the group's coordinator.
//!
//! Share groups are listed and deleted like other [`groups`](super::groups).

use std::collections::BTreeMap;

use highwater_wire::alter_share_group_offsets::{
    AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
    AlterShareGroupOffsetsResponse,
};
use highwater_wire::delete_share_group_offsets::{DeleteShareGroupOffsetsRequest, DeleteShareGroupOffsetsRequestTopic};
use highwater_wire::describe_share_group_offsets::{
    DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsRequestGroup, DescribeShareGroupOffsetsResponseGroup,
    DescribeShareGroupOffsetsResponsePartition,
};
use highwater_wire::{ErrorCode, ShareGroupDescribeRequest};

use super::{error_of, strings};

/// The protocol type with which a share group is listed, and its group type.
pub const PROTOCOL: &str = "share";

/// The unfinished records of a share group in one partition.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Backlog {
    /// Their number.
    pub lag: i64,
    /// Those of which a delivery has failed. Kafka reports 0.
    pub retrying: i64,
    /// Those that wait for their dead letters to be written, or for a redrive. Kafka reports 0.
    pub pending_dead_letters: i64,
    /// The age of the oldest, by the first timestamp in its batch. `None` if there is none, and from Kafka.
    pub age_ms: Option<i64>,
}

impl Backlog {
    /// Reads one of the [`rows`]. `None` without a start offset, and if the leader has not responded.
    pub fn of(row: &DescribeShareGroupOffsetsResponsePartition, now_ms: i64) -> Option<Self> {
        let has_age = row.lag > 0 && row.oldest_timestamp_ms >= 0;
        (row.lag >= 0).then_some(Self {
            lag: row.lag,
            retrying: row.retrying,
            pending_dead_letters: row.pending_dead_letters,
            age_ms: has_age.then(|| now_ms.saturating_sub(row.oldest_timestamp_ms).max(0)),
        })
    }
}

/// Describes share groups and their members. A group of another type gets `GROUP_ID_NOT_FOUND`.
pub fn describe(groups: impl IntoIterator<Item = impl AsRef<str>>) -> ShareGroupDescribeRequest {
    ShareGroupDescribeRequest { group_ids: strings(groups), ..Default::default() }
}

/// Reads the start offsets and the lag in all topics. A group that is no share group has no topics, and no error.
pub fn describe_offsets(groups: impl IntoIterator<Item = impl AsRef<str>>) -> DescribeShareGroupOffsetsRequest {
    let group = |group_id| DescribeShareGroupOffsetsRequestGroup { group_id, topics: None };
    DescribeShareGroupOffsetsRequest { groups: strings(groups).into_iter().map(group).collect() }
}

/// The result for each partition without an error, with the name of its topic. The start offset is negative until a
/// leader has chosen it.
pub fn rows(
    group: &DescribeShareGroupOffsetsResponseGroup,
) -> impl Iterator<Item = (&str, &DescribeShareGroupOffsetsResponsePartition)> {
    let rows = group.topics.iter().flat_map(|topic| topic.partitions.iter().map(|row| (&*topic.topic_name, row)));
    rows.filter(|(_, row)| row.error_code == 0)
}

/// The start offsets by topic and partition, for those [`rows`] that have one.
pub fn start_offsets(group: &DescribeShareGroupOffsetsResponseGroup) -> BTreeMap<(String, i32), i64> {
    let started = rows(group).filter(|(_, row)| row.start_offset >= 0);
    started.map(|(topic, row)| ((topic.to_owned(), row.partition_index), row.start_offset)).collect()
}

/// Sets the start offsets of a group that has no members, and discards the state of its records in those partitions.
/// A group that does not exist is created.
pub fn alter_offsets(group: &str, offsets: &BTreeMap<(String, i32), i64>) -> AlterShareGroupOffsetsRequest {
    let mut topics: BTreeMap<String, Vec<_>> = BTreeMap::new();
    for ((topic, index), offset) in offsets {
        let partition = AlterShareGroupOffsetsRequestPartition { partition_index: *index, start_offset: *offset };
        topics.entry(topic.clone()).or_default().push(partition);
    }

    let topic = |(topic_name, partitions)| AlterShareGroupOffsetsRequestTopic { topic_name, partitions };
    AlterShareGroupOffsetsRequest { group_id: group.to_owned(), topics: topics.into_iter().map(topic).collect() }
}

/// The error of the group, or else of the first partition that has one.
pub fn alter_error(response: &AlterShareGroupOffsetsResponse) -> Option<ErrorCode> {
    let mut partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
    error_of(response.error_code).or_else(|| partitions.find_map(|row| error_of(row.error_code)))
}

/// Deletes the state that a group without members has for some topics.
pub fn delete_offsets(
    group: &str,
    topics: impl IntoIterator<Item = impl AsRef<str>>,
) -> DeleteShareGroupOffsetsRequest {
    let topics = strings(topics).into_iter().map(|topic_name| DeleteShareGroupOffsetsRequestTopic { topic_name });
    DeleteShareGroupOffsetsRequest { group_id: group.to_owned(), topics: topics.collect() }
}
