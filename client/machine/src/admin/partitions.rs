//! Reassigns partitions, and deletes their oldest records. Requests have their topics sorted by name.

use highwater_wire::alter_partition_reassignments::{
    AlterPartitionReassignmentsRequest, ReassignablePartition, ReassignableTopic,
};
use highwater_wire::delete_records::{DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic};
use highwater_wire::list_partition_reassignments::{
    ListPartitionReassignmentsRequest, ListPartitionReassignmentsTopics,
};

use super::by_topic;
use crate::TopicPartition;

/// Reassigns each partition to the given brokers, or with `None` cancels its reassignment.
pub fn reassign<'a>(
    targets: impl IntoIterator<Item = (&'a TopicPartition, Option<Vec<i32>>)>,
    timeout_ms: i32,
) -> AlterPartitionReassignmentsRequest {
    let rows = targets.into_iter().map(|(partition, replicas)| {
        (partition, ReassignablePartition { partition_index: partition.index.0, replicas })
    });
    let topics = by_topic(rows).into_iter().map(|(name, partitions)| ReassignableTopic { name, partitions });
    AlterPartitionReassignmentsRequest { timeout_ms, topics: topics.collect(), ..Default::default() }
}

/// Lists the reassignments in progress: of some partitions of one topic, or with `None` of the cluster.
pub fn list_reassignments(topic: Option<(&str, Vec<i32>)>, timeout_ms: i32) -> ListPartitionReassignmentsRequest {
    let topics = topic.map(|(name, partition_indexes)| {
        vec![ListPartitionReassignmentsTopics { name: name.to_owned(), partition_indexes }]
    });
    ListPartitionReassignmentsRequest { timeout_ms, topics }
}

/// Deletes each partition's records below an offset. Their leader waits up to `timeout_ms` for its followers.
pub fn delete_records<'a>(
    log_starts: impl IntoIterator<Item = (&'a TopicPartition, i64)>,
    timeout_ms: i32,
) -> DeleteRecordsRequest {
    let rows = log_starts
        .into_iter()
        .map(|(partition, offset)| (partition, DeleteRecordsPartition { partition_index: partition.index.0, offset }));
    let topics = by_topic(rows).into_iter().map(|(name, partitions)| DeleteRecordsTopic { name, partitions });
    DeleteRecordsRequest { topics: topics.collect(), timeout_ms }
}
