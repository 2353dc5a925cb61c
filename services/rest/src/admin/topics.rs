//! The v3 routes that list, describe, create and delete topics, and add partitions.

use highwater_client_machine::admin::topics::{self, name_of};
use highwater_http::Response;
use highwater_security::acl::Operation;
use highwater_wire::create_topics::{CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig};
use highwater_wire::metadata::MetadataResponseTopic;
use serde::Deserialize;
use serde_json::{Value, json};

use super::configs::ConfigValue;
use super::resource::Resource;
use super::{Admin, TIMEOUT_MS, constant_name, no_content, only};
use crate::call::Outcome;
use crate::failure::Failure;

/// What a response says about a topic.
#[derive(Default)]
struct Topic<'a> {
    name: &'a str,
    is_internal: bool,
    replication_factor: usize,
    partitions_count: usize,
    /// A bit for the code of each operation.
    authorized_operations: i32,
}

#[derive(Deserialize)]
struct Creation {
    topic_name: String,
    partitions_count: Option<i32>,
    replication_factor: Option<i16>,
    replicas_assignments: Option<Vec<Assignment>>,
    configs: Option<Vec<Config>>,
    validate_only: Option<bool>,
}

#[derive(Deserialize)]
struct Assignment {
    partition_id: i32,
    broker_ids: Vec<i32>,
}

#[derive(Deserialize)]
struct Config {
    name: String,
    value: Option<ConfigValue>,
}

#[derive(Deserialize)]
struct Growth {
    partitions_count: i32,
}

pub(super) async fn list(admin: &mut Admin) -> Outcome {
    let topics = admin.topics().await?;
    admin.respond_with_list("KafkaTopicList", topics.iter().map(|topic| Topic::of(topic).describe(&admin.cluster)))
}

pub(super) async fn get(admin: &mut Admin) -> Outcome {
    let topic = admin.topic().await?;
    admin.call.ok(&Topic::of(&topic).describe(&admin.cluster))
}

pub(super) async fn create(admin: &mut Admin) -> Outcome {
    let creation: Creation = admin.call.body()?;
    let validate_only = creation.validate_only.unwrap_or(false);
    let wanted = CreatableTopic::from(creation);

    let mut request = topics::create(vec![wanted.clone()], TIMEOUT_MS);
    request.validate_only = validate_only;
    let created = only(admin.send(request).await?.topics)?;
    Failure::check(created.error_code, created.error_message.as_deref())?;

    // The broker reports -1 to a caller who may not describe the topic's configuration.
    let assigned_factor = wanted.assignments.first().map_or(0, |partition| partition.broker_ids.len());
    let factor = created.replication_factor.max(wanted.replication_factor);
    let count = created.num_partitions.max(wanted.num_partitions);
    let topic = Topic {
        name: &wanted.name,
        replication_factor: factor.try_into().unwrap_or(assigned_factor),
        partitions_count: count.try_into().unwrap_or(wanted.assignments.len()),
        ..Topic::default()
    };

    let body = topic.describe(&admin.cluster);
    if validate_only {
        return admin.call.ok(&body);
    }
    Ok(Response::json(201, admin.call.media_type, &body).with_header("location", admin.cluster.topic(topic.name).url))
}

pub(super) async fn add_partitions(admin: &mut Admin) -> Outcome {
    let Growth { partitions_count: count } = admin.call.body()?;
    let before = admin.topic().await?;

    let request = topics::grow([(name_of(&before), count)], TIMEOUT_MS);
    let result = only(admin.send(request).await?.results)?;
    Failure::check(result.error_code, result.error_message.as_deref())?;

    let after = Topic { partitions_count: count.try_into().unwrap_or(0), ..Topic::of(&before) };
    admin.call.ok(&after.describe(&admin.cluster))
}

pub(super) async fn delete(admin: &mut Admin) -> Outcome {
    let request = topics::delete([admin.call.path("topic_name")], TIMEOUT_MS);
    let result = only(admin.send(request).await?.responses)?;
    Failure::check(result.error_code, result.error_message.as_deref())?;
    no_content()
}

impl<'a> Topic<'a> {
    fn of(topic: &'a MetadataResponseTopic) -> Self {
        Self {
            name: name_of(topic),
            is_internal: topic.is_internal,
            replication_factor: topic.partitions.first().map_or(0, |partition| partition.replica_nodes.len()),
            partitions_count: topic.partitions.len(),
            authorized_operations: topic.topic_authorized_operations,
        }
    }

    fn describe(&self, cluster: &Resource) -> Value {
        let codes = (0..31).filter(|code| self.authorized_operations & (1 << code) != 0);
        let operations: Vec<_> = codes.filter_map(Operation::from_code).map(constant_name).collect();

        let resource = cluster.topic(self.name);
        let fields = json!({
            "is_internal": self.is_internal,
            "replication_factor": self.replication_factor,
            "partitions_count": self.partitions_count,
            "authorized_operations": operations,
            "partitions": resource.link_to("partitions"),
            "configs": resource.link_to("configs"),
            "partition_reassignments": resource.link_to("partitions/-/reassignment"),
        });
        resource.describe("KafkaTopic", fields)
    }
}

impl From<Creation> for CreatableTopic {
    fn from(creation: Creation) -> Self {
        let assignment = |Assignment { partition_id, broker_ids }| CreatableReplicaAssignment {
            partition_index: partition_id,
            broker_ids,
        };
        let config = |Config { name, value }| CreatableTopicConfig { name, value: value.map(String::from) };
        Self {
            name: creation.topic_name,
            num_partitions: creation.partitions_count.unwrap_or(-1),
            replication_factor: creation.replication_factor.unwrap_or(-1),
            assignments: creation.replicas_assignments.into_iter().flatten().map(assignment).collect(),
            configs: creation.configs.into_iter().flatten().map(config).collect(),
        }
    }
}
