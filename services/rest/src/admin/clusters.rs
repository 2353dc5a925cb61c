//! The cluster. The API allows for several, and a proxy serves one.

use serde_json::{Value, json};

use super::Admin;
use crate::call::Outcome;
use crate::failure::Failure;

pub(super) async fn list(admin: &mut Admin) -> Outcome {
    let cluster = describe(admin).await?;
    admin.respond_with_list("KafkaClusterList", [cluster])
}

pub(super) async fn get(admin: &mut Admin) -> Outcome {
    let cluster = describe(admin).await?;
    admin.call.ok(&cluster)
}

async fn describe(admin: &mut Admin) -> Result<Value, Failure> {
    let controller = admin.cluster_metadata().await?.controller_id;
    let cluster = &admin.cluster;
    let fields = json!({
        "controller": (controller >= 0).then(|| cluster.broker(controller).link()),
        "acls": cluster.link_to("acls"),
        "brokers": cluster.link_to("brokers"),
        "broker_configs": cluster.link_to("broker-configs"),
        "consumer_groups": cluster.link_to("consumer-groups"),
        "topics": cluster.link_to("topics"),
        "partition_reassignments": cluster.link_to("topics/-/partitions/-/reassignment"),
    });
    Ok(cluster.describe("KafkaCluster", fields))
}
