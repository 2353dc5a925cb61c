//! Partitions, with their replicas and reassignments.

use highwater_client_machine::admin::partitions;
use highwater_wire::metadata::MetadataResponsePartition;
use serde_json::{Value, json};

use super::resource::Resource;
use super::{Admin, TIMEOUT_MS, not_found};
use crate::call::Outcome;
use crate::failure::Failure;

pub(super) async fn list(admin: &mut Admin) -> Outcome {
    let partitions = admin.topic().await?.partitions;
    admin.respond_with_list("KafkaPartitionList", partitions.iter().map(|partition| describe(admin, partition)))
}

pub(super) async fn get(admin: &mut Admin) -> Outcome {
    let partition = admin.partition().await?;
    admin.call.ok(&describe(admin, &partition))
}

pub(super) async fn list_replicas(admin: &mut Admin) -> Outcome {
    let partition = admin.partition().await?;
    let replica = |broker: &i32| describe_replica(&admin.cluster, admin.call.path("topic_name"), &partition, *broker);
    admin.respond_with_list("KafkaReplicaList", partition.replica_nodes.iter().map(replica))
}

pub(super) async fn get_replica(admin: &mut Admin) -> Outcome {
    let partition = admin.partition().await?;
    let broker = admin.call.path_integer("broker_id");
    if !partition.replica_nodes.contains(&broker) {
        return Err(not_found(format_args!("A replica on broker {broker}")));
    }
    admin.call.ok(&describe_replica(&admin.cluster, admin.call.path("topic_name"), &partition, broker))
}

pub(super) async fn list_all_reassignments(admin: &mut Admin) -> Outcome {
    let reassignments = reassignments(admin, None).await?;
    admin.respond_with_list("KafkaReassignmentList", reassignments)
}

pub(super) async fn list_reassignments(admin: &mut Admin) -> Outcome {
    let partitions = admin.topic().await?.partitions;
    let reassignments = reassignments(admin, Some(&partitions)).await?;
    admin.respond_with_list("KafkaReassignmentList", reassignments)
}

pub(super) async fn get_reassignment(admin: &mut Admin) -> Outcome {
    let partitions = [admin.partition().await?];
    let reassignment = reassignments(admin, Some(&partitions)).await?.next();
    admin.call.ok(&reassignment.ok_or_else(|| not_found("A reassignment of this partition"))?)
}

pub(super) fn describe_replica(
    cluster: &Resource,
    topic: &str,
    partition: &MetadataResponsePartition,
    broker: i32,
) -> Value {
    let fields = json!({
        "is_leader": partition.leader_id == broker,
        "is_in_sync": partition.isr_nodes.contains(&broker),
        "broker": cluster.broker(broker).link(),
    });
    cluster.topic(topic).partition(partition.partition_index).replica(broker).describe("KafkaReplica", fields)
}

fn describe(admin: &Admin, partition: &MetadataResponsePartition) -> Value {
    let resource = admin.cluster.topic(admin.call.path("topic_name")).partition(partition.partition_index);
    let fields = json!({
        "leader": (partition.leader_id >= 0).then(|| resource.replica(partition.leader_id).link()),
        "replicas": resource.link_to("replicas"),
        "reassignment": resource.link_to("reassignment"),
    });
    resource.describe("KafkaPartition", fields)
}

/// The reassignments in progress: of some partitions of the path's topic, or of the whole cluster.
async fn reassignments(
    admin: &mut Admin,
    partitions: Option<&[MetadataResponsePartition]>,
) -> Result<impl Iterator<Item = Value> + use<>, Failure> {
    let topic = partitions.map(|partitions| {
        let partition_indexes = partitions.iter().map(|partition| partition.partition_index).collect();
        (admin.call.path("topic_name"), partition_indexes)
    });
    let request = partitions::list_reassignments(topic, TIMEOUT_MS);
    let response = admin.send(request).await?;
    Failure::check(response.error_code, response.error_message.as_deref())?;

    let cluster = admin.cluster.clone();
    Ok(response.topics.into_iter().flat_map(move |topic| {
        let resource = cluster.topic(&topic.name);
        topic.partitions.into_iter().map(move |ongoing| {
            let partition = resource.partition(ongoing.partition_index);
            let fields = json!({
                "adding_replicas": ongoing.adding_replicas,
                "removing_replicas": ongoing.removing_replicas,
                "replicas": partition.link_to("replicas"),
            });
            partition.below("reassignment").describe("KafkaReassignment", fields)
        })
    }))
}
