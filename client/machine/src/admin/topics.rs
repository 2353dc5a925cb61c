//! Describes, creates and deletes topics. Any broker describes them; changes go to the controller.

use std::collections::BTreeMap;

use highwater_base::ids::{LeaderEpoch, PartitionIndex};
use highwater_wire::Uuid;
use highwater_wire::create_partitions::{CreatePartitionsRequest, CreatePartitionsTopic};
use highwater_wire::create_topics::{CreatableTopic, CreatableTopicConfig, CreateTopicsRequest};
use highwater_wire::delete_topics::{DeleteTopicState, DeleteTopicsRequest};
use highwater_wire::metadata::{MetadataRequest, MetadataRequestTopic, MetadataResponseTopic};

use super::strings;

/// The metadata of these topics. It creates none.
pub fn describe(names: impl IntoIterator<Item = impl AsRef<str>>) -> MetadataRequest {
    let named = |name| MetadataRequestTopic { name: Some(name), topic_id: Uuid::ZERO };
    metadata(Some(strings(names).into_iter().map(named).collect()))
}

/// The metadata of these topics. Brokers with `auto.create.topics.enable` create those that are missing.
pub fn describe_or_create(names: impl IntoIterator<Item = impl AsRef<str>>) -> MetadataRequest {
    MetadataRequest { allow_auto_topic_creation: true, ..describe(names) }
}

/// The metadata of the topics with these ids.
pub fn describe_by_id(ids: impl IntoIterator<Item = Uuid>) -> MetadataRequest {
    metadata(Some(ids.into_iter().map(|topic_id| MetadataRequestTopic { name: None, topic_id }).collect()))
}

/// The metadata of all topics that the client may describe.
pub fn describe_all() -> MetadataRequest {
    metadata(None)
}

/// Like [`describe_all`], with `allow_auto_topic_creation` at its default, as versions before 4 require. The flag has
/// no effect, since no topic is named.
pub fn list() -> MetadataRequest {
    MetadataRequest { allow_auto_topic_creation: true, ..describe_all() }
}

/// The name of a described topic. It is empty for an unknown topic id.
pub fn name_of(topic: &MetadataResponseTopic) -> &str {
    topic.name.as_deref().unwrap_or_default()
}

/// The names of described topics, by id. It is empty if the brokers have no topic ids.
pub fn names_by_id(topics: &[MetadataResponseTopic]) -> BTreeMap<Uuid, String> {
    let with_id = topics.iter().filter(|topic| topic.topic_id != Uuid::ZERO);
    with_id.filter_map(|topic| Some((topic.topic_id, topic.name.clone()?))).collect()
}

/// A topic for [`create`], with its configuration as keys and values. A count of -1 selects the broker's default.
pub fn new_topic<'a>(
    name: &str,
    partitions: i32,
    replication_factor: i16,
    configs: impl IntoIterator<Item = (&'a str, &'a str)>,
) -> CreatableTopic {
    let config = |(key, value): (&str, &str)| CreatableTopicConfig { name: key.into(), value: Some(value.into()) };
    CreatableTopic {
        name: name.to_owned(),
        num_partitions: partitions,
        replication_factor,
        assignments: Vec::new(),
        configs: configs.into_iter().map(config).collect(),
    }
}

/// Creates topics.
pub fn create(topics: Vec<CreatableTopic>, timeout_ms: i32) -> CreateTopicsRequest {
    CreateTopicsRequest { topics, timeout_ms, validate_only: false }
}

/// Adds partitions to each topic, up to the given total. The controller places them.
pub fn grow<'a>(totals: impl IntoIterator<Item = (&'a str, i32)>, timeout_ms: i32) -> CreatePartitionsRequest {
    let topic = |(name, count): (&str, i32)| CreatePartitionsTopic { name: name.to_owned(), count, assignments: None };
    CreatePartitionsRequest { topics: totals.into_iter().map(topic).collect(), timeout_ms, validate_only: false }
}

/// Deletes topics by name. It needs version 6 (Kafka 2.8).
pub fn delete(names: impl IntoIterator<Item = impl AsRef<str>>, timeout_ms: i32) -> DeleteTopicsRequest {
    let topics = strings(names).into_iter().map(|name| DeleteTopicState { name: Some(name), topic_id: Uuid::ZERO });
    DeleteTopicsRequest { topics: topics.collect(), topic_names: Vec::new(), timeout_ms }
}

fn metadata(topics: Option<Vec<MetadataRequestTopic>>) -> MetadataRequest {
    MetadataRequest { topics, allow_auto_topic_creation: false, ..Default::default() }
}

/// The leader epoch of one partition of a described topic, if the broker reports it.
pub fn leader_epoch(topic: &MetadataResponseTopic, index: PartitionIndex) -> Option<LeaderEpoch> {
    let partition = topic.partitions.iter().find(|partition| partition.partition_index == index.0)?;
    (partition.leader_epoch >= 0).then_some(LeaderEpoch(partition.leader_epoch))
}
