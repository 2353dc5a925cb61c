//! Brokers, and the replicas on each.

use highwater_base::ids::BrokerId;
use highwater_client_machine::admin::topics::{self, name_of};
use highwater_wire::metadata::MetadataResponseBroker;
use serde_json::{Value, json};

use super::Admin;
use super::partitions::describe_replica;
use crate::call::Outcome;

pub(super) async fn list(admin: &mut Admin) -> Outcome {
    let brokers = admin.brokers().await?;
    admin.respond_with_list("KafkaBrokerList", brokers.iter().map(|broker| describe(admin, broker)))
}

pub(super) async fn get(admin: &mut Admin) -> Outcome {
    let broker = admin.broker().await?;
    admin.call.ok(&describe(admin, &broker))
}

pub(super) async fn list_replicas(admin: &mut Admin) -> Outcome {
    let broker = admin.broker().await?.node_id;
    let mut list = admin.list("KafkaReplicaList");
    for topic in admin.metadata(topics::describe_all()).await?.topics {
        let hosted = topic.partitions.iter().filter(|partition| partition.replica_nodes.contains(&broker));
        list.extend(hosted.map(|partition| describe_replica(&admin.cluster, name_of(&topic), partition, broker)))?;
    }
    admin.call.ok(&list)
}

fn describe(admin: &Admin, broker: &MetadataResponseBroker) -> Value {
    // The session's metadata has the inter-broker addresses, which are of no use to a client.
    let image = admin.call.proxy.host.image();
    let config = image.broker_config();
    let listener = &config.listeners[config.http.security_listener].name;
    let endpoint = image.broker(BrokerId(broker.node_id)).and_then(|broker| broker.endpoint(listener));

    let resource = admin.cluster.broker(broker.node_id);
    let fields = json!({
        "host": endpoint.map(|endpoint| &endpoint.host),
        "port": endpoint.map(|endpoint| endpoint.port),
        "rack": broker.rack,
        "configs": resource.link_to("configs"),
        "partition_replicas": resource.link_to("partition-replicas"),
    });
    resource.describe("KafkaBroker", fields)
}
