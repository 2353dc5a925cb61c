//! One broker's replicas and configuration. Its traffic is part of the cluster's overview.

use std::collections::BTreeMap;

use highwater_base::ids::BrokerId;
use highwater_client_machine::Target;
use highwater_client_machine::admin::cluster::describe_log_dirs;
use highwater_client_machine::admin::configs::Resource;
use highwater_client_machine::admin::topics::name_of;
use highwater_rest::Failure;
use highwater_wire::describe_log_dirs::DescribeLogDirsResult;
use serde::Serialize;

use crate::call::{Call, Outcome, ok};
use crate::{cluster, configs, topics};

#[derive(Serialize)]
struct Replica<'a> {
    topic: &'a str,
    partition: i32,
    is_leader: bool,
    is_preferred: bool,
    is_in_sync: bool,
    /// `None` if the broker is down, or the caller may not describe the cluster.
    bytes: Option<i64>,
}

/// The broker's replicas of the topics that the caller may describe.
pub(crate) async fn replicas(call: &Call) -> Outcome {
    let broker = named(call)?;
    let topics = topics::all(call).await?;
    let log_dirs = log_dirs(call, broker).await?;

    let mut sizes = BTreeMap::new();
    for topic in log_dirs.iter().flat_map(|log_dir| &log_dir.topics) {
        for partition in &topic.partitions {
            sizes.insert((topic.name.as_str(), partition.partition_index), partition.partition_size);
        }
    }

    let mut replicas = Vec::new();
    for topic in &topics {
        for partition in topic.partitions.iter().filter(|partition| partition.replica_nodes.contains(&broker.0)) {
            replicas.push(Replica {
                topic: name_of(topic),
                partition: partition.partition_index,
                is_leader: partition.leader_id == broker.0,
                is_preferred: partition.replica_nodes.first() == Some(&broker.0),
                is_in_sync: partition.isr_nodes.contains(&broker.0),
                bytes: sizes.get(&(name_of(topic), partition.partition_index)).copied(),
            });
        }
    }
    ok(&replicas)
}

pub(crate) async fn configs(call: &Call) -> Outcome {
    let broker = named(call)?;
    configs::describe(call, Target::Broker(broker), Resource::Broker(Some(broker.0))).await
}

fn named(call: &Call) -> Result<BrokerId, Failure> {
    let broker = call.name()?.parse().ok().map(BrokerId);
    let registered = broker.filter(|broker| call.host().image().broker(*broker).is_some());
    registered.ok_or_else(|| Failure::new(404, "The cluster has no such broker."))
}

/// Empty if the broker does not respond, which is when the list of its replicas matters most.
async fn log_dirs(call: &Call, broker: BrokerId) -> Result<Vec<DescribeLogDirsResult>, Failure> {
    if !cluster::may_describe(&cluster::describe(call).await?) || !call.host().image().is_unfenced(broker) {
        return Ok(Vec::new());
    }
    let response = call.session()?.call(Target::Broker(broker), describe_log_dirs(None)).await;
    Ok(response.map(|response| response.results).unwrap_or_default())
}
