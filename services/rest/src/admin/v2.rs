//! The metadata routes of v2.

use std::collections::BTreeMap;

use highwater_client_machine::admin::offsets::{EARLIEST, LATEST};
use highwater_client_machine::admin::topics::name_of;
use highwater_wire::metadata::MetadataResponsePartition;
use serde_json::{Value, json};

use super::configs::Owner;
use super::{Admin, only};
use crate::call::Outcome;

pub(super) async fn list_brokers(admin: &mut Admin) -> Outcome {
    let ids: Vec<_> = admin.brokers().await?.iter().map(|broker| broker.node_id).collect();
    admin.call.ok(&json!({"brokers": ids}))
}

pub(super) async fn list_topics(admin: &mut Admin) -> Outcome {
    let topics = admin.topics().await?;
    admin.call.ok(&topics.iter().map(name_of).collect::<Vec<_>>())
}

pub(super) async fn get_topic(admin: &mut Admin) -> Outcome {
    let topic = admin.topic().await?;
    let configs = Owner::Topic(name_of(&topic).to_owned()).read(admin, None).await?;
    let configs: BTreeMap<_, _> = configs.into_iter().map(|config| (config.name, config.value)).collect();
    let partitions: Value = topic.partitions.iter().map(describe).collect();
    admin.call.ok(&json!({"name": topic.name, "configs": configs, "partitions": partitions}))
}

pub(super) async fn list_partitions(admin: &mut Admin) -> Outcome {
    let topic = admin.topic().await?;
    admin.call.ok(&topic.partitions.iter().map(describe).collect::<Value>())
}

pub(super) async fn get_partition(admin: &mut Admin) -> Outcome {
    let partition = admin.partition().await?;
    admin.call.ok(&describe(&partition))
}

pub(super) async fn get_offsets(admin: &mut Admin) -> Outcome {
    let partition = admin.partition().await?;
    let topic = admin.call.path("topic_name").to_owned();

    let mut offsets = json!({});
    for (field, timestamp) in [("beginning_offset", EARLIEST), ("end_offset", LATEST)] {
        let found = admin.offsets([(&*topic, &partition)], timestamp).await?;
        offsets[field] = only(found.into_values().collect())?.into();
    }
    admin.call.ok(&offsets)
}

fn describe(partition: &MetadataResponsePartition) -> Value {
    let replica = |broker: &i32| {
        let in_sync = partition.isr_nodes.contains(broker);
        json!({"broker": broker, "leader": *broker == partition.leader_id, "in_sync": in_sync})
    };
    let replicas: Value = partition.replica_nodes.iter().map(replica).collect();
    json!({"partition": partition.partition_index, "leader": partition.leader_id, "replicas": replicas})
}
