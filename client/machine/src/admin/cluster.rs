//! Describes the brokers and the metadata quorum.

use std::collections::BTreeMap;

use highwater_wire::describe_log_dirs::{DescribableLogDirTopic, DescribeLogDirsRequest};
use highwater_wire::describe_quorum::{DescribeQuorumRequest, PartitionRequest, TopicRequest};
use highwater_wire::{DescribeActivityRequest, DescribeClusterRequest, MetadataRequest};

/// The name of the metadata log in requests.
const METADATA_TOPIC: &str = "__cluster_metadata";

/// The cluster's id, its controller and its unfenced brokers, without topics. It needs no permission.
pub fn metadata() -> MetadataRequest {
    MetadataRequest { topics: Some(Vec::new()), ..Default::default() }
}

/// Describes the cluster with its unfenced brokers.
pub fn describe() -> DescribeClusterRequest {
    DescribeClusterRequest::default()
}

/// Describes the cluster with all its brokers. It cannot be encoded before version 2 (Kafka 4.0).
pub fn describe_with_fenced() -> DescribeClusterRequest {
    DescribeClusterRequest { include_fenced_brokers: true, ..describe() }
}

/// Describes the leader, the voters and the observers of the metadata log.
pub fn describe_quorum() -> DescribeQuorumRequest {
    let partitions = vec![PartitionRequest { partition_index: 0 }];
    DescribeQuorumRequest { topics: vec![TopicRequest { topic_name: METADATA_TOPIC.to_owned(), partitions }] }
}

/// Describes one broker's disks, and the size of these partitions by topic, or with `None` of all.
pub fn describe_log_dirs(topics: Option<BTreeMap<String, Vec<i32>>>) -> DescribeLogDirsRequest {
    let topic = |(topic, partitions)| DescribableLogDirTopic { topic, partitions };
    DescribeLogDirsRequest { topics: topics.map(|topics| topics.into_iter().map(topic).collect()) }
}

/// Reads one broker's samples of rates and lags, with the history of a topic or a group. Only Highwater has this API.
pub fn describe_activity(topic: Option<&str>, group: Option<&str>) -> DescribeActivityRequest {
    DescribeActivityRequest { topic: topic.map(str::to_owned), group: group.map(str::to_owned), wants_clients: false }
}

/// Asks a broker for its newest sample, with the clients, partitions and writers. Only Highwater has this API.
pub fn describe_clients() -> DescribeActivityRequest {
    DescribeActivityRequest { wants_clients: true, ..Default::default() }
}
