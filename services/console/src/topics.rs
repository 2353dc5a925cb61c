//! Topics: the list, and one topic's partitions and configuration.

use std::collections::BTreeMap;

use highwater_client_machine::Isolation;
use highwater_rest::Failure;
use highwater_security::acl::ResourceType;
use highwater_wire::DescribeActivityRequest;
use highwater_wire::describe_configs::{DescribeConfigsRequest, DescribeConfigsResource};
use highwater_wire::metadata::{
    MetadataRequest, MetadataRequestTopic, MetadataResponsePartition, MetadataResponseTopic,
};
use serde::Serialize;
use serde_json::{Value, json};

use crate::activity::{Activity, Traffic};
use crate::call::{Call, Outcome, ok, only, operations};
use crate::offsets::{self, EARLIEST, LATEST};

/// Kafka's codes for a topic as the owner of a configuration, and for a value that is set on the topic itself.
const TOPIC_RESOURCE: i8 = 2;
const TOPIC_SOURCE: i8 = 1;

#[derive(Serialize)]
struct List<'a> {
    topics: Vec<Row<'a>>,
    silent: &'a [i32],
}

#[derive(Serialize)]
struct Row<'a> {
    name: &'a str,
    partitions: usize,
    replicas: usize,
    unhealthy: usize,
    /// `None` until the topic has been sampled.
    traffic: Option<Traffic>,
    /// That of the group that is furthest behind.
    lag: Option<i64>,
}

pub(crate) async fn list(call: &Call) -> Outcome {
    let (topics, activity) = (metadata(call, None).await?, Activity::read(call, Default::default()).await?);
    let (traffic, mut lags) = (activity.traffic(), BTreeMap::new());
    for lag in activity.newest().flat_map(|sample| &sample.lags) {
        lags.entry(&*lag.topic).and_modify(|most| *most = lag.records.max(*most)).or_insert(lag.records);
    }
    let rows = topics.iter().map(|topic| Row {
        name: name_of(topic),
        partitions: topic.partitions.len(),
        replicas: topic.partitions.first().map_or(0, |it| it.replica_nodes.len()),
        unhealthy: topic.partitions.iter().filter(|it| !is_healthy(it)).count(),
        traffic: traffic.get(name_of(topic)).copied(),
        lag: lags.get(name_of(topic)).copied(),
    });
    ok(&List { topics: rows.collect(), silent: &activity.silent })
}

pub(crate) async fn describe(call: &Call) -> Outcome {
    let topics = [named(call, call.name()?).await?];
    let (topic, name) = (&topics[0], name_of(&topics[0]));
    let starts = offsets::list(call, &topics, EARLIEST, Isolation::ReadUncommitted).await?;
    let ends = offsets::list(call, &topics, LATEST, Isolation::ReadUncommitted).await?;
    let activity = Activity::read(call, DescribeActivityRequest { topic: Some(name.to_owned()), group: None }).await?;
    let partitions = topic.partitions.iter().map(|it| {
        let key = (name.to_owned(), it.partition_index);
        json!({
            "partition": key.1, "leader": it.leader_id, "replicas": it.replica_nodes, "isr": it.isr_nodes,
            "start": starts.get(&key), "end": ends.get(&key),
        })
    });
    ok(&json!({
        "operations": operations(ResourceType::Topic, topic.topic_authorized_operations),
        "is_internal": topic.is_internal,
        "partitions": partitions.collect::<Value>(),
        "traffic": activity.traffic().get(name),
        "series": activity.traffic_series(),
        "lags": activity.readings(),
        "silent": activity.silent,
    }))
}

pub(crate) async fn configs(call: &Call) -> Outcome {
    let resource_name = call.name()?.to_owned();
    let resources =
        vec![DescribeConfigsResource { resource_type: TOPIC_RESOURCE, resource_name, configuration_keys: None }];
    let request = DescribeConfigsRequest { resources, include_synonyms: false, include_documentation: true };
    let result = only(call.send(request).await?.results)?;
    Failure::check(result.error_code, result.error_message.as_deref())?;
    let rows = result.configs.iter().map(|it| {
        json!({
            "name": it.name, "value": it.value, "is_own": it.config_source == TOPIC_SOURCE,
            "is_read_only": it.read_only, "documentation": it.documentation,
        })
    });
    ok(&rows.collect::<Value>())
}

/// Some topics, or all that the caller may describe. It never creates one.
pub(crate) async fn metadata(
    call: &Call,
    topics: Option<Vec<MetadataRequestTopic>>,
) -> Result<Vec<MetadataResponseTopic>, Failure> {
    let include_topic_authorized_operations = topics.as_ref().is_some_and(|named| named.len() == 1);
    let request = MetadataRequest {
        topics,
        allow_auto_topic_creation: false,
        include_topic_authorized_operations,
        ..Default::default()
    };
    let response = call.send(request).await?;
    Failure::check(response.error_code, None).map(|()| response.topics)
}

pub(crate) async fn named(call: &Call, name: &str) -> Result<MetadataResponseTopic, Failure> {
    let wanted = MetadataRequestTopic { name: Some(name.to_owned()), ..Default::default() };
    let mut topic = only(metadata(call, Some(vec![wanted])).await?)?;
    topic.partitions.sort_by_key(|it| it.partition_index);
    Failure::check(topic.error_code, Some(&format!("topic {name}"))).map(|()| topic)
}

pub(crate) fn name_of(topic: &MetadataResponseTopic) -> &str {
    topic.name.as_deref().unwrap_or_default()
}

pub(crate) fn is_healthy(partition: &MetadataResponsePartition) -> bool {
    partition.leader_id >= 0 && partition.isr_nodes.len() >= partition.replica_nodes.len()
}
