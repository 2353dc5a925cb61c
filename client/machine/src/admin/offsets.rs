//! Looks up offsets in the logs of partitions. Each request goes to the leader of its partitions.

use std::collections::BTreeMap;

use highwater_base::ids::{BrokerId, LeaderEpoch};
use highwater_wire::Isolation;
use highwater_wire::list_offsets::{
    ListOffsetsPartition, ListOffsetsPartitionResponse, ListOffsetsRequest, ListOffsetsResponse, ListOffsetsTopic,
};
use highwater_wire::offset_for_leader_epoch::{
    OffsetForLeaderEpochRequest, OffsetForLeaderPartition, OffsetForLeaderTopic,
};

/// The timestamp that stands for the end of a log: its high watermark, or its last stable offset.
pub const LATEST: i64 = -1;
/// The timestamp that stands for the log start offset.
pub const EARLIEST: i64 = -2;

/// The `replica_id` of a client that is not a broker.
const CONSUMER: i32 = -1;

/// A query for a partition's first offset at or after a timestamp, in any leader epoch.
pub fn at(partition_index: i32, timestamp: i64) -> ListOffsetsPartition {
    ListOffsetsPartition { partition_index, timestamp, ..Default::default() }
}

/// The request for one leader, from the name of each topic and its queries.
pub fn list(
    topics: impl IntoIterator<Item = (impl Into<String>, Vec<ListOffsetsPartition>)>,
    isolation: Isolation,
) -> ListOffsetsRequest {
    let topics = topics.into_iter().map(|(name, partitions)| ListOffsetsTopic { name: name.into(), partitions });
    ListOffsetsRequest {
        replica_id: CONSUMER,
        isolation_level: isolation.code(),
        topics: topics.collect(),
        ..Default::default()
    }
}

/// Asks a partition's leader, which is in the epoch `current`, where the epoch `earlier` has ended.
pub fn epoch_end(
    topic: &str,
    partition: i32,
    earlier: LeaderEpoch,
    current: LeaderEpoch,
) -> OffsetForLeaderEpochRequest {
    let query = OffsetForLeaderPartition { partition, current_leader_epoch: current.0, leader_epoch: earlier.0 };
    let topic = OffsetForLeaderTopic { topic: topic.into(), partitions: vec![query] };
    OffsetForLeaderEpochRequest { replica_id: CONSUMER, topics: vec![topic] }
}

/// One request for each leader, with its topics sorted by name. Each query comes with its leader and its topic.
pub fn list_by_leader<'a>(
    queries: impl IntoIterator<Item = (BrokerId, &'a str, ListOffsetsPartition)>,
    isolation: Isolation,
) -> BTreeMap<BrokerId, ListOffsetsRequest> {
    let mut leaders: BTreeMap<BrokerId, BTreeMap<&str, Vec<_>>> = BTreeMap::new();
    for (leader, topic, query) in queries {
        leaders.entry(leader).or_default().entry(topic).or_default().push(query);
    }
    leaders.into_iter().map(|(leader, topics)| (leader, list(topics, isolation))).collect()
}

/// The result for each partition, failed or not, with the name of its topic.
pub fn rows(response: &ListOffsetsResponse) -> impl Iterator<Item = (&str, &ListOffsetsPartitionResponse)> {
    response.topics.iter().flat_map(|topic| topic.partitions.iter().map(|row| (topic.name.as_str(), row)))
}
