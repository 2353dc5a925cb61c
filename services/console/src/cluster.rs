//! The caller's session, and the state of the cluster.

use std::collections::BTreeMap;

use highwater_base::ids::BrokerId;
use highwater_metadata::METADATA_TOPIC;
use highwater_rest::Failure;
use highwater_security::acl::ResourceType;
use highwater_security::sasl::Mechanism;
use highwater_wire::describe_activity::ActivitySample;
use highwater_wire::describe_cluster::{DescribeClusterRequest, DescribeClusterResponse};
use highwater_wire::describe_quorum::{DescribeQuorumRequest, PartitionRequest, ReplicaState, TopicRequest};
use highwater_wire::metadata::MetadataResponseTopic;
use highwater_wire::{DescribeActivityRequest, DescribeLogDirsRequest, ListPartitionReassignmentsRequest};
use serde_json::{Value, json};

use crate::activity::Activity;
use crate::call::{Call, Outcome, TIMEOUT_MS, ok, only, operations};
use crate::topics;

/// The most partitions that are listed as unhealthy, or as being reassigned.
const LISTED_MAX: usize = 200;
/// The `endpoint_type` of brokers.
const BROKERS: i8 = 1;

/// What the sign-in page asks for. It is public.
pub(crate) async fn about(call: &Call) -> Outcome {
    let config = &call.console.settings.broker;
    let listener = &config.listeners[config.http.security_listener];
    let mechanisms = config.access.logins.get(&listener.name).filter(|_| listener.protocol.has_sasl());
    let takes =
        |tokens| mechanisms.is_some_and(|it| it.mechanisms.iter().any(|it| (*it == Mechanism::OAuthBearer) == tokens));
    ok(&json!({"takes_password": takes(false), "takes_token": takes(true)}))
}

pub(crate) async fn session(call: &Call) -> Outcome {
    let (cluster, settings) = (describe(call).await?, &call.console.settings);
    ok(&json!({
        "user": call.request.caller.principal.name().map(|name| &**name),
        "address": call.request.caller.address,
        "cluster_id": cluster.cluster_id,
        "version": env!("CARGO_PKG_VERSION"),
        "operations": operations(ResourceType::Cluster, cluster.cluster_authorized_operations),
        "has_authorizer": call.host().image().authorizer().is_some(),
        "is_read_only": settings.is_read_only,
        "has_connect": settings.connect.is_some(),
        "has_sql": settings.sql.is_some(),
    }))
}

/// The quorum and the reassignments are an `error` if they cannot be read, since the rest helps to find out why.
pub(crate) async fn overview(call: &Call) -> Outcome {
    let (cluster, topics) = (describe(call).await?, topics::metadata(call, None).await?);
    let activity = Activity::read(call, DescribeActivityRequest::default()).await?;
    let may_describe =
        operations(ResourceType::Cluster, cluster.cluster_authorized_operations).contains(&"Describe".to_owned());
    let or_error = |outcome: Result<Value, Failure>| outcome.unwrap_or_else(|it| json!({"error": it.message}));
    let mut body = health(&topics);
    body["brokers"] = brokers(call, &cluster, &topics, &activity, may_describe).await?;
    body["silent"] = activity.silent.into();
    if may_describe {
        body["quorum"] = or_error(quorum(call).await);
        body["reassignments"] = or_error(reassignments(call).await);
    }
    ok(&body)
}

async fn describe(call: &Call) -> Result<DescribeClusterResponse, Failure> {
    let request = DescribeClusterRequest {
        include_cluster_authorized_operations: true,
        endpoint_type: BROKERS,
        include_fenced_brokers: true,
    };
    let response = call.send(request).await?;
    Failure::check(response.error_code, response.error_message.as_deref()).map(|()| response)
}

fn health(topics: &[MetadataResponseTopic]) -> Value {
    let partitions = || topics.iter().flat_map(|topic| topic.partitions.iter().map(move |it| (&topic.name, it)));
    let unhealthy = partitions().filter(|(_, it)| !topics::is_healthy(it)).take(LISTED_MAX).map(|(topic, it)| {
        json!({
            "topic": topic, "partition": it.partition_index, "leader": it.leader_id, "replicas": it.replica_nodes,
            "isr": it.isr_nodes,
        })
    });
    json!({
        "topics": topics.len(),
        "partitions": partitions().count(),
        "offline": partitions().filter(|(_, it)| it.leader_id < 0).count(),
        "under_replicated": partitions().filter(|(_, it)| it.leader_id >= 0 && !topics::is_healthy(it)).count(),
        "unhealthy": unhealthy.collect::<Value>(),
    })
}

async fn brokers(
    call: &Call,
    cluster: &DescribeClusterResponse,
    topics: &[MetadataResponseTopic],
    activity: &Activity,
    may_describe: bool,
) -> Result<Value, Failure> {
    let mut counts: BTreeMap<i32, (usize, usize)> = BTreeMap::new();
    for partition in topics.iter().flat_map(|topic| &topic.partitions) {
        counts.entry(partition.leader_id).or_default().0 += 1;
        partition.replica_nodes.iter().for_each(|id| counts.entry(*id).or_default().1 += 1);
    }
    let request = DescribeLogDirsRequest { topics: Some(Vec::new()) };
    let disks = if may_describe { call.send_to_all(request).await?.0 } else { Vec::new() };
    // The session's metadata has the inter-broker addresses, which are of no use to a client.
    let (image, config) = (call.host().image(), &call.console.settings.broker);
    let listener = &config.listeners[config.http.security_listener].name;
    let rows = cluster.brokers.iter().map(|broker| {
        let id = broker.broker_id;
        let (leaders, replicas) = counts.get(&id).copied().unwrap_or_default();
        let disk = disks.iter().find(|it| it.0 == id).and_then(|it| it.1.results.first());
        let disk = disk.filter(|it| it.total_bytes > 0);
        let address = image.broker(BrokerId(id)).and_then(|it| it.endpoint(listener)?.address());
        let samples = activity.brokers.iter().filter(|it| it.0 == id).flat_map(|it| &it.1);
        json!({
            "id": id,
            "address": address.map(|it| it.to_string()),
            "rack": broker.rack,
            "is_fenced": broker.is_fenced,
            "leaders": leaders,
            "replicas": replicas,
            "disk": disk.map(|it| json!({"total": it.total_bytes, "free": it.usable_bytes})),
            "series": samples.filter_map(point).collect::<Value>(),
        })
    });
    Ok(rows.collect())
}

fn point(sample: &ActivitySample) -> Option<Value> {
    let (totals, known) = (sample.broker.as_ref()?, |ms: f64| (ms >= 0.0).then_some(ms));
    Some(json!({
        "time": sample.time_ms,
        "records_in": totals.records_in_rate,
        "bytes_in": totals.bytes_in_rate,
        "bytes_out": totals.bytes_out_rate,
        "p50": known(totals.produce_p50_ms),
        "p99": known(totals.produce_p99_ms),
        "connections": totals.connections,
    }))
}

async fn quorum(call: &Call) -> Result<Value, Failure> {
    let partitions = vec![PartitionRequest { partition_index: 0 }];
    let topics = vec![TopicRequest { topic_name: METADATA_TOPIC.to_owned(), partitions }];
    let response = call.send(DescribeQuorumRequest { topics }).await?;
    Failure::check(response.error_code, response.error_message.as_deref())?;
    let quorum = only(only(response.topics)?.partitions)?;
    Failure::check(quorum.error_code, quorum.error_message.as_deref())?;
    let node = |it: &ReplicaState, role| {
        let behind = (it.log_end_offset >= 0).then(|| (quorum.high_watermark - it.log_end_offset).max(0));
        let role = if it.replica_id == quorum.leader_id { "Leader" } else { role };
        json!({"id": it.replica_id, "role": role, "behind": behind})
    };
    let voters = quorum.current_voters.iter().map(|it| node(it, "Voter"));
    let nodes: Value = voters.chain(quorum.observers.iter().map(|it| node(it, "Observer"))).collect();
    Ok(json!({"epoch": quorum.leader_epoch, "offset": quorum.high_watermark, "nodes": nodes}))
}

async fn reassignments(call: &Call) -> Result<Value, Failure> {
    let response = call.send(ListPartitionReassignmentsRequest { timeout_ms: TIMEOUT_MS, topics: None }).await?;
    Failure::check(response.error_code, response.error_message.as_deref())?;
    let all = || response.topics.iter().flat_map(|topic| topic.partitions.iter().map(move |it| (&topic.name, it)));
    let listed = all().take(LISTED_MAX).map(|(topic, it)| {
        json!({
            "topic": topic, "partition": it.partition_index, "adding": it.adding_replicas,
            "removing": it.removing_replicas,
        })
    });
    Ok(json!({"count": all().count(), "partitions": listed.collect::<Value>()}))
}
