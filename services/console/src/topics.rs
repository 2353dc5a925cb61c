//! Topics: the list, and one topic's partitions and configuration.

use highwater_client_machine::Isolation;
use highwater_client_machine::admin::configs::Resource;
use highwater_client_machine::admin::offsets::{EARLIEST, LATEST};
use highwater_client_machine::admin::topics::{self, name_of};
use highwater_rest::Failure;
use highwater_security::acl::ResourceType;
use highwater_wire::metadata::{MetadataRequest, MetadataResponsePartition, MetadataResponseTopic};
use serde::Serialize;
use serde_json::{Value, json};

use crate::activity::{Activity, Traffic};
use crate::call::{Call, Outcome, ok, only, operations};
use crate::{configs, offsets};

#[derive(Serialize)]
struct List<'a> {
    topics: Vec<Row<'a>>,
    /// The brokers that have not responded, so that traffic and lags may be too low.
    silent: &'a [i32],
}

#[derive(Serialize)]
struct Row<'a> {
    name: &'a str,
    partitions: usize,
    replicas: usize,
    unhealthy: usize,
    /// `None` until the topic has been sampled, and just after a change of leader.
    traffic: Option<&'a Traffic>,
    /// The lag, in records, of the group that is furthest behind.
    lag: Option<i64>,
}

pub(crate) async fn list(call: &Call) -> Outcome {
    let topics = all(call).await?;
    let activity = Activity::read(call).await?;
    let traffic = activity.traffic(&topics);
    let lags = activity.largest_lags();

    let rows = topics.iter().map(|topic| Row {
        name: name_of(topic),
        partitions: topic.partitions.len(),
        replicas: topic.partitions.first().map_or(0, |partition| partition.replica_nodes.len()),
        unhealthy: topic.partitions.iter().filter(|partition| !is_healthy(partition)).count(),
        traffic: traffic.get(name_of(topic)),
        lag: lags.get(name_of(topic)).copied().flatten(),
    });
    ok(&List { topics: rows.collect(), silent: &activity.silent })
}

pub(crate) async fn describe(call: &Call) -> Outcome {
    let topics = [named(call, call.name()?).await?];
    let topic = &topics[0];
    let name = name_of(topic);

    let starts = offsets::list(call, &topics, EARLIEST, Isolation::ReadUncommitted).await?;
    let ends = offsets::list(call, &topics, LATEST, Isolation::ReadUncommitted).await?;
    let activity = Activity::of_topic(call, name).await?;

    let partitions = topic.partitions.iter().map(|partition| {
        let key = (name.to_owned(), partition.partition_index);
        json!({
            "partition": key.1,
            "leader": partition.leader_id,
            "replicas": partition.replica_nodes,
            "isr": partition.isr_nodes,
            "start": starts.get(&key),
            "end": ends.get(&key),
        })
    });
    ok(&json!({
        "id": topic.topic_id.to_string(),
        "operations": operations(ResourceType::Topic, topic.topic_authorized_operations),
        "is_internal": topic.is_internal,
        "partitions": partitions.collect::<Value>(),
        "traffic": activity.traffic(&topics).get(name),
        "series": activity.traffic_series(),
        "lags": activity.readings(),
        "silent": activity.silent,
        "is_incomplete": activity.lacks_groups(),
    }))
}

pub(crate) async fn configs(call: &Call) -> Outcome {
    configs::describe(call, call.proxy.nearest_broker(), Resource::Topic(call.name()?)).await
}

/// All topics that the caller may describe.
pub(crate) async fn all(call: &Call) -> Result<Vec<MetadataResponseTopic>, Failure> {
    metadata(call, topics::describe_all()).await
}

/// Sends a Metadata request. A single topic comes with the caller's permissions for it.
pub(crate) async fn metadata(call: &Call, mut request: MetadataRequest) -> Result<Vec<MetadataResponseTopic>, Failure> {
    request.include_topic_authorized_operations = request.topics.as_ref().is_some_and(|named| named.len() == 1);
    let response = call.send(request).await?;
    Failure::check(response.error_code, None).map(|()| response.topics)
}

pub(crate) async fn named(call: &Call, name: &str) -> Result<MetadataResponseTopic, Failure> {
    let mut topic = only(metadata(call, topics::describe([name])).await?)?;
    topic.partitions.sort_by_key(|partition| partition.partition_index);
    Failure::check(topic.error_code, Some(&format!("topic {name}"))).map(|()| topic)
}

/// A topic with only one of its partitions, or with `None` all.
pub(crate) async fn narrowed(call: &Call, name: &str, index: Option<i32>) -> Result<MetadataResponseTopic, Failure> {
    let mut topic = named(call, name).await?;
    topic.partitions.retain(|partition| index.is_none_or(|index| index == partition.partition_index));
    if topic.partitions.is_empty() {
        return Err(Failure::new(404, "The topic has no such partition."));
    }
    Ok(topic)
}

pub(crate) fn is_healthy(partition: &MetadataResponsePartition) -> bool {
    partition.leader_id >= 0 && partition.isr_nodes.len() >= partition.replica_nodes.len()
}

/// Whether the brokers, Connect or SQL own a topic. Must agree with `isInternalTopic` in `web/internal.js`.
pub(crate) fn is_internal(topic: &MetadataResponseTopic) -> bool {
    let name = name_of(topic);
    name.starts_with('_')
        || name.ends_with("ksql_processing_log")
        || matches!(name, "connect-configs" | "connect-offsets" | "connect-status")
}
